//! Creates the topics of a source connector by its `topic.creation.*` groups (KIP-158).

use std::collections::HashSet;

use klamm_client::{Admin, NewTopic};

use super::Run;
use crate::Error;
use crate::clients::ensure_topic;
use crate::config::{Config, Pattern};

pub(super) struct TopicCreation {
    admin: Admin,
    groups: Vec<Group>,
    default: NewTopic,
    ensured: HashSet<String>,
}

struct Group {
    include: Pattern,
    exclude: Pattern,
    template: NewTopic,
}

impl TopicCreation {
    /// Returns `None` if topics are left to the broker.
    pub(super) fn new(run: &Run, config: &Config) -> Result<Option<Self>, Error> {
        if config.with_prefix("topic.creation.").is_empty()
            || !run
                .herder
                .settings
                .config
                .get::<bool>("topic.creation.enable")?
        {
            return Ok(None);
        }

        // The default group must have these two settings, and the other groups inherit only them.
        let required = NewTopic {
            replication_factor: Some(config.get("topic.creation.default.replication.factor")?),
            partitions: Some(config.get("topic.creation.default.partitions")?),
            ..NewTopic::default()
        };

        // The default group has no patterns, even if it is listed. It takes the topics that no other group matches.
        let mut groups = Vec::new();
        for name in config
            .get::<Vec<String>>("topic.creation.groups")?
            .iter()
            .filter(|name| *name != "default")
        {
            groups.push(Group {
                include: patterns(config, &format!("topic.creation.{name}.include"))?,
                exclude: patterns(config, &format!("topic.creation.{name}.exclude"))?,
                template: template(config, name, &required)?,
            });
        }

        let admin = run
            .herder
            .clients(Some(config))
            .admin(&format!("connector-adminclient-{}", run.job))?;
        Ok(Some(Self {
            admin,
            groups,
            default: template(config, "default", &required)?,
            ensured: HashSet::new(),
        }))
    }

    pub(super) async fn ensure(&mut self, topic: &str) -> Result<(), Error> {
        if self.ensured.contains(topic) {
            return Ok(());
        }

        let template = self.template_of(topic)?.clone();
        Box::pin(ensure_topic(
            &self.admin,
            NewTopic {
                name: topic.to_owned(),
                ..template
            },
        ))
        .await?;
        self.ensured.insert(topic.to_owned());
        Ok(())
    }

    fn template_of(&self, topic: &str) -> Result<&NewTopic, Error> {
        for group in &self.groups {
            if group.include.matches(topic)? && !group.exclude.matches(topic)? {
                return Ok(&group.template);
            }
        }
        Ok(&self.default)
    }
}

/// Kafka joins the items into one pattern, so a flag in one item also holds for those after it.
fn patterns(config: &Config, name: &str) -> Result<Pattern, Error> {
    let any = config
        .get::<Option<Vec<String>>>(name)?
        .unwrap_or_default()
        .join("|");
    Pattern::new(&any).map_err(|problem| Error::invalid_value(name, &any, problem))
}

fn template(config: &Config, group: &str, default: &NewTopic) -> Result<NewTopic, Error> {
    let prefix = format!("topic.creation.{group}.");
    let mut configs = config.with_prefix(&prefix);
    configs.retain(|name, _| {
        !["include", "exclude", "partitions", "replication.factor"].contains(&&**name)
    });
    Ok(NewTopic {
        partitions: config
            .get::<Option<_>>(&format!("{prefix}partitions"))?
            .or(default.partitions),
        replication_factor: config
            .get::<Option<_>>(&format!("{prefix}replication.factor"))?
            .or(default.replication_factor),
        configs,
        ..NewTopic::default()
    })
}
