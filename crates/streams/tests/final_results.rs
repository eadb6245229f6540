//! `EmitStrategy::OnWindowClose` sends each window once, with its last update, however stream time moves.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_random::Random;
use klamm_streams::{
    EmitStrategy, Materialized, SessionWindows, SlidingWindows, StreamsBuilder, StreamsConfig, TestRecord,
    TimeWindows, TopologyTestDriver, Windowed,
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

/// A click's key and time, and the wall-clock time that passes after it.
type Click = (String, i64, i64);

/// Returns the results in their order, each with its key and window as text.
fn counts(
    (kind, is_in_memory): (Kind, bool),
    emit: EmitStrategy,
    clicks: &[Click],
) -> Vec<(String, Option<i64>)> {
    let builder = StreamsBuilder::new();
    let grouped = builder.stream::<String, String>("clicks").group_by_key();
    let store = Materialized::named("counts").without_cache();
    let store = if is_in_memory { store.in_memory() } else { store };
    let tumbling = TimeWindows::of_size(SIZE).grace(GRACE);
    let table = match kind {
        Kind::Tumbling => grouped.windowed_by(tumbling).emit_strategy(emit).count(store),
        Kind::Hopping => grouped.windowed_by(tumbling.advance_by(SIZE / 3)).emit_strategy(emit).count(store),
        Kind::Sliding => {
            let windows = SlidingWindows::of_difference(SIZE).grace(GRACE);
            grouped.windowed_by(windows).emit_strategy(emit).count(store)
        }
        Kind::Sessions => {
            let windows = SessionWindows::of_inactivity_gap(SIZE).grace(GRACE);
            grouped.windowed_by_sessions(windows).emit_strategy(emit).count(store)
        }
    };
    let as_text = |key: Option<&Windowed<String>>, _: Option<&i64>| Ok(Some(format!("{key:?}")));
    table.to_stream().try_select_key(as_text).to("counts");
    let mut driver =
        TopologyTestDriver::new(&builder.build().unwrap(), StreamsConfig::new("clicks", "")).unwrap();
    for (key, time, pause_ms) in clicks {
        driver.pipe("clicks", TestRecord::new(key.clone(), "/".to_owned(), *time)).unwrap();
        driver.advance_wall_clock(*pause_ms).unwrap();
    }
    let results: Vec<TestRecord<String, i64>> = driver.read("counts").unwrap();
    results.into_iter().map(|result| (result.key.unwrap(), result.value)).collect()
}

/// Returns clicks with small steps and long jumps of time. The last one closes the windows of all others.
fn clicks(seed: u64) -> Vec<Click> {
    let mut random = Random::new(seed);
    let mut draw = |bound: u64| i64::try_from(random.below(bound)).unwrap();
    let mut time = 1_000_000 + draw(60_000);
    let mut clicks = Vec::new();
    for _ in 0..40 {
        time += if draw(5) == 0 { draw(300_000) } else { draw(20_000) };
        let pause_ms = if draw(4) == 0 { 1000 } else { 0 };
        clicks.push((format!("visitor-{}", draw(3)), time - draw(4000), pause_ms));
    }
    clicks.push(("last".to_owned(), time + 3_600_000, 0));
    clicks
}

#[test]
fn every_closed_window_is_sent_once_with_its_last_update() {
    for kind in [Kind::Tumbling, Kind::Hopping, Kind::Sliding, Kind::Sessions] {
        for seed in 0..20 {
            let (store, clicks) = ((kind, seed % 2 == 0), clicks(seed));
            let updates = counts(store, EmitStrategy::OnWindowUpdate, &clicks);
            let mut last: BTreeMap<_, _> = updates.into_iter().collect();
            last.retain(|window, count| count.is_some() && !window.contains("last"));
            let mut sent = counts(store, EmitStrategy::OnWindowClose, &clicks);
            sent.sort();
            assert!(last.len() > 5, "{store:?}, seed {seed}");
            assert_eq!(sent, Vec::from_iter(last), "{store:?}, seed {seed}");
        }
    }
}
