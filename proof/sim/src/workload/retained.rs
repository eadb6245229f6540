//! Topics with retention: it deletes no record that it has to keep, and in the end all that it may.

use super::admin::Admin;
use super::ledger::{Contents, Ledger};
use super::producers::OLD_MS;
use super::{Workload, eventually};
use crate::clock::START_MS;

const SEGMENT_BYTES: usize = 1000;
const RETENTION_BYTES: usize = 4000;
/// Half the age of old records, which is more than the clocks of a run jump.
const RETENTION_MS: i64 = (START_MS - OLD_MS) / 2;
/// No more records than this fit into a segment.
const RECORDS_PER_SEGMENT: i64 = 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Retention {
    ByTime,
    BySize,
}

impl Retention {
    fn topic(self) -> &'static str {
        match self {
            Self::ByTime => "kept-by-time",
            Self::BySize => "kept-by-size",
        }
    }
}

pub(super) async fn prepare(workload: &Workload, admin: &Admin) -> Result<(), String> {
    let [segment_bytes, bytes] = [SEGMENT_BYTES, RETENTION_BYTES].map(|bytes| bytes.to_string());
    let ms = RETENTION_MS.to_string();
    for (retention, ms, bytes) in [
        (Retention::ByTime, &*ms, "-1"),
        (Retention::BySize, "-1", &*bytes),
    ] {
        let settings = [
            ("retention.ms", ms),
            ("retention.bytes", bytes),
            ("internal.segment.bytes", &*segment_bytes),
            ("file.delete.delay.ms", "1000"),
        ];
        admin
            .create(retention.topic(), workload.shape.replicas(), &settings)
            .await?;
    }
    Ok(())
}

/// Writes old records and then young ones until the workload stops, and audits the topic.
pub(super) async fn run(workload: Workload, retention: Retention) {
    let Some(mut ledger) = Ledger::open(&workload, retention.topic()) else {
        return;
    };
    let old_count = workload.dice.within(10..80);
    while !workload.is_stopping() {
        let timestamp_ms = if ledger.sent < old_count {
            OLD_MS
        } else {
            START_MS
        };
        if let Err(error) = ledger.write(timestamp_ms).await {
            workload
                .trace
                .note(format_args!("{}: {error}", retention.topic()));
        }
        workload.pause(200).await;
    }
    let young_from = old_count.min(ledger.sent);
    let audited = eventually(&workload, async || {
        ledger.write(START_MS).await?;
        check(retention, &ledger, &ledger.read().await?, young_from)
    });
    workload.trace.judge(retention.topic(), audited.await);
}

fn check(
    retention: Retention,
    ledger: &Ledger<'_>,
    found: &Contents,
    young_from: u64,
) -> Result<(), String> {
    let start = found.numbers.keys().next().copied().ok_or("it is empty")?;
    let mut owed = ledger.acknowledged.iter().filter(|(offset, number)| {
        **offset >= start || retention == Retention::ByTime && **number >= young_from
    });
    if let Some((offset, number)) =
        owed.find(|(offset, number)| found.numbers.get(offset) != Some(number))
    {
        return Err(format!(
            "record {number} at {offset} is lost; the log starts at {start}"
        ));
    }
    let old_count = found
        .numbers
        .values()
        .filter(|number| **number < young_from)
        .count() as i64;
    match retention {
        Retention::ByTime if old_count > RECORDS_PER_SEGMENT => {
            Err(format!("{old_count} old records are kept"))
        }
        // A replica counts the end of its log that is not committed, and may lose that later.
        Retention::BySize if start > 0 && found.bytes + SEGMENT_BYTES < RETENTION_BYTES => {
            Err(format!("only {} bytes are kept", found.bytes))
        }
        Retention::BySize if found.bytes > RETENTION_BYTES + 2 * SEGMENT_BYTES => {
            Err(format!("{} bytes are still kept", found.bytes))
        }
        _ => Ok(()),
    }
}
