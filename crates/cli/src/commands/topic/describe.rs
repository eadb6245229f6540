//! `klamm topic describe`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use klamm_client::{
    Admin, ConfigEntry, ConfigResource, ConfigSource, Partition, Reassignment, Topic,
    TopicPartition,
};
use klamm_operations::health::{self, Expectations};
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use crate::commands::config::resource::shown_value;
use crate::commands::topic::tiers::Tiers;
use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::failure::{Failure, note};
use crate::terminal::nearest::nearest_topic;
use crate::terminal::output::Output;
use crate::terminal::table::Table;
use crate::terminal::topic_patterns::topics_matching;

const MOVES_TIMEOUT: Duration = Duration::from_secs(5);

const EXAMPLES: &str = "\
Examples:
  klamm topic describe orders
  klamm topic describe --under-replicated
  klamm topic describe orders --json";

/// Show topics' partitions, leaders, replicas, overridden settings and tiered storage sizes
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Describe {
    /// Names of topics, or ^PATTERN [default: all but the internal ones]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Only under-replicated partitions
    #[arg(long)]
    under_replicated: bool,

    /// Only partitions without a leader
    #[arg(long)]
    unavailable: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// A topic with its own settings.
type DescribedTopic = (Arc<Topic>, Vec<ConfigEntry>);

/// Returns the reassignments in progress. They need DESCRIBE on the cluster and an active controller, and this command
/// must work without either.
async fn moves(admin: &Admin) -> BTreeMap<TopicPartition, Reassignment> {
    let listed = timeout(MOVES_TIMEOUT, admin.list_partition_reassignments(None)).await;
    listed.ok().and_then(Result::ok).unwrap_or_else(|| {
        note("cannot list the reassignments, so partitions that are being moved are shown as under-replicated");
        BTreeMap::new()
    })
}

impl Describe {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let (topics, missing) = self.topics(&admin).await?;
        let mut expectations = Expectations::default();
        if self.under_replicated && topics.iter().any(|topic| health::lacks_replicas(topic)) {
            expectations.moves = moves(&admin).await;
        }
        let described = with_settings(&admin, topics).await?;
        let tiered: Vec<_> = described
            .iter()
            .filter(|topic| self.shows_tiers(topic))
            .map(|(topic, _)| &**topic)
            .collect();
        let tiers = Tiers::of(&tiered, &admin, &self.connection).await;

        let mut output = Output::stdout();
        if self.json {
            output.json(
                &described
                    .iter()
                    .map(|topic| self.as_json(topic, &tiers, &expectations))
                    .collect(),
            )?;
        } else {
            for topic in &described {
                self.print(&mut output, topic, &tiers, &expectations)?;
            }
        }
        output.flush()?;
        missing
    }

    /// Returns the topics that exist, and the failure for those that do not.
    async fn topics(
        &self,
        admin: &Admin,
    ) -> Result<(Vec<Arc<Topic>>, Result<(), Failure>), Failure> {
        if self.topics.is_empty() {
            return Ok((admin.list_topics(false).await?, Ok(())));
        }

        let outcomes = admin
            .describe_topics(&topics_matching(admin, &self.topics).await?)
            .await?;
        let (found, missing) = sort_out(outcomes, |name| format!("topic {name}"));

        let missing = match (missing, self.topics.as_slice()) {
            (Err(failure), [name]) if found.is_empty() => match nearest_topic(admin, name).await? {
                Some(nearest) => Err(Failure::new(format!(
                    "there is no topic {name}; did you mean {nearest}?"
                ))),
                None => Err(failure),
            },
            (missing, _) => missing,
        };
        Ok((found.into_iter().map(|(_, topic)| topic).collect(), missing))
    }

    fn is_wanted(&self, topic: &Topic, partition: &Partition, expectations: &Expectations) -> bool {
        (!self.under_replicated
            || expectations
                .faults(&topic.name, partition)
                .is_under_replicated)
            && (!self.unavailable || partition.leader.is_none())
    }

    fn is_filtered(&self) -> bool {
        self.under_replicated || self.unavailable
    }

    /// Whether the sizes of a topic's tiers are shown. They are not with a filter: filters are for
    /// emergencies, when sizes would be slow to get.
    fn shows_tiers(&self, (_, settings): &DescribedTopic) -> bool {
        let setting = settings
            .iter()
            .find(|entry| entry.name == "remote.storage.enable");
        let value = setting.and_then(|entry| entry.value.as_deref());
        !self.is_filtered() && value.is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    fn print(
        &self,
        output: &mut Output,
        described @ (topic, settings): &DescribedTopic,
        tiers: &Tiers,
        expectations: &Expectations,
    ) -> Result<(), Failure> {
        let mut table = Table::new(&[
            ">PARTITION",
            ">LEADER",
            ">EPOCH",
            "REPLICAS",
            "IN SYNC",
            "OFFLINE",
        ]);
        let wanted: Vec<&Partition> = topic
            .partitions
            .iter()
            .filter(|partition| self.is_wanted(topic, partition, expectations))
            .collect();
        if wanted.is_empty() && self.is_filtered() {
            return Ok(());
        }

        for partition in wanted {
            table.row([
                partition.index.to_string(),
                partition
                    .leader
                    .map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
                partition.leader_epoch.to_string(),
                ids(&partition.replicas),
                ids(&partition.isr),
                ids(&partition.offline),
            ]);
        }

        let settings = settings
            .iter()
            .map(|entry| format!("  {}={}", entry.name, shown_value(entry)));
        output.line(format!(
            "{}  id {}{}",
            topic.name,
            topic.id,
            settings.collect::<String>()
        ))?;
        output.line(table.render())?;
        if self.shows_tiers(described) {
            output.line(tiers.table(topic).render())
        } else {
            Ok(())
        }
    }

    fn as_json(
        &self,
        described @ (topic, settings): &DescribedTopic,
        tiers: &Tiers,
        expectations: &Expectations,
    ) -> Value {
        let partitions = topic
            .partitions
            .iter()
            .filter(|partition| self.is_wanted(topic, partition, expectations));
        let settings = settings
            .iter()
            .map(|entry| (entry.name.clone(), entry.value.clone().into()));

        let mut json = json!({
            "name": *topic.name,
            "id": topic.id.to_string(),
            "internal": topic.is_internal,
            "settings": settings.collect::<Map<_, _>>(),
            "partitions": partitions.map(|partition| json!({
                "partition": partition.index,
                "leader": partition.leader,
                "leader_epoch": partition.leader_epoch,
                "replicas": partition.replicas,
                "isr": partition.isr,
                "offline": partition.offline,
            })).collect::<Value>(),
        });
        if self.shows_tiers(described) {
            tiers.add_to(&mut json["partitions"], topic);
        }
        json
    }
}

/// Adds each topic's own settings; a topic whose settings may not be seen has none here.
async fn with_settings(
    admin: &Admin,
    topics: Vec<Arc<Topic>>,
) -> Result<Vec<DescribedTopic>, Failure> {
    let resources: Vec<_> = topics
        .iter()
        .map(|topic| ConfigResource::topic(&*topic.name))
        .collect();
    let answers = admin.describe_configs(&resources, false).await?;

    let mut settings: HashMap<_, _> = answers
        .into_iter()
        .filter_map(|(resource, entries)| Some((resource.name, entries.ok()?)))
        .collect();
    let own = |topic: Arc<Topic>| {
        let mut entries = settings.remove(&*topic.name).unwrap_or_default();
        entries.retain(|entry| entry.source == ConfigSource::DynamicTopic);
        (topic, entries)
    };
    Ok(topics.into_iter().map(own).collect())
}

/// Returns the ids of brokers as a list, or a dash if there are none.
fn ids(brokers: &[i32]) -> String {
    if brokers.is_empty() {
        return "-".to_owned();
    }
    brokers
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",")
}
