//! Compares tables in turn. Their suspects wait for the pipeline together, since each wait can take a minute.
//!
//! A suspect is a key whose rows differed in the scan, perhaps only because a change was still on its way
//! to the copy.

use std::collections::VecDeque;

use klamm_connect_api::Error;

use crate::hidden::HiddenColumns;
use crate::limits::{ATTEMPTS_MAX, SUSPECTS_MAX};
use crate::plan::{Pair, Plan};
use crate::report::{Report, Verdict};
use crate::settle::{Endpoints, Options, PendingTable, Pipeline};
use crate::sides::Side;

/// A source and one of its copies.
pub struct Comparison<'c> {
    /// The database.
    pub source: &'c mut Side,
    /// Its copy.
    pub copy: &'c mut Side,
    /// The connectors between them.
    pub pipeline: &'c mut dyn Pipeline,
    /// The columns that the connectors do not carry as they are.
    pub hidden: &'c HiddenColumns,
    /// How long to wait.
    pub options: Options,
}

impl Comparison<'_> {
    /// Compares the tables, and passes on one report for each as soon as it is known. A table that fails does not keep
    /// the others from being compared.
    pub fn run(&mut self, tables: &[Pair], on_report: &mut dyn FnMut(Report)) {
        let mut due = VecDeque::from_iter(0..tables.len());
        let mut attempts = vec![0; tables.len()];
        let mut open: Vec<PendingTable> = Vec::new();

        while !due.is_empty() || !open.is_empty() {
            // Suspects are kept in memory, so the next table is scanned only while there are few enough.
            let has_room = open.iter().map(PendingTable::suspects).sum::<usize>() < SUSPECTS_MAX;
            let ended = match due.pop_front_if(|_| has_room) {
                Some(index) => Vec::from_iter(self.begin(index, &tables[index], &mut open)),
                None => self.look_at_all(tables, &mut open),
            };

            for AttemptOutcome {
                report,
                is_outdated,
            } in ended
            {
                attempts[report.index] += 1;
                if !is_outdated {
                    on_report(report);
                } else if attempts[report.index] < ATTEMPTS_MAX {
                    due.push_back(report.index);
                } else {
                    on_report(Report::failed(
                        report.index,
                        "its columns kept changing".to_owned(),
                    ));
                }
            }
        }
    }

    /// Scans a table. `None` if it has suspects, and has joined the open ones.
    fn begin(
        &mut self,
        index: usize,
        pair: &Pair,
        open: &mut Vec<PendingTable>,
    ) -> Option<AttemptOutcome> {
        let plan = match self.plan(pair) {
            Ok(plan) => plan,
            Err(error) => {
                return Some(AttemptOutcome::sure(Report::failed(
                    index,
                    error.to_string(),
                )));
            }
        };

        match PendingTable::open(index, plan.clone(), &mut self.endpoints()) {
            Ok(pending) if pending.suspects() == 0 => {
                Some(AttemptOutcome::sure(pending.report(Verdict::Equal)))
            }
            Ok(pending) => {
                open.push(pending);
                None
            }
            Err(error) => Some(self.outcome(pair, &plan, Report::failed(index, error.to_string()))),
        }
    }

    /// Takes one step with each open table, and removes those that have ended.
    fn look_at_all(
        &mut self,
        tables: &[Pair],
        open: &mut Vec<PendingTable>,
    ) -> Vec<AttemptOutcome> {
        let options = self.options;
        let mut ended = Vec::new();
        open.retain_mut(|pending| {
            let report = match pending.step(&mut self.endpoints(), &options) {
                Ok(None) => return true,
                Ok(Some(verdict)) => pending.report(verdict),
                Err(error) => Report::failed(pending.index, error.to_string()),
            };
            ended.push(self.outcome(&tables[pending.index], &pending.plan, report));
            false
        });

        if !open.is_empty() {
            self.pipeline.pause();
        }
        ended
    }

    /// A migration during the comparison fails its queries, or makes equal rows look different.
    fn outcome(&mut self, pair: &Pair, plan: &Plan, report: Report) -> AttemptOutcome {
        let is_outdated = report.verdict != Verdict::Equal
            && self.plan(pair).is_ok_and(|present| present != *plan);
        AttemptOutcome {
            report,
            is_outdated,
        }
    }

    fn plan(&mut self, pair: &Pair) -> Result<Plan, Error> {
        Plan::new(pair, &mut *self.source.0, &mut *self.copy.0, self.hidden)
    }

    fn endpoints(&mut self) -> Endpoints<'_> {
        Endpoints {
            source: &mut *self.source.0,
            copy: &mut *self.copy.0,
            pipeline: self.pipeline,
        }
    }
}

/// The end of one attempt at a table.
struct AttemptOutcome {
    report: Report,
    /// The table has other columns by now, so the report does not count.
    is_outdated: bool,
}

impl AttemptOutcome {
    fn sure(report: Report) -> Self {
        Self {
            report,
            is_outdated: false,
        }
    }
}
