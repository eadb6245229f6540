//! The processor of one partition of the inbox.
//!
//! Reading writes only to the stores and the inbox, also for a bad record. Deliveries leave in *turns*, which are punctuations.
//! So a target that refuses or is missing holds up deliveries, and never the reading of cancellations.
//!
//! - The *inbox* is the topic of the scheduled records, which go to the *target* when they are due.
//! - The *ledger* is the task's stores: the pending records, called *entries*, their index by id, and the *totals*. The
//!   totals hold the counters, the read position and the key of the next entry.
//! - A *tick* is a record that the scheduler writes to the inbox. A task that reads it has seen all earlier
//!   cancellations, and may deliver up to the tick's time.
//! - The *board* is the state that the tasks share with the loops beside Streams, such as the writer of the ticks.
//! - A *trial* is a small transaction after a refusal. Trials shrink until they find the refused record, the *culprit*.
//! - A *removal* asks other partitions to drop their earlier entry with the same key and id. It is *owed* while its
//!   partition takes no writes.

use std::sync::Arc;
use std::time::Duration;

use klamm_backlog::schedules::format::{
    ACCEPTED_AT, Entry, RECEIPT, RECORD_BYTES_MAX, Receipt, Totals,
};
use klamm_backlog::time::format_time;
use klamm_client::Header;
use klamm_client::schedule::DELAY_MS;
use klamm_streams::{
    ProcessError, ProcessResult, Processor, PunctuationId, PunctuationType, Record,
};
use tokio::time::Instant;

use crate::board::{Board, Cause, Clock, Sample};
use crate::delivery::{deliver, payload_size, set_aside};
use crate::instruction::{self, Instruction};
use crate::ledger::{Bytes, Context, Ledger, is_too_long};
use crate::limits::{
    CLOCK_DIFFERENCE_MS_MAX, HELD_TURN_INTERVAL, RECEIPT_LIFE_MS, RECEIPTS_MAX, REPORT_INTERVAL,
    TURN_BYTES_MAX, TURN_INTERVAL,
};
use crate::passing_on::{AcceptedPosition, Outbox, Removal};

const CHANGELOG_IS_DELETED: &str = "the changelog of the pending records was deleted; only the running scheduler \
    still has them, and restarting it will lose them";
const MINUTE_MS: i64 = 60_000;
const CLOCK_IS_AHEAD: &str = "the clocks differ: the scheduler's clock is ahead of the broker's, and delayed records \
    are delivered by the broker's clock";

pub(crate) struct Task {
    board: Arc<Board>,
    partition: i32,
    /// The stored totals. A transaction that fails ends the whole task, so these never differ from
    /// the store's.
    totals: Totals,
    /// Entries up to this time may be delivered. It comes from the last tick, so a new task needs a new tick.
    horizon_ms: i64,
    /// How far the scheduler's clock was ahead of the broker's at that tick.
    ahead_ms: i64,
    /// Scheduled only while there is something to do, so that an idle task costs nothing.
    turn: Option<PunctuationId>,
    report: Option<PunctuationId>,
    /// Whether the totals have changed without a record. The next report stores them.
    is_unsaved: bool,
    /// Whether the last turn has ended at a partition that cannot be written.
    was_held: bool,
    outbox: Outbox,
}

impl Processor<Bytes, Bytes> for Task {
    type Key = Bytes;
    type Value = Bytes;

    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        self.partition = context.task_id().partition;
        let mut ledger = Ledger::open(context, &mut self.totals)?;
        ledger.load()?;

        let earlier = &ledger.totals.target;
        let target = &self.board.config.target;
        if !earlier.is_empty() && earlier != target {
            return Err(ProcessError::other(format!(
                "the inbox topic delivers to {earlier}, not to {target}; each inbox topic has only one target topic"
            )));
        }

        // Stored totals always name their target. Without them, nothing tells which of the skipped records were
        // delivered, so all count as lost. The read offset keeps the next start from rewinding to them.
        if earlier.is_empty() {
            for (partition, skipped) in &self.board.notes().skipped {
                if *partition == self.partition {
                    ledger.totals.lost = skipped.end.abs_diff(skipped.start);
                    ledger.totals.lost_at_ms = context.wall_clock_time();
                    ledger.totals.read_offset = skipped.end;
                    self.is_unsaved = true;
                }
            }
        }
        ledger.totals.target.clone_from(target);

        // Another changelog is that of a restore or a mirror, which has the entries, or a new one, which lacks them.
        let changelog_id = self.board.notes().changelog_id.clone();
        if ledger.totals.changelog_id != changelog_id {
            ledger.recount(context.wall_clock_time())?;
            ledger.totals.changelog_id = changelog_id;
            self.is_unsaved = true;
        }

        // The totals keep the codec that was taken over from the inbox's producers, for the next start.
        let codec = self.board.notes().codec.name.clone();
        if codec.is_some() && ledger.totals.compression != codec {
            ledger.totals.compression = codec;
            self.is_unsaved = true;
        }

        // An earlier release has stored neither the modulus, nor whether its entries have ids.
        if ledger.totals.key_modulus.is_none() {
            ledger.totals.has_ids |= ledger.totals.pending > 0;
        }
        self.note_key_modulus();

        if !self.totals.owed.is_empty() {
            self.schedule_turn(Some(TURN_INTERVAL), context);
        }
        self.report = Some(context.schedule(REPORT_INTERVAL, PunctuationType::WallClockTime));
        self.publish();
        Ok(())
    }

    fn process(
        &mut self,
        record: Record<'_, Bytes, Bytes>,
        context: &Context<'_>,
    ) -> ProcessResult {
        let offset = context.record_metadata().offset;
        let append_ms = record.timestamp;
        // The group's offsets can expire or be reset, and the inbox keeps its records for a while. An inbox that was
        // created again has low offsets too, but later times.
        if offset < self.totals.read_offset && append_ms <= self.totals.read_ms {
            return Ok(());
        }

        let next_before = self.totals.next;
        let had_ids = self.totals.has_ids;
        let read = instruction::read(record.headers, append_ms, &self.board.config);
        let mut ledger = Ledger::open(context, &mut self.totals)?;
        // The scheduler found at its start that unread records were deleted up to this offset.
        if let Some(start_offset) = self.board.notes().overtaken_to.remove(&self.partition) {
            let skipped = start_offset.min(offset) - ledger.totals.read_offset;
            ledger.note_loss(skipped.max(0) as u64, context.wall_clock_time());
        }
        // `purge` deletes only below this offset, and a start rewinds the group to it if the group is ahead.
        ledger.totals.read_offset = offset + 1;
        ledger.totals.read_ms = ledger.totals.read_ms.max(append_ms);

        // Streams shows no batches. Another loop fetches that of the largest sample, to learn the producers' codec.
        if matches!(read, Ok(Instruction::Deliver { .. })) && self.board.is_looking_for_codec() {
            let bytes = payload_size(
                record.key.map(Vec::as_slice),
                record.value.map(Vec::as_slice),
            );
            let partition = self.partition;
            self.board.notes().codec.note(Sample {
                partition,
                offset,
                bytes,
            });
        }

        let instruction = read.as_ref().ok();
        let removal = instruction.and_then(|read| Removal::of(read, &record, self.partition));
        let is_passed_on = removal.is_some()
            && record.key.is_none()
            && self.board.notes().own_topics.task_count > 1;
        let has_removed = carry_out(
            &mut ledger,
            &read,
            record,
            Arrival {
                partition: self.partition,
                is_passed_on,
                offset,
                time_ms: append_ms.min(context.wall_clock_time()),
            },
        )?;
        if let Some(removal) = &removal {
            self.outbox
                .pass_on(&self.board, context, &mut ledger, removal, has_removed)?;
        }
        ledger.save()?;

        if let Ok(Instruction::Tick { sent_ms }) = read {
            self.note_tick(sent_ms, append_ms, context);
        } else if self.totals.next != next_before || self.totals.has_ids != had_ids {
            self.publish();
        }
        // A turn also finds the next entry after a removal, which keeps the totals exact.
        if self.turn.is_none() && (has_removed || self.has_due_entry()) {
            self.schedule_turn(Some(TURN_INTERVAL), context);
        }
        Ok(())
    }

    fn punctuate(
        &mut self,
        id: PunctuationId,
        now_ms: i64,
        context: &Context<'_>,
    ) -> ProcessResult {
        if self.report == Some(id) {
            if self.turn.is_none() && !self.totals.owed.is_empty() {
                self.schedule_turn(Some(TURN_INTERVAL), context);
            }
            self.note_key_modulus();
            return self.report_problem(now_ms, context);
        }

        let mut ledger = Ledger::open(context, &mut self.totals)?;
        let owes_more = self.outbox.send_owed(&self.board, context, &mut ledger)?;
        let next_turn = self.take_turn(now_ms, context)?;
        self.schedule_turn(owes_more.then_some(TURN_INTERVAL).or(next_turn), context);
        self.publish();
        Ok(())
    }

    fn close(&mut self) {
        let mut notes = self.board.notes();
        notes.clocks.remove(&self.partition);
        notes.pace.abandon(self.partition);
    }
}

impl Task {
    pub(crate) fn new(board: Arc<Board>) -> Self {
        Self {
            board,
            partition: 0,
            totals: Totals::default(),
            horizon_ms: -1,
            ahead_ms: 0,
            turn: None,
            report: None,
            is_unsaved: false,
            was_held: false,
            outbox: Outbox::default(),
        }
    }

    /// Keeps the modulus in the totals: the greatest common divisor of all partition counts that the inbox has had. A
    /// later scheduler cannot see the earlier counts.
    fn note_key_modulus(&mut self) {
        let key_modulus = Some(self.board.notes().key_modulus);
        self.is_unsaved |= self.totals.key_modulus != key_modulus;
        self.totals.key_modulus = key_modulus;
    }

    fn has_due_entry(&self) -> bool {
        self.totals
            .next
            .is_some_and(|next| next.time() <= self.horizon_ms)
    }

    fn note_tick(&mut self, sent_ms: i64, append_ms: i64, context: &Context<'_>) {
        // Anybody who may write to the inbox can write a tick, so the present clock counts too.
        self.horizon_ms = sent_ms.min(append_ms).min(context.wall_clock_time());
        self.ahead_ms = sent_ms.saturating_sub(append_ms).max(0);
        let problem = (self.ahead_ms > CLOCK_DIFFERENCE_MS_MAX).then_some(CLOCK_IS_AHEAD);
        self.board
            .set_problem(Cause::Clocks, problem.map(str::to_owned));
        self.publish();
    }

    /// Delivers what it may. Returns the pause before the next turn; `None` if none is needed.
    fn take_turn(&mut self, now_ms: i64, context: &Context<'_>) -> ProcessResult<Option<Duration>> {
        let board = self.board.clone();
        let partition = self.partition;
        // This task's trial has been committed. It skips a turn, so that the other tasks get trials too.
        if board.notes().pace.confirm(partition) {
            board.set_problem(Cause::Refusal, None);
            return Ok(Some(TURN_INTERVAL));
        }

        // The clock may have been set back since the tick.
        self.horizon_ms = self.horizon_ms.min(now_ms);
        let horizon_ms = self.horizon_ms;
        let is_due = self.has_due_entry();
        let mut notes = board.notes();
        let turn = notes
            .pace
            .turn(partition, board.config.rate_max, Instant::now());
        // Nothing is allowed while the target is unusable, or while the rate, a pause or a trial holds deliveries back.
        let allowed = notes.target.clone().zip(turn);
        let inbox_partitions = notes.own_topics.inbox.count();
        let is_compressing = notes.is_compressing;
        drop(notes);
        if is_due && allowed.is_none() {
            return Ok(Some(HELD_TURN_INTERVAL));
        }

        // A broker refuses a timestamp that is far ahead of its own clock.
        let timestamp = now_ms.saturating_sub(self.ahead_ms).max(horizon_ms);
        let before = self.totals.clone();
        let mut first = None;
        let mut delivered = 0;
        let mut dead_letters = 0;
        let mut bytes = 0;
        let mut is_held = false;
        let mut unwritable = None;

        let mut ledger = Ledger::open(context, &mut self.totals)?;
        // The ledger offers its entries in order and removes each, until the closure returns false.
        ledger.take_first(now_ms, &mut |key, entry| {
            let Some((target, turn)) = &allowed else {
                return Ok(false);
            };
            let is_full = delivered + dead_letters >= turn.records_max
                || bytes >= TURN_BYTES_MAX
                || context.is_output_full();
            if key.time() > horizon_ms || is_full {
                return Ok(false);
            }

            let size = payload_size(entry.key, entry.value);
            // An oversized record may fit once it is compressed, so it waits while the producers' codec is looked up.
            if !is_compressing
                && target.is_exceeded_by(entry)
                && board.notes().codec.is_open_for(size)
            {
                is_held = true;
                return Ok(false);
            }

            let refusal = turn
                .culprit
                .as_ref()
                .filter(|culprit| culprit.key == key)
                .map(|culprit| culprit.reason.clone());
            let fault = entry
                .fault
                .map(str::to_owned)
                .or(refusal)
                .or_else(|| target.objection(entry, is_compressing));

            // A record keeps its partition number if both topics have equally many. `choose` fails if the record's
            // partition takes no writes. The sink's partitioner reads the choice from the board.
            let own = target.partitions.counterpart(partition, inbox_partitions);
            let chosen = match fault {
                Some(_) => target.dead_letters.choose(entry.key, None),
                None => target.partitions.choose(entry.key, own),
            };
            match chosen {
                Ok(chosen) => board.notes().chosen_partition = chosen,
                Err(reason) => {
                    unwritable = Some(format!("some deliveries are on hold, because {reason}"));
                    is_held = true;
                    return Ok(false);
                }
            }

            match fault {
                Some(reason) => {
                    if dead_letters == 0 {
                        tracing::warn!(
                            "offset {} of {}-{partition} goes to the dead-letter topic: {reason}",
                            entry.offset,
                            context.application_id()
                        );
                    }
                    set_aside(context, entry, &reason)?;
                    dead_letters += 1;
                }
                None => {
                    deliver(context, entry, timestamp)?;
                    delivered += 1;
                }
            }
            first.get_or_insert(key);
            bytes += entry.size();
            Ok(true)
        })?;

        ledger.totals.delivered += delivered as u64;
        ledger.totals.dead_letters += dead_letters as u64;
        if *ledger.totals != before {
            ledger.save()?;
        }

        // The problem is renewed while it lasts, and cleared once when it ends.
        if std::mem::replace(&mut self.was_held, unwritable.is_some()) || self.was_held {
            board.set_problem(Cause::Unwritable(partition), unwritable);
        }

        let mut is_trial = false;
        // `target::on_failure` is not told which record was refused. It narrows the search from what is noted here.
        if let Some((first, (_, turn))) = first.zip(allowed) {
            board
                .notes()
                .pace
                .sent(partition, first, delivered + dead_letters);
            is_trial = turn.is_trial;
        }
        if is_trial {
            // Streams commits at the end of this round, so the next turn comes only if the commit has succeeded.
            context.commit();
        }
        let pause = if is_held && !is_trial {
            HELD_TURN_INTERVAL
        } else {
            TURN_INTERVAL
        };
        Ok((is_trial || self.has_due_entry()).then_some(pause))
    }

    fn schedule_turn(&mut self, pause: Option<Duration>, context: &Context<'_>) {
        if let Some(turn) = self.turn.take() {
            context.cancel(turn);
        }
        self.turn = pause.map(|pause| context.schedule(pause, PunctuationType::WallClockTime));
    }

    /// Stores the scheduler's problem, so that `describe`, the doctor and the console see it.
    fn report_problem(&mut self, now_ms: i64, context: &Context<'_>) -> ProcessResult {
        // No tick shows that the scheduler's clock is the slower one, since nothing seems due by it.
        if self.totals.read_ms.saturating_sub(now_ms) > CLOCK_DIFFERENCE_MS_MAX {
            let dated = format_time(self.totals.read_ms / MINUTE_MS * MINUTE_MS);
            let problem = format!(
                "the clocks differ: a broker timestamped a record at about {dated}, which is ahead of the \
                 scheduler's clock, so deliveries may be late"
            );
            self.board
                .set_problem(Cause::Dates(self.partition), Some(problem));
        }

        if self.totals.pending > 0 && self.totals.changelog_id != self.board.notes().changelog_id {
            self.board
                .set_problem(Cause::Changelog, Some(CHANGELOG_IS_DELETED.to_owned()));
        }

        let problem = self.board.problem();
        let receipts = self.totals.receipts.len();
        self.totals
            .receipts
            .retain(|receipt| receipt.at_ms.abs_diff(now_ms) < RECEIPT_LIFE_MS as u64);
        let was_unsaved = std::mem::take(&mut self.is_unsaved);
        if !was_unsaved && problem == self.totals.problem && receipts == self.totals.receipts.len()
        {
            return Ok(());
        }
        self.totals.problem = problem;
        Ledger::open(context, &mut self.totals)?.save()
    }

    /// Tells the writer of the ticks when this partition needs its next one.
    fn publish(&self) {
        let clock = Clock {
            next_due_ms: self.totals.next.map(|next| next.time()),
            horizon_ms: self.horizon_ms,
            has_ids: self.totals.has_ids,
        };
        self.board.notes().clocks.insert(self.partition, clock);
        self.board.wants_tick.notify_one();
    }
}

/// Where and when a record came in.
#[derive(Clone, Copy)]
struct Arrival {
    partition: i32,
    /// Whether the other partitions get it too, since it has an id and no key.
    is_passed_on: bool,
    offset: i64,
    /// The append time, unless the broker's clock is ahead, which must not delay the record.
    time_ms: i64,
}

/// Changes the stores as a record asks. Returns whether an entry was removed.
fn carry_out(
    ledger: &mut Ledger<'_, '_>,
    read: &Result<Instruction<'_>, String>,
    record: Record<'_, Bytes, Bytes>,
    arrival: Arrival,
) -> ProcessResult<bool> {
    let key = record.key.map(Vec::as_slice);
    // A removal from another partition may arrive after a newer record with its id, which must stay. In any
    // cancellation, a key and id that are too long for the index cannot have an entry.
    if let Ok(Instruction::Cancel { id }) = read
        && let Some(before) = AcceptedPosition::passed_on(record.headers)
    {
        let is_earlier =
            |entry: &Entry<'_>| AcceptedPosition::of_entry(entry, arrival.partition) < before;
        let has_found = !is_too_long(key, id) && ledger.remove_by_id_if(key, id, is_earlier)?;
        let count = if before.is_of_cancellation() {
            &mut ledger.totals.cancelled
        } else {
            &mut ledger.totals.replaced
        };
        *count += u64::from(has_found);
        return Ok(has_found);
    }

    let has_found = match read {
        Ok(Instruction::Tick { .. }) => return Ok(false),
        Ok(Instruction::Deliver { due_ms }) => return store(ledger, Ok(*due_ms), record, arrival),
        Err(reason) => return store(ledger, Err(reason), record, arrival),
        Ok(Instruction::Cancel { id }) => !is_too_long(key, id) && ledger.remove_by_id(key, id)?,
        Ok(Instruction::CancelEntry(entry)) => ledger.remove_by_key(*entry)?,
    };

    let totals = &mut *ledger.totals;
    totals.cancelled += u64::from(has_found);
    // With this header the sender asks for the outcome, which it reads from the totals.
    if record.headers.last(RECEIPT).is_some() {
        totals.receipts.push(Receipt {
            offset: arrival.offset,
            at_ms: record.timestamp,
            has_found,
        });
        totals
            .receipts
            .drain(..totals.receipts.len().saturating_sub(RECEIPTS_MAX));
    } else if !arrival.is_passed_on {
        // A cancellation that goes to all partitions misses in all but one.
        totals.missed_cancellations += u64::from(!has_found);
    }
    Ok(has_found)
}

/// Stores a record for its due time, or a bad one for the next turn. Returns whether it has replaced an entry.
fn store(
    ledger: &mut Ledger<'_, '_>,
    due_ms: Result<i64, &str>,
    record: Record<'_, Bytes, Bytes>,
    arrival: Arrival,
) -> ProcessResult<bool> {
    let offset = arrival.offset;
    // The text is declared before the entry, which borrows it.
    let append_ms;
    let headers = record.headers.iter().map(|header| Header {
        key: header.name.as_bytes(),
        value: header.value.as_deref(),
    });
    let mut entry = Entry {
        due_ms: due_ms.unwrap_or(record.timestamp),
        offset,
        fault: due_ms.err(),
        key: record.key.map(Vec::as_slice),
        value: record.value.map(Vec::as_slice),
        headers: headers.collect(),
    };

    // A cancellation from another partition needs the append time, which otherwise follows from the delay.
    if entry.id().is_some() && record.headers.last(DELAY_MS).is_none() {
        append_ms = record.timestamp.to_string();
        entry.headers.push(Header {
            key: ACCEPTED_AT.as_bytes(),
            value: Some(append_ms.as_bytes()),
        });
    }

    if entry.size() > RECORD_BYTES_MAX {
        let fault = Some(
            "the record is larger than 8 MiB; this dead-letter record contains only its position in the inbox",
        );
        entry = Entry {
            due_ms: record.timestamp,
            offset,
            fault,
            ..Entry::default()
        };
    } else if entry.id().is_some_and(|id| is_too_long(entry.key, id)) {
        entry.fault =
            Some("the record's key and klamm-schedule-id are longer than 60,000 bytes together");
    }

    // This time orders the store. It is never before the arrival, so the turns never go back over the tombstones of
    // delivered records.
    let time_ms = if entry.fault.is_some() {
        arrival.time_ms
    } else {
        entry.due_ms.max(arrival.time_ms)
    };
    let replaced_before = ledger.totals.replaced;
    ledger.insert(time_ms, &entry)?;
    Ok(ledger.totals.replaced > replaced_before)
}
