//! Resets a stopped Streams application that uses `group.protocol=streams`, whether it is written in Rust or in Java.
//!
//! Public futures are boxed and never inlined, so that their machine code exists only once.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use klamm_backlog::error::all;
use klamm_backlog::offsets::{Offsets, look_up};
use klamm_backlog::schedules::Inbox;
use klamm_backlog::{Error, Operation};
use klamm_client::{
    Admin, Consumer, ConsumerConfig, ErrorCode, Event, GroupOffset, GroupProtocol, IsolationLevel,
    OffsetSpec, TopicPartition,
};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use crate::topic_rules::check_deletion;

/// How long the group may take to turn into a classic one.
const CONVERSION_TIME_MAX: Duration = Duration::from_secs(60);

/// An application without running instances, with the topics of its topology.
#[derive(Clone, Debug)]
pub struct StoppedApplication {
    name: String,
    inputs: Vec<String>,
    changelogs: Vec<String>,
    /// The repartition topics and changelogs that belong to it alone.
    internal: Vec<String>,
}

/// The plan to forget an application's state, and to process its input again. Output topics are kept.
#[derive(Clone, Debug)]
pub struct Reset {
    application: String,
    topics: Vec<String>,
    starts: Offsets,
}

/// Why an application cannot be reset.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ResetError {
    /// A request to the cluster failed.
    #[error(transparent)]
    Cluster(#[from] Error),
    /// The application's group still has this many members.
    #[error("the streams application cannot be reset while it still has {0} running \
        thread{plural}", plural = if *.0 == 1 { "" } else { "s" })]
    Running(usize),
    /// The consumer that converts the group has failed.
    #[error("group {group}: {source}")]
    #[non_exhaustive]
    Consumer {
        /// The application's group.
        group: String,
        /// The failure.
        source: klamm_client::Error,
    },
    /// The consumer that converts the group got no assignment in time.
    #[error("cannot join group {group}: {source}")]
    #[non_exhaustive]
    NotJoined {
        /// The application's group.
        group: String,
        /// The end of the wait.
        source: Elapsed,
    },
}

impl StoppedApplication {
    /// Asks for the topology of the application with this `application.id`. Fails if its group has members.
    #[inline(never)]
    pub fn find<'a>(admin: &'a Admin, name: &'a str) -> BoxFuture<'a, Result<Self, ResetError>> {
        Box::pin(async move {
            let described = admin
                .describe_streams_application(name)
                .await
                .map_err(Error::from)?;
            if !described.members.is_empty() {
                return Err(ResetError::Running(described.members.len()));
            }

            let mut inputs = Vec::new();
            let mut changelogs = Vec::new();
            let mut internal = Vec::new();
            for part in described.subtopologies {
                inputs.extend(part.source_topics);
                internal.extend(part.repartition_sources.into_iter().map(|topic| topic.name));
                for topic in part.changelogs {
                    internal.push(topic.name.clone());
                    changelogs.push(topic.name);
                }
            }

            // A Java application lists an input topic among its changelogs if a table is restored from it.
            let prefix = format!("{name}-");
            internal.retain(|topic| topic.starts_with(&prefix) && !inputs.contains(topic));
            Ok(Self {
                name: name.to_owned(),
                inputs,
                changelogs,
                internal,
            })
        })
    }

    /// Returns the changelogs of all its stores.
    pub fn changelogs(&self) -> &[String] {
        &self.changelogs
    }

    fn changelogs_are_of(&self, inbox: &Inbox) -> bool {
        let mut changelogs = inbox.changelogs().into_iter();
        self.inputs == [inbox.name()]
            && changelogs.all(|changelog| self.changelogs.contains(&changelog))
    }

    /// Plans a reset to this time, in milliseconds since 1970, or else to the oldest records. It changes nothing, and
    /// refuses a [scheduler](klamm_backlog::schedules).
    #[inline(never)]
    pub fn plan_reset<'a>(
        &'a self,
        admin: &'a Admin,
        from_ms: Option<i64>,
    ) -> Operation<'a, Reset> {
        Box::pin(async move {
            // A scheduler is Klamm's Streams application for delayed records. It is recognised by its changelogs, and
            // by its only input, the inbox topic with the application's name.
            if self.changelogs_are_of(&Inbox::named(&self.name)) {
                return Err(Error::Obstacles(vec![format!(
                    "{} is a scheduler of delayed records, whose changelogs hold the pending records; a reset would \
                     lose them, and deliver other records a second time. Use `klamm schedule create` to repair its \
                     topics",
                    self.name
                )]));
            }

            // This fails if a rule of the cluster protects one of the topics. A reset that deletes only some of them
            // would leave the application with a part of its state.
            check_deletion(admin, &self.internal).await?;

            let inputs: Vec<&str> = self.inputs.iter().map(String::as_str).collect();
            // ListOffsets gives negative timestamps special meanings.
            let start = from_ms.map_or(OffsetSpec::Earliest, |ms| OffsetSpec::Timestamp(ms.max(0)));

            // A partition without a record from that time on is read from its end.
            let mut starts = offsets_of_topics(admin, &inputs, OffsetSpec::Latest).await?;
            starts.extend(offsets_of_topics(admin, &inputs, start).await?);

            Ok(Reset {
                application: self.name.clone(),
                topics: self.internal.clone(),
                starts,
            })
        })
    }

    /// Makes the group forget its topology, so that it accepts a version with other topics. Offsets and topics stay.
    ///
    /// It takes a consumer of its own, for which `config` says how to reach the cluster.
    #[inline(never)]
    pub fn forget_topology(&self, config: ConsumerConfig) -> BoxFuture<'_, Result<(), ResetError>> {
        Box::pin(async move {
            let group = self.name.clone();
            match timeout(CONVERSION_TIME_MAX, self.convert_group(config)).await {
                Ok(Ok(())) => Ok(()),
                Ok(Err(source)) => Err(ResetError::Consumer { group, source }),
                Err(source) => Err(ResetError::NotJoined { group, source }),
            }
        })
    }

    /// Joins and leaves as a classic consumer. That converts the empty group, which keeps only its offsets.
    async fn convert_group(&self, mut config: ConsumerConfig) -> Result<(), klamm_client::Error> {
        config.group_id = Some(self.name.clone());
        config.group_protocol = GroupProtocol::Classic;
        // The visit must leave no offset, no topic and no static member behind.
        config.enable_auto_commit = false;
        config.allow_auto_create_topics = false;
        config.group_instance_id = None;

        let mut consumer = Consumer::new(config)?;
        consumer.subscribe(&self.inputs)?;
        while !matches!(consumer.next().await?, Event::Assigned(_)) {}
        Ok(consumer.close().await?)
    }
}

impl Reset {
    /// Returns the internal topics, which are deleted.
    pub fn topics(&self) -> &[String] {
        &self.topics
    }

    /// Returns the offsets from which the input is read afterwards.
    pub fn starts(&self) -> &Offsets {
        &self.starts
    }

    /// Deletes the internal topics and the group, and commits the starts.
    #[inline(never)]
    pub fn carry_out<'a>(&'a self, admin: &'a Admin) -> Operation<'a, ()> {
        Box::pin(async move {
            // The topics go before the group that names them, so that an interrupted reset can be repeated.
            let mut deleted = admin.delete_topics(&self.topics).await?;
            deleted.retain(|(_, outcome)| {
                !matches!(outcome, Err(refusal) if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
            });
            all(deleted, ToString::to_string)?;
            all(
                admin.delete_groups([&self.application]).await?,
                ToString::to_string,
            )?;

            let starts = self.starts.iter();
            let starts: BTreeMap<_, _> = starts
                .map(|(partition, offset)| (partition.clone(), GroupOffset::new(*offset)))
                .collect();
            all(
                admin
                    .alter_group_offsets(&self.application, &starts)
                    .await?,
                ToString::to_string,
            )?;
            Ok(())
        })
    }
}

/// Looks up an offset in every partition of those topics that exist. A topology may name others too.
#[inline(never)]
pub fn offsets_of_topics<'a>(
    admin: &'a Admin,
    topics: &'a [&'a str],
    spec: OffsetSpec,
) -> Operation<'a, Offsets> {
    Box::pin(async move {
        let mut partitions = Vec::new();
        for (_, outcome) in admin.describe_topics(topics).await? {
            let Ok(topic) = outcome else { continue };
            for partition in &topic.partitions {
                partitions.push(TopicPartition::new(&topic.name, partition.index));
            }
        }

        look_up(admin, &partitions, spec, IsolationLevel::ReadUncommitted).await
    })
}
