//! The `errors.*` settings: whether a failed record is retried, logged, sent to the dead-letter queue, or
//! skipped.

use std::fmt::{Debug, Display};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use klamm_client::unstable::Backoff;
use tokio::time::{Instant, sleep_until};

use super::Run;
use super::dead_letters::{DeadLetters, Letter};
use super::pipeline::Failure;
use crate::config::Config;
use crate::job::Job;
use crate::limits::RETRY_PAUSE;
use crate::metrics::{Counter, Counters};
use crate::unstable::{DeadLetterSink, at_offset, record_cannot_be};
use crate::{Error, SinkRecord, Warnings};

/// Kafka's words for a record that ends its task.
const EXCEEDED: &str = "Tolerance exceeded in error handler";

pub(crate) struct Tolerance {
    job: Job,
    counters: Arc<Counters>,
    warnings: Warnings,
    pub(super) tolerates: bool,
    logs: bool,
    logs_records: bool,
    /// Negative for no limit.
    retry_timeout_ms: i64,
    backoff: Backoff,
    pub(super) dead_letters: Option<DeadLetters>,
}

impl Tolerance {
    pub(super) async fn new(run: &Run, config: &Config, is_sink: bool) -> Result<Self, Error> {
        let max =
            Duration::from_millis(config.get::<i64>("errors.retry.delay.max.ms")?.max(1) as u64);
        Ok(Self {
            job: run.job.clone(),
            counters: Arc::clone(&run.counters),
            warnings: run.skips.clone(),
            tolerates: config.get::<String>("errors.tolerance")? == "all",
            logs: config.get("errors.log.enable")?,
            logs_records: config.get("errors.log.include.messages")?,
            retry_timeout_ms: config.get("errors.retry.timeout")?,
            backoff: Backoff::within(RETRY_PAUSE, max),
            dead_letters: if is_sink {
                DeadLetters::open(run, config).await?
            } else {
                None
            },
        })
    }

    /// Whether a failed record is needed again, for a retry or for the log.
    pub(super) fn needs_original(&self) -> bool {
        self.retry_timeout_ms != 0 || (self.logs && self.logs_records)
    }

    /// Whether a skipped record leaves a trace, so that a sink may skip records itself.
    pub(super) fn has_reporter(&self) -> bool {
        self.logs || self.dead_letters.is_some()
    }

    /// Tries again while the failure is retriable and `errors.retry.timeout` is not over.
    pub(super) async fn retry<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        mut failure: Failure,
        attempt: impl Fn() -> F,
    ) -> Result<T, Failure> {
        let patience =
            u32::try_from(self.retry_timeout_ms).map(|ms| Duration::from_millis(ms.into()));
        let deadline = patience.ok().map(|patience| Instant::now() + patience);
        let mut backoff = self.backoff;

        while failure.error.is_retriable()
            && deadline.is_none_or(|deadline| Instant::now() < deadline)
        {
            let next = Instant::now() + backoff.next_pause();
            sleep_until(next.min(deadline.unwrap_or(next))).await;
            self.counters.add(Counter::Retries, 1);
            match attempt().await {
                Ok(value) => return Ok(value),
                Err(next) => failure = next,
            }
        }
        Err(failure)
    }

    /// Logs and counts a failed record. Returns `Ok` if the task may go on without it.
    pub(super) fn skip(&self, failure: Failure, record: &dyn Debug) -> Result<(), Stop> {
        let Failure {
            stage,
            class,
            error,
            is_of_record,
        } = failure;
        // Another system has failed, such as a schema registry. Skipping would lose a good record.
        if !is_of_record {
            return Err(Stop::Other(error));
        }

        self.counters.add(Counter::RecordErrors, 1);
        if self.logs {
            let shown = if self.logs_records {
                format!(" on {record:?}")
            } else {
                String::new()
            };
            tracing::error!(
                "task {}: stage {stage} with class {class} failed{shown}: {error}",
                self.job
            );
            self.counters.add(Counter::ErrorsLogged, 1);
        }

        if !self.tolerates {
            return Err(Stop::Exceeded(Error::new(EXCEEDED).caused_by(error)));
        }
        self.counters.add(Counter::Skipped, 1);
        self.warn(stage, &class);
        Ok(())
    }

    /// Each change of a warning is a record of the status topic, so the count goes in powers of ten. The error is
    /// left out, because it may quote a value that a transform was to hide.
    fn warn(&self, stage: &str, class: &str) {
        let count = self.counters.get(Counter::Skipped);
        if count
            .checked_ilog10()
            .is_none_or(|digits| count != 10_usize.pow(digits))
        {
            return;
        }

        let reasons = match (&self.dead_letters, self.logs) {
            (Some(_), _) => "they are in the dead-letter queue",
            (None, true) => "the log says why",
            (None, false) => "errors.log.enable=true logs why",
        };
        let message = format!(
            "errors.tolerance=all has skipped {count} or more records of task {}, one of them in stage {stage} with class {class}; {reasons}",
            self.job
        );
        self.warnings.set("skipped", &message);
    }

    /// Like [`Self::skip`], for a consumed record, which goes to the dead-letter queue first.
    pub(super) async fn skip_consumed(
        &self,
        failure: Failure,
        letter: Letter<'_>,
    ) -> Result<(), Error> {
        // A good record must not become a dead letter because another system has failed.
        if !failure.is_of_record {
            return Err(failure.error);
        }
        if let Some(queue) = &self.dead_letters {
            queue.send(&self.job, &failure, &letter).await?;
            self.counters.add(Counter::DeadLetters, 1);
        }

        if !self.tolerates {
            let Letter {
                topic,
                partition,
                offset,
                ..
            } = letter;
            tracing::error!(
                "task {} cannot process offset {offset} of {topic}-{partition}; errors.tolerance=all skips it",
                self.job
            );
            // The task is about to fail, which would discard a dead letter that is not sent yet.
            self.flush().await?;
        }

        let Letter {
            topic,
            partition,
            offset,
            ..
        } = letter;
        self.skip(failure, &letter).map_err(|stop| {
            stop.naming_record(at_offset(offset, format_args!("{topic}-{partition}")))
        })
    }

    /// Takes a record that a sink task could not write.
    async fn skip_reported(&self, record: SinkRecord, error: Error) -> Result<(), Error> {
        let failure = Failure {
            stage: "TASK_PUT",
            class: "org.apache.kafka.connect.sink.SinkTask".to_owned(),
            error,
            is_of_record: true,
        };
        let unread = || Error::new("Only records that were given to `put` can be reported");
        let raw = record.raw().ok_or_else(unread)?;

        let letter = Letter {
            topic: &record.original_topic,
            partition: record.original_partition,
            offset: record.offset,
            raw,
        };
        self.skip_consumed(failure, letter).await?;
        self.flush().await
    }

    /// Waits until all dead letters are acknowledged.
    pub(super) async fn flush(&self) -> Result<(), Error> {
        match &self.dead_letters {
            Some(queue) => queue.flush().await,
            None => Ok(()),
        }
    }
}

impl DeadLetterSink for Tolerance {
    fn report(&self, record: SinkRecord, error: Error) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(self.skip_reported(record, error))
    }
}

/// Why a task ends at a record.
pub(super) enum Stop {
    /// The record is at fault, and `errors.tolerance=all` would skip it.
    Exceeded(Error),
    Other(Error),
}

impl Stop {
    /// Returns the error, with the place of the record if that is at fault. The place comes last, since tools match
    /// the first lines of Kafka's traces.
    pub(super) fn naming_record(self, place: impl Display) -> Error {
        let error = match self {
            Self::Exceeded(error) => error,
            Self::Other(error) => return error,
        };

        let text = record_cannot_be(place, "processed; errors.tolerance=all skips such records");
        let chain: Vec<_> = error.chain().cloned().collect();
        chain
            .into_iter()
            .rev()
            .fold(Error::new(text), |cause, outer| outer.caused_by(cause))
    }

    pub(super) fn into_error(self) -> Error {
        let (Self::Exceeded(error) | Self::Other(error)) = self;
        error
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_keeps_its_lines_and_ends_with_the_record() {
        let error = Error::new(EXCEEDED).caused_by(Error::halt("no JSON"));
        let named = Stop::Exceeded(error.clone()).naming_record(at_offset(4, "clicks-0"));
        let added = named
            .trace()
            .strip_prefix(&error.trace())
            .unwrap()
            .to_owned();
        assert!(
            added.contains("the record at offset 4 of clicks-0 cannot be processed"),
            "{added}"
        );
        assert!(named.is_halt());
    }

    #[test]
    fn another_error_with_the_same_words_blames_no_record() {
        let error = Error::new(EXCEEDED);
        assert_eq!(Stop::from(error.clone()).naming_record("x"), error);
    }
}
