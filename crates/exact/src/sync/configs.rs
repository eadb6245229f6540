//! Keeps the settings of copies like those of their sources.
//!
//! A *copy* is the topic in the target cluster that mirrors a topic of the source cluster.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;

use klamm_config::setting::Scope;
use tokio::time::sleep;

use crate::Mirror;
use crate::cluster::site::{TopicView, describe, describe_one, set, unset};
use crate::cluster::topic_configs::{Configs, FENCE, has_fence};
use crate::error::Error;
use crate::plan::Removals;
use crate::plan::{Step, Surveys};

/// Copied even where the source inherits them from its broker: the target's defaults might keep less.
pub const PINNED: [&str; 8] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.message.bytes",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];
/// Copied in spite of `config.properties.exclude`.
const ESSENTIAL: [&str; 4] = [
    "cleanup.policy",
    "compression.type",
    "max.message.bytes",
    "message.timestamp.type",
];
/// The prefixes of settings that belong to one cluster.
const LOCAL: [&str; 5] = [
    "klamm.",
    "remote.",
    "local.retention.",
    "leader.replication.",
    "follower.replication.",
];

/// Whether these settings may remove records that a copy keeps now.
fn keeps_less(wanted: &BTreeMap<String, String>, copy: &Configs) -> bool {
    let both = |name: &str| {
        wanted
            .get(name)
            .zip(copy.get(name).map(|config| &config.value))
    };
    // A negative limit means no limit.
    let limit = |text: &str| text.parse().unwrap_or(u64::MAX);
    both("cleanup.policy").is_some_and(|(new, old)| new != old)
        || ["retention.ms", "retention.bytes"]
            .into_iter()
            .filter_map(both)
            .any(|(new, old)| limit(new) < limit(old))
}

impl Mirror {
    pub(crate) async fn follow_configs(&self) -> Infallible {
        let Some(interval) = self.flow.settings.configs_interval else {
            pending().await
        };
        loop {
            let copied = async {
                self.copy_configs(&self.surveys().await?, Removals::Followed)
                    .await
            };
            self.progress.note("copying topic settings", copied.await);
            sleep(interval).await;
        }
    }

    /// Returns the names of the topics that are being copied.
    pub(crate) fn copied_topics<'s>(&self, surveys: &'s Surveys) -> Vec<&'s str> {
        let steps = surveys.steps(self.flow.settings.is_enabled).into_iter();
        steps
            .filter(|(_, step)| matches!(step, Step::Copy(_)))
            .map(|(name, _)| name)
            .collect()
    }

    /// Alters the copies whose settings differ. A topic that fails does not stop the others. A promotion passes
    /// `Removals::Ignored`, under which a copy must not lose records.
    pub(crate) async fn copy_configs(
        &self,
        surveys: &Surveys,
        removals: Removals,
    ) -> Result<(), Error> {
        let topics = self.copied_topics(surveys);
        let any_broker = None;
        let all_settings = None;
        let sources = describe(&self.source, any_broker, &topics, all_settings).await?;
        let copies = describe(&self.target, any_broker, &topics, all_settings).await?;

        let mut outcome = Ok(());
        for (topic, source) in &sources {
            // A topic whose settings cannot be read on one side, as after its deletion, is left as it is.
            let (Ok(source), Some(Ok(copy))) = (source, copies.get(topic)) else {
                continue;
            };
            let wanted = self.wanted_configs(source);
            if removals == Removals::Ignored && keeps_less(&wanted, copy) {
                outcome = Err(Error::new(format!(
                    "the latest settings of topic {topic} are not copied, because they would delete records"
                )));
                continue;
            }

            // A value `is_own` if the topic sets it. An inherited one could change with the broker's default.
            let is_set = |name: &str, value: &str| {
                copy.get(name)
                    .is_some_and(|config| config.is_own && config.value == value)
            };
            let new = wanted
                .iter()
                .filter(|(name, value)| !is_set(name, value))
                .map(|(name, value)| set(name, value));
            let gone = copy.iter().filter(|(name, config)| {
                config.is_own && self.is_copied(name, source) && !wanted.contains_key(*name)
            });
            let changes: Vec<_> = new.chain(gone.map(|(name, _)| unset(name))).collect();
            if !changes.is_empty() {
                outcome = outcome.and(
                    self.target
                        .alter(topic, changes, /* validate_only */ false)
                        .await,
                );
            }
        }
        outcome
    }

    pub(crate) async fn configs_for_copy(
        &self,
        source: &TopicView,
    ) -> Result<BTreeMap<String, String>, Error> {
        Ok(self.wanted_configs(&describe_one(&self.source, source.name()).await?))
    }

    /// Leaves out the settings of other versions and vendors, which the target would refuse.
    pub(crate) fn wanted_configs(&self, source: &Configs) -> BTreeMap<String, String> {
        let wanted = source.iter().filter(|(name, config)| {
            let known = klamm_config::table::find(Scope::Topic, name);
            (config.is_own || PINNED.contains(&name.as_str()))
                && self.is_copied(name, source)
                && known.is_some_and(|setting| setting.parse(&config.value).is_ok())
        });
        let mut configs = BTreeMap::new();
        configs.extend(wanted.map(|(name, config)| (name.clone(), config.value.clone())));
        configs
    }

    fn is_copied(&self, name: &str, source: &Configs) -> bool {
        let is_fence = has_fence(source) && FENCE.iter().any(|(fence, _)| *fence == name);
        let is_local = LOCAL.iter().any(|start| name.starts_with(start));
        !is_fence
            && !is_local
            && (ESSENTIAL.contains(&name) || self.flow.topic_configs.allows(name))
    }
}
