//! Notices sensors that have stopped reporting: a processor with a store, and a punctuation that
//! looks through it every second.
//!
//! `klamm start`, then `cargo run -p klamm-streams --example silent_sensors`.

mod demo;

use std::time::Duration;

use demo::Demo;
use klamm_streams::{
    BoxError, ProcessResult, Processor, ProcessorContext, PunctuationId, PunctuationType, Record,
    StoreBuilder, Streams, StreamsBuilder, with_stores,
};

/// A sensor that says nothing for so long is silent.
const SILENCE_MS: i64 = 3000;

struct Watch;

impl Processor<String, String> for Watch {
    type Key = String;
    type Value = String;

    fn init(&mut self, context: &ProcessorContext<'_, String, String>) -> ProcessResult {
        context.schedule(Duration::from_secs(1), PunctuationType::WallClockTime);
        Ok(())
    }

    fn process(
        &mut self,
        record: Record<'_, String, String>,
        context: &ProcessorContext<'_, String, String>,
    ) -> ProcessResult {
        if let Some(sensor) = record.key {
            context
                .key_value_store::<String, i64>("last-seen")?
                .put(sensor, Some(&context.wall_clock_time()))?;
        }
        Ok(())
    }

    fn punctuate(
        &mut self,
        _: PunctuationId,
        now: i64,
        context: &ProcessorContext<'_, String, String>,
    ) -> ProcessResult {
        let last_seen = context.key_value_store::<String, i64>("last-seen")?;
        for entry in last_seen.all()? {
            let (sensor, time) = entry?;
            if now - time >= SILENCE_MS {
                last_seen.put(&sensor, None)?;
                let message = format!("silent for {} seconds", (now - time) / 1000);
                context.forward(Record::new(Some(&sensor), Some(&message), now))?;
            }
        }
        Ok(())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let demo = Demo::new(&["readings", "silent-sensors"]).await?;

    let builder = StreamsBuilder::new();
    let last_seen = StoreBuilder::key_value::<String, i64>("last-seen");
    builder
        .stream::<String, String>("readings")
        .process(with_stores(|| Watch, [last_seen], &[]))
        .to("silent-sensors");
    let streams = Streams::start(builder.build()?, demo.config("silent-sensors")).await?;

    let readings = [("cellar", "12.1", 0), ("roof", "21.7", 0)];
    let show = |sensor: String, message: String| format!("{sensor}: {message}");
    demo.print("silent-sensors", 2, demo.send("readings", &readings), show)
        .await?;
    Ok(streams.close().await?)
}
