//! Idle, dead and fast inputs, late records, and members that commit no watermarks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use klamm_client::partition_for_key;
use klamm_harness::waiting::{becomes, until_async};
use klamm_streams::{
    Consumed, EmitStrategy, JoinWindows, KStream, ProcessResult, Processor, ProcessorContext,
    Record, Streams, StreamsBuilder, StreamsConfig, TestRecord, TimeWindows, TimestampExtractor,
    Topology, TopologyTestDriver,
};

use crate::embedded::Outcome;
use crate::mortal::Mortal;
use crate::site::{Site, metric};

const MINUTE_MS: i64 = 60_000;
const MINUTE: Duration = Duration::from_millis(MINUTE_MS as u64);
const NEVER_IDLE: (&str, &str) = ("klamm.input.idle.ms", "3600000");
const CLOSING: &str = "klamm.window.closing";
const AT_LEAST_ONCE: (&str, &str) = ("processing.guarantee", "at_least_once");

/// Writes and returns "PAGE MINUTE COUNT" for each closed minute. Writes "late PAGE" for each late click.
fn count_pages(site: &Site, clicks: &KStream<String, String>) -> KStream<String, String> {
    let start_ms = site.start_ms;
    let out = site.topic("out");
    let counts = clicks
        .filter(|_, page| page != "heartbeat")
        .group_by(|_, page| page.clone())
        .windowed_by(TimeWindows::of_size(MINUTE))
        .emit_strategy(EmitStrategy::OnWindowClose)
        .on_late(move |late| {
            late.map_values(|page| format!("late {page}"))
                .to(out.clone())
        })
        .count("counts")
        .to_stream()
        .map(move |key, count| {
            let key = key.unwrap();
            let minute = (key.window.start - start_ms) / MINUTE_MS;
            (String::new(), format!("{} {minute} {count}", key.key))
        });
    counts.to(site.topic("out"));
    counts
}

fn counting(site: &Site) -> Topology {
    let builder = StreamsBuilder::new();
    count_pages(site, &builder.stream(site.topic("clicks")));
    builder.build().unwrap()
}

async fn click(site: &Site, partition: i32, page: &str, minute: i64) -> Outcome {
    site.send(
        "clicks",
        Some(partition),
        ("user", page),
        minute * MINUTE_MS,
    )
    .await
}

#[tokio::test]
async fn an_idle_input_stops_holding_time_back_and_its_old_records_are_late() -> Outcome {
    for guarantee in [None, Some(AT_LEAST_ONCE)] {
        let site = Site::with(&[("clicks", 3)]).await?;
        click(&site, 1, "home", 0).await?;
        click(&site, 0, "home", 0).await?;
        click(&site, 0, "home", 2).await?;
        site.flush().await?;

        let settings = Vec::from_iter(
            guarantee
                .into_iter()
                .chain([("klamm.input.idle.ms", "300")]),
        );
        let streams = site.start(counting(&site), &settings).await?;
        assert_eq!(site.results(1).await?, ["home 0 2"]);

        click(&site, 2, "home", 0).await?;
        assert_eq!(site.results(1).await?, ["late home"]);
        streams.close().await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_fast_input_waits_for_a_slow_one_which_is_named() -> Outcome {
    let site = Site::with(&[("clicks", 2)]).await?;
    click(&site, 1, "home", 0).await?;
    for number in 0..20_000 {
        click(&site, 0, "home", 1 + number / 1000).await?;
    }
    site.flush().await?;
    let settings = [NEVER_IDLE, ("klamm.max.records.ahead", "1000")];
    let streams = site.start(counting(&site), &settings).await?;

    let slow = format!("{}-1", site.topic("clicks"));
    for cause in ["watermark", "ahead"] {
        until_async("a stall names the slow partition", async || {
            let mut stalls = streams.stalls().into_iter();
            stalls.any(|stall| stall.cause() == cause && stall.reason().contains(&slow))
        })
        .await;
    }
    let text = streams.prometheus_metrics();
    let held_back = text
        .lines()
        .find(|line| line.starts_with("klamm_streams_time_held_back_ms"));
    assert!(
        held_back.is_some_and(|line| line.contains("partition=\"1\"")),
        "{text}"
    );
    let processed = site.committed("clicks", 0).await.unwrap().offset;
    assert!((1000..5000).contains(&processed), "{processed}");

    // It was never late, however long it has taken.
    click(&site, 1, "home", 0).await?;
    for partition in [0, 1] {
        click(&site, partition, "home", 30).await?;
    }
    let mut expected = Vec::from_iter((1..=20).map(|minute| format!("home {minute} 1000")));
    expected.push("home 0 2".to_owned());
    expected.sort();
    assert_eq!(site.results(21).await?, expected);
    becomes(0, async || streams.stalls().len()).await;
    Ok(streams.close().await?)
}

#[tokio::test]
async fn the_input_of_a_frozen_instance_is_never_idle() -> Outcome {
    let site = Site::with(&[("clicks", 4)]).await?;
    let settings = [("klamm.input.idle.ms", "100")];
    let running = site.start(counting(&site), &settings).await?;
    let mut frozen = Mortal::start(counting(&site), site.config("b", &settings)?).await?;
    until_async("both instances read clicks", async || {
        [&running, &frozen.streams].iter().all(|streams| {
            streams
                .tasks()
                .iter()
                .filter(|task| task.id.subtopology == 0)
                .count()
                == 2
        })
    })
    .await;

    // Each of its inputs gets records while it stands still. The other instance reads on.
    frozen.freeze().await;
    let pages = ["a", "b", "c", "d", "e", "f"];
    for minute in [0, 5] {
        for partition in 0..4 {
            for page in pages {
                click(&site, partition, page, minute).await?;
            }
        }
    }
    until_async("time is held back", async || {
        metric(&running, "time-held-back-ms") > 0.0
    })
    .await;
    // The metric rises only when the running instance has read the watermarks again and still waits
    // for a frozen input. These reads are further apart than the idle time.
    for second in 1..=5 {
        let held_back_ms = metric(&running, "time-held-back-ms");
        for partition in 0..4 {
            let time = 5 * MINUTE_MS + second * 1000;
            site.send("clicks", Some(partition), ("user", "a"), time)
                .await?;
        }
        until_async("time is held back further", async || {
            metric(&running, "time-held-back-ms") > held_back_ms
        })
        .await;
    }
    frozen.thaw();

    assert_eq!(
        site.results(6).await?,
        pages.map(|page| format!("{page} 0 4"))
    );
    frozen.streams.close().await?;
    Ok(running.close().await?)
}

#[tokio::test]
async fn in_eager_mode_an_idle_task_closes_its_own_windows_before_those_downstream_close() -> Outcome
{
    let site = Site::with(&[("clicks", 2)]).await?;
    let builder = StreamsBuilder::new();
    let visitors = builder
        .stream::<String, String>(site.topic("clicks"))
        .group_by_key()
        .windowed_by(TimeWindows::of_size(MINUTE))
        .emit_strategy(EmitStrategy::OnWindowClose)
        .count("clicks")
        .to_stream()
        .map(|_, _| (String::new(), "visitors".to_owned()));
    count_pages(&site, &visitors);

    click(&site, 1, "home", 0).await?;
    for minute in [0, 3] {
        click(&site, 0, "home", minute).await?;
    }
    site.flush().await?;
    let streams = site
        .start(
            builder.build()?,
            &[("klamm.input.idle.ms", "300"), (CLOSING, "eager")],
        )
        .await?;
    assert_eq!(site.results(1).await?, ["visitors 0 2"]);
    Ok(streams.close().await?)
}

#[tokio::test]
async fn on_a_backlog_a_second_stage_waits_for_a_sparse_first_one_and_reports_it() -> Outcome {
    let site = Site::with(&[("clicks", 2)]).await?;
    click(&site, 0, "home", 0).await?;
    for _ in 0..20_000 {
        click(&site, 0, "heartbeat", 10).await?;
    }
    click(&site, 0, "home", 20).await?;
    for minute in [0, 5, 20] {
        click(&site, 1, "home", minute).await?;
    }
    site.flush().await?;

    let is_slow = Arc::new(AtomicBool::new(true));
    let builder = StreamsBuilder::new();
    let is_click = {
        let is_slow = is_slow.clone();
        move |_: Option<&String>, page: &String| {
            if is_slow.load(Ordering::Relaxed) {
                std::thread::sleep(Duration::from_millis(20));
            }
            page != "heartbeat"
        }
    };
    let visitors = builder
        .stream::<String, String>(site.topic("clicks"))
        .filter(is_click)
        .group_by_key()
        .windowed_by(TimeWindows::of_size(MINUTE))
        .emit_strategy(EmitStrategy::OnWindowClose)
        .count("clicks")
        .to_stream()
        .map(|_, _| (String::new(), "visitors".to_owned()));
    count_pages(&site, &visitors);

    let settings = [("klamm.input.idle.ms", "100")];
    let streams = site.start(builder.build()?, &settings).await?;
    until_async("a stall names the backlog", async || {
        let mut stalls = streams.stalls().into_iter();
        stalls.any(|stall| stall.reason().contains("the backlog is processed"))
    })
    .await;
    is_slow.store(false, Ordering::Relaxed);
    assert_eq!(site.results(1).await?, ["visitors 0 2"]);
    Ok(streams.close().await?)
}

#[tokio::test]
async fn a_window_keeps_its_own_watermark_upstream_of_a_join_and_over_a_restart() -> Outcome {
    let site = Site::with(&[("clicks", 2), ("ads", 2)]).await?;
    let joining = || {
        let builder = StreamsBuilder::new();
        let counts = count_pages(&site, &builder.stream(site.topic("clicks")));
        let windows = JoinWindows::of_difference(MINUTE);
        builder
            .stream::<String, String>(site.topic("ads"))
            .left_join(&counts, |ad, _| ad.clone(), windows)
            .to(site.topic("out"));
        builder.build()
    };
    for partition in [0, 1] {
        click(&site, partition, "home", 0).await?;
        for minute in [50, 100] {
            site.send("ads", Some(partition), ("", "ad"), minute * MINUTE_MS)
                .await?;
        }
    }
    site.flush().await?;

    // The join emits these only after the clicks have become idle, and have followed the ads.
    let first = site
        .start(joining()?, &[("klamm.input.idle.ms", "100")])
        .await?;
    assert_eq!(site.results(2).await?, ["ad", "ad"]);
    first.close().await?;

    let second = site.start(joining()?, &[NEVER_IDLE]).await?;
    for minute in [1, 5] {
        click(&site, 0, "home", minute).await?;
    }
    becomes(Some(3), async || {
        Some(site.committed("clicks", 0).await?.offset)
    })
    .await;
    for minute in [1, 5] {
        click(&site, 1, "home", minute).await?;
    }
    assert_eq!(site.results(2).await?, ["home 0 2", "home 1 2"]);
    Ok(second.close().await?)
}

#[tokio::test]
async fn a_restore_keeps_the_windows_that_a_watermark_has_closed_until_they_are_sent() -> Outcome {
    let site = Site::with(&[("clicks", 1)]).await?;
    for minute in [0, 30] {
        click(&site, 0, "home", minute).await?;
    }
    site.flush().await?;

    // The operator looks for closed windows only when its task starts.
    let rarely = (
        "__emit.interval.ms.kstreams.windowed.aggregation__",
        "3600000",
    );
    let first = site.start(counting(&site), &[rarely]).await?;
    let last_ms = (site.start_ms + 30 * MINUTE_MS) as f64;
    becomes(2.0 * last_ms, async || metric(&first, "watermark-ms")).await;
    first.close().await?;
    assert_eq!(site.further_results().await?, [""; 0]);

    let second = Streams::start(counting(&site), site.config("b", &[])?).await?;
    assert_eq!(site.results(1).await?, ["home 0 1"]);
    Ok(second.close().await?)
}

/// Counts clicks whose key is their minute. A click with another key is skipped.
fn counting_by_key(site: &Site) -> Topology {
    let start_ms = site.start_ms;
    let minute = move |record: &Record<'_, String, String>, _| {
        let minute = record.key.and_then(|key| key.parse::<i64>().ok());
        minute.map_or(-1, |minute| start_ms + minute * MINUTE_MS)
    };
    let consumed = Consumed::new().timestamps(TimestampExtractor::Custom(Arc::new(minute)));
    let builder = StreamsBuilder::new();
    count_pages(site, &builder.stream_with(site.topic("clicks"), consumed));
    builder.build().unwrap()
}

#[tokio::test]
async fn a_timestamp_from_the_future_closes_only_the_windows_of_the_task_that_gets_it() -> Outcome {
    let site = Site::with(&[("clicks", 2)]).await?;
    let streams = site
        .start(counting(&site), &[("klamm.input.idle.ms", "100")])
        .await?;
    let [wrong, right] = [0, 1].map(|partition| {
        let mut pages = ('a'..='z').map(String::from);
        pages
            .find(|page| partition_for_key(page.as_bytes(), 2) == partition)
            .unwrap()
    });

    // The site's times begin four hours ago.
    click(&site, 0, &wrong, 0).await?;
    click(&site, 0, &wrong, 280).await?;
    assert_eq!(
        site.results(1).await?,
        [format!("{wrong} 0 1")],
        "no input has anything else to deliver"
    );

    for minute in [1, 2] {
        click(&site, 1, &right, minute).await?;
    }
    assert_eq!(site.results(1).await?, [format!("{right} 1 1")]);
    Ok(streams.close().await?)
}

#[tokio::test]
async fn an_input_whose_records_are_all_skipped_is_idle() -> Outcome {
    let site = Site::with(&[("clicks", 2)]).await?;
    for minute in ["0", "1"] {
        site.send("clicks", Some(0), (minute, "home"), 0).await?;
    }
    let streams = site
        .start(counting_by_key(&site), &[("klamm.input.idle.ms", "1000")])
        .await?;

    let pings = async {
        loop {
            site.send("clicks", Some(1), ("ping", ""), 0).await.unwrap();
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    };
    tokio::select! {
        results = site.results(1) => assert_eq!(results?, ["home 0 1"]),
        () = pings => {}
    }
    Ok(streams.close().await?)
}

#[tokio::test]
async fn a_join_with_a_newer_row_behind_a_repartition_is_counted() -> Outcome {
    let site = Site::with(&[("prices", 1), ("trades", 1)]).await?;
    site.send("prices", None, ("tea", "3"), 5 * MINUTE_MS)
        .await?;
    site.flush().await?;

    let builder = StreamsBuilder::new();
    let prices = builder.table::<String, String>(&site.topic("prices"));
    builder
        .stream::<String, String>(site.topic("trades"))
        .select_key(|_, item| item.clone())
        .join_table(&prices, |_, price| price.clone())
        .to(site.topic("out"));
    let streams = site.start(builder.build()?, &[]).await?;
    until_async("the price is read", async || {
        site.committed("prices", 0).await
    })
    .await;

    for minute in [0, 5, 6] {
        site.send("trades", None, ("", "tea"), minute * MINUTE_MS)
            .await?;
    }
    site.results(3).await?;
    let counted = async || metric(&streams, "newer-row-joins-total") as u64;
    becomes(1, counted).await;
    Ok(streams.close().await?)
}

/// Gives each record the minute that its key names.
struct Backdate(i64);

impl Processor<String, String> for Backdate {
    type Key = String;
    type Value = String;

    fn process(
        &mut self,
        record: Record<'_, String, String>,
        context: &ProcessorContext<'_, String, String>,
    ) -> ProcessResult {
        let timestamp = self.0 + record.key.unwrap().parse::<i64>()? * MINUTE_MS;
        context.forward(Record {
            timestamp,
            ..record
        })
    }
}

#[tokio::test]
async fn records_that_a_processor_moves_into_the_past_are_not_late() -> Outcome {
    let site = Site::with(&[("clicks", 1)]).await?;
    let builder = StreamsBuilder::new();
    let start_ms = site.start_ms;
    let clicks = builder.stream::<String, String>(site.topic("clicks"));
    count_pages(&site, &clicks.process(move || Backdate(start_ms)));
    let streams = site.start(builder.build()?, &[]).await?;

    for minute in 0..3 {
        site.send(
            "clicks",
            None,
            (&minute.to_string(), "home"),
            200 * MINUTE_MS,
        )
        .await?;
        if minute > 0 {
            assert_eq!(site.results(1).await?, [format!("home {} 1", minute - 1)]);
        }
    }
    Ok(streams.close().await?)
}

#[tokio::test]
async fn beside_a_member_without_watermarks_windows_close_by_their_own_records() -> Outcome {
    let site = Site::with(&[("clicks", 2)]).await?;
    let streams = site.start(counting(&site), &[NEVER_IDLE]).await?;
    for minute in [0, 1] {
        click(&site, 0, "home", minute).await?;
    }
    until_async("the empty input holds time back", async || {
        metric(&streams, "time-held-back-ms") > 0.0
    })
    .await;
    assert_eq!(site.further_results().await?, [""; 0]);

    let config = site.config("other", &[(CLOSING, "java")])?;
    let other = Streams::start(counting(&site), config).await?;
    assert_eq!(site.results(1).await?, ["home 0 1"]);
    other.close().await?;
    Ok(streams.close().await?)
}

/// Waits until the watermarks of `count` inputs have reached a minute.
async fn watermarks_reach(site: &Site, streams: &Streams, minute: i64, count: usize) {
    let time = (site.start_ms + minute * MINUTE_MS) as f64;
    becomes(count, async || {
        let metrics = streams.metrics().into_iter();
        metrics
            .filter(|metric| metric.name == "watermark-ms" && metric.value >= time)
            .count()
    })
    .await;
}

#[tokio::test]
async fn a_version_that_adds_a_window_leaves_watermarks_on() -> Outcome {
    let site = Site::with(&[("clicks", 2)]).await?;
    let old = site.start(counting(&site), &[NEVER_IDLE]).await?;
    let builder = StreamsBuilder::new();
    let clicks = builder.stream::<String, String>(site.topic("clicks"));
    count_pages(&site, &clicks);
    let sections = clicks.group_by(|_, page| page[..1].to_owned());
    sections
        .windowed_by(TimeWindows::of_size(MINUTE))
        .count("sections");
    let new = Streams::start(builder.build()?, site.config("b", &[NEVER_IDLE])?).await?;

    let pages = ["a", "b", "c", "d", "e", "f"];
    let visit_all = async |partition| -> Outcome {
        for minute in [0, 5] {
            for page in pages {
                click(&site, partition, page, minute).await?;
            }
        }
        Ok(())
    };
    visit_all(0).await?;
    until_async("the new window waits for the deployment", async || {
        new.stalls()
            .iter()
            .any(|stall| stall.reason().contains("sections-repartition"))
    })
    .await;
    visit_all(1).await?;
    assert_eq!(
        site.results(6).await?,
        pages.map(|page| format!("{page} 0 2"))
    );

    old.close().await?;
    becomes(0, async || new.stalls().len()).await;
    Ok(new.close().await?)
}

#[tokio::test]
async fn a_broker_outage_is_not_idle_time() -> Outcome {
    const IDLE: Duration = Duration::from_secs(15);
    let mut site = Site::with(&[("clicks", 2)]).await?;
    let idle_ms = IDLE.as_millis().to_string();
    let settings = [AT_LEAST_ONCE, ("klamm.input.idle.ms", &idle_ms)];
    for (partition, minute) in [(0, 0), (1, 0), (0, 5)] {
        click(&site, partition, "home", minute).await?;
    }
    let streams = site.start(counting(&site), &settings).await?;
    watermarks_reach(&site, &streams, 0, 4).await;

    if let Some(cluster) = &mut site.cluster {
        cluster.stop_node(1)?;
        tokio::time::sleep(IDLE).await;
        cluster.start_nodes()?;
    }
    click(&site, 0, "home", 6).await?;
    let held_back_ms = async || metric(&streams, "time-held-back-ms") as i64;
    becomes(6 * MINUTE_MS, held_back_ms).await;
    for minute in [0, 1] {
        click(&site, 1, "home", minute).await?;
    }
    assert_eq!(site.results(1).await?, ["home 0 3"]);
    Ok(streams.close().await?)
}

#[tokio::test]
async fn back_pressure_spares_a_task_with_a_branch_that_has_no_window() -> Outcome {
    let site = Site::with(&[("clicks", 2)]).await?;
    for _ in 0..3000 {
        click(&site, 0, "home", 1).await?;
    }
    let builder = StreamsBuilder::new();
    let clicks = builder.stream::<String, String>(site.topic("clicks"));
    clicks.to(site.topic("out"));
    count_pages(&site, &clicks);
    let settings = [NEVER_IDLE, ("klamm.max.records.ahead", "100")];
    let streams = site.start(builder.build()?, &settings).await?;
    site.results(3000).await?;
    Ok(streams.close().await?)
}

#[tokio::test]
async fn a_task_that_moves_at_the_pace_of_a_slow_input_reports_a_stall() -> Outcome {
    let site = Site::with(&[("clicks", 2)]).await?;
    for time in 0..5000 {
        site.send("clicks", Some(0), ("user", "home"), time).await?;
    }
    let settings = [NEVER_IDLE, ("klamm.max.records.ahead", "100")];
    let streams = site.start(counting(&site), &settings).await?;

    // Each step lets the fast input process a further run of records.
    let is_reported = || {
        streams
            .stalls()
            .iter()
            .any(|stall| stall.cause() == "ahead")
    };
    let mut time = 0;
    while !is_reported() {
        time += 100;
        assert!(time < 5000, "the slow input has caught up");
        site.send("clicks", Some(1), ("user", "home"), time).await?;
        tokio::time::sleep(Duration::from_millis(700)).await;
    }
    Ok(streams.close().await?)
}

#[tokio::test]
async fn a_window_that_java_mode_has_closed_stays_closed() -> Outcome {
    let site = Site::with(&[("clicks", 2)]).await?;
    let java = site
        .start(counting(&site), &[NEVER_IDLE, (CLOSING, "java")])
        .await?;
    for minute in [0, 5] {
        click(&site, 0, "home", minute).await?;
    }
    assert_eq!(site.results(1).await?, ["home 0 1"]);
    java.close().await?;
    drop(java);

    let streams = site.start(counting(&site), &[NEVER_IDLE]).await?;
    click(&site, 1, "home", 0).await?;
    assert_eq!(site.results(1).await?, ["late home"]);
    Ok(streams.close().await?)
}

#[tokio::test]
async fn java_mode_reopens_only_its_own_closed_windows_at_a_restart() -> Outcome {
    let site = Site::with(&[("clicks", 1)]).await?;
    let runs = [
        ("watermark", &[5][..], &["home 5"][..]),
        ("java", &[4, 10, 7], &["home 10", "late 4", "late 7"]),
        ("java", &[4, 7], &["home 7", "late 4"]),
        ("watermark", &[8], &["late 8"]),
    ];
    for (mode, minutes, expected) in runs {
        let builder = StreamsBuilder::new();
        let start_ms = site.start_ms;
        let out = site.topic("out");
        builder
            .stream::<String, String>(site.topic("clicks"))
            .group_by(|_, _| "home".to_owned())
            .windowed_by(TimeWindows::of_size(MINUTE))
            .on_late(move |late| {
                late.map_values(|minute| format!("late {minute}"))
                    .to(out.clone())
            })
            .count("counts")
            .to_stream()
            .map(move |key, _| {
                let minute = (key.unwrap().window.start - start_ms) / MINUTE_MS;
                (String::new(), format!("home {minute}"))
            })
            .to(site.topic("out"));

        let settings = [(CLOSING, mode), ("statestore.cache.max.bytes", "0")];
        let streams = site.start(builder.build()?, &settings).await?;
        for minute in minutes {
            click(&site, 0, &minute.to_string(), *minute).await?;
        }
        assert_eq!(site.results(expected.len()).await?, expected, "{mode}");
        streams.close().await?;
    }
    Ok(())
}

#[tokio::test]
async fn in_java_mode_only_a_record_releases_the_unmatched_records_of_a_join() -> Outcome {
    let site = Site::with(&[("clicks", 1)]).await?;
    let builder = StreamsBuilder::new();
    let clicks = builder.stream::<String, String>(site.topic("clicks"));
    let others = clicks.filter(|_, _| false);
    let windows = JoinWindows::of_difference(MINUTE).grace(10 * MINUTE);
    clicks
        .left_join(&others, |page, _| page.clone(), windows)
        .to(site.topic("out"));
    let always = (
        "__emit.interval.ms.kstreams.outer.join.spurious.results.fix__",
        "0",
    );
    let streams = site
        .start(builder.build()?, &[(CLOSING, "java"), always])
        .await?;

    // After a search, Java waits until the last record that it has looked at is closed.
    for (page, minute) in [("a", 0), ("b", 2), ("c", 8), ("d", 12), ("e", 14)] {
        click(&site, 0, page, minute).await?;
    }
    becomes(Some(5), async || {
        Some(site.committed("clicks", 0).await?.offset)
    })
    .await;
    assert_eq!(site.further_results().await?, ["a"]);

    click(&site, 0, "f", 20).await?;
    assert_eq!(site.results(2).await?, ["b", "c"]);
    Ok(streams.close().await?)
}

/// Replaces the group's notes with those that release 0.3 commits at this watermark.
async fn commit_as_release_0_3(site: &Site, minute: i64) -> Outcome {
    const VERSION: u8 = 2;
    let time = site.start_ms + minute * MINUTE_MS;
    let notes = format!(r#"{{"input":{{"time":{time},"idle":false}}}}"#);
    let no_entries = 0_u32.to_be_bytes();
    let metadata = [
        &[VERSION][..],
        &site.start_ms.to_be_bytes(),
        &no_entries,
        notes.as_bytes(),
    ];

    let streams = Streams::start(counting(site), site.config("first", &[])?).await?;
    streams.close().await?;
    let admin = site.producer.admin();
    let mut offsets = admin.list_group_offsets(&site.id, None).await?;
    for offset in offsets.values_mut() {
        offset.metadata = STANDARD.encode(metadata.concat());
    }
    for (_, outcome) in admin.alter_group_offsets(&site.id, &offsets).await? {
        outcome?;
    }
    Ok(())
}

#[tokio::test]
async fn state_from_release_0_3_keeps_eager_closing_until_a_mode_is_chosen() -> Outcome {
    let site = Site::with(&[("clicks", 1)]).await?;
    commit_as_release_0_3(&site, 1).await?;

    // The second instance finds only notes of this release.
    for minute in [10, 20] {
        let streams = site.start(counting(&site), &[]).await?;
        click(&site, 0, "heartbeat", minute).await?;
        watermarks_reach(&site, &streams, minute, 2).await;
        click(&site, 0, "home", minute - 5).await?;
        assert_eq!(site.results(1).await?, ["late home"]);
        becomes(1, async || {
            metric(&streams, "eager-late-records-total") as u64
        })
        .await;
        streams.close().await?;
    }
    expect_closed_until(&site, 20).await
}

#[tokio::test]
async fn windows_that_release_0_3_has_closed_stay_closed_in_the_default_mode() -> Outcome {
    let site = Site::with(&[("clicks", 1)]).await?;
    commit_as_release_0_3(&site, 20).await?;
    expect_closed_until(&site, 20).await
}

/// Checks that earlier windows stay closed, and that a heartbeat closes no further one.
async fn expect_closed_until(site: &Site, minute: i64) -> Outcome {
    let streams = site
        .start(counting(site), &[(CLOSING, "watermark")])
        .await?;
    click(site, 0, "heartbeat", minute + 10).await?;
    watermarks_reach(site, &streams, minute + 10, 2).await;
    for minute in minute - 1..=minute + 1 {
        click(site, 0, "home", minute).await?;
    }
    assert_eq!(
        site.results(2).await?,
        [format!("home {minute} 1"), "late home".to_owned()]
    );
    Ok(streams.close().await?)
}

#[tokio::test]
async fn an_absurd_watermark_from_release_0_3_is_discarded() -> Outcome {
    let site = Site::with(&[("clicks", 2)]).await?;
    commit_as_release_0_3(&site, 365 * 24 * 60).await?;
    let streams = site.start(counting(&site), &[NEVER_IDLE]).await?;
    for partition in [0, 1] {
        for minute in [0, 5] {
            click(&site, partition, "home", minute).await?;
        }
    }
    assert_eq!(site.results(1).await?, ["home 0 2"]);
    Ok(streams.close().await?)
}

#[test]
fn a_record_after_its_join_window_goes_to_the_late_stream_of_its_side() -> Outcome {
    let builder = StreamsBuilder::new();
    let orders = builder.stream::<String, String>("orders");
    let payments = builder
        .stream::<String, String>("payments")
        .on_late(|late| late.to("late"));
    let windows = JoinWindows::of_difference(MINUTE);
    orders
        .join(
            &payments,
            |order, payment| format!("{order} {payment}"),
            windows,
        )
        .to("paid");
    let mut driver = TopologyTestDriver::new(&builder.build()?, StreamsConfig::new("app", ""))?;

    let record = |value: &str, minute| {
        TestRecord::new("key".to_owned(), value.to_owned(), minute * MINUTE_MS)
    };
    driver.pipe("orders", record("tea", 5))?;
    driver.pipe("payments", record("on time", 4))?;
    driver.pipe("payments", record("too late", 3))?;
    for (topic, value) in [("paid", "tea on time"), ("late", "too late")] {
        let values = driver
            .read::<String, String>(topic)?
            .into_iter()
            .map(|record| record.value);
        assert_eq!(Vec::from_iter(values), [Some(value.to_owned())]);
    }
    Ok(())
}

#[test]
fn a_late_stream_before_an_operator_without_windows_is_refused() {
    let builder = StreamsBuilder::new();
    let orders = builder
        .stream::<String, String>("orders")
        .on_late(|late| late.to("late"));
    orders.group_by_key().count("counts");
    let error = builder.build().unwrap_err().to_string();
    assert!(error.contains("on_late must directly precede"), "{error}");
}
