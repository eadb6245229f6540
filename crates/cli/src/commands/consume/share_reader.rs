//! Passes records from a member of a share group to the printer, until there is a reason to stop.

use std::pin::pin;
use std::time::Duration;

use klamm_client::unstable::limit_acquired_records;
use klamm_client::{Acknowledgement, ConsumeError, ErrorCode, ShareConsumer, ShareRecords};
use tokio::time::Instant;

use crate::commands::consume::printer::Printer;
use crate::commands::consume::reader::{failure, idle};
use crate::commands::consume::record::{ConsumedRecord, damaged};
use crate::commands::consume::share_window::ShareWindow;
use crate::runtime::DELAY_NOTED;
use crate::signals::asked_to_stop;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::output::{is_stdout_pipe, is_stdout_unread, stdout_closed, stdout_taken};
use crate::terminal::progress_line::ProgressLine;

/// The longest wait of a failed member for its group.
const LEAVING_PATIENCE: Duration = Duration::from_secs(5);
/// How long the records of one fetch wait for the reader of a pipe, in all. Their locks must not expire, and a parent
/// process may read only after this one has exited.
const READER_PATIENCE: Duration = Duration::from_secs(2);
/// The time that the reader of a pipe gets to exit after a record, before the next one is acquired.
const EXIT_GRACE: Duration = Duration::from_millis(5);

/// Prints records, and accepts them once they are written out. Then it leaves the group.
pub(super) async fn read(
    mut consumer: ShareConsumer,
    mut printer: Printer,
    timeout: Option<Duration>,
) -> Result<(), Failure> {
    let outcome = read_until_done(&mut consumer, &mut printer, timeout).await;
    if let Err(failure) = outcome.and_then(|()| printer.finish()) {
        // The member would otherwise stay in its group until its session expires.
        let closed = consumer.close_within(LEAVING_PATIENCE).await;
        return match (failure, closed) {
            (Failure::OutputClosed, Err(error)) => Err(error).context(not_acknowledged),
            (failure, _) => Err(failure),
        };
    }
    consumer.close().await.context(not_acknowledged)
}

fn not_acknowledged() -> String {
    "not all records could be acknowledged".to_owned()
}

async fn read_until_done(
    consumer: &mut ShareConsumer,
    printer: &mut Printer,
    timeout: Option<Duration>,
) -> Result<(), Failure> {
    let mut stop = pin!(asked_to_stop());
    let mut closed = pin!(stdout_closed());
    let mut quiet_since = Instant::now();
    let mut waiting = ProgressLine::new(/* is_quiet_terminal */ true);
    let mut window = ShareWindow::new(is_stdout_pipe());
    let ends_by_itself = printer.left().is_some() || timeout.is_some();

    while printer.wants_more() {
        if window.is_cautious() && tokio::time::timeout(EXIT_GRACE, &mut closed).await.is_ok() {
            return Err(Failure::OutputClosed);
        }
        if let Some(records_max) = window.records_max(printer.left()) {
            limit_acquired_records(consumer, records_max);
        }

        // Signals come first, so that steady records cannot starve them. `idle` never ends without a timeout.
        let records = tokio::select! {
            biased;
            stopped = &mut stop => return stopped.context(|| "cannot wait for signals".to_owned()),
            () = &mut closed => return Err(Failure::OutputClosed),
            records = consumer.next() => records,
            () = idle(quiet_since, timeout) => return Ok(()),
            () = say_when_quiet(printer, &mut waiting) => continue,
        };
        waiting.clear();

        match records {
            Ok(records) => {
                // A parent process that reads only after this one has exited is waited for once, not for each fetch.
                let is_read_later = ends_by_itself && is_stdout_unread();
                let patience = if is_read_later {
                    Duration::ZERO
                } else {
                    READER_PATIENCE
                };
                print(consumer, printer, &records, patience).await?;
                window.note_printed(records.len(), redelivered(&records).next().is_some());
            }
            // The record's lock has expired, or its partition has moved, so it is delivered again. A missing right does
            // not pass by itself, so it ends the command.
            Err(error @ ConsumeError::Partition { code, .. })
                if code != ErrorCode::TOPIC_AUTHORIZATION_FAILED =>
            {
                tracing::warn!(target: "klamm::consume::share_reader", "{error}")
            }
            Err(error) => return Err(failure(error)),
        }
        quiet_since = Instant::now();
    }
    Ok(())
}

/// Says after a while what the command waits for. It never returns, so the wait for records is not
/// begun again.
async fn say_when_quiet(printer: &mut Printer, waiting: &mut ProgressLine) {
    tokio::time::sleep(DELAY_NOTED).await;
    if let Some(awaited) = printer.pause() {
        waiting.show(|| awaited.to_owned());
    }
    std::future::pending().await
}

/// Prints records one by one, and accepts each once the output's reader has taken it. All others are released.
async fn print(
    consumer: &mut ShareConsumer,
    printer: &mut Printer,
    records: &ShareRecords,
    patience: Duration,
) -> Result<(), Failure> {
    // The client accepts a record by default, which must not happen to those after a failure.
    for record in records.batches().iter().flatten().flatten() {
        consumer.acknowledge(record.offset, Acknowledgement::Release);
    }

    let deadline = Instant::now() + patience;
    for batch in records.batches() {
        for record in batch {
            if !printer.wants_more() {
                return Ok(());
            }
            let record = record.map_err(|error| damaged(batch, &error))?;
            printer
                .print_one(&ConsumedRecord::new(batch, &record))
                .await?;

            // A pipe takes thousands of records that `head -1` will never read.
            let taken = async {
                printer.flush()?;
                stdout_taken(deadline).await
            };
            taken
                .await
                .inspect_err(|_| warn_of_unread(records, record.offset))?;
            consumer.acknowledge(record.offset, Acknowledgement::Accept);
        }
    }
    Ok(())
}

/// Returns the offsets of the records that were delivered before.
fn redelivered(records: &ShareRecords) -> impl Iterator<Item = i64> {
    let offsets = records.iter().flatten().map(|record| record.offset);
    offsets.filter(|offset| records.delivery_count(*offset) > 1)
}

/// Reports the unread records that may be on their last delivery. No delivery limit is below 2.
fn warn_of_unread(records: &ShareRecords, first_unread: i64) {
    for offset in redelivered(records).filter(|offset| *offset >= first_unread) {
        note(&format!(
            "warning: {}, offset {offset} was not read, and has been delivered {} times; if that is the share \
             group's delivery limit, the record will not be delivered again",
            records.partition(),
            records.delivery_count(offset)
        ));
    }
}
