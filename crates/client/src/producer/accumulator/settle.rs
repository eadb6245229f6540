//! Decides from the broker's answer whether a batch is acknowledged, retried, split or given up.

use std::sync::Arc;
use std::time::Duration;

use klamm_net::Backoff;
use klamm_protocol::ErrorCode;

use super::{Accumulator, Answer, SettleOutcome};
use crate::producer::batch::Batch;
use crate::producer::delivery::{BatchAck, DeliveryError};

impl Accumulator {
    /// Takes back a batch that `drain` handed out.
    pub(crate) fn settle(&mut self, batch: Batch, answer: Answer, now_ms: i64) -> SettleOutcome {
        self.queues[batch.queue].in_flight -= 1;
        match answer {
            Answer::Acknowledged(ack) => self.acknowledge(&batch, ack, now_ms),
            Answer::Refused {
                code: ErrorCode::DUPLICATE_SEQUENCE_NUMBER,
                ..
            } => {
                // It is in the log, but too far back for the broker to know where.
                self.acknowledge(
                    &batch,
                    BatchAck {
                        base_offset: None,
                        log_append_time_ms: None,
                    },
                    now_ms,
                )
            }
            Answer::Lost { reason } => self.retry_or_time_out(batch, reason, now_ms),
            Answer::Refused { code, message } => self.refused(batch, code, message, now_ms),
        }
    }

    fn acknowledge(&mut self, batch: &Batch, ack: BatchAck, now_ms: i64) -> SettleOutcome {
        self.counts.delivered_records += batch.count as u64;
        self.counts.delivered_batches += 1;
        self.counts.batch_latency_total +=
            Duration::from_millis((now_ms - batch.created_ms).max(0) as u64);

        if let Some(sequence) = batch.sequence {
            let queue = &mut self.queues[batch.queue];
            queue.sequences.acknowledged(sequence);
            queue.known_producer_id = Some(sequence.identity.id);
        }

        self.release(batch);
        batch.acknowledge(ack);
        SettleOutcome::Acknowledged
    }

    /// Retries, splits or gives up a batch that the broker has answered with an error.
    fn refused(
        &mut self,
        mut batch: Batch,
        code: ErrorCode,
        message: Option<String>,
        now_ms: i64,
    ) -> SettleOutcome {
        if let Some(sequence) = batch.sequence
            && self.is_not_in_log(&batch, code)
        {
            // This leaves a hole, which marks the partition's sequences as broken. They start over in a new epoch, and
            // the retry is numbered there.
            self.queues[batch.queue].sequences.given_up(sequence);
            batch.sequence = None;
            return self.retry_or_time_out(batch, code.to_string(), now_ms);
        }

        if code.is_retriable() || self.waits_for_earlier(&batch, code) {
            return self.retry_or_time_out(batch, code.to_string(), now_ms);
        }
        // A batch of one record cannot be split, and is given up below.
        if code == ErrorCode::MESSAGE_TOO_LARGE
            && let Some(parts) = batch.split()
        {
            self.take_parts(&batch, parts);
            return SettleOutcome::Retried;
        }

        let topic = Arc::clone(&batch.topic);
        let partition = batch.partition;
        self.give_up(
            &batch,
            DeliveryError::Refused {
                topic,
                partition,
                code,
                message,
            },
        );
        SettleOutcome::GivenUp
    }

    /// Returns whether the broker's answer proves that it never appended this numbered batch. The
    /// batch may then get another sequence.
    fn is_not_in_log(&self, batch: &Batch, code: ErrorCode) -> bool {
        if self.phase.is_some() {
            // Only the coordinator raises the epoch of a transactional producer.
            return false;
        }

        let sequences = &self.queues[batch.queue].sequences;
        match code {
            // The broker has forgotten this producer: a new epoch starts clean.
            ErrorCode::UNKNOWN_PRODUCER_ID => true,
            // All earlier batches are settled, and one of them is missing from the log.
            ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER => {
                sequences.is_broken()
                    && batch
                        .sequence
                        .is_some_and(|sequence| sequences.is_first_outstanding(sequence))
            }
            _ => false,
        }
    }

    /// Returns whether an out-of-order answer is due to an earlier batch that has failed. Such an
    /// answer says nothing about this batch.
    fn waits_for_earlier(&self, batch: &Batch, code: ErrorCode) -> bool {
        let sequences = &self.queues[batch.queue].sequences;
        let later = batch.sequence.is_some_and(|sequence| {
            sequences.is_broken() || !sequences.is_first_outstanding(sequence)
        });
        code == ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER && later
    }

    /// Queues the halves of a split batch in its place. They are due at once.
    fn take_parts(&mut self, batch: &Batch, mut parts: [Batch; 2]) {
        if let Some(sequence) = batch.sequence {
            let sequences = self.queues[batch.queue]
                .sequences
                .split(sequence, parts[0].count);
            for (part, sequence) in parts.iter_mut().zip(sequences) {
                part.sequence = Some(sequence);
            }
        }

        *self.incomplete.entry(batch.ordinal).or_default() += 1;
        self.buffered_bytes -= batch.buffered_bytes;
        self.buffered_bytes += parts.iter().map(|part| part.buffered_bytes).sum::<usize>();
        for part in parts {
            self.put_back(part);
        }
    }

    /// Puts a batch that was handed out back in its place.
    fn put_back(&mut self, batch: Batch) {
        let index = batch.queue;
        let queue = &mut self.queues[index];
        let at = queue
            .closed
            .partition_point(|other| other.place() < batch.place());
        queue.closed.insert(at, batch);
        if !queue.is_active {
            queue.is_active = true;
            self.active.push_back(index);
        }
    }

    fn retry_or_time_out(
        &mut self,
        mut batch: Batch,
        reason: String,
        now_ms: i64,
    ) -> SettleOutcome {
        batch.last_failure = reason;
        let overdue = batch.created_ms + self.limits.delivery_timeout_ms <= now_ms;
        if overdue || batch.attempts > self.limits.retries {
            self.give_up_timed_out(&batch, now_ms);
            return SettleOutcome::GivenUp;
        }

        self.counts.retried_batches += 1;
        batch.retry_at_ms = now_ms + self.backoff_ms(batch.attempts);
        self.put_back(batch);
        SettleOutcome::Retried
    }

    fn backoff_ms(&self, attempts: u32) -> i64 {
        let backoff = Backoff::within(
            Duration::from_millis(self.limits.retry_backoff_ms as u64),
            Duration::from_millis(self.limits.retry_backoff_max_ms as u64),
        );
        backoff.pause_after(attempts - 1).as_millis() as i64
    }
}
