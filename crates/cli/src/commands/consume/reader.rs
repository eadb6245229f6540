//! Passes records from the consumer to the printer, until there is a reason to stop.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use klamm_client::{ConsumeError, Consumer, Event, Records, StartAt};
use tokio::time::Instant;

use crate::commands::consume::printer::Printer;
use crate::commands::consume::progress::Progress;
use crate::runtime::DELAY_NOTED;
use crate::signals::asked_to_stop;
use crate::terminal::advice::explain_code;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::stdout_closed;
use crate::terminal::progress_line::ProgressLine;

const LOG_TARGET: &str = "klamm::consume::reader";
/// The longest wait of a failed member for its group.
const LEAVING_PATIENCE: Duration = Duration::from_secs(5);

/// A subscribed or assigned consumer, with the printer for its records.
pub(crate) struct Reader {
    pub(crate) consumer: Consumer,
    pub(crate) printer: Printer,
    /// Where to stop, if there is an end.
    pub(crate) progress: Option<Progress>,
    /// Whether a group assigns the partitions, and offsets are committed.
    pub(crate) is_member: bool,
    /// How long to wait for the next record before stopping.
    pub(crate) timeout: Option<Duration>,
}

/// Why reading has failed.
enum Stop {
    /// A member could not print a batch, and has gone back to its start. So it may commit.
    Rewound(Failure),
    Failed(Failure),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl Reader {
    /// Reads until there are enough records, the timeout passes or a signal arrives. Then it leaves
    /// the group.
    pub(crate) async fn read(mut self) -> Result<(), Failure> {
        match self.read_until_done().await {
            Ok(()) => {}
            Err(Stop::Failed(failure)) => return Err(failure),
            // The next try would otherwise wait for this member's session to end.
            Err(Stop::Rewound(failure)) => {
                drop(self.consumer.close_within(LEAVING_PATIENCE).await);
                return Err(failure);
            }
        }

        self.printer.finish()?;
        self.consumer
            .close()
            .await
            .context(|| "cannot commit offsets".to_owned())
    }

    async fn read_until_done(&mut self) -> Result<(), Stop> {
        let mut stop = pin!(async {
            asked_to_stop()
                .await
                .context(|| "cannot wait for signals".to_owned())
                .map_err(Stop::Failed)
        });
        let mut closed = pin!(stdout_closed());
        let mut waiting = ProgressLine::new(/* is_quiet_terminal */ true);
        let mut is_pause_noted = false;
        let mut quiet_since = Instant::now();

        while !self.is_done() {
            let event = match self.consumer.try_next() {
                Some(event) => event,
                None => {
                    // The wait may be long, so the buffered output is written first.
                    self.printer.flush()?;
                    tokio::select! {
                        event = self.consumer.next() => event,
                        stopped = &mut stop => return stopped,
                        () = &mut closed => return Err(Failure::OutputClosed.into()),
                        () = idle(quiet_since, self.timeout) => return Ok(()),
                        () = tokio::time::sleep(DELAY_NOTED), if !is_pause_noted => {
                            is_pause_noted = self.note_pause(&mut waiting);
                            continue;
                        }
                    }
                }
            };

            waiting.clear();
            is_pause_noted = false;
            quiet_since = Instant::now();
            self.take(event).await?;

            // While records keep coming, the wait above is never reached. So signals are checked
            // here too.
            tokio::select! {
                biased;
                stopped = &mut stop => return stopped,
                () = std::future::ready(()) => {}
            }
            // The consumer fetches ahead on this same thread, so the loop has to yield now and then.
            tokio::task::consume_budget().await;
        }
        Ok(())
    }

    /// Says what the command waits for. Returns whether that stays so until the next event.
    fn note_pause(&mut self, waiting: &mut ProgressLine) -> bool {
        let lacks_partitions = self.is_member && self.consumer.assignment().is_empty();
        let awaited = self.printer.pause();
        if lacks_partitions {
            waiting
                .show(|| "waiting for the group to assign partitions; Ctrl-C cancels".to_owned());
        } else if let Some(awaited) = awaited {
            waiting.show(|| awaited.to_owned());
        }
        !lacks_partitions
    }

    fn is_done(&self) -> bool {
        if !self.printer.wants_more() {
            return true;
        }
        match &self.progress {
            None => false,
            Some(progress) if self.is_member => {
                let assigned = self.consumer.assignment();
                !assigned.is_empty() && progress.is_done(&assigned)
            }
            Some(progress) => progress.is_done(progress.partitions()),
        }
    }

    async fn take(&mut self, event: Result<Event, ConsumeError>) -> Result<(), Stop> {
        match event {
            Ok(Event::Records(records)) => self
                .print(&records)
                .await
                .map_err(|failure| self.rewind(&records, failure)),
            Ok(Event::EndOfPartition { partition, offset }) => {
                if let Some(progress) = &mut self.progress {
                    progress.reached(&partition, offset);
                }
                Ok(())
            }
            Ok(Event::Assigned(partitions)) => {
                tracing::info!(target: LOG_TARGET, "assigned {}", listed(&partitions));
                Ok(())
            }
            Ok(Event::Revoked(partitions) | Event::Lost(partitions)) => {
                tracing::info!(target: LOG_TARGET, "no longer assigned {}", listed(&partitions));
                Ok(())
            }
            Err(error @ ConsumeError::PollTimeout { .. }) => {
                tracing::warn!(target: LOG_TARGET, "{error}");
                Ok(())
            }
            Err(error) => Err(failure(error).into()),
        }
    }

    /// A closed pipe may have lost earlier batches too, so nothing is committed after it.
    fn rewind(&self, records: &Records, failure: Failure) -> Stop {
        if self.is_member
            && !matches!(failure, Failure::OutputClosed)
            && let Some(Ok(first)) = records.iter().next()
            && self
                .consumer
                .seek(records.partition(), StartAt::Offset(first.offset))
                .is_ok()
        {
            return Stop::Rewound(failure);
        }
        Stop::Failed(failure)
    }

    async fn print(&mut self, records: &Records) -> Result<(), Failure> {
        let partition = records.partition();
        let end = self
            .progress
            .as_ref()
            .and_then(|progress| progress.end(partition));
        let printed_to = self.printer.print(records, end).await?;
        if let Some(progress) = &mut self.progress {
            progress.reached(partition, printed_to);
        }

        if self.is_member {
            // The next commit must cover only records that were written out. So the output is
            // flushed, and the consumer goes back to the first record that was not printed.
            self.printer.flush()?;
            if printed_to < records.next_offset() {
                self.consumer
                    .seek(partition, StartAt::Offset(printed_to))
                    .map_err(failure)?;
            }
        }

        // After `--until` the partition may have many more records, which other partitions would wait behind.
        if end.is_some_and(|end| printed_to >= end) && printed_to < records.next_offset() {
            self.consumer
                .pause(std::slice::from_ref(partition))
                .map_err(failure)?;
        }
        Ok(())
    }
}

pub(super) async fn idle(since: Instant, timeout: Option<Duration>) {
    match timeout {
        Some(timeout) => tokio::time::sleep_until(since + timeout).await,
        None => pending().await,
    }
}

fn listed(partitions: &[klamm_client::TopicPartition]) -> String {
    partitions
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(" ")
}

pub(crate) fn failure(error: ConsumeError) -> Failure {
    match error {
        ConsumeError::Request(error) => error.into(),
        ConsumeError::Partition { partition, code } => {
            Failure::new(format!("{partition}: {}", explain_code(code)))
        }
        ConsumeError::Group { group, code } => {
            Failure::new(format!("group {group}: {}", explain_code(code)))
        }
        _ => Failure::new(error.to_string()),
    }
}
