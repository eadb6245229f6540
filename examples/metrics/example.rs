//! Four hosts report their latency every ten seconds. A Streams application keeps each minute's peak.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::SinkExt;
use klamm_client::OwnedRecord;
use klamm_examples::{Demo, Dice, Result};
use klamm_streams::{HasSerde, Streams, StreamsBuilder, TimeWindows, Windowed};

const HOSTS: [&str; 4] = ["db-1", "web-1", "web-2", "web-3"];
const SAMPLES: i64 = 6 * 40;
const ALERT_MS: i64 = 250;

pub(crate) async fn run(demo: &Demo) -> Result {
    let (samples, peaks) = (
        demo.topic("latency", 2, &[]).await?,
        demo.topic("peaks", 2, &[]).await?,
    );
    report(demo, &samples).await?;

    let builder = StreamsBuilder::new();
    builder
        .stream::<String, i64>(samples.as_str())
        .group_by_key()
        .windowed_by(TimeWindows::of_size(Duration::from_secs(60)).grace(Duration::from_secs(30)))
        .reduce(|peak, sample| peak.max(*sample), "peaks")
        .to_stream()
        .to(peaks.as_str());
    let streams = Streams::start(builder.build()?, demo.streams_config("downsampler")).await?;

    let dashboard = demo.consumer("dashboard")?;
    dashboard.subscribe([&peaks])?;
    let mut hosts: BTreeMap<String, BTreeMap<i64, i64>> = BTreeMap::new();
    for _ in 0..SAMPLES * HOSTS.len() as i64 {
        let update = dashboard.recv().await?;
        let minute = Windowed::<String>::serde().deserialize(update.key().unwrap_or_default())?;
        let peak_ms = i64::serde().deserialize(update.value().unwrap_or_default())?;
        hosts
            .entry(minute.key)
            .or_default()
            .insert(minute.window.start, peak_ms);
    }
    println!("Peak latency in each of the last 40 minutes");
    hosts.iter().for_each(|(host, minutes)| draw(host, minutes));
    dashboard.close().await?;
    Ok(streams.close().await?)
}

/// The database stalls for five minutes, and one web server gets slower and slower.
async fn report(demo: &Demo, topic: &str) -> Result {
    let (mut sink, mut dice) = (demo.producer(&[])?.sink(), Dice::default());
    let first_ms = demo.now_ms / 60_000 * 60_000 - SAMPLES * 10_000;
    for (sample, host) in (0..SAMPLES).flat_map(|sample| HOSTS.map(|host| (sample, host))) {
        let trouble_ms = match (host, sample / 6) {
            ("db-1", 12..17) => 300,
            ("web-3", minute) => minute * minute / 5,
            _ => 0,
        };
        let record = OwnedRecord::new(topic)
            .key(host)
            .value((trouble_ms + dice.below(60) as i64).to_be_bytes());
        sink.feed(OwnedRecord {
            timestamp_ms: Some(first_ms + sample * 10_000),
            ..record
        })
        .await?;
    }
    Ok(sink.close().await?)
}

fn draw(host: &str, minutes: &BTreeMap<i64, i64>) {
    let bar = |peak_ms: &i64| "▁▂▃▄▅▆▇".chars().nth(*peak_ms as usize / 50).unwrap_or('█');
    let slow = minutes
        .values()
        .filter(|peak_ms| **peak_ms > ALERT_MS)
        .count();
    let verdict = if slow == 0 {
        "ok".to_owned()
    } else {
        format!("{slow} minutes above {ALERT_MS} ms")
    };
    println!(
        "  {host:<6}{}  {verdict}",
        String::from_iter(minutes.values().map(bar))
    );
}
