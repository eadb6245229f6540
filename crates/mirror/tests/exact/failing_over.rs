//! Promotion, fencing, and the way back.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use klamm_exact::{Environment, Mirror, Promotion};
use klamm_harness::waiting::{becomes, containing, until_async};

use crate::exact::clusters::*;

#[tokio::test]
async fn a_planned_promotion_copies_the_rest_and_can_be_reversed() {
    let (a, b) = Site::pair();
    a.create("t", &[], "a b").await;
    mirroring(mirrors(&a, &b, &[]), until_same(&a, &b, "t")).await;
    a.write("t", "c d").await.unwrap();
    a.commit("g", "t", 3).await;
    a.create("late", &[], "z").await;
    assert_eq!(
        forward(&a, &b).report().await.unwrap().missing[&first("t")],
        2..4
    );
    assert_eq!(forward(&a, &b).rehearse().await.unwrap(), [""; 0]);

    let reversing = Promotion {
        reverse: true,
        ..PLANNED
    };
    let report = forward(&a, &b).promote(reversing).await.unwrap();
    assert!(
        report.is_source_fenced && report.missing.is_empty() && report.status.problems.is_empty(),
        "{report:?}"
    );
    assert!(
        a.write("t", "x")
            .await
            .unwrap_err()
            .to_string()
            .contains("fenced for a fail-over to cluster B")
    );
    // This producer has the id, the epoch and the sequence numbers of the source's first.
    b.write("t", "e f").await.unwrap();
    assert_eq!(b.read("t", "g").await, "d e f");
    assert_eq!(b.read("late", "g").await, "z");

    mirroring(mirrors(&a, &b, &[]), async {
        until_same(&b, &a, "t").await;
        mirrors(&a, &b, &[])[1].promote(reversing).await.unwrap();
        a.write("t", "g").await.unwrap();
        b.until_read("t", "a b c d e f g").await;
    })
    .await;
    assert_eq!([a.topics().await, b.topics().await], [["late", "t"]; 2]);
}

#[tokio::test]
async fn a_forced_promotion_aborts_open_transactions_and_the_old_tail_is_saved() {
    let (mut a, b) = Site::pair();
    a.create("t", &[], "a").await;
    // The markers of this coordinator have a higher epoch than those of the target's.
    a.begin("x", "t", "b")
        .await
        .commit_transaction()
        .await
        .unwrap();
    a.cluster
        .stop_node(1)
        .and_then(|()| a.cluster.start_nodes())
        .unwrap();
    a.begin("x", "t", "c")
        .await
        .commit_transaction()
        .await
        .unwrap();
    let _open = a.begin("x", "t", "open").await;
    mirroring(mirrors(&a, &b, &[]), until_same(&a, &b, "t")).await;
    let copied_end = b.log("t").await.unwrap().1;
    a.write("t", "only here").await.unwrap();
    a.commit("g", "t", copied_end + 2).await;
    a.cluster.stop_node(1).unwrap();

    let (mirror, forced) = (
        forward(&a, &b),
        Promotion {
            reverse: true,
            ..FORCED
        },
    );
    assert!(
        mirror
            .promote(PLANNED)
            .await
            .unwrap_err()
            .to_string()
            .contains("cluster A")
    );
    let report = mirror.promote(forced).await.unwrap();
    assert!(report.source_error.is_some() && !report.is_source_fenced);
    assert_eq!(
        report
            .open_transactions
            .iter()
            .map(|it| it.first_offset)
            .collect::<Vec<_>>(),
        [copied_end - 1]
    );
    b.write("t", "d").await.unwrap();
    b.begin("x", "t", "e")
        .await
        .commit_transaction()
        .await
        .unwrap();
    b.until_read("t", "a b c d e").await;

    a.cluster.start_nodes().unwrap();
    mirroring(mirrors(&a, &b, &[]), until_same(&b, &a, "t")).await;
    assert_eq!(a.read("t.diverged.4", "new").await, "only here");
    assert_eq!(a.read("t", "g").await, "d e");
    // The old coordinator ends its transaction without a marker in the copy.
    a.producer(&[("transactional.id", "x")])
        .init_transactions()
        .await
        .unwrap();
    assert_eq!(a.log("t").await, b.log("t").await);
}

#[tokio::test]
async fn a_promotion_without_the_source_says_what_the_mirror_saw_last() {
    let (mut a, b) = Site::pair();
    a.create("t", &[], &"a".repeat(50_000)).await;
    a.write("t", "b c").await.unwrap();
    let observer = forward(&a, &b);
    mirroring(
        mirrors(&a, &b, &[("klamm.bandwidth.bytes.per.second", "10")]),
        async {
            becomes(Some(1), async || b.log("t").await.map(|log| log.1)).await;
            until_async("the mirror reports its state", async || {
                observer.report().await.unwrap().silence_ms.is_some()
            })
            .await;
        },
    )
    .await;
    a.cluster.stop_node(1).unwrap();
    assert_eq!(
        forward(&a, &b).promote(FORCED).await.unwrap().missing[&first("t")],
        1..3
    );
}

#[tokio::test]
async fn a_silent_mirror_is_a_problem_that_names_both_causes() {
    const HOUR_MS: i64 = 3_600_000;
    let (a, b) = Site::pair();
    a.create("t", &[], "a").await;
    let observer = forward(&a, &b);
    let has_reported = async || observer.report().await.unwrap().silence_ms.is_some();
    mirroring(
        mirrors(&a, &b, &[]),
        until_async("the problem is reported", has_reported),
    )
    .await;

    let now_ms = Environment::default().now_ms;
    let later = Environment {
        now_ms: Arc::new(move || now_ms() + HOUR_MS),
        ..Environment::default()
    };
    let problems = Mirror::new(observer.flow().clone(), &later)
        .report()
        .await
        .unwrap()
        .status
        .problems;
    assert!(
        problems[0].contains("start `klamm mirror --exact`"),
        "{problems:?}"
    );
    assert!(
        problems[0].contains("an unresponsive source broker"),
        "{problems:?}"
    );
}

#[tokio::test]
async fn an_open_transaction_holds_up_a_planned_promotion_and_can_still_commit() {
    let (a, b) = Site::pair();
    a.create("t", &[], "a").await;
    let open = a.begin("x", "t", "b").await;
    mirroring(mirrors(&a, &b, &[]), until_same(&a, &b, "t")).await;
    let mirror = forward(&a, &b);
    let timeout = Cell::new(Duration::from_millis(300));
    let gives_up = async || {
        let hasty = Promotion {
            timeout: timeout.get(),
            ..PLANNED
        };
        let error = mirror.promote(hasty).await.unwrap_err().to_string();
        // On a busy machine, the time can run out before the promotion reaches the transaction.
        containing(error, "open transaction at offset 1")
            .inspect_err(|_| timeout.set(timeout.get() * 2))
    };
    until_async("it gives up", gives_up).await;
    assert_eq!(mirror.cancel_promotion().await.unwrap(), ["t"]);
    a.write("t", "c").await.unwrap();
    until_async("it gives up", gives_up).await;
    open.commit_transaction().await.unwrap();
    assert_eq!(mirror.promote(PLANNED).await.unwrap().open_transactions, []);
    assert_eq!(b.read("t", "new").await, "a b c");
}
