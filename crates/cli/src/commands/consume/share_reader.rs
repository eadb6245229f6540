//! Passes records from a member of a share group to the printer, until there is a reason to stop.

use std::pin::pin;
use std::time::Duration;

use klamm_client::{Acknowledgement, ConsumeError, ErrorCode, ShareConsumer, ShareRecords};
use tokio::time::Instant;

use crate::commands::consume::printer::Printer;
use crate::commands::consume::reader::{failure, idle};
use crate::runtime::DELAY_NOTED;
use crate::signals::asked_to_stop;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::stdout_closed;
use crate::terminal::progress_line::ProgressLine;

/// Prints records, and accepts them once they are written out. Then it leaves the group.
pub(super) async fn read(
    mut consumer: ShareConsumer,
    mut printer: Printer,
    timeout: Option<Duration>,
) -> Result<(), Failure> {
    read_until_done(&mut consumer, &mut printer, timeout).await?;
    printer.finish()?;
    consumer
        .close()
        .await
        .context(|| "not all records could be acknowledged".to_owned())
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

    while printer.wants_more() {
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
            Ok(records) => print(consumer, printer, &records).await?,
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

/// Prints records, and releases to the group those that are no longer wanted.
async fn print(
    consumer: &mut ShareConsumer,
    printer: &mut Printer,
    records: &ShareRecords,
) -> Result<(), Failure> {
    for batch in records.batches() {
        let printed_to = printer.print(batch, None).await?;
        for record in batch
            .iter()
            .flatten()
            .filter(|record| record.offset >= printed_to)
        {
            consumer.acknowledge(record.offset, Acknowledgement::Release);
        }
    }
    printer.flush()
}
