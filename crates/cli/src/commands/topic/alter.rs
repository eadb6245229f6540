//! `klamm topic alter`.

use std::collections::BTreeMap;

use clap::Args;
use klamm_client::{Admin, AlterConfig, ConfigResource, NewPartitions, ResourceType};
use klamm_operations::{retention, shown, topic_rules};

use crate::commands::config::alter::confirm_retention;
use crate::commands::config::deletion::check_deleted;
use crate::commands::config::resource::{delete, describe_change, set, warn_of_no_effect};
use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::arguments::key_value;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::{Caution, listed};

const EXAMPLES: &str = "\
Examples:
  klamm topic alter orders --partitions 24
  klamm topic alter orders --config retention.ms=7d --delete-config flush.ms

Keys are mapped to partitions based on the partition count. After partitions
are added, new records may go to a different partition from earlier records
with the same key.";

/// Add partitions to a topic, or change its settings
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
#[group(id = "change", required = true, multiple = true, args = ["partitions", "config", "delete_config"])]
pub(crate) struct Alter {
    /// Name of the topic
    topic: String,

    /// The new number of partitions; it can only grow
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,

    /// A setting to change; may be repeated. Times and sizes may have a unit, such as 7d or 1GiB
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = key_value)]
    config: Vec<(String, String)>,

    /// A setting to reset to its default
    #[arg(long, value_name = "NAME")]
    delete_config: Vec<String>,

    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    connection: Connection,
}

impl Alter {
    /// Checks everything before it changes anything: partitions cannot be taken back.
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        // A misspelt name in `--delete-config` fails here.
        check_deleted(
            &admin,
            &ConfigResource::topic(&self.topic),
            &self.delete_config,
        )
        .await?;

        for validate_only in [true, false] {
            if !validate_only {
                self.confirm(&admin).await?;
            }
            self.alter_settings(&admin, validate_only).await?;
            self.add_partitions(&admin, validate_only).await?;
        }

        let mut output = Output::stdout();
        for change in self.changes() {
            output.line(format!("{}: {}", self.topic, describe_change(&change)))?;
        }
        if let Some(total) = self.partitions {
            // This waits briefly until every broker's metadata has the last partition, so that the next command sees
            // it.
            let has_all =
                |_: &str, partitions: &shown::Replicas| partitions.contains_key(&(total - 1));
            shown::by_every_broker(&admin, std::slice::from_ref(&self.topic), &has_all).await;
            output.line(format!(
                "{} has {} now",
                self.topic,
                counted(total.unsigned_abs(), "partition")
            ))?;
        }

        output.flush()?;
        // Klamm's brokers accept some of Kafka's settings without acting on them.
        warn_of_no_effect(
            ResourceType::Topic,
            self.config.iter().map(|(name, _)| name.as_str()),
        );
        Ok(())
    }

    async fn confirm(&self, admin: &Admin) -> Result<(), Failure> {
        if self.caution.dry_run {
            let outlook = self.outlook(admin).await?;
            return self.caution.announce(|| outlook);
        }

        confirm_retention(
            self.caution.consent,
            admin,
            &ConfigResource::topic(&self.topic),
            &self.changes(),
        )
        .await?;

        let Some(total) = self.partitions else {
            return Ok(());
        };
        self.caution.confirm(|| {
            format!("Topic {} will have {total} partitions. Keys will then map to other partitions, and the \
             partition count cannot be lowered.", self.topic)
        })
    }

    /// Returns what the command would change, and which records that would delete.
    async fn outlook(&self, admin: &Admin) -> Result<String, Failure> {
        let changes = self.changes();
        let partitions = self
            .partitions
            .map(|total| counted(total.unsigned_abs(), "partition"));
        let steps = listed(changes.iter().map(describe_change).chain(partitions));
        let mut outlook = format!("Topic {} will be changed as follows:{steps}", self.topic);

        if !changes.is_empty() {
            let topic = ConfigResource::topic(&self.topic);
            let deleting = retention::deleting(admin, &topic, &changes).await?;
            if !deleting.is_empty() {
                outlook += &format!(
                    "\nThese changes will delete records that are currently retained:{}",
                    listed(deleting)
                );
            }
        }
        Ok(outlook)
    }

    async fn alter_settings(&self, admin: &Admin, validate_only: bool) -> Result<(), Failure> {
        let changes = self.changes();
        if changes.is_empty() {
            return Ok(());
        }
        let resource = ConfigResource::topic(&self.topic);
        let outcomes = admin
            .alter_configs(&[(resource, changes)], validate_only)
            .await?;
        sort_out(outcomes, |resource| format!("topic {}", resource.name)).1
    }

    async fn add_partitions(&self, admin: &Admin, validate_only: bool) -> Result<(), Failure> {
        let Some(total) = self.partitions else {
            return Ok(());
        };
        if let Some(risk) = topic_rules::growth_risk(&self.topic) {
            return Err(Failure::new(risk));
        }

        let new = NewPartitions {
            total,
            assignment: None,
        };
        let outcomes = admin
            .create_partitions(&BTreeMap::from([(self.topic.clone(), new)]), validate_only)
            .await?;
        sort_out(outcomes, |name| format!("topic {name}")).1
    }

    fn changes(&self) -> Vec<AlterConfig> {
        let set = self
            .config
            .iter()
            .map(|(name, value)| set(ResourceType::Topic, name, value));
        set.chain(self.delete_config.iter().map(|name| delete(name)))
            .collect()
    }
}
