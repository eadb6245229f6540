//! `klamm table rebuild`: fills a second table from the topic, and gives it the first one's name.
//!
//! Readers keep the old table, which stays current, until the new one has caught up. The old one is then kept under
//! another name, because it may have rows that the topic no longer has.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use klamm_client::{IsolationLevel, OffsetSpec, TopicPartition};
use klamm_connect::config::Settings;
use klamm_iceberg::unstable::Tables;
use klamm_operations::time::{format_time, now_ms};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::drop::discard;
use super::options::Options;
use super::sinks::{self, POLL_INTERVAL, REBUILD_PREFIX, Sink, Sinks};
use crate::terminal::advice::sort_out;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::question::Consent;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// The command gives up if the new table gains nothing for so long, and for two commit intervals.
const STALL_MAX: Duration = Duration::from_secs(600);

const EXAMPLES: &str = "\
Examples:
  # other types and partitions; all other settings stay
  klamm table rebuild clicks --columns 'at timestamptz' --partition-by 'day(at)'
  # after a TRUNCATE at offset 41 of partition 0
  klamm table rebuild shop.public.users --from 0:42";

/// Build a table again from its topic with other options, while readers keep the old one
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Rebuild {
    /// The topic, or NAMESPACE.TABLE
    topic: String,

    /// Leave out the records before these offsets
    #[arg(long, value_name = "PARTITION:OFFSET", value_delimiter = ',', value_parser = start)]
    from: Vec<(i32, i64)>,

    /// Go on although the topic's first records have been deleted
    #[arg(long)]
    allow_missing: bool,

    #[command(flatten)]
    options: Options,

    #[command(flatten)]
    consent: Consent,
}

/// A table and the one that is to replace it.
struct Succession<'s> {
    old: &'s Sink,
    tables: Tables,
    /// The settings of the old connector after the rebuild.
    settings: Settings,
    connector: String,
    successor: String,
    kept: String,
}

fn start(text: &str) -> Result<(i32, i64), String> {
    let (partition, offset) = text.split_once(':').unwrap_or_default();
    partition
        .trim()
        .parse()
        .ok()
        .zip(offset.trim().parse().ok())
        .ok_or_else(|| "write it as 0:42".to_owned())
}

impl Rebuild {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let api = &self.options.api;
        let all = Sinks::read(api).await?;
        let old = all.only(&self.topic)?;
        all.check_alone(old)?;
        let plan = self.plan(old).await?;
        let (table, topic, connector) = (old.table(), &old.status.topic, &old.status.connector);
        let marks = plan.tables.marks(&table).await?;
        if let Some(other) = marks
            .iter()
            .flat_map(BTreeMap::keys)
            .find(|other| *other != topic)
        {
            return Err(Failure::new(format!(
                "the table {table} has records of {other} too, which a rebuild would lose"
            )));
        }
        self.check_topic(topic).await?;
        let filling = self.filling_settings(&plan);
        self.options.validate(&filling).await?;
        self.consent.confirm(|| {
            format!(
                "The table {table} will be replaced by one with the records that {topic} has now."
            )
        })?;
        if let Some(interrupted) = all.of_connector(&plan.connector) {
            discard(api, &plan.tables, interrupted).await?;
        }
        self.options.create_connector(&filling).await?;
        note(&format!(
            "filling {} while readers keep {table}",
            plan.successor
        ));
        let unfinished = |failure: Failure| {
            Failure::new(format!(
                "{failure}\nklamm: {table} was not replaced. Run this command again, or give up with klamm table drop {}",
                plan.successor
            ))
        };
        self.catch_up(&plan).await.map_err(unfinished)?;
        if let Err(failure) = self.take_over(&plan).await {
            api.call("PUT", &["connectors", connector, "resume"], "", None)
                .await?;
            return Err(unfinished(failure));
        }
        // This connector would otherwise take its old table's name for a dropped table.
        sinks::delete(api, &plan.connector).await?;
        api.call(
            "PUT",
            &["connectors", connector, "config"],
            "",
            Some(&json!(plan.settings)),
        )
        .await?;
        api.call("PUT", &["connectors", connector, "resume"], "", None)
            .await?;
        output.line(format!("rebuilt table {table} from {topic}"))?;
        match marks {
            Some(_) => output.line(format!(
                "the old table is now {0}; remove it with klamm table drop {0}",
                plan.kept
            )),
            None => Ok(()),
        }
    }

    async fn plan<'s>(&self, old: &'s Sink) -> Result<Succession<'s>, Failure> {
        let connector = &old.status.connector;
        if connector.starts_with(REBUILD_PREFIX)
            || old.settings.get("topics") != Some(&old.status.topic)
        {
            return Err(Failure::new(format!(
                "the connector {connector} is a rebuild or has a pattern of topics"
            )));
        }
        let settings = self
            .options
            .changed(&old.status.topic, &old.settings)
            .await?;
        let is_changed = |name: &&str| {
            old.settings
                .get(*name)
                .is_some_and(|value| settings.get(*name) != Some(value))
        };
        if let Some(name) = [
            "table",
            "topics",
            "iceberg.catalog.uri",
            "iceberg.catalog.warehouse",
        ]
        .into_iter()
        .find(is_changed)
        {
            return Err(Failure::usage(format!(
                "a rebuild cannot change {name}; use klamm table delete and create"
            )));
        }
        let digits: String = format_time(now_ms())
            .chars()
            .filter(char::is_ascii_digit)
            .collect();
        let time = format!("{}_{}", &digits[..8], &digits[8..14]);
        Ok(Succession {
            old,
            tables: Tables::open(&settings)?,
            settings,
            connector: format!("{REBUILD_PREFIX}{connector}"),
            successor: format!("{}_{time}", old.table()),
            kept: format!("{}_before_{time}", old.table()),
        })
    }

    fn filling_settings(&self, plan: &Succession<'_>) -> Settings {
        let mut settings = plan.settings.clone();
        settings.insert("name".to_owned(), plan.connector.clone());
        settings.insert("table".to_owned(), plan.successor.clone());
        // In one group, the two connectors would share the partitions.
        settings.remove("consumer.override.group.id");
        if !self.from.is_empty() {
            let each = self
                .from
                .iter()
                .map(|(partition, offset)| format!("{partition}:{offset}"));
            settings.insert("start.offsets".to_owned(), Vec::from_iter(each).join(","));
        }
        settings
    }

    /// Fails if the new table would have no rows, or lack some without the user knowing.
    async fn check_topic(&self, topic: &str) -> Result<(), Failure> {
        let starts = self.offsets(topic, OffsetSpec::Earliest).await?;
        let ends = self.offsets(topic, OffsetSpec::Latest).await?;
        let wanted = BTreeMap::from_iter(self.from.iter().copied());
        if let Some((partition, offset)) = wanted
            .iter()
            .find(|(it, offset)| ends.get(*it).is_none_or(|end| end < *offset))
        {
            return Err(Failure::usage(format!(
                "--from has {partition}:{offset}, which is beyond the end of {topic}"
            )));
        }
        let first = |partition: &i32| wanted.get(partition).copied().unwrap_or(0);
        if starts.iter().all(|(partition, start)| {
            ends.get(partition)
                .is_none_or(|end| *end <= first(partition).max(*start))
        }) {
            return Err(Failure::new(format!(
                "{topic} has no records to build a table from; klamm table drop removes it"
            )));
        }
        // Compaction alone moves the start too, and keeps each key's latest record.
        let may_lose =
            self.options.cleanup_policy(topic).await?.contains("delete") && !self.allow_missing;
        match starts
            .iter()
            .find(|(partition, start)| may_lose && **start > first(partition))
        {
            Some((partition, start)) => Err(Failure::new(format!(
                "{topic}-{partition} begins at offset {start}, so the new table would lack the earlier records; \
                 --allow-missing accepts that"
            ))),
            None => Ok(()),
        }
    }

    async fn offsets(&self, topic: &str, spec: OffsetSpec) -> Result<BTreeMap<i32, i64>, Failure> {
        let partitions = 0..self.options.partition_count(topic).await? as i32;
        let specs: BTreeMap<_, _> = partitions
            .map(|partition| {
                (
                    TopicPartition {
                        topic: topic.into(),
                        partition,
                    },
                    spec,
                )
            })
            .collect();
        let listed = self
            .options
            .connection
            .admin()?
            .list_offsets(&specs, IsolationLevel::ReadCommitted)
            .await?;
        let (found, outcome) = sort_out(listed, TopicPartition::to_string);
        outcome?;
        Ok(found
            .into_iter()
            .map(|(it, listed)| (it.partition, listed.offset.unwrap_or(0)))
            .collect())
    }

    /// Waits until the new table has all records that the topic has now.
    async fn catch_up(&self, plan: &Succession<'_>) -> Result<(), Failure> {
        let topic = &plan.old.status.topic;
        let ends = self.offsets(topic, OffsetSpec::Latest).await?;
        let interval_ms = plan
            .settings
            .get("commit.interval.ms")
            .and_then(|it| it.trim().parse().ok());
        let patience = STALL_MAX + 2 * Duration::from_millis(interval_ms.unwrap_or(0));
        let (mut least_left, mut gained, mut told) = (i64::MAX, Instant::now(), Instant::now());
        loop {
            let marks = plan
                .tables
                .marks(&plan.successor)
                .await?
                .and_then(|mut marks| marks.remove(topic));
            let reached = |partition: &i32| {
                marks
                    .as_ref()
                    .and_then(|it| it.get(partition).copied())
                    .unwrap_or(0)
            };
            let left: i64 = ends
                .iter()
                .map(|(partition, end)| (end - reached(partition)).max(0))
                .sum();
            if left == 0 {
                return Ok(());
            }
            let all = Sinks::read(&self.options.api).await?;
            let status = all.of_connector(&plan.connector).map(|sink| &sink.status);
            let problem = status
                .and_then(|it| it.error.as_ref())
                .map(|error| format!(": {error}"))
                .unwrap_or_default();
            if left < least_left {
                (least_left, gained) = (left, Instant::now());
            }
            if status.is_some_and(|it| it.state == "FAILED") || gained.elapsed() > patience {
                return Err(Failure::new(format!(
                    "{} has stopped with {left} offsets to go{problem}",
                    plan.successor
                )));
            }
            if told.elapsed() >= PROGRESS_INTERVAL {
                note(&format!(
                    "{} has {left} offsets to go{problem}",
                    plan.successor
                ));
                told = Instant::now();
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn take_over(&self, plan: &Succession<'_>) -> Result<(), Failure> {
        sinks::stop(&self.options.api, &plan.old.status.connector).await?;
        // The old table has gone on meanwhile, and readers must not lose rows that they have seen.
        self.catch_up(plan).await?;
        sinks::stop(&self.options.api, &plan.connector).await?;
        Ok(plan
            .tables
            .replace(&plan.old.table(), &plan.successor, &plan.kept)
            .await?)
    }
}
