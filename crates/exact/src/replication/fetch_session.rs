//! Turns the fetches of a lane into appends: sans-IO.
//!
//! Fetches are incremental (KIP-227), so an idle partition costs nothing. A partition's offsets move on as
//! soon as its batches are fetched; the target refuses all later appends if one fails.
//!
//! A *copy* is the partition in the target cluster that mirrors one of the source cluster. A *lane* copies the
//! partitions that have the same leaders.

use std::collections::BTreeMap;

use klamm_client::unstable::{Fetch, FetchFrom, FetchedPartition};
use klamm_protocol::Uuid;
use klamm_protocol::messages::describe_producers_response::ProducerState;
use klamm_records::{Codec, MirrorAction, MirrorWrite};

use super::window::{Backlog, Plan, Sample, Window};
use crate::cluster::batches::{self, Run};
use crate::error::Error;
use crate::limits::{FETCH_BYTES_MAX, FETCH_WAIT_MS};
use crate::plan::Removals;
use crate::progress::{AppendStats, Route};

/// The log start offset of an append that deletes no records.
const KEEP_LOG_START: i64 = -1;

/// The position of one partition in a session.
pub(crate) struct Cursor<'r> {
    pub(crate) route: &'r Route,
    /// The copy's log start and log end once the appends in flight are done.
    pub(crate) log_start_offset: i64,
    pub(crate) end_offset: i64,
    /// Beyond the copy's end if the source has deleted the records in between.
    pub(crate) fetch_offset: i64,
    /// The transactions that are open in the copy before such a gap.
    pub(crate) lost: Vec<ProducerState>,
    /// The source's end, as it was last seen.
    pub(crate) high_watermark: i64,
    pub(crate) sample: Option<Sample>,
}

impl Cursor<'_> {
    fn is_behind(&self) -> bool {
        self.fetch_offset < self.high_watermark
    }
}

/// What a fetch is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// New batches of partitions that may have none.
    Follow,
    /// A share of the partitions that are behind.
    Share,
    /// One partition from this offset, which is ahead of its cursor.
    Guess(i64),
}

/// An encoded append to one partition.
pub(crate) struct Append {
    pub(crate) bytes: Vec<u8>,
    pub(crate) copied: AppendStats,
}

pub(crate) struct FetchSession<'r> {
    cursors: Vec<Cursor<'r>>,
    by_id: BTreeMap<(Uuid, i32), usize>,
    /// The cursors that have moved since the last request.
    moved: Vec<usize>,
    /// 0 while the broker keeps no session.
    id: i32,
    epoch: i32,
    /// The cursor that a full fetch begins with, so that no partition starves.
    first: usize,
    pub(crate) window: Window,
    removals: Removals,
}

impl<'r> FetchSession<'r> {
    /// Begins a session that replaces the broker's session `old_id`.
    pub(crate) fn new(cursors: Vec<Cursor<'r>>, old_id: i32, removals: Removals) -> Self {
        let ids = cursors
            .iter()
            .map(|cursor| (cursor.route.source.topic_id, cursor.route.name().partition));
        let by_id: BTreeMap<_, _> = ids.zip(0..).collect();
        Self {
            cursors,
            by_id,
            moved: Vec::new(),
            id: old_id,
            removals,
            epoch: 0,
            first: 0,
            window: Window::new(),
        }
    }

    pub(crate) fn request(&mut self) -> Fetch<'r> {
        let mut listed = std::mem::take(&mut self.moved);
        if self.epoch == 0 {
            listed = self.in_turn().collect();
        }

        let partitions = listed.iter().map(|at| self.position(*at));
        Fetch {
            is_committed_only: false,
            rack: "",
            partitions: partitions.collect(),
            max_wait_ms: FETCH_WAIT_MS,
            max_bytes: self.window.fetch_bytes(),
            partition_max_bytes: FETCH_BYTES_MAX,
            session_id: self.id,
            session_epoch: self.epoch,
        }
    }

    /// Notes the answer to [`request`](Self::request).
    pub(crate) fn answered(&mut self, session_id: i32) {
        self.id = session_id;
        self.epoch = if session_id == 0 {
            0
        } else {
            self.epoch.checked_add(1).unwrap_or(1)
        };
    }

    /// Divides the backlog among several fetches. `None` if [`request`](Self::request) is next.
    pub(crate) fn plan(&self, fetches_max: usize) -> Option<Plan> {
        let behind = self.in_turn().filter(|at| self.cursors[*at].is_behind());
        let backlogs = behind.map(|at| {
            let cursor = &self.cursors[at];
            Backlog {
                at,
                offsets: cursor.fetch_offset..cursor.high_watermark,
                sample: cursor.sample,
            }
        });
        self.window.plan(backlogs, fetches_max)
    }

    /// Returns the fetches of a plan, which together name every partition. Their answers must be taken in this
    /// order. None of them waits for batches, since the round would wait too.
    pub(crate) fn spread(&mut self, plan: &Plan) -> Vec<(Fetch<'r>, Purpose)> {
        // The broker does not see these fetches in its session, so the next request lists all partitions.
        self.epoch = 0;
        self.moved.clear();

        let fetch = |partitions| Fetch::new(partitions, plan.fetch_bytes, 0);
        let mut fetches = Vec::new();
        let caught_up = self.in_turn().filter(|at| !self.cursors[*at].is_behind());
        let caught_up: Vec<_> = caught_up.map(|at| self.position(at)).collect();
        if !caught_up.is_empty() {
            fetches.push((fetch(caught_up), Purpose::Follow));
        }

        for share in &plan.shares {
            let partitions = share.iter().map(|at| self.position(*at)).collect();
            fetches.push((fetch(partitions), Purpose::Share));
        }
        for guess in &plan.guesses {
            let ahead = FetchFrom {
                offset: guess.offset,
                ..self.position(guess.at)
            };
            fetches.push((fetch(vec![ahead]), Purpose::Guess(guess.offset)));
        }
        fetches
    }

    /// Returns the numbers of all cursors, beginning with the one whose turn it is.
    fn in_turn(&self) -> impl Iterator<Item = usize> {
        (self.first..self.cursors.len()).chain(0..self.first)
    }

    fn position(&self, at: usize) -> FetchFrom<'r> {
        let cursor = &self.cursors[at];
        let route: &'r Route = cursor.route;
        route.source.fetch_from(cursor.fetch_offset)
    }

    pub(crate) fn routes(&self) -> impl Iterator<Item = &'r Route> {
        self.cursors.iter().map(|cursor| cursor.route)
    }

    /// Returns the number and the route of an answered partition.
    pub(crate) fn find(&self, topic_id: Uuid, partition: i32) -> Option<(usize, &'r Route)> {
        self.by_id
            .get(&(topic_id, partition))
            .map(|at| (*at, self.cursors[*at].route))
    }

    /// Returns the batches of a partition's answer that continue its copy.
    pub(crate) fn continuation<'b>(
        &self,
        at: usize,
        bytes: &'b [u8],
        purpose: Purpose,
    ) -> &'b [u8] {
        match purpose {
            Purpose::Follow | Purpose::Share => bytes,
            Purpose::Guess(offset) => {
                batches::continuation(bytes, offset, self.cursors[at].fetch_offset)
            }
        }
    }

    /// Returns the append that follows from a partition's answer, and moves its cursor `at` past it. `None` if the
    /// copy needs no change.
    pub(crate) fn take(
        &mut self,
        at: usize,
        data: &FetchedPartition,
        bytes: &[u8],
        codec: Codec,
    ) -> Result<Option<Append>, Error> {
        let cursor = &mut self.cursors[at];
        cursor.high_watermark = data.high_watermark;
        // A run is the whole batches at the front of `bytes`, if there are any.
        let run = Run::of(bytes)?;
        // During a promotion removals are ignored, so the copy keeps the records that the source deletes. An empty
        // copy has none to keep, and must not get the deleted records that share a batch with the first live one.
        let is_empty = cursor.log_start_offset == cursor.end_offset;
        let log_start_offset = if self.removals == Removals::Followed || is_empty {
            data.log_start_offset
        } else {
            KEEP_LOG_START
        };

        let end_offset = cursor.end_offset;
        let has_gap = cursor.fetch_offset > end_offset;
        // A gap after the copy's end is filled with a bridge: abort markers for the `lost` transactions, and empty
        // batches.
        let (batches, next_offset) = match &run {
            // `after` puts a bridge before the run if one is needed.
            Some(run) => (run.after(end_offset, &cursor.lost), run.end_offset),
            // The source has nothing behind the gap, so the bridge alone brings the copy to its end.
            None if has_gap && data.high_watermark == cursor.fetch_offset => (
                batches::bridge(end_offset, cursor.fetch_offset, &cursor.lost).into(),
                cursor.fetch_offset,
            ),
            // Only the log start has moved.
            None if !has_gap && log_start_offset > cursor.log_start_offset => {
                (Vec::new().into(), end_offset)
            }
            None => return Ok(None),
        };

        // The window guesses from these sizes where to fetch ahead. Old message formats have no base offset.
        let sample = run.as_ref().map(|run| Sample {
            bytes: run.bytes.len(),
            batches: run.batches,
            offsets: run.end_offset - run.base_offset.unwrap_or(cursor.fetch_offset),
        });
        *cursor = Cursor {
            route: cursor.route,
            log_start_offset,
            end_offset: next_offset,
            fetch_offset: next_offset,
            lost: Vec::new(),
            high_watermark: data.high_watermark,
            sample,
        };
        self.moved.push(at);
        self.first = at + 1;

        let action = MirrorAction::Append {
            end_offset,
            log_start_offset,
            batches,
        };
        Ok(Some(Append {
            bytes: MirrorWrite {
                // The target refuses this epoch if the copy's role has changed since, as by a promotion.
                mirror_epoch: cursor.route.copy.mirror_epoch,
                action,
            }
            .encode(codec),
            copied: run.map_or_else(AppendStats::default, |run| AppendStats {
                records: run.records,
                bytes: run.bytes.len() as u64,
                // Batches without timestamps have -1.
                max_timestamp: Some(run.max_timestamp).filter(|timestamp| *timestamp >= 0),
            }),
        }))
    }
}
