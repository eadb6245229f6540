//! Chooses a leader by its log when no replica is known to be complete (KIP-966).
//!
//! A *holder* is a replica that is not dropped (see `dropped_replicas`). Each holder has had every
//! committed record, but may have lost some in a crash.
//!
//! Invariant: if one holder still has all committed records, and reports its log, then the chosen
//! log has them too, or that holder is awaited. No timer ends the wait for a holder.

use klamm_metadata::isr_history::DroppedReplica;
use klamm_protocol::messages::broker_heartbeat_request::KlammLog;

/// The controller's knowledge of one replica's log.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum LogStatus<'a> {
    /// The broker has reported the log since the partition lost its leader.
    Reported(&'a KlammLog),
    /// The broker reports the log once it runs and the log directory is online.
    Unreported,
    /// No report will come, because the broker is unregistered or reports no logs.
    Unobtainable,
    /// The log is gone with its disk.
    Lost,
}

/// One replica of a partition without a leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) broker_id: i32,
    pub(crate) status: LogStatus<'a>,
    /// `None` for a holder.
    pub(crate) dropped: Option<DroppedReplica>,
    pub(crate) is_last_leader: bool,
    /// Whether its broker serves or is starting, and its log directory is online.
    pub(crate) is_online: bool,
    /// Whether it could be elected now.
    pub(crate) may_lead: bool,
}

/// The result of a comparison of logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Comparison {
    /// The replica with the best log among those that could be elected now.
    pub(crate) leader: Option<i32>,
    /// The end of that log.
    pub(crate) end_offset: Option<i64>,
    /// The end of the committed records that any holder knows it has lost.
    pub(crate) committed_offset: i64,
    /// The replicas that may have committed records which that log lacks.
    pub(crate) awaited: Vec<i32>,
}

/// Compares the logs of all replicas of a partition. Of equal logs, the first one wins.
pub(crate) fn compare(candidates: &[Candidate<'_>]) -> Comparison {
    let holders = candidates.iter().filter(|candidate| candidate.is_holder());
    let held = best_of(holders.clone()).and_then(Candidate::log);
    let required_offset = required_offset(candidates, held);

    // A dropped replica may end with uncommitted records of a later leader, in place of committed
    // records of an earlier one. So it can only extend the holders' log, unless that one is short.
    let is_admissible = |log: &KlammLog| {
        held.is_none_or(|held| held.end_offset < required_offset || !is_later(log, held))
    };
    let electable = candidates.iter().filter(|candidate| candidate.may_lead);
    let admissible = electable
        .clone()
        .filter(|candidate| candidate.log().is_some_and(is_admissible));
    let best = best_of(admissible);
    let best_log = best.and_then(Candidate::log);
    let end_offset = best_log.map_or(0, |log| log.end_offset);

    let may_be_better = |candidate: &Candidate<'_>| match candidate.status {
        LogStatus::Reported(log) => {
            !candidate.may_lead && best_log.is_none_or(|best| is_longer(log, best))
        }
        LogStatus::Unreported => true,
        // Only an operator may give up the last leader's log, or those of all holders.
        LogStatus::Unobtainable => {
            candidate.is_holder() && (candidate.is_last_leader || held.is_none())
        }
        LogStatus::Lost => false,
    };
    let had_missing_records = |dropped: DroppedReplica| {
        end_offset < required_offset && dropped.end_offset.is_none_or(|end| end > end_offset)
    };

    // Whether a dropped replica is needed is only known once all holders have reported. One that
    // is online costs only a heartbeat's wait, and helps if all holders have lost records.
    let mut awaited = broker_ids(candidates, |candidate| {
        candidate.is_holder() && may_be_better(candidate)
    });
    if awaited.is_empty() {
        awaited = broker_ids(candidates, |candidate| {
            let is_needed = candidate.dropped.is_some_and(had_missing_records);
            (is_needed || candidate.is_online) && may_be_better(candidate)
        });
    }

    // Without an admissible log a holder is awaited, so only an unclean election takes another.
    let leader = best.or_else(|| best_of(electable));
    // A dropped replica's committed offset may belong to a history that an unclean election or a
    // mirror has discarded.
    let committed_offset = holders
        .filter_map(Candidate::log)
        .map(|log| log.committed_offset)
        .fold(0, i64::max);
    Comparison {
        leader: leader.map(|leader| leader.broker_id),
        end_offset: leader.and_then(Candidate::log).map(|log| log.end_offset),
        committed_offset,
        awaited,
    }
}

impl<'a> Candidate<'a> {
    fn is_holder(&self) -> bool {
        self.dropped.is_none()
    }

    fn log(&self) -> Option<&'a KlammLog> {
        match self.status {
            LogStatus::Reported(log) => Some(log),
            _ => None,
        }
    }
}

/// Returns the offset that a log must reach, or it may be short. `held` is the holders'
/// best log.
fn required_offset(candidates: &[Candidate<'_>], held: Option<&KlammLog>) -> i64 {
    // A lost disk takes its high watermark with it, so any offset may have been committed.
    let is_lost =
        |candidate: &Candidate<'_>| candidate.is_holder() && candidate.status == LogStatus::Lost;
    if held.is_none_or(|log| log.end_offset == 0) && candidates.iter().any(is_lost) {
        return i64::MAX;
    }

    let logs = candidates.iter().filter_map(Candidate::log);
    let stored = candidates
        .iter()
        .filter_map(|candidate| candidate.dropped?.end_offset);
    logs.map(|log| log.committed_offset)
        .chain(stored)
        .fold(0, i64::max)
}

fn broker_ids(candidates: &[Candidate<'_>], matches: impl Fn(&Candidate<'_>) -> bool) -> Vec<i32> {
    let matching = candidates.iter().filter(|candidate| matches(candidate));
    matching.map(|candidate| candidate.broker_id).collect()
}

fn best_of<'a>(candidates: impl Iterator<Item = &'a Candidate<'a>>) -> Option<&'a Candidate<'a>> {
    let mut best: Option<&Candidate<'_>> = None;
    for candidate in candidates {
        let best_log = best.and_then(Candidate::log);
        if let Some(log) = candidate.log()
            && best_log.is_none_or(|best| is_better(log, best))
        {
            best = Some(candidate);
        }
    }
    best
}

fn is_better(log: &KlammLog, other: &KlammLog) -> bool {
    is_longer(log, other) || !is_longer(other, log) && other.is_damaged && !log.is_damaged
}

/// Whether `log` has a later leader's records, or more of the same one's.
fn is_longer(log: &KlammLog, other: &KlammLog) -> bool {
    is_later(log, other) || !is_later(other, log) && log.end_offset > other.end_offset
}

/// Whether `log` is known to end with the records of a later leader than `other`.
fn is_later(log: &KlammLog, other: &KlammLog) -> bool {
    // A log whose records have all expired has no epoch. One above the partition's is damaged.
    let has_epoch = |log: &KlammLog| (0..=log.leader_epoch).contains(&log.last_epoch);
    has_epoch(log) && has_epoch(other) && log.last_epoch > other.last_epoch
}
