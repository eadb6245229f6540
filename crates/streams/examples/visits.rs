//! Puts a visitor's clicks together: a session ends after half a minute without a click, and is
//! sent once, when it has ended.
//!
//! `klamm start`, then `cargo run -p klamm-streams --example visits`.

mod demo;

use std::time::Duration;

use demo::Demo;
use klamm_streams::{BoxError, EmitStrategy, SessionWindows, Streams, StreamsBuilder, Windowed};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let demo = Demo::new(&["clicks", "visits"]).await?;

    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("clicks")
        .group_by_key()
        .windowed_by_sessions(SessionWindows::of_inactivity_gap(Duration::from_secs(30)))
        .emit_strategy(EmitStrategy::OnWindowClose)
        .aggregate(
            String::new,
            |_visitor, page, path| path + page + " ",
            |_visitor, earlier, later| earlier + &later,
            "paths",
        )
        .to_stream()
        .map(|visit: Option<&Windowed<String>>, path| {
            let seconds = visit.map_or(0, |visit| (visit.window.end - visit.window.start) / 1000);
            (
                visit.map_or_else(String::new, |visit| visit.key.clone()),
                format!("{path}in {seconds} s"),
            )
        })
        .to("visits");
    let mut config = demo.fresh_config("visits", "clicks").await?;
    // Ended sessions are otherwise looked for at most once a second, when a record arrives.
    config.set("__emit.interval.ms.kstreams.windowed.aggregation__", "0")?;
    let streams = Streams::start(builder.build()?, config).await?;

    // The last click is another visit: it moves the time on, so that the first one can end.
    let clicks = [
        ("ada", "/", 0),
        ("ada", "/docs", 5),
        ("ada", "/docs/streams", 25),
        ("ada", "/", 90),
    ];
    let show = |visitor: String, visit: String| format!("{visitor}: {visit}");
    demo.print("visits", 1, demo.send("clicks", &clicks), show)
        .await?;
    Ok(streams.close().await?)
}
