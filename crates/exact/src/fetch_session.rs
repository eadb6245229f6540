//! Turns the fetches of a lane into appends: sans-IO.
//!
//! Fetches are incremental (KIP-227), so an idle partition costs nothing. A partition's offsets move on as
//! soon as its batches are fetched; the target refuses all later appends if one fails.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::unstable::{Fetch, FetchedPartition};
use klamm_protocol::Uuid;
use klamm_protocol::messages::describe_producers_response::ProducerState;
use klamm_records::{Codec, MirrorAction, MirrorWrite};

use super::batches::{self, Run};
use super::error::Error;
use super::limits::{FETCH_BYTES_MAX, FETCH_BYTES_MIN, FETCH_TIME_MAX, FETCH_WAIT_MS};
use super::plan::Removals;
use super::progress::{Copied, Route};

/// The position of one partition in a session.
pub(super) struct Cursor<'r> {
    pub(super) route: &'r Route,
    /// The copy's log start and log end once the appends in flight are done.
    pub(super) log_start_offset: i64,
    pub(super) end_offset: i64,
    /// Beyond the copy's end if the source has deleted the records in between.
    pub(super) fetch_offset: i64,
    /// The transactions that are open in the copy before such a gap.
    pub(super) lost: Vec<ProducerState>,
}

/// An encoded append to one partition.
pub(super) struct Append {
    pub(super) bytes: Vec<u8>,
    pub(super) copied: Copied,
}

pub(super) struct FetchSession<'r> {
    cursors: Vec<Cursor<'r>>,
    by_id: BTreeMap<(Uuid, i32), usize>,
    /// The cursors that have moved since the last request.
    moved: Vec<usize>,
    /// 0 while the broker keeps no session.
    id: i32,
    epoch: i32,
    /// The cursor that a full fetch begins with, so that no partition starves.
    first: usize,
    fetch_bytes: i32,
    removals: Removals,
}

impl<'r> FetchSession<'r> {
    /// Begins a session that replaces the broker's session `old_id`.
    pub(super) fn new(cursors: Vec<Cursor<'r>>, old_id: i32, removals: Removals) -> Self {
        let ids = cursors
            .iter()
            .map(|cursor| (cursor.route.source.topic_id, cursor.route.name().partition));
        let by_id = ids.zip(0..).collect();
        Self {
            cursors,
            by_id,
            moved: Vec::new(),
            id: old_id,
            removals,
            epoch: 0,
            first: 0,
            fetch_bytes: FETCH_BYTES_MIN,
        }
    }

    pub(super) fn request(&mut self) -> Fetch<'r> {
        let mut listed = std::mem::take(&mut self.moved);
        if self.epoch == 0 {
            listed = (self.first..self.cursors.len())
                .chain(0..self.first)
                .collect();
        }

        let partitions = listed.iter().map(|at| {
            let cursor = &self.cursors[*at];
            let route: &'r Route = cursor.route;
            route.source.fetch_from(cursor.fetch_offset)
        });
        Fetch {
            is_committed_only: false,
            rack: "",
            partitions: partitions.collect(),
            max_wait_ms: FETCH_WAIT_MS,
            max_bytes: self.fetch_bytes,
            partition_max_bytes: FETCH_BYTES_MAX,
            session_id: self.id,
            session_epoch: self.epoch,
        }
    }

    /// Notes the end of a round. `took` includes its wait for the target and for bandwidth.
    pub(super) fn answered(&mut self, session_id: i32, bytes: usize, took: Duration) {
        self.id = session_id;
        self.epoch = if session_id == 0 {
            0
        } else {
            self.epoch.checked_add(1).unwrap_or(1)
        };

        if took > FETCH_TIME_MAX {
            self.fetch_bytes = (self.fetch_bytes / 2).max(FETCH_BYTES_MIN);
        } else if took < FETCH_TIME_MAX / 4 && bytes >= self.fetch_bytes as usize / 2 {
            self.fetch_bytes = (self.fetch_bytes * 2).min(FETCH_BYTES_MAX);
        }
    }

    pub(super) fn routes(&self) -> impl Iterator<Item = &'r Route> {
        self.cursors.iter().map(|cursor| cursor.route)
    }

    /// Returns the number and the route of an answered partition.
    pub(super) fn find(&self, topic_id: Uuid, partition: i32) -> Option<(usize, &'r Route)> {
        self.by_id
            .get(&(topic_id, partition))
            .map(|at| (*at, self.cursors[*at].route))
    }

    /// Returns the append that follows from a partition's answer.
    pub(super) fn take(
        &mut self,
        at: usize,
        data: &FetchedPartition,
        bytes: &[u8],
        codec: Codec,
    ) -> Result<Option<Append>, Error> {
        let cursor = &mut self.cursors[at];
        let run = Run::of(bytes)?;
        let log_start_offset = if self.removals == Removals::Followed {
            data.log_start_offset
        } else {
            -1
        };

        let end_offset = cursor.end_offset;
        let has_gap = cursor.fetch_offset > end_offset;
        let (batches, next_offset) = match &run {
            Some(run) => (run.after(end_offset, &cursor.lost), run.end_offset),
            None if has_gap && data.high_watermark == cursor.fetch_offset => (
                batches::bridge(end_offset, cursor.fetch_offset, &cursor.lost).into(),
                cursor.fetch_offset,
            ),
            None if !has_gap && log_start_offset > cursor.log_start_offset => {
                (Vec::new().into(), end_offset)
            }
            None => return Ok(None),
        };

        *cursor = Cursor {
            route: cursor.route,
            log_start_offset,
            end_offset: next_offset,
            fetch_offset: next_offset,
            lost: Vec::new(),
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
                mirror_epoch: cursor.route.copy.mirror_epoch,
                action,
            }
            .encode(codec),
            copied: run.map_or_else(Copied::default, |run| Copied {
                records: run.records,
                bytes: run.bytes.len() as u64,
                max_timestamp: Some(run.max_timestamp).filter(|timestamp| *timestamp >= 0),
            }),
        }))
    }
}
