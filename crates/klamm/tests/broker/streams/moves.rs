//! State and offsets survive as instances come, go and restart.

use std::collections::BTreeMap;
use std::sync::mpsc;
use std::time::Duration;

use klamm_harness::waiting::until_async;
use klamm_streams::{
    EmitStrategy, Materialized, QueryError, RestoreStage, Streams, StreamsBuilder, StreamsError,
    TaskState, TimeWindows,
};

use super::{EXACTLY_ONCE, NO_CACHE, Outcome, Stage, counting, metric, topology};

#[tokio::test]
async fn counts_are_exact_while_instances_and_threads_come_and_go() -> Outcome {
    for guarantee in ["at_least_once", "exactly_once_v2"] {
        let stage = Stage::new().await?;
        let start = |instance| {
            let by_value = topology(|input, _| {
                input
                    .group_by(|_, value| value.clone())
                    .count("counts")
                    .to_stream()
                    .to("out")
            });
            Streams::start(
                by_value,
                stage.config(instance, &[("processing.guarantee", guarantee), NO_CACHE]),
            )
        };
        let names = ["a", "b", "c", "d", "e"];
        let records: Vec<_> = (0..500)
            .map(|number| (names[number % 4], names[number % 5], 1))
            .collect();
        let first = start("one").await?;
        stage.send("in", &records).await?;
        let second = start("two").await?;
        second.add_thread();
        stage.send("in", &records).await?;
        until_async("a task of the second instance", async || {
            second.tasks().pop()
        })
        .await;
        first.close().await?;
        stage.send("in", &records).await?;
        second.remove_thread().await;

        let mut counts = BTreeMap::new();
        for (key, count) in stage.read::<i64>("out", 1500).await? {
            assert_eq!(
                counts.insert(key, count).unwrap_or(0) + 1,
                count,
                "{guarantee}"
            );
        }
        assert_eq!(
            counts.into_values().collect::<Vec<_>>(),
            [300; 5],
            "{guarantee}"
        );
        second.close().await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_restart_restores_only_the_stores_that_are_not_whole_on_disk() -> Outcome {
    let stage = Stage::new().await?;
    let run = async |count: usize| -> Outcome<f64> {
        let both = topology(|input, _| {
            let on_disk = input.group_by_key().count("counts");
            let in_memory = input
                .group_by_key()
                .count(Materialized::named("memory").in_memory());
            on_disk.to_stream().merge(&in_memory.to_stream()).to("out");
        });
        let streams = Streams::start(both, stage.config("one", &[])).await?;
        assert!(matches!(
            Streams::spawn(counting(), stage.config("one", &[])),
            Err(StreamsError::StateDirLocked(_))
        ));
        let restored = metric(&streams, "restored-records-total");
        stage.send("in", &[("a", "", 1)]).await?;
        assert_eq!(
            stage.counts(2 * count).await?[2 * count - 2..],
            [count as i64; 2]
        );
        streams.close().await?;
        Ok(restored)
    };
    assert_eq!(run(1).await?, 0.0);
    assert_eq!(run(2).await?, 1.0, "only the store in memory");
    std::fs::remove_dir_all(stage.folder.path().join("one/app/0_0/counts/0/tables"))?;
    assert_eq!(run(3).await?, 4.0, "the damaged store, too");
    Streams::clean_up(&stage.config("one", &[]))?;
    assert_eq!(run(4).await?, 6.0);
    Ok(())
}

#[tokio::test]
async fn a_standby_answers_stale_queries_and_takes_over_without_restoring() -> Outcome {
    let stage = Stage::new().await?;
    let (events, restores) = mpsc::channel();
    let mut instances = BTreeMap::new();
    for name in ["one", "two"] {
        let (mut config, events) = (
            stage.config(name, &[("num.standby.replicas", "1"), EXACTLY_ONCE]),
            events.clone(),
        );
        config.set_restore_listener(move |event| {
            events.send((event.stage, event.restored)).unwrap_or(())
        });
        instances.insert(name, Streams::start(counting(), config).await?);
    }
    for streams in instances.values() {
        let has = |state| streams.tasks().iter().any(|task| task.state == state);
        until_async("an active task and a standby", async || {
            has(TaskState::Standby) && has(TaskState::Running)
        })
        .await;
    }
    stage.send("in", &[("a", "", 1)]).await?;
    let (key, store) = (
        "a".to_owned(),
        instances["one"].store::<String, i64>("counts"),
    );
    until_async("both instances in the metadata", async || {
        (store
            .instances()
            .ok()?
            .iter()
            .filter(|it| it.active.len() == 1 && it.standby.len() == 1)
            .count()
            == 2)
            .then_some(())
    })
    .await;
    let place = store.locate(&key)?;
    let (active, standby) = (
        &instances[&*place.active.unwrap().0],
        &instances[&*place.standbys[0].0],
    );
    let copy = standby.store::<String, i64>("counts");
    assert!(matches!(
        copy.get(key.clone()).await,
        Err(QueryError::NotPresent(_))
    ));
    assert_eq!(
        until_async("the standby's value", async || copy
            .clone()
            .allow_stale()
            .get(key.clone())
            .await
            .ok()?
            .value)
        .await,
        1
    );

    restores.try_iter().for_each(drop);
    active.close().await?;
    stage.send("in", &[("a", "", 1)]).await?;
    assert_eq!(stage.counts(2).await?, [1, 2]);
    assert_eq!(
        restores
            .try_iter()
            .find(|(stage, _)| *stage == RestoreStage::Ended),
        Some((RestoreStage::Ended, 0))
    );
    Ok(standby.close().await?)
}

#[tokio::test]
async fn the_folder_of_a_task_that_has_moved_is_deleted() -> Outcome {
    let stage = Stage::new().await?;
    Streams::start(counting(), stage.config("one", &[]))
        .await?
        .close()
        .await?;
    let folders = || {
        ["0_0", "0_1"]
            .iter()
            .filter(|task| stage.folder.path().join("one/app").join(task).exists())
            .count()
    };
    let first = Streams::start(
        counting(),
        stage.config("one", &[("state.cleanup.delay.ms", "0")]),
    )
    .await?;
    assert_eq!(folders(), 2);
    let second = Streams::start(counting(), stage.config("two", &[])).await?;
    until_async("one state folder", async || folders() == 1).await;
    first.close().await?;
    Ok(second.close().await?)
}

#[tokio::test]
async fn a_final_result_is_not_sent_again_by_the_next_owner() -> Outcome {
    let stage = Stage::new().await?;
    let now = std::time::UNIX_EPOCH.elapsed()?.as_secs() as i64 * 1000;
    for (instance, times, expected) in [
        ("one", &[0, 1, 1000][..], &[2][..]),
        ("two", &[2000], &[2, 1]),
    ] {
        let finals = topology(|input, _| {
            let windows = input
                .group_by_key()
                .windowed_by(TimeWindows::of_size(Duration::from_secs(1)));
            let store = Materialized::named("counts").retention(Duration::from_secs(60));
            windows
                .emit_strategy(EmitStrategy::OnWindowClose)
                .count(store)
                .to_stream()
                .to("out");
        });
        let at_once = ("__emit.interval.ms.kstreams.windowed.aggregation__", "0");
        let streams = Streams::start(finals, stage.config(instance, &[at_once])).await?;
        stage
            .send(
                "in",
                &times
                    .iter()
                    .map(|time| ("a", "", now + time))
                    .collect::<Vec<_>>(),
            )
            .await?;
        assert_eq!(stage.counts(expected.len()).await?, expected);
        streams.close().await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_table_is_restored_from_its_source_only_as_far_as_it_was_processed() -> Outcome {
    let stage = Stage::new().await?;
    for (instance, time, expected) in [("one", 10, &["-"][..]), ("two", 20, &["-", "one"])] {
        stage.send("other", &[("a", instance, time + 1)]).await?;
        stage.send("in", &[("a", "", time)]).await?;
        let (builder, config) = (
            StreamsBuilder::new(),
            stage.config(instance, &[("topology.optimization", "all")]),
        );
        let table = builder.table::<String, String>("other");
        builder
            .stream::<String, String>("in")
            .left_join_table(&table, |_, row| row.map_or("-", |row| row).to_owned())
            .to("out");
        let streams = Streams::start(builder.build_with(&config)?, config).await?;
        let joined = stage.read::<String>("out", expected.len()).await?;
        assert_eq!(
            joined.iter().map(|(_, row)| row).collect::<Vec<_>>(),
            expected
        );
        streams.close().await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_command_line_describes_and_resets_an_application() -> Outcome {
    let stage = Stage::new().await?;
    let (broker, config) = (&stage.broker, || stage.config("one", &[NO_CACHE]));
    let streams = Streams::start(counting(), config()).await?;
    stage.send("in", &[("a", "", 1), ("a", "", 1)]).await?;
    stage.counts(2).await?;
    assert!(broker.out(&["streams", "list"]).contains("\napp "));
    let described = broker.out(&["streams", "describe", "app"]);
    assert!(
        ["app-counts-changelog", "one:1", "0_0 0_1"]
            .iter()
            .all(|part| described.contains(part)),
        "{described}"
    );
    assert!(
        broker
            .klamm(&["streams", "reset", "app", "--execute"])
            .err
            .contains("still has 1 thread")
    );
    streams.close().await?;

    let set_rule = |deletable: bool| {
        let topics = "klamm.topic.rule.state.topics=.*-changelog";
        let deletable = format!("klamm.topic.rule.state.deletable={deletable}");
        broker.out(&["config", "set", "--cluster", topics, &deletable]);
    };
    for deletable in [false, true] {
        set_rule(deletable);
        until_async("the plan follows the rule", async || {
            let refusal = broker.klamm(&["streams", "reset", "app"]).err;
            refusal.contains("rule 'state' protects") != deletable
        })
        .await;
    }

    assert!(
        broker
            .out(&["streams", "reset", "app"])
            .contains("Nothing was changed")
    );
    broker.out(&["streams", "reset", "app", "--execute"]);
    let streams = Streams::start(counting(), config()).await?;
    assert_eq!(stage.counts(4).await?, [1, 2, 1, 2]);
    streams.close().await?;

    let wider = || {
        topology(|input, builder| {
            input
                .merge(&builder.stream("other"))
                .group_by_key()
                .count("counts")
                .to_stream()
                .to("out")
        })
    };
    let count_one_more = async |streams: Streams| -> Outcome<Option<i64>> {
        let position = stage.send("in", &[("a", "", 1)]).await?;
        let store = streams.store::<String, i64>("counts").at_least(position);
        let count = until_async("the restored count", async || {
            store.get("a".to_owned()).await.ok()
        })
        .await
        .value;
        streams.close().await?;
        Ok(count)
    };
    // An added input needs no reset, but a removed one does.
    assert_eq!(
        count_one_more(Streams::start(wider(), config()).await?).await?,
        Some(3)
    );
    let refusal = Streams::start(counting(), config())
        .await
        .expect_err("the group has another topology");
    assert!(refusal.to_string().contains("--topology-only"), "{refusal}");
    let plan = broker.out(&["streams", "reset", "app", "--topology-only", "--execute"]);
    assert!(plan.contains("keep topic app-counts-changelog"), "{plan}");
    assert_eq!(
        count_one_more(Streams::start(counting(), config()).await?).await?,
        Some(4)
    );
    Ok(())
}
