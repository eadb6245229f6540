//! Tells the rows that differ from the rows in flight.
//!
//! A scan reads the two sides at different moments, so a key whose rows were not the same is only a suspect. A *round*
//! waits until the copy has all changes from before the round, reads the suspects there, and reads them in the source
//! again. Then:
//!
//! - A row that the copy has as the source had it, before or after, is equal.
//! - A row that the source has kept through [`STEADY_ROUNDS`] rounds differs.
//! - A row that the source has changed in [`CHANGING_ROUNDS`] rounds is in flight, and counts as not compared.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use klamm_connect_api::{Context, Error};

use crate::limits::{
    CHANGING_ROUNDS, LOOKS_MIN, REPAIRED_KEYS_MAX, STEADY_ROUNDS, SUSPECTS_MAX, WATCHED_KEYS_MAX,
};
use crate::naming::name_rows;
use crate::plan::{Plan, SidePlan};
use crate::report::{Differences, Report, Verdict};
use crate::scan::scan;
use crate::sides::Tables;
use crate::spill::{Digest, SPILL_FAILED, Spills};

/// The connectors between the two sides. A table is named by its index among those that are compared.
pub trait Pipeline {
    /// Notes the present moment for a table.
    fn mark(&mut self, table: usize);

    /// Returns whether the copy has all changes of the table from before its mark.
    fn progress(&mut self, table: usize) -> Result<Progress, Error>;

    /// Waits for a moment, between two looks at all tables.
    fn pause(&mut self);
}

/// How long a comparison waits.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The time that the copy gets to catch up with a moment.
    pub patience: Duration,
    /// A repair is on its way, so a row differs only if it still does once the patience is over.
    pub awaits_repair: bool,
}

/// How far a copy is, compared with a mark.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Progress {
    /// It has all changes from before the mark.
    CaughtUp,
    /// It lacks some yet, for this reason.
    Behind(String),
    /// It lacks some, and waiting will not help.
    Halted(String),
}

/// Both sides, and the pipeline between them.
pub(crate) struct Endpoints<'e> {
    pub(crate) source: &'e mut dyn Tables,
    pub(crate) copy: &'e mut dyn Tables,
    pub(crate) pipeline: &'e mut dyn Pipeline,
}

/// A table that was scanned, and whose verdict is open.
pub(crate) struct PendingTable {
    pub(crate) index: usize,
    pub(crate) plan: Plan,
    rows: u64,
    in_flight: u64,
    /// The part of the scan that has not been searched for suspects yet.
    rest: Spills,
    suspects: BTreeMap<Vec<u8>, Suspect>,
    /// The keys that differ, each with the digests of the source and the copy.
    differing: BTreeMap<Vec<u8>, [Digest; 2]>,
    /// The first look at this table. Until then, other tables were scanned.
    began: Option<Instant>,
    round: Option<Round>,
}

struct Round {
    began: Instant,
    looks: u32,
}

#[derive(Default)]
struct Suspect {
    /// The rows that the source had at the last look.
    source: Digest,
    /// The source has changed them in this round.
    has_changed: bool,
    steady_rounds: u32,
    changing_rounds: u32,
}

impl PendingTable {
    /// Scans a table.
    pub(crate) fn open(
        index: usize,
        plan: Plan,
        endpoints: &mut Endpoints<'_>,
    ) -> Result<Self, Error> {
        let (rows, rest) = scan(&plan, endpoints.source, endpoints.copy)?;
        let mut pending = Self {
            index,
            plan,
            rows,
            in_flight: 0,
            rest,
            suspects: BTreeMap::new(),
            differing: BTreeMap::new(),
            began: None,
            round: None,
        };
        pending.take_suspects()?;
        Ok(pending)
    }

    pub(crate) fn suspects(&self) -> usize {
        self.suspects.len()
    }

    /// Looks at the pipeline once, and ends the round if it can. Returns the verdict once there is one.
    pub(crate) fn step(
        &mut self,
        endpoints: &mut Endpoints<'_>,
        options: &Options,
    ) -> Result<Option<Verdict>, Error> {
        if self.suspects.is_empty() {
            return self.conclude(endpoints).map(Some);
        }

        let began = *self.began.get_or_insert_with(Instant::now);
        let round = self.round.get_or_insert_with(|| {
            endpoints.pipeline.mark(self.index);
            Round {
                began: Instant::now(),
                looks: 0,
            }
        });
        round.looks += 1;
        // Even with a copy that has caught up, a round takes several looks, so that `watch` notices rows that flip.
        let has_looked_enough = round.looks >= LOOKS_MIN;
        let is_overdue = round.began.elapsed() >= options.patience;

        match endpoints.pipeline.progress(self.index)? {
            Progress::CaughtUp if has_looked_enough => {
                let may_condemn = !options.awaits_repair || began.elapsed() >= options.patience;
                self.end_round(endpoints, may_condemn)?;
            }
            Progress::Behind(reason) if is_overdue => return self.give_up(endpoints, reason),
            Progress::Halted(reason) => return self.give_up(endpoints, reason),
            _ => self.watch(endpoints)?,
        }
        Ok(None)
    }

    pub(crate) fn report(&self, verdict: Verdict) -> Report {
        Report {
            index: self.index,
            rows: self.rows,
            in_flight: self.in_flight,
            skipped: self.plan.skipped.clone(),
            notes: self.plan.notes.clone(),
            verdict,
        }
    }

    /// Takes further suspects once the earlier ones are cleared. After a difference, the verdict needs no more.
    fn take_suspects(&mut self) -> Result<(), Error> {
        if !self.suspects.is_empty() || !self.differing.is_empty() {
            return Ok(());
        }
        for mismatch in self
            .rest
            .take_mismatches(SUSPECTS_MAX)
            .context(SPILL_FAILED)?
        {
            let suspect = Suspect {
                source: mismatch.source,
                ..Suspect::default()
            };
            self.suspects.insert(mismatch.key, suspect);
        }
        Ok(())
    }

    /// Looks at the source, if that is cheap. A row that flips between two values could otherwise look steady.
    fn watch(&mut self, endpoints: &mut Endpoints<'_>) -> Result<(), Error> {
        let is_cheap = self.suspects.len() <= WATCHED_KEYS_MAX
            && self
                .plan
                .lookups(&self.plan.source, endpoints.source, &self.keys())
                .is_some();
        if is_cheap {
            let found = self.digests(&self.plan.source, endpoints.source)?;
            self.suspects
                .values_mut()
                .zip(found)
                .for_each(|(suspect, now)| suspect.see(now));
        }
        Ok(())
    }

    fn end_round(&mut self, endpoints: &mut Endpoints<'_>, may_condemn: bool) -> Result<(), Error> {
        self.round = None;
        for (key, mut suspect, copy) in self.take_unequal(endpoints)? {
            if std::mem::take(&mut suspect.has_changed) {
                suspect.changing_rounds += 1;
                suspect.steady_rounds = 0;
            } else {
                suspect.steady_rounds += 1;
            }

            if suspect.changing_rounds >= CHANGING_ROUNDS {
                self.in_flight += 1;
            } else if suspect.steady_rounds >= STEADY_ROUNDS && may_condemn {
                self.differing.insert(key, [suspect.source, copy]);
            } else {
                self.suspects.insert(key, suspect);
            }
        }
        self.take_suspects()
    }

    /// Takes a last look at a copy that has not caught up. A row that is equal all the same needs no proof of that.
    fn give_up(
        &mut self,
        endpoints: &mut Endpoints<'_>,
        reason: String,
    ) -> Result<Option<Verdict>, Error> {
        let rows = self.take_unequal(endpoints)?.len() as u64;
        if rows == 0 {
            return self.take_suspects().map(|()| None);
        }
        if self.differing.is_empty() {
            return Ok(Some(Verdict::Behind { rows, reason }));
        }

        let mut differences = self.differences(endpoints)?;
        differences.is_cut = true;
        Ok(Some(Verdict::Differs(differences)))
    }

    /// Reads all suspects on both sides, and removes them. Returns those that are not equal, with the copy's digest.
    fn take_unequal(
        &mut self,
        endpoints: &mut Endpoints<'_>,
    ) -> Result<Vec<(Vec<u8>, Suspect, Digest)>, Error> {
        // The source comes second, so a row that it has kept was there while the copy was read.
        let of_copy = self.digests(&self.plan.copy, endpoints.copy)?;
        let of_source = self.digests(&self.plan.source, endpoints.source)?;

        let mut unequal = Vec::new();
        let suspects = std::mem::take(&mut self.suspects).into_iter();
        for (((key, mut suspect), copy), source) in suspects.zip(of_copy).zip(of_source) {
            if copy != suspect.source && copy != source {
                suspect.see(source);
                unequal.push((key, suspect, copy));
            }
        }
        Ok(unequal)
    }

    /// Returns the digests of the suspects on one side, in the order of their keys.
    fn digests(&self, side: &SidePlan, tables: &mut dyn Tables) -> Result<Vec<Digest>, Error> {
        let keys = self.keys();
        let mut digests = vec![Digest::default(); keys.len()];
        self.plan.read_keys(side, tables, &keys, &mut |row| {
            if let Ok(place) = keys.binary_search(&row.key) {
                digests[place].add(row.hash);
            }
            Ok(())
        })?;
        Ok(digests)
    }

    fn keys(&self) -> Vec<&[u8]> {
        self.suspects.keys().map(Vec::as_slice).collect()
    }

    fn conclude(&self, endpoints: &mut Endpoints<'_>) -> Result<Verdict, Error> {
        if self.differing.is_empty() {
            return Ok(Verdict::Equal);
        }
        self.differences(endpoints).map(Verdict::Differs)
    }

    fn differences(&self, endpoints: &mut Endpoints<'_>) -> Result<Differences, Error> {
        let keys = Vec::from_iter(self.differing.keys().map(Vec::as_slice));
        let is_cut = !self.rest.is_empty();
        let is_few = !is_cut && keys.len() <= REPAIRED_KEYS_MAX;
        let mut differences = Differences {
            is_cut,
            named: name_rows(&self.plan, &keys, endpoints.source, endpoints.copy)?,
            condition: is_few
                .then(|| {
                    self.plan
                        .condition(&self.plan.source, endpoints.source, &keys)
                })
                .flatten(),
            ..Differences::default()
        };

        for [source, copy] in self.differing.values() {
            differences.changed += u64::from(source.rows == copy.rows);
            differences.missing += source.rows.saturating_sub(copy.rows);
            differences.extra += copy.rows.saturating_sub(source.rows);
        }
        Ok(differences)
    }
}

impl Suspect {
    fn see(&mut self, source: Digest) {
        self.has_changed |= self.source != source;
        self.source = source;
    }
}
