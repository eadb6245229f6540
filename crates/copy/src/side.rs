//! The source or the target of a copy: a topic's name, with the clients of its cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_client::{Admin, ConfigEntry, ConfigResource, Refusal, Topic};
use klamm_serdes::Client;

use crate::Error;

/// A topic, and the way to it.
pub struct Side {
    /// The topic's name.
    pub topic: String,
    /// The cluster as messages name it.
    pub cluster_name: String,
    /// The client of its brokers.
    pub admin: Admin,
    /// The client of its schema registry.
    pub registry: Option<Client>,
    /// Whether the user has specified the registry. One that is only a default may not run.
    pub is_registry_named: bool,
    cluster_id: String,
    /// The brokers' addresses, as the cluster advertises them.
    brokers: BTreeSet<String>,
}

impl Side {
    /// Returns a side without a registry.
    ///
    /// # Errors
    /// The cluster does not respond.
    pub async fn connect(topic: &str, cluster_name: String, admin: Admin) -> Result<Self, Error> {
        let cluster = admin.describe_cluster(/* include_fenced */ false).await?;
        let brokers = cluster.brokers.iter();
        let brokers = brokers.map(|node| format!("{}:{}", node.broker.host, node.broker.port));
        Ok(Self {
            topic: topic.to_owned(),
            cluster_name,
            admin,
            registry: None,
            is_registry_named: false,
            cluster_id: cluster.cluster_id,
            brokers: brokers.collect(),
        })
    }

    /// Whether both are in one cluster. Images give many clusters one id, so the brokers count too.
    pub(crate) fn is_beside(&self, other: &Self) -> bool {
        self.cluster_id == other.cluster_id && self.brokers == other.brokers
    }

    pub(crate) async fn describe(&self) -> Result<Result<Arc<Topic>, Refusal>, Error> {
        only(self.admin.describe_topics([&self.topic]).await?)
    }

    pub(crate) async fn settings(&self) -> Result<Result<Vec<ConfigEntry>, Refusal>, Error> {
        let resources = [ConfigResource::topic(&self.topic)];
        only(self.admin.describe_configs(&resources, false).await?)
    }

    /// Returns the error for a request about the topic that its cluster has rejected.
    pub(crate) fn refused(&self, refusal: Refusal) -> Error {
        Error::refused(
            format!("topic {} on {}", self.topic, self.cluster_name),
            refusal,
        )
    }
}

pub(crate) fn only<K, T>(outcomes: Vec<(K, T)>) -> Result<T, Error> {
    let first = outcomes.into_iter().next().map(|(_, outcome)| outcome);
    first.ok_or_else(|| Error::failed("the cluster's response lacks the topic"))
}
