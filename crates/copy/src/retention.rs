//! Whether a target keeps the records that its source keeps.

use klamm_backlog::time::shown_duration;
use klamm_operations::definitions::Settings;

/// The settings that decide when records are deleted.
pub(crate) const RETENTION_SETTINGS: [&str; 3] =
    ["cleanup.policy", "retention.ms", "retention.bytes"];

/// When a topic deletes records. `i64::MAX` stands for never.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retention {
    pub(crate) is_compacted: bool,
    age_ms: i64,
    pub(crate) bytes: i64,
}

impl Retention {
    /// `None` if the settings are hidden from this user.
    pub(crate) fn of(settings: &Settings) -> Option<Self> {
        let policy = settings.get("cleanup.policy")?;
        let limit = |name: &str| match settings.get(name).map(|value| value.parse()) {
            Some(Ok(limit @ 0..)) if policy.contains("delete") => limit,
            _ => i64::MAX,
        };
        Some(Self {
            is_compacted: policy.contains("compact"),
            age_ms: limit("retention.ms"),
            bytes: limit("retention.bytes"),
        })
    }

    /// Returns how this target would delete records that the source keeps, as the end of a sentence.
    pub(crate) fn shortfall(self, source: Self) -> Option<String> {
        if self.age_ms < source.age_ms {
            Some(format!(
                "would delete records after {}",
                shown_duration(self.age_ms)
            ))
        } else if self.bytes < source.bytes {
            Some(format!(
                "would keep only {} bytes in each partition",
                self.bytes
            ))
        } else if self.is_compacted && !source.is_compacted {
            Some("would keep only the last record of each key".to_owned())
        } else {
            None
        }
    }

    /// Whether this target would at once delete a record of this age, for having a shorter retention than the source.
    pub(crate) fn expires_early(self, source: Self, age_ms: i64) -> bool {
        self.age_ms < source.age_ms.min(age_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retention(policy: &str, age_ms: i64, bytes: i64) -> Retention {
        let values = [policy.to_owned(), age_ms.to_string(), bytes.to_string()];
        let settings = RETENTION_SETTINGS
            .map(str::to_owned)
            .into_iter()
            .zip(values);
        Retention::of(&settings.collect()).unwrap()
    }

    #[test]
    fn a_target_falls_short_if_any_of_its_rules_deletes_more() {
        let week = retention("delete", 7, -1);
        let forever = retention("delete", -1, -1);
        let table = retention("compact", 7, 1);
        let cases = [
            (week, forever, true),
            (week, table, true),
            (table, forever, true),
            (retention("delete", 7, 100), week, true),
            (forever, table, false),
            (forever, week, false),
            (retention("compact", 1, -1), table, false),
        ];
        for (target, source, falls_short) in cases {
            assert_eq!(
                target.shortfall(source).is_some(),
                falls_short,
                "{target:?} {source:?}"
            );
        }

        assert!(week.expires_early(forever, 8));
        assert!(!week.expires_early(forever, 6) && !week.expires_early(week, 8));
    }
}
