//! Finds records that a copy up to a time would miss.
//!
//! A time stands for each partition's first record with that timestamp or a later one. No earlier offset is inside a
//! range that starts at a time. But late records can follow the end of a range, and no index tells, so the rest of the
//! log is read.

use std::ops::Range;

use klamm_backlog::time::format_time;
use klamm_client::{Consumer, IsolationLevel};
use klamm_reader::{Boundary, Ranges, Scan};

use crate::{Error, RecordFilter, Risk, Side};

/// Returns the risk if a record after the `copied` ranges has a timestamp in `times_ms`, and passes the filter.
pub(crate) async fn late_record(
    source: &Side,
    consumer: &mut Consumer,
    copied: &Ranges,
    times_ms: &Range<i64>,
    mut filter: Option<&mut impl RecordFilter>,
    progress: &mut dyn FnMut(u64, bool),
) -> Result<Option<Risk>, Error> {
    let partitions = Vec::from_iter(copied.keys().cloned());
    let isolation = IsolationLevel::ReadCommitted;
    let mut rest = klamm_reader::ranges(
        &source.admin,
        &partitions,
        isolation,
        Boundary::Beginning,
        Boundary::End,
    )
    .await?;
    for (partition, range) in &mut rest {
        range.start = range.start.max(copied[partition].end);
    }

    let mut read = 0;
    let mut scan = Scan::begin(consumer, &rest)?;
    while let Some((batch, end)) = scan.next(consumer).await? {
        for record in &batch {
            let record = record.map_err(|error| Error::damaged(batch.partition(), &error))?;
            read += 1;
            progress(read, false);
            if record.offset >= end || !times_ms.contains(&record.timestamp) {
                continue;
            }
            if let Some(filter) = &mut filter
                && !filter
                    .passes(&batch, &record)
                    .await
                    .map_err(Error::Filter)?
            {
                continue;
            }

            return Ok(Some(Risk::DataLoss(format!(
                "timestamps are out of order, so --until would miss records inside the range, such as {}, offset {} \
                 from {}; replace --until with --filter '@timestamp >= {} and @timestamp < {}'",
                batch.partition(),
                record.offset,
                format_time(record.timestamp),
                times_ms.start,
                times_ms.end
            ))));
        }
    }
    Ok(None)
}
