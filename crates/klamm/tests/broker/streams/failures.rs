//! Records, processors, threads and brokers that fail.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, mpsc};
use std::time::Duration;

use klamm_harness::waiting::until_async;
use klamm_streams::{FailureResponse, LogAndContinue, State, Streams, StreamsError, Topology};

use super::{EXACTLY_ONCE, NO_CACHE, Outcome, Stage, counting, metric, topology};

/// Counts, and calls `trouble` the first time that a count reaches 3.
fn counting_with(trouble: impl Fn() + Send + Sync + 'static) -> Topology {
    let has_happened = AtomicBool::new(false);
    let see = move |_: Option<&String>, count: Option<&i64>| {
        if count == Some(&3) && !has_happened.swap(true, Ordering::Relaxed) {
            trouble();
        }
    };
    topology(|input, _| {
        input
            .group_by_key()
            .count("counts")
            .to_stream()
            .peek(see)
            .to("out")
    })
}

/// Checks that four records and one more were counted once each.
async fn expect_exact_counts(stage: &Stage) -> Outcome {
    stage.counts(4).await?;
    stage.send("in", &[("a", "", 1)]).await?;
    assert_eq!(stage.counts(5).await?, [1, 2, 3, 4, 5]);
    Ok(())
}

#[tokio::test]
async fn a_thread_that_panics_is_replaced_and_its_uncommitted_state_is_gone() -> Outcome {
    let stage = Stage::new().await?;
    let mut config = stage.config(
        "one",
        &[
            EXACTLY_ONCE,
            NO_CACHE,
            ("statestore.uncommitted.max.bytes", "0"),
        ],
    );
    config.set_failure_handler(|_| FailureResponse::ReplaceThread);
    let streams = Streams::start(counting_with(|| panic!("on purpose")), config).await?;
    stage.send("in", &[("a", "", 1); 4]).await?;
    expect_exact_counts(&stage).await?;
    assert_eq!(metric(&streams, "failed-stream-threads"), 1.0);
    let store = streams.store::<String, i64>("counts");
    assert_eq!(store.get("a".to_owned()).await?.value, Some(5));
    Ok(streams.close().await?)
}

#[tokio::test]
async fn a_stuck_thread_loses_its_tasks_and_commits_nothing_when_it_wakes() -> Outcome {
    let stage = Stage::new().await?;
    let ((stuck, is_stuck), (wake, woken)) = (mpsc::channel(), mpsc::channel::<()>());
    let woken = Mutex::new(woken);
    let block = move || {
        stuck.send(()).unwrap();
        woken.lock().unwrap().recv().unwrap_or(());
    };
    let config = stage.config(
        "one",
        &[EXACTLY_ONCE, NO_CACHE, ("max.poll.interval.ms", "2000")],
    );
    let zombie = Streams::start(counting_with(block), config).await?;
    stage.send("in", &[("a", "", 1); 2]).await?;
    stage.counts(2).await?;
    stage.send("in", &[("a", "", 1); 2]).await?;
    is_stuck.recv()?;
    let successor =
        Streams::start(counting(), stage.config("two", &[EXACTLY_ONCE, NO_CACHE])).await?;
    stage.counts(4).await?;
    drop(wake);
    until_async("a rollback", async || {
        metric(&zombie, "rollbacks-total") > 0.0
    })
    .await;
    successor.close().await?;
    expect_exact_counts(&stage).await?;
    Ok(zombie.close().await?)
}

#[tokio::test]
async fn records_that_cannot_be_processed_or_produced_become_dead_letters() -> Outcome {
    let stage = Stage::new().await?;
    stage.broker.out(&[
        "topic",
        "create",
        "small",
        "--partitions",
        "2",
        "--config",
        "max.message.bytes=200",
    ]);
    let repeating = topology(|input, _| {
        input
            .try_map_values(|_, size| Ok(Some("x".repeat(size.unwrap().parse()?))))
            .to("small");
    });
    let mut config = stage.config("one", &[("errors.dead.letter.queue.topic.name", "other")]);
    config.set_production_handler(LogAndContinue {
        dead_letter_topic: Some("other".to_owned()),
    });
    let streams = Streams::start(repeating, config).await?;
    // The producer refuses the first record, the broker the second.
    stage
        .send("in", &[("a", "2000000", 1), ("a", "500", 1), ("a", "1", 1)])
        .await?;
    assert_eq!(stage.read::<String>("small", 1).await?[0].1, "x");
    stage.read::<String>("other", 2).await?;

    stage.send("in", &[("a", "many", 1)]).await?;
    let error = streams.wait().await.unwrap_err().to_string();
    assert!(
        error.contains("KSTREAM-MAPVALUES-0000000001 at record in-0@3"),
        "{error}"
    );
    assert_eq!(streams.state(), State::Error);
    let letters = stage.read::<String>("other", 3).await?;
    assert_eq!(
        letters.iter().map(|(_, value)| value).collect::<Vec<_>>(),
        ["2000000", "500", "many"]
    );
    Ok(())
}

#[tokio::test]
async fn a_failure_can_stop_all_instances() -> Outcome {
    let stage = Stage::new().await?;
    let start = |instance| {
        let mut config = stage.config(instance, &[NO_CACHE]);
        config.set_failure_handler(|_| FailureResponse::ShutDownApplication);
        Streams::start(counting_with(|| panic!("on purpose")), config)
    };
    let (first, second) = (start("one").await?, start("two").await?);
    stage.send("in", &[("a", "", 1); 3]).await?;
    let errors = [
        first.wait().await.unwrap_err(),
        second.wait().await.unwrap_err(),
    ];
    assert!(
        errors
            .iter()
            .any(|error| matches!(error, StreamsError::Panicked(_))),
        "{errors:?}"
    );
    assert!(
        errors
            .iter()
            .any(|error| matches!(error, StreamsError::ShutdownRequested(_))),
        "{errors:?}"
    );
    Ok(())
}

#[tokio::test]
async fn wrong_settings_and_topics_are_named_and_closing_does_not_wait_for_a_frozen_broker()
-> Outcome {
    let stage = Stage::new().await?;
    for (setting, words) in [
        (("linger.m", "1"), "did you mean `linger.ms`"),
        (("application.id", "../x"), "use letters"),
    ] {
        let error =
            Streams::spawn(counting(), stage.config("one", &[setting])).expect_err("it is refused");
        assert!(error.to_string().contains(words), "{error}");
    }
    stage
        .broker
        .out(&["topic", "create", "wide", "--partitions", "3"]);
    let uneven = topology(|input, builder| {
        input
            .join_table(&builder.table::<String, String>("wide"), |_, row| {
                row.clone()
            })
            .to("out")
    });
    let refused =
        Streams::start(uneven, stage.config("one", &[("application.id", "uneven")])).await;
    assert!(matches!(refused, Err(StreamsError::PartitionCount(_))));

    let streams = Streams::start(
        counting(),
        stage.config("one", &[NO_CACHE, ("commit.interval.ms", "600000")]),
    )
    .await?;
    stage.send("in", &[("a", "", 1)]).await?;
    stage.counts(1).await?;
    stage.broker.server.pause()?;
    assert!(matches!(
        streams.close_within(Duration::from_millis(100)).await,
        Err(StreamsError::CloseTimedOut(_))
    ));
    Ok(())
}

/// Changes a bit in the first data block of each saved run below the folder. Returns how many there are.
fn damage_runs(folder: &Path) -> Outcome<usize> {
    let mut count = 0;
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            count += damage_runs(&path)?;
        } else if folder.ends_with("tables") {
            let mut bytes = std::fs::read(&path)?;
            bytes[40] ^= 1;
            std::fs::write(&path, bytes)?;
            count += 1;
        }
    }
    Ok(count)
}

#[tokio::test]
async fn a_store_with_a_damaged_block_is_restored_from_its_changelog() -> Outcome {
    let stage = Stage::new().await?;
    let config = || stage.config("one", &[EXACTLY_ONCE, NO_CACHE]);
    let streams = Streams::start(counting(), config()).await?;
    stage.send("in", &[("a", "", 1); 4]).await?;
    stage.counts(4).await?;
    streams.close().await?;
    assert_eq!(damage_runs(&config().state_dir)?, 1);

    let streams = Streams::start(counting(), config()).await?;
    expect_exact_counts(&stage).await?;
    // The store opened, so it was a read that found the damage.
    until_async("a rollback", async || {
        metric(&streams, "rollbacks-total") > 0.0
    })
    .await;
    assert_eq!(metric(&streams, "failed-stream-threads"), 0.0);
    Ok(streams.close().await?)
}
