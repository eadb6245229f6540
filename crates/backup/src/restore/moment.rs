//! Decides where a restore ends each partition, and says what the chosen point or time cannot give: sans-IO.
//!
//! A warning lets the restore run, and an obstacle stops it. A transaction is torn if it is committed in only some of
//! its partitions. A restore to a time starts from the last point before it, and adds records from the next point,
//! which was taken at `Source::next_ms`. A point is whole if it lacks nothing.

use klamm_backlog::time::format_time;

use super::source::{Source, Span};
use super::{Plan, RestoreOptions};
use crate::Moment;
use crate::cluster::abridged;
use crate::limits::TIMESTAMP_SLACK_MS;

/// The end of a partition beyond the restore point.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cut {
    /// Before the first record with a later timestamp.
    /// It is `i64::MAX` if no time was chosen.
    pub(super) time_ms: i64,
    /// Also before the first commit marker. The markers of one transaction have different times, so only the
    /// restore point has each transaction in all its partitions or in none.
    pub(super) is_before_commits: bool,
}

impl Cut {
    pub(super) fn of(source: &Source, moment: Moment, options: &RestoreOptions) -> Self {
        let time_ms = if let Moment::Time(ms) = moment {
            ms
        } else {
            i64::MAX
        };
        Self {
            time_ms,
            is_before_commits: source.next_ms.is_some() && !options.allows_torn_transactions,
        }
    }
}

impl Plan {
    /// Adds the faults of the restore point, and the deleted topics that had one of the chosen names.
    pub(super) fn judge_point(&mut self, source: &Source, options: &RestoreOptions) {
        let manifest = &source.manifest;
        for gone in manifest
            .gone
            .iter()
            .filter(|gone| options.selection.has(&gone.topic))
        {
            let size = gone
                .offsets
                .map(|offsets| format!(" with {offsets} offsets"))
                .unwrap_or_default();
            let name = &gone.topic;
            let time = format_time(gone.at_ms);
            let point = gone.point;
            self.warnings.push(format!(
                "an earlier topic {name}{size} was deleted by {time}; use --point {point} to restore it"
            ));
        }

        // These name the parts that could not be read, the damaged objects, and the parts that the cluster never
        // shows.
        let faults = manifest
            .problems
            .iter()
            .chain(&manifest.damage)
            .chain(&manifest.unread);
        self.warnings
            .extend(faults.map(|fault| format!("in the backup, {fault}")));

        for gap in &manifest.gaps {
            // A gap stands for records that no point has, and is total if the cluster has lost all its topics. The
            // newest point then shows an empty cluster, which is not the one that the user has lost.
            let is_obstacle = gap.is_total && options.moment == Moment::Newest;
            let list = if is_obstacle {
                &mut self.obstacles
            } else {
                &mut self.warnings
            };
            list.push(format!("in the backup, {}", gap.text));
        }

        let Some(torn) = manifest.torn_transactions() else {
            return;
        };
        if options.allows_torn_transactions || manifest.allows_torn_transactions() {
            self.warnings.push(torn);
            return;
        }

        let whole = manifest
            .earlier_whole_point
            .map(|(point, _)| format!("use --point {point}, or "));
        self.obstacles.push(format!(
            "{torn}; {}add --allow-torn-transactions",
            whole.unwrap_or_default()
        ));
    }

    /// Adds the risks of a cut at a time. `source::measure` must have filled in the timestamps of the spans.
    pub(super) fn judge_time(&mut self, source: &Source, cut: Cut, options: &RestoreOptions) {
        let point = source.manifest.number;
        let taken_ms = source.manifest.taken_ms;
        if cut.is_before_commits {
            self.warnings.push(format!(
                "transactions, group offsets and connector positions come from restore point {point}, so each \
                 partition is restored only up to the first transaction committed after that point; \
                 --allow-torn-transactions keeps the later records"
            ));
        } else if cut.time_ms != i64::MAX && (source.next_ms.is_some() || !source.is_past) {
            // Records are cut by their timestamps alone: those of the next point, or all of them if the source has no
            // point from before the time.
            let torn = "a transaction that was committing at the requested time may be restored as committed in only \
                some partitions";
            self.warnings.push(torn.to_owned());
        }

        let topics_with = |test: &dyn Fn(&Span) -> bool| {
            let topics = source
                .topics
                .iter()
                .filter(|(_, (_, spans))| spans.iter().any(test));
            Some(abridged(topics.map(|(name, _)| name.clone()).collect()).join(", "))
                .filter(|names| !names.is_empty())
        };

        // `between_ms` has the oldest and the newest timestamp of a partition's records between the two points.
        let has_old_records = |span: &Span| {
            span.between_ms
                .is_some_and(|(oldest_ms, _)| oldest_ms < taken_ms - TIMESTAMP_SLACK_MS)
        };
        if let Some(names) = topics_with(&has_old_records) {
            self.warnings.push(format!(
                "records of {names} have timestamps earlier than their write time, so --at may restore some that were \
                 written after the given time; use --point {point} to exclude those"
            ));
        }

        // One record from the future ends its partition, and hides all that were written after it. If no point
        // precedes the time, any record can do that. A tier has no points that would date its records.
        let backed_up_ms = source.next_ms.unwrap_or(taken_ms);
        let has_future_records = |span: &Span| {
            let newest_ms = match source.is_past {
                true => span.between_ms.map(|(_, newest_ms)| newest_ms),
                false => span.newest_ms,
            };
            newest_ms.is_some_and(|newest_ms| newest_ms > backed_up_ms + TIMESTAMP_SLACK_MS)
        };
        if point > 0
            && let Some(names) = topics_with(&has_future_records)
        {
            let risk = format!(
                "records of {names} have timestamps later than their write time, so --at may stop too early; the \
                 restore point of {} includes all of these records",
                format_time(backed_up_ms)
            );
            if options.allows_data_loss {
                self.warnings.push(risk);
            } else {
                self.obstacles.push(format!(
                    "{risk}; select that restore point with --point, or add --allow-data-loss"
                ));
            }
        }
    }
}
