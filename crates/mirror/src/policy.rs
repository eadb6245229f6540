//! The names of remote topics and of MirrorMaker's own topics.

use std::iter::successors;

use klamm_connect::Error;
use klamm_connect::config::Config;

pub(crate) const DEFAULT_POLICY: &str = "org.apache.kafka.connect.mirror.DefaultReplicationPolicy";
pub(crate) const IDENTITY_POLICY: &str =
    "org.apache.kafka.connect.mirror.IdentityReplicationPolicy";

/// `DefaultReplicationPolicy`, which puts the source's alias before a topic's name, or
/// `IdentityReplicationPolicy`, which does so only for heartbeats.
#[derive(Debug, Clone)]
pub struct ReplicationPolicy {
    is_identity: bool,
    source: Option<String>,
    separator: String,
    internal_separator: String,
}

impl ReplicationPolicy {
    /// The topic to which heartbeats are written.
    pub const HEARTBEATS: &str = "heartbeats";

    /// Returns the policy of the `replication.policy.*` settings.
    pub fn new(config: &Config) -> Result<Self, Error> {
        let separator = config
            .get::<Option<String>>("replication.policy.separator")?
            .unwrap_or_else(|| ".".to_owned());
        let is_everywhere: Option<bool> =
            config.get("replication.policy.internal.topic.separator.enabled")?;

        Ok(Self {
            is_identity: config
                .get::<Option<String>>("replication.policy.class")?
                .as_deref()
                == Some(IDENTITY_POLICY),
            source: config.get("source.cluster.alias")?,
            internal_separator: if is_everywhere == Some(false) {
                "."
            } else {
                &separator
            }
            .to_owned(),
            separator,
        })
    }

    /// Returns the name of the copy of a topic of cluster `source`.
    pub fn remote_topic(&self, source: &str, topic: &str) -> String {
        if self.keeps_name(topic) {
            topic.to_owned()
        } else {
            format!("{source}{}{topic}", self.separator)
        }
    }

    /// Returns the cluster that a topic was copied from; `None` if it is no copy.
    pub fn topic_source<'a>(&'a self, topic: &'a str) -> Option<&'a str> {
        if self.keeps_name(topic) {
            self.source.as_deref()
        } else {
            Some(self.split(topic)?.0)
        }
    }

    /// Returns the name that a copy has on the cluster that it was copied from.
    pub fn upstream_topic<'a>(&self, topic: &'a str) -> Option<&'a str> {
        if self.keeps_name(topic) {
            Some(topic)
        } else {
            Some(self.split(topic)?.1)
        }
    }

    /// Returns the name that a topic had before its first hop.
    pub fn original_topic<'a>(&self, topic: &'a str) -> &'a str {
        self.hops(topic).last().unwrap_or(topic)
    }

    /// Returns the offset syncs topic of a flow whose other cluster is `alias`.
    pub fn offset_syncs_topic(&self, alias: &str) -> String {
        ["mm2-offset-syncs", alias, "internal"].join(&self.internal_separator)
    }

    /// Returns the topic with the checkpoints of the groups of cluster `source`.
    pub fn checkpoints_topic(&self, source: &str) -> String {
        [source, "checkpoints", "internal"].join(&self.internal_separator)
    }

    /// Whether this is the heartbeats topic or a copy of it.
    pub fn is_heartbeats_topic(&self, topic: &str) -> bool {
        self.original_topic(topic) == Self::HEARTBEATS
    }

    /// Whether the topic holds checkpoints.
    pub fn is_checkpoints_topic(&self, topic: &str) -> bool {
        topic.ends_with(&self.checkpoints_topic(""))
    }

    /// Whether the topic holds a mirror's state.
    pub fn is_mirror_internal_topic(&self, topic: &str) -> bool {
        let has_suffix = topic.ends_with(&format!("{}internal", self.internal_separator));
        (topic.starts_with("mm2") && has_suffix) || self.is_checkpoints_topic(topic)
    }

    /// Whether the topic holds a mirror's or a broker's state, and so is never copied.
    pub fn is_internal_topic(&self, topic: &str) -> bool {
        self.is_mirror_internal_topic(topic) || topic.starts_with("__") || topic.starts_with('.')
    }

    /// Returns the cluster of a flow that a topic has already passed through.
    pub(crate) fn cycle<'a>(
        &'a self,
        topic: &'a str,
        source: &str,
        target: &str,
    ) -> Option<&'a str> {
        let mut passed = self.hops(topic).map_while(|name| self.topic_source(name));
        passed.find(|alias| *alias == target || (*alias == source && !self.is_identity))
    }

    /// Returns the names that a topic has had, the present one first.
    fn hops<'a>(&self, topic: &'a str) -> impl Iterator<Item = &'a str> {
        successors(Some(topic), |name| {
            self.upstream_topic(name)
                .filter(|upstream| upstream != name)
        })
    }

    fn keeps_name(&self, topic: &str) -> bool {
        self.is_identity && !topic.ends_with(Self::HEARTBEATS)
    }

    /// Splits a copy's name into the alias and the rest. As in Java, separators at the end don't
    /// count, and an empty separator splits after the first character.
    fn split<'a>(&self, topic: &'a str) -> Option<(&'a str, &'a str)> {
        let (alias, rest) = match self.separator.as_str() {
            "" => topic.split_at(topic.chars().next()?.len_utf8()),
            separator => topic.split_once(separator)?,
        };
        rest.split(&self.separator)
            .any(|part| !part.is_empty())
            .then_some((alias, rest))
    }
}
