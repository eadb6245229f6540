//! Counts page views by the region of the visitor, minute by minute: a stream joined with a table,
//! grouped anew and counted in windows.
//!
//! `klamm start`, then `cargo run -p klamm-streams --example page_views`.

mod demo;

use std::time::Duration;

use demo::Demo;
use klamm_streams::{BoxError, Streams, StreamsBuilder, TimeWindows, Windowed};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let demo = Demo::new(&["views", "user-regions", "views-by-region"]).await?;

    let builder = StreamsBuilder::new();
    let regions = builder.table::<String, String>("user-regions");
    builder
        .stream::<String, String>("views")
        .left_join_table(&regions, |_page, region| {
            region.map_or("nowhere", String::as_str).to_owned()
        })
        .group_by(|_user, region| region.clone())
        .windowed_by(TimeWindows::of_size(Duration::from_secs(60)).grace(Duration::from_secs(10)))
        .count("views-by-region")
        .to_stream()
        .select_key(|windowed: Option<&Windowed<String>>, _| {
            windowed.map_or_else(String::new, |windowed| windowed.key.clone())
        })
        .to("views-by-region");
    let streams = Streams::start(builder.build()?, demo.config("page-views")).await?;

    // Rows of the table that are older than a view are there when it is joined.
    let users = [
        ("ada", "europe", -60),
        ("grace", "america", -60),
        ("linus", "europe", -60),
    ];
    let views = [
        ("ada", "/", 0),
        ("grace", "/docs", 1),
        ("linus", "/", 2),
        ("ada", "/docs", 3),
        ("eve", "/", 4),
    ];
    demo.send("user-regions", &users).await?;
    let show = |region: String, views: i64| format!("{region}: {views} in this minute");
    demo.print(
        "views-by-region",
        views.len(),
        demo.send("views", &views),
        show,
    )
    .await?;
    Ok(streams.close().await?)
}
