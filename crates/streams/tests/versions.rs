//! A new version goes on with the state of the old one, or is refused once with its reason.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{GroupOffset, TopicPartition};
use klamm_harness::waiting::{PATIENCE, until_async};
use klamm_streams::{
    Buffer, Consumed, FailureResponse, KStream, QueryError, Streams, StreamsBuilder, TimeWindows,
    Topology, unnamed,
};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::embedded::Outcome;
use crate::mortal::Mortal;
use crate::site::Site;

pub(crate) fn build(add: impl FnOnce(&StreamsBuilder)) -> Topology {
    Topology::build(add).unwrap()
}

/// Returns the error of an instance that would replace each thread that fails.
pub(crate) async fn refusal(site: &Site, topology: Topology) -> Outcome<String> {
    let mut config = site.config("refused", &[])?;
    config.set_failure_handler(|_| FailureResponse::ReplaceThread);
    let started = timeout(PATIENCE, Streams::start(topology, config)).await?;
    Ok(started.expect_err("the version is refused").to_string())
}

#[tokio::test]
async fn added_filters_keep_the_state_of_unnamed_stores() -> Outcome {
    let site = Site::with(&[("orders", 2), ("names", 2)]).await?;
    let version = |filters: usize| {
        let filtered = |stream: KStream<String, String>| {
            (0..filters).fold(stream, |stream, _| {
                stream.filter(|_, value| !value.is_empty())
            })
        };
        build(|builder| {
            let orders = filtered(builder.stream(site.topic("orders")));
            let by_customer = filtered(orders.select_key(|_, customer| customer.clone()));
            let names = builder.table::<String, String>(&site.topic("names"));
            by_customer
                .join_table(&names, |_, name| name.clone())
                .group_by(|_, name| name.clone())
                .count(unnamed())
                .to_stream()
                .map(|name, count| (String::new(), format!("{} {count}", name.unwrap())))
                .to(site.topic("out"));
        })
    };
    site.send("names", None, ("c7", "Ada"), 0).await?;
    site.flush().await?;

    let mut running: Option<Streams> = None;
    for (count, filters) in [0, 1, 3, 0].into_iter().enumerate() {
        let config = site.config(&count.to_string(), &[])?;
        let new = timeout(PATIENCE, Streams::start(version(filters), config)).await??;
        if let Some(old) = running.replace(new) {
            old.close().await?;
        }
        site.send("orders", None, ("", "c7"), 1).await?;
        assert_eq!(site.results(1).await?, [format!("Ada {}", count + 1)]);
    }
    Ok(running.unwrap().close().await?)
}

/// Copies the table of people, and in the second version also joins carts with it.
fn shop(site: &Site, joins: bool) -> Topology {
    build(|builder| {
        let people = builder.table::<String, String>(&site.topic("people"));
        people.to_stream().to(site.topic("out"));
        if joins {
            let carts = builder.stream::<String, String>(site.topic("carts"));
            let join = |cart: &String, name: Option<&String>| format!("{cart} {name:?}");
            carts.left_join_table(&people, join).to(site.topic("out"));
        }
    })
}

#[tokio::test]
async fn a_table_that_gains_a_store_is_filled_from_its_topic_also_over_kills() -> Outcome {
    const PEOPLE: usize = 20_000;
    let site = Site::with(&[("people", 2), ("carts", 2)]).await?;
    for number in 0..PEOPLE {
        site.send("people", None, (&number.to_string(), "Ada"), 0)
            .await?;
    }
    let old = site.start(shop(&site, false), &[]).await?;
    site.results(PEOPLE).await?;
    old.close().await?;

    // Each start commits a part of the fill before it is killed.
    let config = site.config("a", &[("commit.interval.ms", "10")])?;
    for _ in 0..3 {
        let noted = site.committed("people", 0).await;
        let killed = Mortal::spawn(shop(&site, true), config.clone()).await?;
        until_async("the fill has moved on, or is done", async || {
            let is_running = killed.streams.state() == klamm_streams::State::Running;
            is_running || site.committed("people", 0).await != noted
        })
        .await;
        killed.kill();
    }

    let new = site.start(shop(&site, true), &[]).await?;
    let customers = || (0..PEOPLE).step_by(97).map(|number| format!("{number}"));
    for customer in customers() {
        site.send("carts", None, (&customer, &customer), 1).await?;
    }
    let mut expected =
        Vec::from_iter(customers().map(|customer| format!("{customer} Some(\"Ada\")")));
    expected.sort();
    assert_eq!(
        site.results(expected.len()).await?,
        expected,
        "no row is copied again"
    );
    Ok(new.close().await?)
}

#[tokio::test]
async fn a_table_that_is_being_filled_gives_only_stale_answers() -> Outcome {
    let site = Site::with(&[("people", 1)]).await?;
    site.send("people", None, ("c7", "Ada"), 0).await?;
    let old = site.start(shop(&site, false), &[]).await?;
    site.results(1).await?;
    old.close().await?;

    // The hold is asked only about a task that has started, and keeps it at the beginning of its fill.
    let started = Arc::new(Notify::new());
    let held = started.clone();
    let mut config = site.config("a", &[])?;
    config.set_task_hold(move |_| {
        held.notify_one();
        true
    });
    let stored = build(|builder| {
        let consumed = Consumed::<String, String>::new();
        let people = builder.table_with(&site.topic("people"), consumed, "names");
        people.to_stream().to(site.topic("out"));
    });
    let new = Streams::spawn(stored, config)?;
    timeout(PATIENCE, started.notified()).await?;

    let names = new.store::<String, String>("names");
    let answer = names.get("c7".to_owned()).await;
    assert!(
        matches!(answer, Err(QueryError::NotActive(0))),
        "{answer:?}"
    );

    let stale = names.allow_stale().get("c7".to_owned()).await?;
    assert_eq!(stale.value, None);
    assert!(stale.position.is_empty());
    Ok(new.close().await?)
}

#[tokio::test]
async fn another_window_size_is_refused_until_the_store_is_named_in_a_setting() -> Outcome {
    let site = Site::with(&[("clicks", 1)]).await?;
    let version = |seconds| {
        build(|builder| {
            let clicks = builder
                .stream::<String, String>(site.topic("clicks"))
                .group_by_key();
            clicks
                .windowed_by(TimeWindows::of_size(Duration::from_secs(seconds)))
                .count("counts");
        })
    };
    let old = site.start(version(60), &[]).await?;
    until_async("it has committed", async || {
        site.committed("clicks", 0).await
    })
    .await;

    let reason = refusal(&site, version(30)).await?;
    for part in [
        "windows of 60000 ms",
        "klamm streams reset",
        "klamm.allow.changed.stores=counts",
    ] {
        assert!(reason.contains(part), "{reason}");
    }
    old.close().await?;
    let new = site
        .start(version(30), &[("klamm.allow.changed.stores", "counts")])
        .await?;
    Ok(new.close().await?)
}

#[tokio::test]
async fn another_window_size_is_refused_by_the_rows_of_a_store_without_a_description() -> Outcome {
    const CLICKS: i64 = 1200;
    let site = Site::with(&[("clicks", 1)]).await?;
    let version = |seconds| {
        build(|builder| {
            builder
                .stream::<String, String>(site.topic("clicks"))
                .group_by_key()
                .windowed_by(TimeWindows::of_size(Duration::from_secs(seconds)))
                .count("counts");
        })
    };

    // The newer half is at the start of a minute, where it fits windows of all three sizes.
    for click in 0..CLICKS {
        let time = if click < CLICKS / 2 { 45_000 } else { 60_000 };
        site.send("clicks", None, (&click.to_string(), ""), time)
            .await?;
    }
    let old = site.start(version(30), &[]).await?;
    until_async("all clicks are counted", async || {
        let committed = site.committed("clicks", 0).await;
        committed.is_some_and(|committed| committed.offset == CLICKS)
    })
    .await;
    old.close().await?;

    // Java's library and releases before 0.3 leave such a commit.
    let clicks = TopicPartition::new(site.topic("clicks"), 0);
    let undescribed = BTreeMap::from([(clicks, GroupOffset::new(CLICKS))]);
    let admin = site.producer.admin();
    admin
        .alter_group_offsets(&site.id, &undescribed)
        .await?
        .remove(0)
        .1?;

    for seconds in [10, 60] {
        let reason = refusal(&site, version(seconds)).await?;
        let needed = format!("now needs windows of {seconds}000 ms");
        assert!(reason.contains(&needed), "{reason}");
    }
    Ok(site.start(version(30), &[]).await?.close().await?)
}

#[tokio::test]
async fn unnamed_stores_that_swap_their_inputs_are_refused() -> Outcome {
    let site = Site::with(&[("orders", 1), ("returns", 1)]).await?;
    let version = |inputs: [&str; 2]| {
        build(|builder| {
            for input in inputs {
                builder
                    .stream::<String, String>(site.topic(input))
                    .group_by_key()
                    .count(unnamed());
            }
        })
    };
    let old = site.start(version(["orders", "returns"]), &[]).await?;
    until_async("it has committed", async || {
        site.committed("orders", 0).await
    })
    .await;

    let reason = refusal(&site, version(["returns", "orders"])).await?;
    assert!(reason.contains("filled from other topics"), "{reason}");
    Ok(old.close().await?)
}

#[tokio::test]
async fn shifted_stores_of_one_input_roll_out_only_if_their_outputs_tell_them_apart() -> Outcome {
    let site = Site::with(&[("orders", 1), ("a", 1), ("b", 1), ("c", 1)]).await?;
    let version = |is_filtered: bool, outputs: [&str; 2]| {
        build(|builder| {
            let mut orders = builder.stream::<String, String>(site.topic("orders"));
            if is_filtered {
                orders = orders.filter(|_, _| true);
            }
            for output in outputs {
                orders
                    .group_by_key()
                    .count(unnamed())
                    .to_stream()
                    .to(site.topic(output));
            }
        })
    };
    let old = site.start(version(false, ["a", "b"]), &[]).await?;
    until_async("it has committed", async || {
        site.committed("orders", 0).await
    })
    .await;
    old.close().await?;

    for outputs in [["b", "c"], ["a", "a"]] {
        let reason = refusal(&site, version(true, outputs)).await?;
        assert!(
            reason.contains("may or may not be the store that was called"),
            "{reason}"
        );
    }

    let reason = refusal(&site, version(false, ["b", "a"])).await?;
    assert!(reason.contains("the two have swapped names"), "{reason}");

    Ok(site
        .start(version(true, ["a", "b"]), &[])
        .await?
        .close()
        .await?)
}

#[tokio::test]
async fn an_aggregate_that_is_added_to_a_table_with_rows_is_refused() -> Outcome {
    let site = Site::with(&[("people", 1), ("carts", 1)]).await?;
    site.send("people", None, ("c7", "Ada"), 0).await?;
    let old = site.start(shop(&site, false), &[]).await?;
    site.results(1).await?;
    old.close().await?;

    let counting = build(|builder| {
        let people = builder.table::<String, String>(&site.topic("people"));
        people
            .group_by(|_, name| (name.clone(), name.clone()))
            .count("namesakes");
    });
    let reason = refusal(&site, counting).await?;
    assert!(
        reason.contains("namesakes: it is new and computed from the table"),
        "{reason}"
    );
    Ok(())
}

#[tokio::test]
async fn a_topology_that_the_group_refuses_ends_its_instance_despite_the_handler() -> Outcome {
    let site = Site::with(&[("clicks", 1)]).await?;
    let version = |store: &str| {
        build(|builder| {
            drop(
                builder
                    .stream::<String, String>(site.topic("clicks"))
                    .group_by_key()
                    .count(store),
            )
        })
    };
    let old = site.start(version("counts"), &[]).await?;
    let reason = refusal(&site, version("renamed")).await?;
    assert!(reason.contains("cannot join the streams group"), "{reason}");
    Ok(old.close().await?)
}

#[tokio::test]
async fn a_join_that_the_group_does_not_know_of_needs_equal_partition_counts() -> Outcome {
    for side in ["suppressed", "cogrouped", "read twice"] {
        for partitions in [1, 2] {
            let site = Site::with(&[("people", 1), ("carts", partitions)]).await?;
            let topology = build(|builder| {
                let stream = |topic: &str| builder.stream::<String, String>(site.topic(topic));
                let people = stream("people");
                let names = match side {
                    "suppressed" => people
                        .to_table("names")
                        .suppress_for(Duration::from_secs(1), Buffer::unbounded()),
                    "cogrouped" => people
                        .group_by_key()
                        .cogroup::<String>(|_, name, _| name.clone())
                        .aggregate(|| Some(String::new()), "names"),
                    _ => stream("people").to_table("names"),
                };
                stream("carts")
                    .join_table(&names, |_, name| name.clone())
                    .to(site.topic("out"));
            });

            let started = site.start(topology, &[]).await;
            if partitions == 1 {
                started?.close().await?;
            } else {
                let reason = started.expect_err(side).to_string();
                assert!(reason.contains("would miss matches"), "{side}: {reason}");
            }
        }
    }
    Ok(())
}
