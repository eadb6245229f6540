//! Runs one of the seven use cases. They share a binary, so that the broker is linked only once.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "examples print their results"
)]

#[path = "../activity-tracking/example.rs"]
mod activity_tracking;
#[path = "../commit-log/example.rs"]
mod commit_log;
#[path = "../event-sourcing/example.rs"]
mod event_sourcing;
#[path = "../log-aggregation/example.rs"]
mod log_aggregation;
#[path = "../messaging/example.rs"]
mod messaging;
#[path = "../metrics/example.rs"]
mod metrics;
#[path = "../stream-processing/example.rs"]
mod stream_processing;

use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use klamm_examples::{Demo, Result};

/// Seven use cases of Kafka
#[derive(Parser)]
#[command(arg_required_else_help = true)]
struct Arguments {
    example: Example,
    /// A cluster's HOST:PORT; without it, a broker runs inside this process
    address: Option<String>,
}

#[derive(Clone, ValueEnum)]
enum Example {
    /// Workers share a queue of jobs, with retries
    Messaging,
    /// Two groups read the same page views for different reports
    ActivityTracking,
    /// Latency samples become one peak for each minute
    Metrics,
    /// A failed request is traced through the logs of three services
    LogAggregation,
    /// Orders are joined with prices and summed exactly once
    StreamProcessing,
    /// Balances are rebuilt from events, for any day
    EventSourcing,
    /// A replica crashes and catches up from its snapshot
    CommitLog,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Err(error) = run(Arguments::parse()).await else {
        return ExitCode::SUCCESS;
    };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

async fn run(arguments: Arguments) -> Result {
    let demo = Demo::new(arguments.address)?;
    match arguments.example {
        Example::Messaging => messaging::run(&demo).await?,
        Example::ActivityTracking => activity_tracking::run(&demo).await?,
        Example::Metrics => metrics::run(&demo).await?,
        Example::LogAggregation => log_aggregation::run(&demo).await?,
        Example::StreamProcessing => stream_processing::run(&demo).await?,
        Example::EventSourcing => event_sourcing::run(&demo).await?,
        Example::CommitLog => commit_log::run(&demo).await?,
    }
    if !demo.is_embedded() {
        eprintln!(
            "\nThe topics and groups {} stay in the cluster.",
            demo.name("*")
        );
    }
    Ok(())
}
