//! Counts words: `klamm start`, then `cargo run -p klamm-streams --example word_count`.
//!
//! Run it twice: the second run goes on counting where the first one stopped.

mod demo;

use demo::Demo;
use klamm_streams::{BoxError, Streams, StreamsBuilder};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let demo = Demo::new(&["lines", "word-counts"]).await?;

    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("lines")
        .flat_map_values(|line| {
            line.split_whitespace()
                .map(str::to_lowercase)
                .collect::<Vec<_>>()
        })
        .group_by(|_, word| word.clone())
        .count("counts")
        .to_stream()
        .to("word-counts");
    let streams = Streams::start(builder.build()?, demo.config("word-count")).await?;

    let lines = [
        ("", "the quick brown fox", 0),
        ("", "jumps over the lazy dog", 1),
        ("", "The end", 2),
    ];
    let show = |word: String, count: i64| format!("{word}: {count}");
    demo.print("word-counts", 11, demo.send("lines", &lines), show)
        .await?;
    Ok(streams.close().await?)
}
