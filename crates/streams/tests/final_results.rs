//! `EmitStrategy::OnWindowClose` sends each window once, with its last update, however stream time moves.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_random::Random;
use klamm_streams::{
    EmitStrategy, Materialized, SessionWindows, SlidingWindows, StreamsBuilder, StreamsConfig,
    TestRecord, TimeWindows, TopologyTestDriver, Windowed,
};

const SIZE: Duration = Duration::from_secs(30);
const GRACE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
enum Kind {
    Tumbling,
    Hopping,
    Sliding,
    Sessions,
}

const KINDS: [Kind; 4] = [Kind::Tumbling, Kind::Hopping, Kind::Sliding, Kind::Sessions];

/// A click's key and time, and the wall-clock time that passes after it.
type Click = (String, i64, i64);

fn driver((kind, is_in_memory): (Kind, bool), emit: EmitStrategy) -> TopologyTestDriver {
    let builder = StreamsBuilder::new();
    let grouped = builder.stream::<String, String>("clicks").group_by_key();
    let store = Materialized::named("counts").without_cache();
    let store = if is_in_memory {
        store.in_memory()
    } else {
        store
    };
    let tumbling = TimeWindows::of_size(SIZE).grace(GRACE);
    let table = match kind {
        Kind::Tumbling => grouped
            .windowed_by(tumbling)
            .emit_strategy(emit)
            .count(store),
        Kind::Hopping => grouped
            .windowed_by(tumbling.advance_by(SIZE / 3))
            .emit_strategy(emit)
            .count(store),
        Kind::Sliding => {
            let windows = SlidingWindows::of_difference(SIZE).grace(GRACE);
            grouped
                .windowed_by(windows)
                .emit_strategy(emit)
                .count(store)
        }
        Kind::Sessions => {
            let windows = SessionWindows::of_inactivity_gap(SIZE).grace(GRACE);
            grouped
                .windowed_by_sessions(windows)
                .emit_strategy(emit)
                .count(store)
        }
    };
    let as_text = |key: Option<&Windowed<String>>, _: Option<&i64>| Ok(Some(format!("{key:?}")));
    table.to_stream().try_select_key(as_text).to("counts");
    let mut config = StreamsConfig::new("clicks", "");
    // The driver would otherwise look for closed windows at every record.
    config
        .set("__emit.interval.ms.kstreams.windowed.aggregation__", "1000")
        .unwrap();
    TopologyTestDriver::new(&builder.build().unwrap(), config).unwrap()
}

/// Returns the results in their order, each with its key and window as text.
fn counts(driver: &mut TopologyTestDriver, clicks: &[Click]) -> Vec<(String, Option<i64>)> {
    for (key, time, pause_ms) in clicks {
        driver
            .pipe(
                "clicks",
                TestRecord::new(key.clone(), "/".to_owned(), *time),
            )
            .unwrap();
        driver.advance_wall_clock(*pause_ms).unwrap();
    }
    let results: Vec<TestRecord<String, i64>> = driver.read("counts").unwrap();
    results
        .into_iter()
        .map(|result| (result.key.unwrap(), result.value))
        .collect()
}

/// Returns clicks with small steps and long jumps of time. The last one closes the windows of all others.
fn clicks(seed: u64) -> Vec<Click> {
    let mut random = Random::new(seed);
    let mut draw = |bound: u64| i64::try_from(random.below(bound)).unwrap();
    let mut time = 1_000_000 + draw(60_000);
    let mut clicks = Vec::new();
    for _ in 0..40 {
        time += if draw(5) == 0 {
            draw(300_000)
        } else {
            draw(20_000)
        };
        let pause_ms = if draw(4) == 0 { 1000 } else { 0 };
        clicks.push((format!("visitor-{}", draw(3)), time - draw(4000), pause_ms));
    }
    clicks.push(("last".to_owned(), time + 3_600_000, 0));
    clicks
}

#[test]
fn every_closed_window_is_sent_once_with_its_last_update() {
    for kind in KINDS {
        for seed in 0..20 {
            let (store, clicks) = ((kind, seed % 2 == 0), clicks(seed));
            let updates = counts(&mut driver(store, EmitStrategy::OnWindowUpdate), &clicks);
            let mut last: BTreeMap<_, _> = updates.into_iter().collect();
            last.retain(|window, count| count.is_some() && !window.contains("last"));
            let mut sent = counts(&mut driver(store, EmitStrategy::OnWindowClose), &clicks);
            sent.sort();
            assert!(last.len() > 5, "{store:?}, seed {seed}");
            assert_eq!(sent, Vec::from_iter(last), "{store:?}, seed {seed}");
        }
    }
}

#[test]
fn a_late_record_after_a_restart_leaves_an_unsent_result_whole() {
    let click = |key: &str, time| (key.to_owned(), time, 0);
    let before = [
        click("ada", 121_000),
        click("ada", 121_000),
        click("ada", 121_000),
        click("bob", 235_000),
    ];
    let after = [click("ada", 121_000), click("last", 3_600_000)];
    for store in KINDS
        .into_iter()
        .flat_map(|kind| [(kind, false), (kind, true)])
    {
        let mut steady = driver(store, EmitStrategy::OnWindowClose);
        let wanted = counts(&mut steady, &[&before[..], &after].concat());

        let mut stopped = driver(store, EmitStrategy::OnWindowClose);
        let mut sent = counts(&mut stopped, &before);
        let mut restarted = driver(store, EmitStrategy::OnWindowClose);
        restarted.restore(&stopped.take_produced()).unwrap();
        sent.extend(counts(&mut restarted, &after));
        // The restored driver does not know what was sent, so results may come twice.
        assert_eq!(
            BTreeSet::from_iter(sent),
            BTreeSet::from_iter(wanted),
            "{store:?}"
        );
    }
}
