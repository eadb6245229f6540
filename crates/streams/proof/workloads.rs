//! The applications that conformance, chaos and benchmarks run: `workloads NAME SETTINGS-FILE`.
//!
//! `Workloads.java` in `klamm-peers` has the same topologies. Topics begin with the application's id.
//! The program reports its restores on standard output, and closes when its standard input ends.

#![allow(clippy::print_stdout, reason = "the caller reads the program's output")]

use std::time::Duration;

use klamm_streams::{
    BoxError, JoinWindows, RestoreStage, Streams, StreamsBuilder, StreamsConfig, TimeWindows,
    Topology,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .init();
    let [_, workload, file] = &std::env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: workloads NAME SETTINGS-FILE".into());
    };
    let mut config = StreamsConfig::new("", "");
    for (name, value) in std::fs::read_to_string(file)?
        .lines()
        .filter_map(|line| line.split_once('='))
    {
        config.set(name, value)?;
    }
    config.set_restore_listener(|event| match event.stage {
        RestoreStage::Started => println!("restoring"),
        RestoreStage::Ended => println!("restored {}", event.restored),
        RestoreStage::Batch | RestoreStage::Suspended => {}
    });
    let streams = Streams::spawn(topology(workload, &config.application_id)?, config)?;
    let (ended, input_ended) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || ended.send(std::io::stdin().lines().count()));
    tokio::select! {
        result = streams.run_until_interrupted() => Ok(result?),
        _ = input_ended => Ok(streams.close().await?),
    }
}

fn topology(workload: &str, id: &str) -> Result<Topology, BoxError> {
    let builder = StreamsBuilder::new();
    let input = builder.stream::<String, String>(format!("{id}-input"));
    let (other, output) = (format!("{id}-other"), format!("{id}-output"));
    let joiner = |left: &String, right: &String| [left.as_str(), right].join("|");
    match workload {
        "word-count" => input
            .flat_map_values(|line| line.split(' ').map(str::to_owned).collect::<Vec<_>>())
            .group_by(|_, word| word.clone())
            .count("counts")
            .to_stream()
            .to(output),
        "windowed-count" => input
            .group_by_key()
            .windowed_by(TimeWindows::of_size(Duration::from_secs(60)))
            .count("counts")
            .to_stream()
            .to(output),
        "stream-join" => {
            let windows = JoinWindows::of_difference(Duration::from_secs(10));
            input
                .join(&builder.stream::<String, String>(other), joiner, windows)
                .to(output);
        }
        "table-join" => input
            .join_table(&builder.table::<String, String>(&other), joiner)
            .to(output),
        _ => return Err(format!("there is no workload {workload}").into()),
    }
    Ok(builder.build()?)
}
