//! `klamm-bench`: the same load on Klamm, on Apache Kafka and on the bare machine, in turn.
//!
//! Nothing here is part of the product, and nothing depends on it. What holds for every figure:
//! - All targets get the same bytes from the same driver in the same run, and the figure is the median of
//!   its rounds. Rounds are interleaved, except in the headline set, where one cluster runs at a time.
//! - CPU is the user and system time of the target's own process, as the kernel accounts it.
//! - Batches are prepared before the clock runs, so that the driver does little; where it was busy
//!   nonetheless, the figure is marked.
//! - Latencies count from the time a request was meant to leave.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that prints what it measured"
)]

mod arguments;
mod counts;
mod failure;
mod growth;
mod headline;
mod load;
mod machine;
mod page_supply;
mod process;
mod results;
mod rounds;
mod scenario;
mod table;
mod target;
mod wire;

use std::fs;
use std::path::Path;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

use crate::arguments::{Arguments, Mode};
use crate::failure::{Failure, Result};
use crate::machine::Machine;
use crate::results::Results;
use crate::target::{Launcher, existing, named_or_built};

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("klamm-bench: {failure}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<()> {
    match &arguments.mode {
        Some(Mode::NullBroker {
            address,
            data,
            expired,
            reader,
        }) => target::null::serve(*address, data, *expired, *reader),
        Some(Mode::SendfileLoop { address, file }) => target::sendfile::serve(*address, file),
        Some(Mode::ClientLoad(load)) => load.run(),
        Some(Mode::Headline(headline)) => headline.run(),
        Some(Mode::Counts(counts)) => counts.run(),
        Some(Mode::Growth(growth)) => growth.run(),
        None if arguments.list => {
            scenario::all()
                .iter()
                .for_each(|scenario| println!("{:<24}{}", scenario.name, scenario.about));
            Ok(())
        }
        None => compare(arguments),
    }
}

fn compare(arguments: &Arguments) -> Result<()> {
    let scenarios = arguments.scenarios()?;
    process::raise_descriptor_limit()?;
    let other_build = arguments.other_build.as_deref().map(existing).transpose()?;
    let launcher = Launcher {
        klamm: klamm_binary(arguments)?,
        other_build,
        folder: arguments.data_folder(),
    };
    let stored = arguments
        .rest_from
        .iter()
        .map(|path| read_json(path))
        .collect::<Result<Vec<_>>>()?;
    // A page of earlier figures alone names their machine.
    let earlier = stored.first().filter(|_| scenarios.is_empty());
    let machine = earlier
        .and_then(|run| Machine::from_json(&run["machine"]))
        .unwrap_or_else(Machine::look);
    println!("{machine}\n");
    // A run that is broken off leaves what it has.
    let keep = |results: &Results| {
        write(
            arguments,
            &machine,
            &results.with_rest_from(&scenario::all(), &stored),
        )
    };
    let results = rounds::run(&scenarios, &arguments.plan(), &launcher, keep)?;
    println!("\n{}", table::markdown(&results));
    if !results.failures.is_empty() {
        let failures = results.failures.join("\n");
        return Err(Failure::Other(format!(
            "these turns have failed:\n{failures}"
        )));
    }
    Ok(())
}

fn read_json(path: &Path) -> Result<serde_json::Value> {
    let json = fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
    json.map_err(Failure::doing(path.display().to_string()))
}

fn write(arguments: &Arguments, machine: &Machine, results: &Results) -> Result<()> {
    if let Some(path) = &arguments.json {
        fs::write(path, results.to_json(machine).to_string())
            .map_err(Failure::doing(path.display().to_string()))?;
    }
    if let Some(path) = &arguments.write {
        let page = table::page(results, machine);
        fs::write(path, page).map_err(Failure::doing(path.display().to_string()))?;
    }
    Ok(())
}

/// Klamm's binary: the one that was named, or one that is built from these sources.
fn klamm_binary(arguments: &Arguments) -> Result<PathBuf> {
    match arguments.needs_build() {
        true => named_or_built(None),
        false => Ok(arguments.klamm.clone().unwrap_or_default()),
    }
}
