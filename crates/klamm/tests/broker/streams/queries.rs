//! Looking into a running application: interactive queries and metrics.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use klamm_harness::waiting::until_async;
use klamm_streams::{Consumed, Materialized, QueryError, SessionWindows, Streams, TimeWindows};

use super::{EXACTLY_ONCE, Outcome, Stage, counting, topology};

#[tokio::test]
async fn every_kind_of_store_is_read_from_memory_and_after_a_restart_from_disk() -> Outcome {
    let stage = Stage::new().await?;
    stage.send("other", &[("g", "global", 1)]).await?;
    let sent = stage
        .send(
            "in",
            &[
                ("ab", "1", 100),
                ("ac", "2", 100),
                ("d", "3", 100),
                ("ab", "4", 1500),
            ],
        )
        .await?;
    for _ in 0..2 {
        let stores = topology(|input, builder| {
            let (second, hour) = (Duration::from_secs(1), Duration::from_secs(3600));
            input.group_by_key().count("counts");
            input
                .group_by_key()
                .windowed_by(TimeWindows::of_size(second).grace(hour))
                .count("windows");
            input
                .group_by_key()
                .windowed_by_sessions(SessionWindows::of_inactivity_gap(hour))
                .count("sessions");
            input
                .group_by_key()
                .count(Materialized::named("versions").versioned(hour));
            builder.global_table_with("other", Consumed::<String, String>::new(), "global");
        });
        let streams = Streams::start(stores, stage.config("one", &[])).await?;
        let (store, key) = (
            |name| streams.store::<String, i64>(name).at_least(sent.clone()),
            || "ab".to_owned(),
        );
        let all = until_async("the stored counts", async || {
            store("counts").range(None, None).await.ok()
        })
        .await;
        assert_eq!(all.value.len(), 3);
        assert!(
            sent.iter()
                .all(|(partition, offset)| all.position[partition] == *offset)
        );
        assert_eq!(store("counts").get(key()).await?.value, Some(2));
        assert_eq!(store("counts").get("none".to_owned()).await?.value, None);
        assert_eq!(
            store("counts")
                .range(Some("b".to_owned()), None)
                .await?
                .value,
            [("d".to_owned(), 1)]
        );
        assert_eq!(store("counts").prefix("a").await?.value.len(), 2);
        let windows = store("windows").windows(key(), 0, 5000).await?.value;
        assert_eq!(
            windows
                .iter()
                .map(|(start, it)| (*start, it.value))
                .collect::<Vec<_>>(),
            [(0, 1), (1000, 1)]
        );
        let sessions = store("sessions").sessions(key()).await?.value;
        assert_eq!(
            sessions
                .iter()
                .map(|(it, count)| (it.window.end, *count))
                .collect::<Vec<_>>(),
            [(1500, 2)]
        );
        assert_eq!(
            store("versions")
                .version_at(key(), 200)
                .await?
                .value
                .map(|it| it.value),
            Some(1)
        );
        assert_eq!(
            store("versions")
                .versions(key(), 0, 2000)
                .await?
                .value
                .len(),
            2
        );
        assert_eq!(
            streams
                .store::<String, String>("global")
                .get("g".to_owned())
                .await?
                .value
                .unwrap(),
            "global"
        );
        assert!(matches!(
            store("none").get(key()).await,
            Err(QueryError::UnknownStore(_))
        ));
        assert!(matches!(
            store("windows").get(key()).await,
            Err(QueryError::Store(_))
        ));
        streams.close().await?;
        assert!(matches!(
            store("counts").get(key()).await,
            Err(QueryError::NotRunning)
        ));
    }
    Ok(())
}

#[tokio::test]
async fn a_paused_instance_shows_its_lag_and_stays_below_the_bound_until_it_resumes() -> Outcome {
    let stage = Stage::new().await?;
    let settings = [
        ("klamm.metrics.listener", "127.0.0.1:0"),
        ("client.id", "a\"b"),
    ];
    let streams = Streams::spawn(counting(), stage.config("one", &settings))?;
    streams.pause();
    let store = streams
        .store::<String, i64>("counts")
        .at_least(stage.send("in", &[("a", "", 1); 3]).await?);
    let shows = |line: &str| {
        let (mut socket, mut page) = (
            TcpStream::connect(streams.metrics_address()?).unwrap(),
            String::new(),
        );
        socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        socket.read_to_string(&mut page).unwrap();
        page.lines().any(|shown| shown == line).then_some(())
    };
    let (mut browser, mut answer) = (
        TcpStream::connect(streams.metrics_address().unwrap())?,
        String::new(),
    );
    browser
        .write_all(b"GET /metrics HTTP/1.0\r\nHost: other.example\r\nUser-Agent: Gecko\r\n\r\n")?;
    browser.read_to_string(&mut answer)?;
    assert!(answer.starts_with("HTTP/1.0 403"), "{answer}");
    let thread = r#"thread_id="a\"b-StreamThread-1""#;
    until_async("the lag of the paused task", async || {
        shows(&format!(
            r#"klamm_streams_records_lag{{{thread},task_id="0_0",topic="in"}} 3"#
        ))
    })
    .await;
    assert!(matches!(
        store.get("a".to_owned()).await,
        Err(QueryError::NotUpToBound(_))
    ));
    streams.resume();
    until_async("the processed records", async || {
        shows(&format!(
            "kafka_streams_stream_thread_metrics_process_total{{{thread}}} 3"
        ))
    })
    .await;
    assert_eq!(store.get("a".to_owned()).await?.value, Some(3));
    Ok(streams.close().await?)
}

#[tokio::test]
async fn a_query_for_committed_state_is_answered_once_its_offsets_are_committed() -> Outcome {
    let stage = Stage::new().await?;
    let mut config = stage.config("one", &[EXACTLY_ONCE, ("transaction.timeout.ms", "900000")]);
    config.commit_interval = Some(Duration::from_secs(600));
    let sent = stage.send("in", &[("a", "", 1); 3]).await?;
    let streams = Streams::start(counting(), config).await?;
    let store = streams
        .store::<String, i64>("counts")
        .at_least(sent.clone());
    assert_eq!(
        until_async("the stored count", async || store
            .get("a".to_owned())
            .await
            .ok())
        .await
        .value,
        Some(3)
    );
    let admin = stage.producer.admin();
    assert!(admin.list_group_offsets("app", None).await?.is_empty());

    assert_eq!(store.committed().get("a".to_owned()).await?.value, Some(3));
    assert_eq!(stage.counts(1).await?, [3]);
    let committed = admin.list_group_offsets("app", None).await?;
    assert!(
        sent.iter()
            .all(|(partition, last)| committed[partition].offset == last + 1),
        "{committed:?}"
    );
    Ok(streams.close().await?)
}
