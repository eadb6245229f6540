//! Fills a second table from the topic, and gives it the first one's name.
//!
//! Readers keep the old table, which stays current, until the new one has caught up. The old one is then kept under
//! another name, because it may have rows that the topic no longer has.

use std::time::Duration;

use klamm_backlog::time::{format_time, now_ms};
use klamm_client::{Admin, OffsetSpec};
use klamm_connect_api::config::Settings;
use tokio::time::{Instant, sleep};

use super::connectors::{self, ConnectApi, POLL_INTERVAL, create_connector, delete_connector};
use super::removal::RemovalTarget;
use super::topic::{self, Offsets};
use super::{Error, Sink, Sinks};
use crate::manage::Tables;
use crate::records::declared;
use crate::sink::outgrown::{self, Needs};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// A rebuild gives up if the new table gains nothing for this long plus two commit intervals.
const STALL_MAX: Duration = Duration::from_secs(600);

/// The settings that say which table is meant.
const FIXED_SETTINGS: [&str; 4] = [
    "table",
    "topics",
    "iceberg.catalog.uri",
    "iceberg.catalog.warehouse",
];

/// How a table is to be built again.
pub struct RebuildOptions {
    /// The settings of the table's connector after the rebuild.
    pub settings: Settings,
    /// Partitions with the first offset that the new table gets of them. The other partitions are
    /// read from their start.
    pub from: Vec<(i32, i64)>,
    /// Goes on although the topic's first records have been deleted.
    pub allows_missing: bool,
}

/// The progress of a rebuild.
#[derive(Debug)]
pub enum Progress<'a> {
    /// The new table's connector has been created.
    Begun,
    /// The new table has not caught up yet. This comes every ten seconds.
    Behind {
        /// The offsets that it lacks.
        left: i64,
        /// The error in its connector's status.
        problem: Option<&'a str>,
    },
}

/// A table and the one that is to replace it.
pub struct Rebuild<'a> {
    api: &'a dyn ConnectApi,
    admin: &'a Admin,
    tables: Tables,
    options: RebuildOptions,
    old: &'a Sink,
    /// The sink of an earlier rebuild that did not finish.
    interrupted: Option<&'a Sink>,
    /// The name of the new table while it is filled.
    successor: String,
    /// The name of the old table afterwards.
    kept: String,
    /// A connector that has never committed may have no table.
    has_old_table: bool,
}

impl<'a> Rebuild<'a> {
    /// Checks that the table of a [rebuildable](Sinks::rebuildable) sink can be replaced without an unnoticed loss.
    /// It changes nothing.
    pub async fn plan(
        api: &'a dyn ConnectApi,
        admin: &'a Admin,
        all: &'a Sinks,
        old: &'a Sink,
        mut options: RebuildOptions,
    ) -> Result<Self, Error> {
        check_fixed_settings(&old.settings, &options.settings)?;

        let table = old.table();
        let topic = &old.status.topic;
        let tables = Tables::open(&options.settings)?;

        // A table's marks are its offsets of each topic. The new table is filled from one topic only, and would lack
        // the rows of a second one.
        let marks = tables.marks(&table).await?;
        let mut topics = marks.iter().flat_map(|marks| marks.keys());
        if let Some(second) = topics.find(|other| *other != topic) {
            return Err(Error::SecondTopic {
                table,
                topic: second.clone(),
            });
        }

        check_topic(admin, topic, &options).await?;

        // The needs are the types that a sink has noted in its table because a column could not be widened to them.
        // An earlier rebuild may have come further than the old table, and met a later change of a type.
        let interrupted = all.of_connector(&old.rebuild_connector());
        let mut needs = tables.needs(&table).await?;
        if let Some(interrupted) = interrupted {
            needs.extend(tables.needs(&interrupted.table()).await?);
        }
        declare(&mut options.settings, &old.settings, needs)?;

        let time = time_in_name(now_ms());
        Ok(Self {
            api,
            admin,
            tables,
            options,
            old,
            interrupted,
            successor: format!("{table}_{time}"),
            kept: format!("{table}_before_{time}"),
            has_old_table: marks.is_some(),
        })
    }

    /// Returns the name of the new table while it is filled.
    pub fn successor(&self) -> &str {
        &self.successor
    }

    /// Returns the name that the old table has after the rebuild. `None` if there is no old table.
    pub fn kept(&self) -> Option<&str> {
        self.has_old_table.then_some(&self.kept)
    }

    /// Returns the settings of the connector that fills the new table, which a worker can validate beforehand.
    pub fn filling_settings(&self) -> Settings {
        let mut settings = self.options.settings.clone();
        settings.insert("name".to_owned(), self.old.rebuild_connector());
        settings.insert("table".to_owned(), self.successor.clone());
        // In one group, the two connectors would share the partitions.
        settings.remove("consumer.override.group.id");

        if !self.options.from.is_empty() {
            let starts = self.options.from.iter();
            let starts: Vec<_> = starts
                .map(|(partition, offset)| format!("{partition}:{offset}"))
                .collect();
            settings.insert("start.offsets".to_owned(), starts.join(","));
        }
        settings
    }

    /// Fills the new table, and lets it replace the old one.
    pub async fn run(&self, tell: &mut dyn FnMut(Progress<'_>)) -> Result<(), Error> {
        let connector = &self.old.status.connector;

        if let Some(interrupted) = self.interrupted {
            RemovalTarget::of(interrupted)
                .remove(self.api, &self.tables)
                .await?;
        }
        create_connector(self.api, self.admin, &self.filling_settings()).await?;
        tell(Progress::Begun);

        // The old table stays current during the long part.
        self.catch_up(tell)
            .await
            .map_err(|error| self.not_replaced(error))?;
        if let Err(error) = self.take_over(tell).await {
            connectors::resume(self.api, connector).await?;
            return Err(self.not_replaced(error));
        }

        // This connector would otherwise take its old table's name for a dropped table.
        delete_connector(self.api, &self.old.rebuild_connector()).await?;
        connectors::configure(self.api, connector, &self.options.settings).await?;
        connectors::resume(self.api, connector).await
    }

    async fn take_over(&self, tell: &mut dyn FnMut(Progress<'_>)) -> Result<(), Error> {
        connectors::stop(self.api, &self.old.status.connector).await?;
        // The old table has gone on meanwhile, and readers must not lose rows that they have seen.
        self.catch_up(tell).await?;
        connectors::stop(self.api, &self.old.rebuild_connector()).await?;

        Ok(self
            .tables
            .replace(&self.old.table(), &self.successor, &self.kept)
            .await?)
    }

    /// Waits until the new table has all records that the topic has now.
    async fn catch_up(&self, tell: &mut dyn FnMut(Progress<'_>)) -> Result<(), Error> {
        let ends = topic::offsets(self.admin, &self.old.status.topic, OffsetSpec::Latest).await?;
        let patience = STALL_MAX + 2 * self.commit_interval();

        let mut least_left = i64::MAX;
        let mut gained_at = Instant::now();
        let mut told_at = Instant::now();
        loop {
            let left = self.offsets_left(&ends).await?;
            if left == 0 {
                return Ok(());
            }
            if left < least_left {
                least_left = left;
                gained_at = Instant::now();
            }

            // The connector's status only explains a delay or ends the wait early, so a missing one is no error.
            let all = Sinks::read(self.api).await?;
            let status = all
                .of_connector(&self.old.rebuild_connector())
                .map(|sink| &sink.status);
            let problem = status.and_then(|status| status.error.as_deref());
            let has_failed = status.is_some_and(|status| status.state == "FAILED");
            if has_failed || gained_at.elapsed() > patience {
                return Err(Error::Stalled {
                    table: self.successor.clone(),
                    left,
                    problem: problem.map(str::to_owned),
                });
            }

            if told_at.elapsed() >= PROGRESS_INTERVAL {
                tell(Progress::Behind { left, problem });
                told_at = Instant::now();
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns how many of the offsets before `ends` the new table lacks.
    async fn offsets_left(&self, ends: &Offsets) -> Result<i64, Error> {
        let mut marks = self
            .tables
            .marks(&self.successor)
            .await?
            .unwrap_or_default();
        let reached = marks.remove(&self.old.status.topic).unwrap_or_default();

        let mut left = 0;
        for (partition, end) in ends {
            left += (end - reached.get(partition).unwrap_or(&0)).max(0);
        }
        Ok(left)
    }

    fn commit_interval(&self) -> Duration {
        let setting = self.options.settings.get("commit.interval.ms");
        Duration::from_millis(setting.and_then(|ms| ms.trim().parse().ok()).unwrap_or(0))
    }

    fn not_replaced(&self, error: Error) -> Error {
        Error::NotReplaced {
            table: self.old.table(),
            successor: self.successor.clone(),
            source: Box::new(error),
        }
    }
}

fn check_fixed_settings(old: &Settings, new: &Settings) -> Result<(), Error> {
    for name in FIXED_SETTINGS {
        if old.contains_key(name) && old.get(name) != new.get(name) {
            return Err(Error::FixedSetting(name));
        }
    }
    Ok(())
}

/// Adds the needed types to the setting `columns`, for the columns that the user has not declared.
fn declare(settings: &mut Settings, old: &Settings, mut needs: Needs) -> Result<(), Error> {
    let given = settings.get("columns").cloned().unwrap_or_default();
    let earlier = old.get("columns").map_or("", String::as_str);
    // A declaration that the user has taken out must not come back as a need.
    for column in declared::columns(earlier).unwrap_or_default() {
        if needs.get(&column.name) == Some(&column.of.to_string()) {
            needs.remove(&column.name);
        }
    }
    for column in declared::columns(&given)? {
        needs.retain(|name, _| !name.eq_ignore_ascii_case(&column.name));
    }

    if !needs.is_empty() {
        let all = format!("{given}, {}", outgrown::declarations(&needs));
        let all = all.trim_start_matches([',', ' ']).to_owned();
        settings.insert("columns".to_owned(), all);
    }
    Ok(())
}

/// Fails if the new table would have no rows, or lack some without the user knowing.
async fn check_topic(admin: &Admin, topic: &str, options: &RebuildOptions) -> Result<(), Error> {
    let extent = Extent {
        starts: topic::offsets(admin, topic, OffsetSpec::Earliest).await?,
        ends: topic::offsets(admin, topic, OffsetSpec::Latest).await?,
        wanted: options.from.iter().copied().collect(),
    };
    extent.check_has_records(topic)?;

    // Compaction alone moves the start too, and keeps each key's latest record.
    let deletes = topic::cleanup_policy(admin, topic)
        .await?
        .contains("delete");
    if deletes && !options.allows_missing {
        extent.check_is_whole(topic)?;
    }
    Ok(())
}

/// The offsets that a topic has, and those at which the new table is to begin.
struct Extent {
    starts: Offsets,
    ends: Offsets,
    wanted: Offsets,
}

impl Extent {
    fn check_has_records(&self, topic: &str) -> Result<(), Error> {
        for (&partition, &offset) in &self.wanted {
            if self.ends.get(&partition).is_none_or(|end| *end < offset) {
                return Err(Error::BeyondEnd {
                    topic: topic.to_owned(),
                    partition,
                    offset,
                });
            }
        }

        for (&partition, &start) in &self.starts {
            let first = start.max(self.wanted_start(partition));
            if self.ends.get(&partition).is_some_and(|end| first < *end) {
                return Ok(());
            }
        }
        Err(Error::NoRecords(topic.to_owned()))
    }

    fn check_is_whole(&self, topic: &str) -> Result<(), Error> {
        for (&partition, &start) in &self.starts {
            if start > self.wanted_start(partition) {
                return Err(Error::MissingRecords {
                    topic: topic.to_owned(),
                    partition,
                    start,
                });
            }
        }
        Ok(())
    }

    fn wanted_start(&self, partition: i32) -> i64 {
        self.wanted.get(&partition).copied().unwrap_or(0)
    }
}

/// Returns a time as `20261229_093000`.
fn time_in_name(ms: i64) -> String {
    let digits: String = format_time(ms)
        .chars()
        .filter(char::is_ascii_digit)
        .collect();
    format!("{}_{}", &digits[..8], &digits[8..14])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Partition 0 has the offsets from 5 to 9, and partition 1 is empty.
    fn extent(wanted: &[(i32, i64)]) -> Extent {
        Extent {
            starts: [(0, 5), (1, 0)].into(),
            ends: [(0, 10), (1, 0)].into(),
            wanted: wanted.iter().copied().collect(),
        }
    }

    #[test]
    fn needed_types_are_declared_unless_the_user_has_decided() {
        let columns = |text: &str| Settings::from([("columns".to_owned(), text.to_owned())]);
        let declared = |old: &str, given: &str| {
            let needs = [("n", "string"), ("p", "decimal(12, 4)")];
            let needs = needs.map(|(name, of)| (name.to_owned(), of.to_owned()));
            let mut settings = columns(given);
            declare(&mut settings, &columns(old), needs.into()).unwrap();
            settings["columns"].clone()
        };

        assert_eq!(declared("", ""), "`n` string, `p` decimal(12, 4)");
        assert_eq!(declared("", "p double"), "p double, `n` string");
        assert_eq!(declared("n string", ""), "`p` decimal(12, 4)");
    }

    #[test]
    fn a_rebuild_needs_a_record_from_its_start_on() {
        let check = |wanted: &[(i32, i64)]| extent(wanted).check_has_records("t");

        assert!(check(&[]).is_ok());
        assert!(check(&[(0, 9)]).is_ok());
        assert!(matches!(check(&[(0, 10)]), Err(Error::NoRecords(_))));
        assert!(matches!(
            check(&[(0, 11)]),
            Err(Error::BeyondEnd { offset: 11, .. })
        ));
        assert!(matches!(
            check(&[(2, 0)]),
            Err(Error::BeyondEnd { partition: 2, .. })
        ));
    }

    #[test]
    fn deleted_records_are_missed_only_if_they_are_wanted() {
        assert!(extent(&[(0, 5)]).check_is_whole("t").is_ok());
        assert!(matches!(
            extent(&[(0, 4)]).check_is_whole("t"),
            Err(Error::MissingRecords {
                partition: 0,
                start: 5,
                ..
            })
        ));
    }
}
