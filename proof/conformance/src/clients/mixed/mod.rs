//! Clusters of Klamm's and Apache Kafka's nodes: whoever leads, the others follow, and Kafka's tools find
//! nothing to complain about.

use crate::nodes::Software;
use crate::program::End;
use crate::stage::{Check, Needs, Stage};
use crate::verdict::{Fault, Verdict};

mod broker;
mod controller;
mod dynamic;
mod health;
mod logs;
mod quorum;

pub(crate) const CHECKS: &[Check] = &[
    check("broker-among-kafkas", broker::among_kafkas),
    check("controller-among-kafkas", controller::among_kafkas),
    check("dynamic-voters", dynamic::voters),
];

const fn check(name: &'static str, run: fn(&Stage<'_>) -> Verdict) -> Check {
    Check::new("mixed", name, Needs::Program, run)
}

/// The software under test, for a run in which there is time for several JVMs.
fn software<'a>(stage: &Stage<'a>) -> Verdict<&'a Software> {
    let software = stage.software()?;
    if !stage.is_full {
        return Err(Fault::Skipped(
            "it starts several JVMs; --full does".to_owned(),
        ));
    }
    Ok(software)
}

/// What a tool printed, and if it failed what it said of that: for looking again.
pub(super) fn look(stage: &Stage<'_>, class: &str, args: &str) -> Verdict<String> {
    let output = stage.tool_ending_somehow(class, args, "")?;
    Ok(if output.end == End::Exit(0) {
        output.stdout
    } else {
        output.stdout + &output.stderr
    })
}

/// The value in a line of `Name:   value`.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
        .map(str::trim)
}
