//! Keeps the state of each order from its events, and answers questions about it from the store: a
//! materialized view without a database.
//!
//! `klamm start`, then `cargo run -p klamm-streams --example orders`.

mod demo;

use std::io::Write;
use std::time::Duration;

use demo::Demo;
use klamm_streams::{BoxError, QueryError, Streams, StreamsBuilder};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let demo = Demo::new(&["order-events"]).await?;

    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("order-events")
        .group_by_key()
        .aggregate(
            String::new,
            |_order, event, state| match (state.as_str(), event.as_str()) {
                (_, "placed") => "waits for payment".to_owned(),
                ("waits for payment", "paid") => "is being packed".to_owned(),
                ("is being packed", "shipped") => "is on its way".to_owned(),
                _ => format!("needs a look: {event} was not expected"),
            },
            "orders",
        );
    let streams = Streams::start(builder.build()?, demo.config("orders")).await?;

    let sent = demo
        .send(
            "order-events",
            &[
                ("7", "placed", 0),
                ("8", "placed", 1),
                ("7", "paid", 2),
                ("7", "shipped", 3),
            ],
        )
        .await?;
    // The bound makes sure that each answer reflects the events above.
    let orders = streams.store::<String, String>("orders").at_least(sent);
    for order in ["7", "8"] {
        let state = loop {
            match orders.get(order.to_owned()).await {
                Err(QueryError::NotUpToBound(_)) => {
                    tokio::time::sleep(Duration::from_millis(10)).await
                }
                answer => break answer?.value.unwrap_or_default(),
            }
        };
        writeln!(std::io::stdout(), "order {order} {state}")?;
    }
    Ok(streams.close().await?)
}
