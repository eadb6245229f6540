//! Warns of cards that pay too often: a count over overlapping windows, and a filter on its
//! changes.
//!
//! `klamm start`, then `cargo run -p klamm-streams --example card_alerts`.

mod demo;

use std::time::Duration;

use demo::Demo;
use klamm_streams::{BoxError, SlidingWindows, Streams, StreamsBuilder, Windowed};

/// More payments within ten seconds are suspicious.
const PAYMENTS_MAX: i64 = 3;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let demo = Demo::new(&["payments", "card-alerts"]).await?;

    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("payments")
        .group_by_key()
        .windowed_by(
            SlidingWindows::of_difference(Duration::from_secs(10)).grace(Duration::from_secs(5)),
        )
        .count("payments-per-card")
        .to_stream()
        .filter(|_, payments| *payments > PAYMENTS_MAX)
        .select_key(|windowed: Option<&Windowed<String>>, _| {
            windowed.map_or_else(String::new, |windowed| windowed.key.clone())
        })
        .to("card-alerts");
    let config = demo.fresh_config("card-alerts", "payments").await?;
    let streams = Streams::start(builder.build()?, config).await?;

    let payments = [
        ("4000-01", "12.50", 0),
        ("4000-02", "3.00", 1),
        ("4000-01", "99.00", 2),
        ("4000-01", "99.00", 3),
        ("4000-02", "7.20", 20),
        ("4000-01", "99.00", 4),
    ];
    let show =
        |card: String, payments: i64| format!("card {card}: {payments} payments within 10 seconds");
    demo.print("card-alerts", 1, demo.send("payments", &payments), show)
        .await?;
    Ok(streams.close().await?)
}
