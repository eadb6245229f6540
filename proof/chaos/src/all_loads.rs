//! All loads at once in one cluster, whose nodes are mostly cut off: plain producers, the transactions and
//! groups of foreign clients, and an exactly-once Streams application.

use std::path::Path;

use crate::arguments::Arguments;
use crate::check::check;
use crate::cluster::Cluster;
use crate::cycle::judge;
use crate::failure::Result;
use crate::history::{History, Outcome};
use crate::judges::{Judges, Programs};
use crate::load::Load;
use crate::report::print_violations;
use crate::streams;

/// Returns whether every promise was kept.
pub(crate) async fn run(
    arguments: &Arguments,
    seed: u64,
    folder: &Path,
    minutes: u64,
) -> Result<bool> {
    let (programs, word_count) = (Programs::fetch()?, streams::program()?);
    // The loads share the rate, so that two cores carry all of them.
    let mut arguments = arguments.clone();
    arguments.rate = (arguments.rate / 3).max(10);
    let arguments = &arguments;
    let mut cluster = Cluster::start(arguments, folder, false).await?;
    streams::in_sync(&cluster, arguments).await?;
    let (admin, bootstrap) = (cluster.admin()?, cluster.bootstrap());
    let judges = Judges::start(programs, &admin, &bootstrap, folder).await?;
    let load = Load::start(&admin, &bootstrap, arguments.producers, arguments.rate).await?;
    streams::count_under_fire(
        &mut cluster,
        arguments,
        &word_count,
        seed,
        folder,
        minutes * 60,
    )
    .await?;
    let (told, history) = (load.finish(&admin).await?, judges.finish(&bootstrap).await?);
    print_counts(&history);
    let complaints = Vec::from_iter(check(&history).iter().map(ToString::to_string));
    print_violations(&complaints);
    let summary = format!("{} anomalies in transactions and groups", complaints.len());
    Ok(judge(
        told,
        Vec::from_iter((!complaints.is_empty()).then_some(summary)),
    ))
}

fn print_counts(history: &History) {
    let count = |wanted| {
        history
            .transactions
            .iter()
            .flatten()
            .filter(|(_, it)| **it == wanted)
            .count()
    };
    let stored: usize = history.stored.values().map(Vec::len).sum();
    let (committed, unknown) = (count(Outcome::Committed), count(Outcome::Unknown));
    println!(
        "\ntransactions: {committed} committed, {unknown} without an answer; {stored} records stored"
    );
    for reading in &history.readings {
        let (records, assignments) = (reading.records().count(), reading.assignments());
        println!(
            "{} read {records} records in {assignments} assignments",
            reading.client
        );
    }
    if let Some(shared) = &history.shared {
        println!(
            "the share group got {} records and accepted {}",
            shared.delivered.len(),
            shared.accepted.len()
        );
    }
}
