//! The policy of a run: that of its location, changed by the options that were given.

use klamm_operations::time::{format_time, now_ms, shown_duration};

use super::BackupOptions;
use super::ledger::Ledger;
use crate::format::{Hold, Manifest, Policy, Setback};
use crate::limits::{CLOCK_LEAD_MS_MAX, JUMP_MS_MIN, RETENTION_MS_DEFAULT, SENTENCES_MAX};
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
    /// Returns the policy of the location. A backup of 75f4ba5 has stored none, so it gets the shortest retention
    /// that keeps all that its last run has kept, and at least the default.
    pub(super) async fn policy(&self) -> Result<Policy, Error> {
        if let Some(policy) = &self.last.policy {
            return Ok(policy.clone());
        }

        let retention_ms = match self.store.numbers().await?.get(..2) {
            _ if self.last.number > 0 && self.last.swept_ms == 0 => None,
            // The oldest manifest is kept although it is beyond the retention.
            Some(&[_, second]) => {
                let kept_ms = match self.store.manifest(second).await {
                    Ok(manifest) => self.last.swept_ms - manifest.taken_ms,
                    Err(Error::Damaged { .. }) => return Ok(Policy::default()),
                    Err(error) => return Err(error),
                };
                Some(kept_ms.max(RETENTION_MS_DEFAULT))
            }
            _ => Some(RETENTION_MS_DEFAULT),
        };
        Ok(Policy {
            retention_ms,
            ..Policy::default()
        })
    }
}

/// Returns a sentence for each loss, and for the lifted exclusions, if `next` replaces the policy `stored`.
pub(super) fn narrowing(
    last: &Manifest,
    stored: &Policy,
    next: &Policy,
) -> Result<Vec<String>, Error> {
    let mut sentences = Vec::new();
    // An empty location has the manifest number 0, and nothing to lose.
    let is_shorter =
        |ms: &i64| last.number > 0 && stored.retention_ms.is_none_or(|before| *ms < before);
    if let Some(ms) = next.retention_ms.filter(is_shorter) {
        sentences.push(format!(
            "The retention falls from {} to {}, which deletes the restore points before {} except the last whole one.",
            stored.retention_ms.map_or_else(|| "forever".to_owned(), shown_duration),
            shown_duration(ms),
            format_time(now_ms().saturating_sub(ms).max(0)),
        ));
    }

    let selection = next.selection()?;
    let dropped: Vec<&str> = last
        .topics
        .keys()
        .map(String::as_str)
        .filter(|name| !selection.has(name))
        .collect();
    if !dropped.is_empty() {
        let more = if dropped.len() > SENTENCES_MAX {
            " and more"
        } else {
            ""
        };
        sentences.push(format!(
            "These topics are no longer copied, and their records are deleted when their restore points expire: {}{more}.",
            dropped[..dropped.len().min(SENTENCES_MAX)].join(", ")
        ));
    }

    let is_lifted = |name: &&String| !next.excluded.contains(name) && selection.has(name);
    let lifted: Vec<&str> = stored
        .excluded
        .iter()
        .filter(is_lifted)
        .map(String::as_str)
        .collect();
    if !lifted.is_empty() {
        sentences.push(format!(
            "These are no longer excluded, and their records enter the backup: {}.",
            lifted.join(", ")
        ));
    }
    Ok(sentences)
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
            return Ok(());
        } else if -lead_ms > CLOCK_LEAD_MS_MAX {
            return wrong(
                -lead_ms,
                "behind the controller's, and behind the last restore point",
            );
        }

        // This clock agrees with the controller's, so the one that dated the last manifest was ahead.
        self.setbacks.push(Setback {
            number: self.number,
            to_ms: now_ms,
        });
        self.taken_ms = now_ms;
        // The time of the last run of retention, and its pause after a jump, came from that clock too.
        self.swept_ms = self.swept_ms.min(now_ms);
        self.hold = None;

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
            // The true age of these is unknown, so a compacted partition is copied again.
            log.copied_ms = 0;
            log.began_ms = log.began_ms.map(|_| 0);
        }
        Ok(())
    }

    /// Returns the oldest time that has to stay restorable. `before_ms` is the time of the round before.
    ///
    /// A clock that jumps ahead looks like a pause of the backup. After either, retention stands still for its own
    /// length, so that the history outlives the mistake.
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
        assert!(narrowing(&last, &week, &stored()).unwrap().is_empty());
        assert!(narrowing(&last, &week, &week).unwrap().is_empty());
        assert!(narrowing(&last, &stored(), &week).unwrap()[0].contains("from forever"));
        let other = Policy {
            excluded: vec!["other".to_owned()],
            ..week.clone()
        };
        assert!(narrowing(&last, &week, &other).unwrap()[0].ends_with("enter the backup: ^tmp."));
        let only_a = Policy {
            included: vec!["a".to_owned()],
            ..week.clone()
        };
        assert!(narrowing(&last, &week, &only_a).unwrap()[0].ends_with("expire: b."));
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
