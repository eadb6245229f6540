//! The policy of a run: that of its location, changed by the options that were given.
//!
//! The *location* is the folder or bucket of a backup. Its *policy* says which topics are copied, and how long restore
//! points are kept. Each *round* of copying fills in a *draft*, which starts from the last manifest and is stored as
//! the next one. A manifest has its own time in `taken_ms`, and in `swept_ms` the time at which retention last ran.
//! Retention deletes by these times, so this file also guards them against a wrong clock.

use klamm_backlog::time::{format_time, now_ms, shown_duration};

use super::BackupOptions;
use super::ledger::Ledger;
use crate::format::{Hold, Manifest, Policy, Setback};
use crate::limits::{CLOCK_LEAD_MS_MAX, JUMP_MS_MIN, NAMED_TOPICS_MAX, RETENTION_MS_DEFAULT};
use crate::{Error, Selection};

/// How long restore points are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retention {
    /// Nothing is deleted.
    Forever,
    /// Every time within this many milliseconds stays restorable.
    Ms(i64),
}

impl Policy {
    /// Returns this policy with the options that were given.
    pub(super) fn with(mut self, options: &BackupOptions) -> Self {
        if let Some(selection) = &options.selection {
            (self.included, self.excluded) = selection.names();
        }
        match options.retention {
            Some(Retention::Forever) => self.retention_ms = None,
            Some(Retention::Ms(ms)) => self.retention_ms = Some(ms),
            None => {}
        }
        self.allows_torn_transactions = options
            .allows_torn_transactions
            .unwrap_or(self.allows_torn_transactions);
        self.interval_ms = options.interval_ms.or(self.interval_ms);
        self
    }

    pub(super) fn selection(&self) -> Result<Selection, Error> {
        Selection::new(&self.included, &self.excluded).map(Selection::with_schemas)
    }
}

impl Ledger {
    /// Returns the policy of the location. A backup in the earliest format has stored none, so it gets the shortest
    /// retention that keeps all that its last run has kept, and at least the default.
    pub(super) async fn policy(&self) -> Result<Policy, Error> {
        if let Some(policy) = &self.last.policy {
            return Ok(policy.clone());
        }

        let retention_ms = match self.store.numbers().await?.get(..2) {
            // Retention has never run on this backup, so it keeps everything.
            _ if self.last.number > 0 && self.last.swept_ms == 0 => None,
            // The oldest manifest is kept although it is beyond the retention, so the second one tells its length.
            Some(&[_, second]) => {
                let kept_ms = match self.store.manifest(second).await {
                    Ok(manifest) => self.last.swept_ms - manifest.taken_ms,
                    // The length is unknown, and the default policy deletes nothing.
                    Err(Error::Damaged { .. }) => return Ok(Policy::default()),
                    Err(error) => return Err(error),
                };
                Some(kept_ms.max(RETENTION_MS_DEFAULT))
            }
            // Fewer than two manifests tell nothing about the length.
            _ => Some(RETENTION_MS_DEFAULT),
        };
        Ok(Policy {
            retention_ms,
            ..Policy::default()
        })
    }
}

/// Returns the sentences that a user should read before `next` replaces the policy `stored`. They name the changes
/// that a return to `stored` would not undo: records are deleted, or records that were kept out on purpose are copied.
pub(super) fn consequences(
    last: &Manifest,
    stored: &Policy,
    next: &Policy,
) -> Result<Vec<String>, Error> {
    let selection = next.selection()?;
    let sentences = [
        describe_shorter_retention(last, stored, next),
        describe_dropped_topics(last, &selection),
        describe_lifted_exclusions(stored, &selection)?,
    ];
    Ok(sentences.into_iter().flatten().collect())
}

fn describe_shorter_retention(last: &Manifest, stored: &Policy, next: &Policy) -> Option<String> {
    let next_ms = next.retention_ms?;
    let is_shorter = stored
        .retention_ms
        .is_none_or(|stored_ms| next_ms < stored_ms);
    // An empty location has the manifest number 0, and nothing to lose.
    if !is_shorter || last.number == 0 {
        return None;
    }

    Some(format!(
        "The retention drops from {} to {}, which deletes the restore points before {} except the last complete one.",
        stored
            .retention_ms
            .map_or_else(|| "forever".to_owned(), shown_duration),
        shown_duration(next_ms),
        format_time(now_ms().saturating_sub(next_ms).max(0)),
    ))
}

/// Names the first topics of the last manifest that `next` leaves out. A cluster may have thousands.
fn describe_dropped_topics(last: &Manifest, next: &Selection) -> Option<String> {
    let mut dropped: Vec<&str> = last
        .topics
        .keys()
        .map(String::as_str)
        .filter(|name| !next.has(name))
        .collect();
    if dropped.is_empty() {
        return None;
    }

    let more = if dropped.len() > NAMED_TOPICS_MAX {
        " and more"
    } else {
        ""
    };
    dropped.truncate(NAMED_TOPICS_MAX);
    Some(format!(
        "These topics are no longer copied, and their records are deleted when their restore points expire: {}{more}.",
        dropped.join(", ")
    ))
}

/// Names the stored exclusions, each a name or a pattern, whose topics `next` may select. Options replace the whole
/// selection, so it is easy to lift one by mistake. All are named, since a user has written each of them.
fn describe_lifted_exclusions(stored: &Policy, next: &Selection) -> Result<Option<String>, Error> {
    let mut lifted = Vec::new();
    for exclusion in &stored.excluded {
        if next.may_have_any_of(exclusion)? {
            lifted.push(exclusion.as_str());
        }
    }
    if lifted.is_empty() {
        return Ok(None);
    }

    Ok(Some(format!(
        "These topics are no longer excluded, and their records may now be backed up: {}.",
        lifted.join(", ")
    )))
}

impl Manifest {
    /// Whether records that the cluster may have erased at `since_ms` must now leave the newest
    /// point. Earlier points keep them for one more retention. Waiting only half a retention here
    /// keeps the total below twice the retention.
    pub(super) fn is_erasure_due(&self, since_ms: i64) -> bool {
        let retention_ms = self.policy.as_ref().and_then(|policy| policy.retention_ms);
        retention_ms.is_some_and(|retention_ms| self.taken_ms - since_ms >= retention_ms / 2)
    }

    /// Fails if this machine's clock would misdate the draft. If instead the earlier manifests are
    /// dated in the future, it records a [`Setback`] and moves their times back.
    ///
    /// `self` is the draft, whose `taken_ms` is still the time of the last manifest.
    pub(super) fn check_clock(
        &mut self,
        now_ms: i64,
        controller_ms: Option<i64>,
    ) -> Result<(), Error> {
        let wrong = |ms: i64, relation: &str| {
            let by = shown_duration(ms);
            Err(Error::not_ready(format!(
                "the clock of this machine is {by} {relation}; correct the wrong clock"
            )))
        };

        // A cluster that does not tell its controller's time counts as agreeing with this clock.
        let lead_ms = controller_ms.map_or(0, |controller_ms| now_ms - controller_ms);
        if lead_ms > CLOCK_LEAD_MS_MAX {
            return wrong(lead_ms, "ahead of the controller's");
        } else if self.taken_ms - now_ms <= CLOCK_LEAD_MS_MAX {
            // The last manifest is not in the future. A clock that is only slow expires nothing early.
            return Ok(());
        } else if -lead_ms > CLOCK_LEAD_MS_MAX {
            return wrong(
                -lead_ms,
                "behind the controller's clock, and earlier than the time of the last restore point",
            );
        }

        // This clock agrees with the controller's, so the one that dated the last manifest was ahead.
        self.set_back_to(now_ms);
        Ok(())
    }

    /// Corrects the times that the draft has inherited from a clock that was ahead.
    fn set_back_to(&mut self, now_ms: i64) {
        // Stored manifests do not change. This entry makes those before the draft count as taken by now at the latest.
        self.setbacks.push(Setback {
            number: self.number,
            to_ms: now_ms,
        });
        self.taken_ms = now_ms;
        // The time of the last run of retention, and its pause after a jump, came from that clock too.
        self.swept_ms = self.swept_ms.min(now_ms);
        self.hold = None;

        // These are the numbers and times of the newest restore point, and of the newest one that lacks nothing.
        for (_, point_ms) in [&mut self.earlier_point, &mut self.earlier_whole_point]
            .into_iter()
            .flatten()
        {
            *point_ms = (*point_ms).min(now_ms);
        }
        for log in self
            .topics
            .values_mut()
            .flat_map(|topic| &mut topic.partitions)
        {
            // The true age of the partition's copy is unknown. It counts as old, so a compacted one is copied again.
            log.copied_ms = 0;
            log.began_ms = log.began_ms.map(|_| 0);
        }
    }

    /// Returns the oldest time that has to stay restorable. `before_ms` is the time of the round before.
    ///
    /// A clock that jumps ahead looks like a pause of the backup. After either, retention stands still for its own
    /// length, so that the history outlives the mistake. During such a `hold` it counts back from the round before the
    /// jump, instead of from now.
    pub(super) fn horizon_ms(&mut self, retention_ms: i64, before_ms: i64, now_ms: i64) -> i64 {
        self.hold = self.hold.filter(|hold| now_ms < hold.until_ms);
        if self.hold.is_none()
            && before_ms > 0
            && now_ms - before_ms > retention_ms.max(JUMP_MS_MIN)
        {
            self.hold = Some(Hold {
                since_ms: before_ms,
                until_ms: now_ms.saturating_add(retention_ms),
            });
        }

        self.hold
            .map_or(now_ms, |hold| hold.since_ms.min(now_ms))
            .saturating_sub(retention_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::TopicState;

    const DAY: i64 = 86_400_000;

    fn stored() -> Policy {
        Policy {
            excluded: vec!["^tmp".to_owned()],
            interval_ms: Some(5),
            ..Policy::default()
        }
    }

    #[test]
    fn a_run_without_options_follows_the_location() {
        assert_eq!(stored().with(&BackupOptions::default()), stored());
        let options = BackupOptions {
            retention: Some(Retention::Ms(DAY)),
            ..BackupOptions::default()
        };
        assert_eq!(
            stored().with(&options),
            Policy {
                retention_ms: Some(DAY),
                ..stored()
            }
        );
        let options = BackupOptions {
            selection: Some(Selection::default()),
            ..BackupOptions::default()
        };
        assert_eq!(
            stored().with(&options),
            Policy {
                excluded: Vec::new(),
                ..stored()
            }
        );
    }

    #[test]
    fn only_a_narrower_policy_or_a_lifted_exclusion_is_named() {
        let topics = ["a", "b"]
            .map(|name| (name.to_owned(), TopicState::default()))
            .into();
        let last = Manifest {
            number: 1,
            topics,
            ..Manifest::default()
        };
        let week = Policy {
            retention_ms: Some(7 * DAY),
            ..stored()
        };
        assert!(consequences(&last, &week, &stored()).unwrap().is_empty());
        assert!(consequences(&last, &week, &week).unwrap().is_empty());
        assert!(consequences(&last, &stored(), &week).unwrap()[0].contains("from forever"));
        let other = Policy {
            excluded: vec!["other".to_owned()],
            ..week.clone()
        };
        assert!(
            consequences(&last, &week, &other).unwrap()[0].ends_with("now be backed up: ^tmp.")
        );
        let only_a = Policy {
            included: vec!["a".to_owned()],
            ..week.clone()
        };
        assert!(consequences(&last, &week, &only_a).unwrap()[0].ends_with("expire: b."));
    }

    #[test]
    fn an_exclusion_is_lifted_if_one_of_its_topics_may_be_selected() {
        for (exclusion, included, is_lifted) in [
            ("^tmp", "^orders ^t", true),
            ("^tmp", "orders tmp1", true),
            ("^tmp", "orders", false),
            // The registry's topic is selected without being named.
            ("^_", "orders", true),
            ("tmp", "^t", true),
            ("tmp", "^orders", false),
        ] {
            let before = Policy {
                excluded: vec![exclusion.to_owned()],
                ..Policy::default()
            };
            let next = Policy {
                included: included.split(' ').map(str::to_owned).collect(),
                ..Policy::default()
            };
            let sentences = consequences(&Manifest::default(), &before, &next).unwrap();
            assert_eq!(
                sentences.len(),
                usize::from(is_lifted),
                "{exclusion}, {included}"
            );
        }
    }

    #[test]
    fn a_wrong_clock_dates_no_point_and_a_corrected_one_takes_the_times_back() {
        let ahead = Manifest {
            number: 2,
            taken_ms: 465 * DAY,
            ..Manifest::default()
        };
        let mut draft = Manifest {
            number: 3,
            ..ahead.clone()
        };
        assert!(draft.check_clock(466 * DAY, Some(100 * DAY)).is_err());
        assert!(draft.check_clock(100 * DAY, Some(466 * DAY)).is_err());
        assert_eq!(draft.time_of(&ahead), 465 * DAY);
        draft.check_clock(100 * DAY, Some(100 * DAY)).unwrap();
        let before = Manifest {
            number: 1,
            taken_ms: 99 * DAY,
            ..Manifest::default()
        };
        assert_eq!(
            [&before, &ahead, &draft].map(|manifest| draft.time_of(manifest) / DAY),
            [99, 100, 100]
        );
    }

    #[test]
    fn retention_stands_still_after_a_jump_of_the_clock() {
        let mut manifest = Manifest::default();
        let mut horizon_day =
            |before: i64, now: i64| manifest.horizon_ms(7 * DAY, before * DAY, now * DAY) / DAY;
        assert_eq!(horizon_day(99, 100), 93);
        assert_eq!(horizon_day(100, 465), 93);
        assert_eq!(horizon_day(465, 471), 93);
        assert_eq!(horizon_day(471, 472), 465);
        // Runs that are further apart than the retention still expire the points before the last.
        assert_eq!(horizon_day(472, 502), 465);
        assert_eq!(horizon_day(502, 532), 495);
    }
}
