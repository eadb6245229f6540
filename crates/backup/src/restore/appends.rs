//! Writes batches into topics as an exact mirror does. Each append names the end that it expects, so after any
//! failure the ends are probed and the writing goes on there.
//!
//! A `Span` has the offsets to restore in one partition, and a `Piece` has some of its batches. A restore to a time
//! cuts each partition before its first later record, but never below the span's `floor`: the records below that
//! offset existed at the time, whatever their timestamps say. `bridge` returns batches without records that lead a
//! log across offsets for which the backup has none.

use std::cell::Cell;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use futures_util::{StreamExt, TryStreamExt};
use klamm_client::unstable::{SentWrites, Write, send_mirror_writes};
use klamm_client::{Admin, BrokerConnection, ErrorCode};
use klamm_exact::bridge;
use klamm_records::{
    AnyBatch, BatchBuilder, BatchHeader, Compression, DecompressLimits, EndTxnMarker, MirrorAction,
    MirrorWrite, RecordError, any_batches,
};

use super::batches::Batches;
use super::moment::Cut;
use super::source::{self, Piece, Span};
use super::{Restore, tier};
use crate::cluster::PartitionLeader;
use crate::limits::{
    APPENDS_IN_FLIGHT_MAX, COMMIT_TIMEOUT_MS, CONNECTIONS_PER_LEADER, WRITE_BYTES,
};
use crate::{ClusterError, Error};

/// A leader, and a number below [`CONNECTIONS_PER_LEADER`].
type Route = (i32, usize);

/// The writes in flight. Those of one partition use one connection, so they stay in order.
pub(super) struct Appends<'a> {
    admin: &'a Admin,
    partitions: &'a [PartitionLeader],
    mirror_epoch: i32,
    connections: BTreeMap<Route, BrokerConnection>,
    /// The requests of each call of `send`, with the numbers of their partitions.
    in_flight: VecDeque<Vec<(SentWrites, Vec<usize>)>>,
    /// The committed end of each partition.
    pub(super) ends: Vec<i64>,
}

impl<'a> Appends<'a> {
    /// Asks each partition's leader for its end, at which the appends then start.
    pub(super) async fn probe(
        admin: &'a Admin,
        partitions: &'a [PartitionLeader],
        mirror_epoch: i32,
    ) -> Result<Self, Error> {
        let mut appends = Self {
            admin,
            partitions,
            mirror_epoch,
            connections: BTreeMap::new(),
            in_flight: VecDeque::new(),
            ends: vec![0; partitions.len()],
        };

        appends
            .send(
                (0..partitions.len())
                    .map(|at| (at, MirrorAction::Probe))
                    .collect(),
            )
            .await?;
        appends.settle(0).await?;
        Ok(appends)
    }

    pub(super) async fn send(
        &mut self,
        actions: Vec<(usize, MirrorAction<'_>)>,
    ) -> Result<(), Error> {
        let mirror_epoch = self.mirror_epoch;
        let encode = |action| {
            MirrorWrite {
                mirror_epoch,
                action,
            }
            .encode(Compression::None.into())
        };
        self.send_encoded(
            actions
                .into_iter()
                .map(|(at, action)| (at, encode(action)))
                .collect(),
        )
        .await
    }

    async fn send_encoded(&mut self, writes: Vec<(usize, Vec<u8>)>) -> Result<(), Error> {
        let mut unsent = BTreeMap::<Route, Vec<_>>::new();
        let mut requests = Vec::new();
        let mut sizes = BTreeMap::<Route, usize>::new();
        for (at, bytes) in writes {
            let led = &self.partitions[at];
            let leader = led
                .leader
                .ok_or_else(|| Error::not_ready(format!("{} has no leader", led.name)))?;
            let route = (leader, at % CONNECTIONS_PER_LEADER);

            let size = sizes.entry(route).or_default();
            let writes = unsent.entry(route).or_default();
            *size += bytes.len();
            writes.push((at, bytes));
            if *size >= WRITE_BYTES {
                *size = 0;
                requests.push(self.request(route, std::mem::take(writes)).await?);
            }
        }

        for (route, writes) in unsent.into_iter().filter(|(_, writes)| !writes.is_empty()) {
            requests.push(self.request(route, writes).await?);
        }
        self.in_flight.push_back(requests);
        self.settle(APPENDS_IN_FLIGHT_MAX).await
    }

    async fn request(
        &mut self,
        route @ (leader, _): Route,
        writes: Vec<(usize, Vec<u8>)>,
    ) -> Result<(SentWrites, Vec<usize>), Error> {
        let numbers = writes.iter().map(|(at, _)| *at).collect();
        let writes = writes.into_iter().map(|(at, bytes)| {
            let led = &self.partitions[at];
            Write {
                topic_id: led.topic_id,
                partition: led.name.partition,
                bytes,
            }
        });
        let writes = writes.collect();

        let connection = match self.connections.entry(route) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(self.admin.dedicated_connection(leader).await?),
        };
        Ok((
            send_mirror_writes(connection, writes, COMMIT_TIMEOUT_MS).await?,
            numbers,
        ))
    }

    /// Waits until at most `left` calls of `send` are unanswered.
    pub(super) async fn settle(&mut self, left: usize) -> Result<(), Error> {
        let due: Vec<_> = self
            .in_flight
            .drain(..self.in_flight.len().saturating_sub(left))
            .collect();
        for (sent, numbers) in due.into_iter().flatten() {
            for (at, outcome) in numbers.into_iter().zip(sent.outcomes().await?) {
                let name = &self.partitions[at].name;
                // The log ends elsewhere after a lost answer or an election, and the next probe finds that end.
                let offsets = outcome.map_err(|code| {
                    ClusterError::of_leader(code)
                        .retriable_on(ErrorCode::OFFSET_OUT_OF_RANGE)
                        .after(format!("{name}: "))
                })?;
                self.ends[at] = offsets.end;
            }
        }
        Ok(())
    }
}

impl Restore {
    /// Brings each partition to the end of its span, or to the chosen time.
    /// `sent` is called with the bytes of each set of writes.
    pub(super) async fn fill(
        &self,
        appends: &mut Appends<'_>,
        spans: &[&Span],
        sent: &dyn Fn(u64),
    ) -> Result<(), Error> {
        let mut ends = appends.ends.clone();
        // The next offset that each partition needs. `i64::MAX` says that it has reached its cut.
        let needed: Vec<_> = spans
            .iter()
            .zip(&ends)
            .map(|(span, end)| Cell::new(span.offsets.start.max(*end)))
            .collect();
        // The spans come either from a backup or from tiered storage, so one of the two streams is empty.
        let mut pieces = source::pieces(&self.store, &self.stages, spans, &needed)
            .chain(tier::pieces(&self.store, spans, &needed));

        while let Some(pieces) = pieces.try_next().await? {
            let mut writes = Vec::new();
            let mut bytes = 0;
            for piece in pieces
                .into_iter()
                .filter(|piece| needed[piece.span].get() < i64::MAX)
            {
                let at = piece.span;
                let span = spans[piece.span];
                let end_offset = ends[piece.span];
                let unreadable = |error| {
                    Error::Refused(format!(
                        "a batch after offset {end_offset} cannot be truncated at the requested restore time: {error}"
                    ))
                };
                let (batches, end, is_cut) =
                    take(piece, span, end_offset, self.cut).map_err(unreadable)?;

                needed[at].set(if is_cut { i64::MAX } else { end });
                ends[at] = end;
                bytes += batches.len() as u64;
                if end > end_offset {
                    writes.push((
                        at,
                        batches.into_write(appends.mirror_epoch, end_offset, span.offsets.start),
                    ));
                }
            }

            appends.send_encoded(writes).await?;
            sent(bytes);
        }

        // A last append bridges the offsets without batches, up to the end of the span, or up to
        // the floor of a partition that was cut.
        let last = spans
            .iter()
            .zip(ends)
            .enumerate()
            .map(|(at, (span, end_offset))| {
                let goal = if needed[at].get() == i64::MAX {
                    span.floor
                } else {
                    span.offsets.end
                };
                let batches = if goal > end_offset {
                    bridge(end_offset, goal, /* lost */ &[])
                } else {
                    Vec::new()
                }
                .into();
                (
                    at,
                    MirrorAction::Append {
                        end_offset,
                        log_start_offset: span.offsets.start,
                        batches,
                    },
                )
            });
        appends.send(last.collect()).await?;
        appends.settle(0).await
    }
}

/// Returns the batches of a piece for a log that ends at `log_end`, the end offset after them, and
/// whether the partition's cut comes next.
fn take(
    piece: Piece,
    span: &Span,
    log_end: i64,
    at: Cut,
) -> Result<(Batches, i64, bool), RecordError> {
    let time_ms = at.time_ms;
    let mut new_bytes = 0..0;
    let mut end = log_end;
    // Once the cut is found, this has the part of its batch that comes before it, which may be empty.
    let mut cut = None;

    // A piece was checked when it was read, so `flatten` hides no error.
    for batch in any_batches(&piece.bytes).flatten() {
        if batch.last_offset() < log_end.max(span.offsets.start) {
            let skipped_end = new_bytes.end + batch.bytes().len();
            new_bytes = skipped_end..skipped_end;
            continue;
        }
        if batch.last_offset() >= piece.end {
            break;
        }

        // The markers of one transaction have different times, so a commit beyond the floor might be restored in only
        // some of its partitions.
        if at.is_before_commits && batch.last_offset() >= span.floor && is_commit_marker(&batch)? {
            cut = Some(Vec::new());
            break;
        }
        if batch.max_timestamp() > time_ms && batch.last_offset() >= span.floor {
            cut = cut_at(&batch, span.floor, end, time_ms)?;
            if cut.is_some() {
                break;
            }
        }

        new_bytes.end += batch.bytes().len();
        end = batch.last_offset() + 1;
    }

    let mut batches = piece.bytes;
    batches.keep(new_bytes);
    // An empty part has no header, and adds nothing.
    if let Some(rest) = &cut
        && let Ok(header) = BatchHeader::parse(rest)
    {
        batches.append(rest);
        end = header.next_offset();
    }
    // Retention or compaction may have removed the offsets between the log end and the first batch.
    if let Ok(first) = BatchHeader::parse(&batches)
        && first.base_offset > log_end
    {
        batches.prepend(bridge(log_end, first.base_offset, /* lost */ &[]));
    }
    Ok((batches, end, cut.is_some()))
}

fn is_commit_marker(batch: &AnyBatch<'_>) -> Result<bool, RecordError> {
    if !matches!(batch, AnyBatch::V2(batch) if batch.header().attributes.is_control()) {
        return Ok(false);
    }
    let mut records = batch.records(DecompressLimits::default())?;
    Ok(records
        .next_record()?
        .is_some_and(|record| EndTxnMarker::parse(&record).is_ok_and(|marker| marker.committed)))
}

/// Returns the part of a batch before its first record from `floor` on that is later than `time_ms`; `None` if it
/// has no such record. The part is empty if the log has it already.
fn cut_at(
    batch: &AnyBatch<'_>,
    floor: i64,
    log_end: i64,
    time_ms: i64,
) -> Result<Option<Vec<u8>>, RecordError> {
    // A batch of an old format is not split, so the cut comes before all of it.
    let AnyBatch::V2(batch) = batch else {
        return Ok(Some(Vec::new()));
    };

    let header = batch.header();
    let mut records = batch.records(DecompressLimits::default())?;
    let cut = loop {
        match records.next_record()? {
            Some(record) if record.offset >= floor && record.timestamp > time_ms => {
                break record.offset;
            }
            Some(_) => {}
            None => return Ok(None),
        }
    };
    // Either no wanted record comes before the cut, or an earlier attempt has appended the part.
    if cut <= header.base_offset.max(floor) || header.base_offset < log_end {
        return Ok(Some(Vec::new()));
    }

    let last_offset_delta = (cut - 1 - header.base_offset) as i32;
    let mut part = BatchBuilder::rewriting(&BatchHeader {
        last_offset_delta,
        ..*header
    });
    let mut records = batch.records(DecompressLimits::default())?;
    while let Some(record) = records.next_record()?.filter(|record| record.offset < cut) {
        part.retain(&record);
    }
    Ok(Some(part.build()))
}
