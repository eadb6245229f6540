//! Replaces the cluster's CA in three steps, so that all nodes trust each other at every moment.
//!
//! A step is safe only when every node has the previous one. That is checked by connecting to them.

use std::ops::RangeInclusive;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::plan::Plan;
use super::probe::Probe;
use super::secrets::{NODE_NAME, Secrets};
use crate::terminal::failure::Failure;

/// The number of steps taken in all rotations so far. The CAs are numbered from 1.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rotation(u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Step {
    /// Create a new CA, and trust both the old and the new one
    Add,
    /// Issue all certificates from the new CA
    Switch,
    /// Stop trusting the old CA
    Retire,
}

impl Rotation {
    pub(super) fn trusted_cas(self) -> RangeInclusive<u32> {
        self.0 / 3 + 1..=self.0.div_ceil(3) + 1
    }

    pub(super) fn issuing_ca(self) -> u32 {
        (self.0 + 1) / 3 + 1
    }

    pub(super) fn next_step(self) -> Step {
        [Step::Add, Step::Switch, Step::Retire][self.0 as usize % 3]
    }

    /// Returns the state after this step. Repeating the latest step changes nothing.
    pub(super) fn after(self, step: Step) -> Result<Self, Failure> {
        let next = self.next_step();
        let previous = self.0.checked_sub(1).map(|steps| Self(steps).next_step());
        match step {
            _ if step == next => Ok(Self(self.0 + 1)),
            _ if Some(step) == previous => Ok(self),
            _ => Err(Failure::usage(format!(
                "the steps of a CA rotation must be run in order; the next step is --rotate-ca {}",
                next.name()
            ))),
        }
    }
}

impl Step {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Add => "add",
            Self::Switch => "switch",
            Self::Retire => "retire",
        }
    }
}

/// Fails unless every node would accept its peers once they have the bundles of `next`.
pub(super) fn check_nodes(plan: &Plan, secrets: &Secrets, next: Rotation) -> Result<(), Failure> {
    let key_store = secrets.short_lived_key_store(next.issuing_ca(), NODE_NAME)?;
    let probe = Probe::new(plan, &key_store, &secrets.trust_store(next)?)?;
    let errors = probe.connection_errors()?;
    if errors.is_empty() {
        return Ok(());
    }

    let errors = String::from_iter(errors.iter().map(|error| format!("  {error}\n")));
    Err(Failure::new(format!(
        "not every node is ready for this step of the CA rotation:\n{errors}\
         Install the current bundles on these nodes, and make sure that they are running. \
         --force skips this check."
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_are_one_step_apart_trust_each_other() {
        let mut rotation = Rotation::default();
        for step in [Step::Add, Step::Switch, Step::Retire].repeat(2) {
            let next = rotation.after(step).unwrap();
            assert!(rotation.trusted_cas().contains(&next.issuing_ca()));
            assert!(next.trusted_cas().contains(&rotation.issuing_ca()));
            assert_eq!(next.after(step).unwrap(), next);
            rotation = next;
        }
        assert_eq!((rotation.trusted_cas(), rotation.issuing_ca()), (3..=3, 3));
    }

    #[test]
    fn no_step_can_be_skipped() {
        let first = Rotation::default();
        assert!(first.after(Step::Switch).is_err());
        assert!(first.after(Step::Retire).is_err());
        assert!(first.after(Step::Add).unwrap().after(Step::Retire).is_err());
    }
}
