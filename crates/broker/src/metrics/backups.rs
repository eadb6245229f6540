//! The state of the cluster's backups, shown by the leader of the topic that they report to.
//!
//! A broker shows it, and not the backup, because a backup that has died would show nothing.
//!
//! A backup is named by its *location*, which is the key of its reports. A restore point is *whole* if nothing is
//! missing since the point before it.

use std::collections::BTreeMap;

use klamm_metadata::backup_report::{Report, TOPIC, Verdict};
use klamm_protocol::Uuid;
use klamm_records::{DecompressLimits, batches};
use serde_json::Value;

use super::exposition::{Kind, Page, shortened};
use crate::limits::{
    METRICS_BACKUP_BATCH_BYTES_MAX, METRICS_BACKUP_READ_BYTES, METRICS_BACKUPS_MAX,
};
use crate::metrics::Metrics;
use crate::replicas::partition::Partition;

/// The reports that earlier scrapes have read, so that a scrape reads only the new ones.
#[derive(Default)]
pub(super) struct Reports {
    /// The topic's id and the leader's epoch. Under another of either, the log may have other records.
    log: (Uuid, i32),
    next_offset: i64,
    by_location: BTreeMap<String, Report>,
}

/// Waits for the disk.
pub(super) fn write(page: &mut Page, metrics: &Metrics) {
    let hosted = metrics.replicas().hosted();
    let mut reports = metrics.backup_reports.lock();
    let any_epoch = -1;
    match hosted
        .partition(TOPIC, 0)
        .filter(|partition| partition.leadership().check_leader(any_epoch).is_ok())
    {
        Some(partition) => reports.catch_up(partition),
        None => *reports = Reports::default(),
    }

    let now_ms = metrics.node().environment().clock.now_ms();
    let mut family = page.family(
        "klamm_backup_state",
        Kind::Gauge,
        "1 for the backup's current state, and 0 for the other states.",
    );
    for (location, report) in &reports.by_location {
        for state in Verdict::ALL {
            let labels = [("location", shortened(location)), ("state", state.name())];
            family.sample(&labels, u8::from(state == report.verdict(now_ms)));
        }
    }

    let help = "Time of a backup's newest complete restore point, in seconds since 1970.";
    let mut family = page.family("klamm_backup_whole_point_seconds", Kind::Gauge, help);
    for (location, report) in &reports.by_location {
        // A report of an earlier release lacks `whole_point_ms`. Its newest point is whole if it names no problem.
        let point_ms = if report.has_problems {
            report.whole_point_ms
        } else {
            report.whole_point_ms.or(report.point_ms)
        };
        if let Some(point_ms) = point_ms {
            family.sample(&[("location", shortened(location))], point_ms / 1000);
        }
    }
}

impl Reports {
    /// Reads the committed reports that are new. A read that fails leaves the older reports, which become overdue by
    /// themselves.
    fn catch_up(&mut self, partition: &Partition) {
        let log = (partition.topic_id(), partition.leadership().leader_epoch);
        if self.log != log || self.next_offset < partition.log_start_offset() {
            *self = Self {
                log,
                next_offset: partition.log_start_offset(),
                by_location: BTreeMap::new(),
            };
        }

        let end_offset = partition.high_watermark();
        while self.next_offset < end_offset {
            let Ok(bytes) = partition
                .batch_reader()
                .read_bytes(self.next_offset, METRICS_BACKUP_READ_BYTES)
            else {
                return;
            };
            let before = self.next_offset;
            for batch in batches(&bytes)
                .flatten()
                .take_while(|batch| batch.header().base_offset < end_offset)
            {
                self.next_offset = batch.header().next_offset();
                let limits = DecompressLimits {
                    batch_bytes_max: METRICS_BACKUP_BATCH_BYTES_MAX,
                    ..DecompressLimits::default()
                };
                // A batch that cannot be read is skipped, so that it does not hide the later reports.
                let Ok(mut records) = batch.records(limits) else {
                    continue;
                };
                while let Ok(Some(record)) = records.next_record() {
                    self.replay(record.key.unwrap_or_default(), record.value);
                }
            }
            // A read without a usable batch would be repeated for ever.
            if self.next_offset <= before {
                return;
            }
        }
    }

    /// A record that is no report removes its key's, as a tombstone does.
    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) {
        let location = String::from_utf8_lossy(key).into_owned();
        self.by_location.remove(&location);

        let json = value
            .and_then(|value| serde_json::from_slice(value).ok())
            .filter(Value::is_object);
        let Some(json) = json else {
            return;
        };
        if self.by_location.len() >= METRICS_BACKUPS_MAX {
            return;
        }

        let report = Report {
            reported_ms: json["reported_ms"].as_i64().unwrap_or(0),
            interval_ms: json["interval_ms"].as_i64(),
            point_ms: json["point_ms"].as_i64(),
            whole_point_ms: json["whole_point_ms"].as_i64(),
            is_copying: json["is_copying"] == true,
            has_problems: json["problems"]
                .as_array()
                .is_some_and(|problems| !problems.is_empty()),
        };
        self.by_location.insert(location, report);
    }
}
