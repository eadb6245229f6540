//! The connector `iceberg-sink`. Each task commits the records of its own partitions, and the table
//! alone says at which offset a partition continues.

mod beginning;
mod copying;
#[cfg(test)]
mod crash_tests;
mod expiry;
mod feed;
pub(crate) mod outgrown;
mod proposal;
mod rebuilding;
mod resume;
mod rows;
pub(crate) mod settings;
mod task;
#[cfg(test)]
mod tests;
mod unmet;

use std::collections::BTreeMap;

use klamm_connect_api::config::{self, Config, ConfigDef, Report};
use klamm_connect_api::{
    Error, Plugin, Problem, SinkConnector, SinkConnectorContext, TopicPartition,
};

use self::settings::Settings;
pub use self::settings::table_name;
use crate::table::Target;
use crate::table::mark::Mark;
use crate::table::snapshot::Draft;
use crate::waiter::{Job, Waiter};

/// Returns the connector `iceberg-sink`.
pub fn plugin() -> Plugin {
    Plugin::sink::<Connector>("iceberg-sink").strict(settings::RULES)
}

pub(crate) struct Connector(Config);

impl SinkConnector for Connector {
    type Task = task::Task;

    fn config() -> ConfigDef {
        settings::definition()
    }

    async fn start(config: Config, _: SinkConnectorContext) -> Result<Self, Error> {
        Ok(Self(config))
    }

    async fn task_configs(&self, max_tasks: usize) -> Result<Vec<config::Settings>, Error> {
        Ok(vec![self.0.settings().clone(); max_tasks])
    }

    async fn validate(settings: &config::Settings, report: &mut Report) {
        report.check_with(Self::config(), settings, |config| {
            Settings::new(config)?.open_catalog(&Waiter::new().0)
        });
    }

    async fn check(config: Config) -> Result<Vec<Problem>, Error> {
        let topics = named_topics(&config)?.into_iter().map(|topic| (topic, ()));
        let check = |settings: &Settings, target: &Target, ()| {
            let mut table = None;
            let Some(table) = target.reload(&mut table)? else {
                return Ok(None);
            };
            table.manifests()?;
            unmet::settings(settings, table)
        };
        let unmet = for_each_table(&config, topics.collect(), check).await?;
        Ok(unmet.into_iter().flatten().map(Problem::error).collect())
    }

    async fn alter_offsets(
        settings: &config::Settings,
        offsets: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<bool, Error> {
        let mut topics: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for (partition, offset) in offsets {
            topics
                .entry(partition.topic.to_string())
                .or_default()
                .push((partition.partition, *offset));
        }

        let set = |_: &Settings, target: &Target, offsets: Vec<(i32, Option<i64>)>| {
            // The mark has the table's offsets of the topic. A partition whose new offset is `None` loses its entry.
            let change = |mark: &mut Mark| {
                mark.offsets
                    .retain(|partition, _| offsets.iter().all(|(changed, _)| changed != partition));
                mark.offsets.extend(
                    offsets
                        .iter()
                        .filter_map(|(partition, offset)| Some((*partition, (*offset)?))),
                );
            };
            // Without a table all partitions begin at their start, so a reset or the offset 0 needs none.
            if !change_mark(target, &change)?
                && offsets
                    .iter()
                    .any(|(_, offset)| offset.is_some_and(|offset| offset > 0))
            {
                return Err(Error::new(format!(
                    "the offsets are kept in the table {}, which does not exist",
                    target.name
                )));
            }
            Ok(())
        };

        // `true` tells the worker that the connector has taken care of the offsets.
        for_each_table(&Config::new(Self::config(), settings.clone())?, topics, set)
            .await
            .map(|_| true)
    }

    async fn reset_offsets(settings: &config::Settings) -> Result<(), Error> {
        let config = Config::new(Self::config(), settings.clone())?;
        let topics = named_topics(&config)?.into_iter().map(|topic| (topic, ()));
        for_each_table(&config, topics.collect(), |_, target, ()| {
            change_mark(target, &|mark| mark.offsets.clear())
        })
        .await
        .map(drop)
    }
}

fn named_topics(config: &Config) -> Result<Vec<String>, Error> {
    config
        .get::<Option<Vec<String>>>("topics")
        .map(Option::unwrap_or_default)
}

async fn for_each_table<T: Send + 'static, R: Send + 'static>(
    config: &Config,
    topics: BTreeMap<String, T>,
    work: fn(&Settings, &Target, T) -> Result<R, Error>,
) -> Result<Vec<R>, Error> {
    let settings = Settings::new(config)?;
    let (waiter, _owner) = Waiter::new();
    let catalog = settings.open_catalog(&waiter)?;

    let each = move |(topic, input): (String, T)| {
        work(
            &settings,
            &settings.target(&topic, &catalog, &waiter),
            input,
        )
    };
    Job::start(move || topics.into_iter().map(each).collect())
        .outcome()
        .await?
}

/// Accepts the table as it is, even after a rollback. Returns false if it does not exist.
fn change_mark(target: &Target, change: &dyn Fn(&mut Mark)) -> Result<bool, Error> {
    let Some(mut table) = target.open_unchecked()? else {
        return Ok(false);
    };
    table.commit(Draft::new(false), &mut |table, draft| {
        let stored = Mark::stored(&table.metadata, &target.topic).unwrap_or_default();
        change(draft.mark.insert(Mark {
            offsets: stored.offsets,
            refusals: stored.refusals,
            ..Mark::default()
        }));
        Ok(true)
    })
}
