//! Routes that read, alter and reset a connector's offsets (KIP-875).

use std::collections::BTreeMap;
use std::str::FromStr;

use klamm_client::{Admin, ErrorCode, GroupOffset, TopicPartition};
use serde_json::{Value, json};

use super::body::{ENTITIES, Node};
use super::connectors::current;
use super::{Answer, Request, reply, withheld};
use crate::config::Config;
use crate::herder::{Herder, Refusal};
use crate::job::Job;
use crate::store::config_state::TargetState;
use crate::store::offsets::{json_to_map, map_to_json};
use crate::unstable::{PluginKind, SinkFactory, SourceFactory};
use crate::{Context, Error};

/// Partitions with their offsets, as JSON.
type PartitionOffsets = Vec<(Value, Value)>;

pub(super) async fn list(request: &Request) -> Answer {
    let herder = &*request.herder;
    let name = request.name();
    let sight = request.sight(name).await?;
    // An error can quote the settings, so its text is replaced unless the caller's ACLs show the connector's
    // messages.
    let shown = |refusal| match refusal {
        Refusal::Status(status, _) if !sight.has_messages => {
            Refusal::new(status, withheld::note(name))
        }
        refusal => refusal,
    };

    let stored = current(request).await?.settings;
    let (plugin, config) = herder
        .configure(&stored)
        .map_err(|error| shown(Refusal::from(error)))?;
    // A source's offsets can quote records. A sink's are only positions in partitions.
    if !sight.has_messages && !matches!(plugin.kind(), PluginKind::Sink(_)) {
        return Err(withheld::offsets(name));
    }

    let offsets = offsets_json(herder, name, plugin.kind(), config).await;
    reply(200, offsets.map_err(|error| shown(Refusal::from(error)))?)
}

/// Returns a connector's offsets as `GET /connectors/NAME/offsets` has them.
pub(crate) async fn offsets_json(
    herder: &Herder,
    name: &str,
    kind: &PluginKind,
    config: Config,
) -> Result<Value, Error> {
    let connector = Connector {
        herder,
        name,
        config,
    };
    let listed = connector.stored(kind).await?.into_iter();
    let offsets: Value = listed
        .map(|(partition, offset)| json!({ "partition": partition, "offset": offset }))
        .collect();
    Ok(json!({ "offsets": offsets }))
}

pub(super) async fn alter(request: &Request) -> Answer {
    let [offsets] = request.json()?.entity("ConnectorOffsets", ["offsets"])?;
    let mut changes = PartitionOffsets::new();
    for item in offsets.items(&format!("{ENTITIES}.ConnectorOffset"))? {
        let [partition, offset] = item.entity("ConnectorOffset", ["partition", "offset"])?;
        changes.push((object(&partition)?, object(&offset)?));
    }

    if changes.is_empty() {
        return Err(Refusal::new(
            400,
            "Partitions / offsets need to be provided for an alter offsets request",
        ));
    }
    modify(request, Some(changes)).await
}

pub(super) async fn reset(request: &Request) -> Answer {
    modify(request, None).await
}

fn object(node: &Node<'_>) -> Result<Value, Refusal> {
    if node.is_null() {
        return Ok(Value::Null);
    }
    node.members("java.util.LinkedHashMap<java.lang.String,java.lang.Object>")
        .and_then(|_| node.parse())
}

/// Alters offsets; `None` resets all partitions. `lead` takes the leader's lock on the config topic, and has the
/// request forwarded on other workers. The lock is held during the change, so the connector cannot be resumed.
async fn modify(request: &Request, changes: Option<PartitionOffsets>) -> Answer {
    let herder = &*request.herder;
    let name = request.name();
    // This first check avoids waiting for the tasks of a running connector. The lock is not held during the wait,
    // so the check is repeated after it.
    herder
        .lead()
        .await
        .and_then(|_| check_stopped(herder, name))?;

    // A task commits its offsets once more when it stops. Its status is deleted after that.
    let _ = herder
        .statuses
        .subscribe()
        .wait_for(|state| state.jobs.range(Job::tasks_of(name)).next().is_none())
        .await;

    let mut lead = herder.lead().await?;
    check_stopped(herder, name)?;
    let (plugin, config) = herder.configure(&herder.connector(name)?.settings)?;
    if herder.is_exactly_once() && matches!(plugin.kind(), PluginKind::Source(_)) {
        // A zombie task could otherwise commit offsets after the change.
        lead.fence(name).await?;
    }

    let connector = Connector {
        herder,
        name,
        config,
    };
    let is_reset = changes.is_none();
    let changes = match changes {
        Some(changes) => changes,
        None => connector
            .stored(plugin.kind())
            .await?
            .into_iter()
            .map(|(partition, _)| (partition, Value::Null))
            .collect(),
    };

    // A connector confirms the change if it has handled it itself. That only selects the answer's wording.
    let is_confirmed = match plugin.kind() {
        PluginKind::Source(factory) => connector.modify_source(&**factory, changes).await?,
        PluginKind::Sink(factory) => {
            connector
                .modify_sink(&**factory, &changes, is_reset)
                .await?
        }
        // `configure` returns only sources and sinks.
        _ => false,
    };
    reply(
        200,
        json!({ "message": success(if is_reset { "reset" } else { "altered" }, is_confirmed) }),
    )
}

fn check_stopped(herder: &Herder, name: &str) -> Result<(), Refusal> {
    if herder.connector(name)?.tasks.is_empty()
        && herder.configs.state().target(name) == TargetState::Stopped
    {
        return Ok(());
    }
    let message = format!(
        "Connectors must be in the STOPPED state before their offsets can be modified. This can be done for the specified \
         connector by issuing a 'PUT' request to the '/connectors/{name}/stop' endpoint"
    );
    Err(Refusal::new(400, message))
}

fn success(done: &str, is_confirmed: bool) -> String {
    if is_confirmed {
        return format!("The offsets for this connector have been {done} successfully");
    }
    format!(
        "The Connect framework-managed offsets for this connector have been {done} successfully. However, if this connector \
         manages offsets externally, they will need to be manually {done} in the system that the connector uses."
    )
}

struct Connector<'a> {
    herder: &'a Herder,
    name: &'a str,
    config: Config,
}

impl Connector<'_> {
    async fn stored(&self, kind: &PluginKind) -> Result<PartitionOffsets, Error> {
        if matches!(kind, PluginKind::Source(_)) {
            return self
                .herder
                .source_offsets(self.name, &self.config)
                .await?
                .all()
                .await;
        }

        let (admin, group) = self.group()?;
        let committed = admin
            .list_group_offsets(&group, None)
            .await
            .context("Failed to retrieve consumer group offsets")?;
        let entry = |(partition, committed): (TopicPartition, GroupOffset)| {
            (
                json!({ "kafka_partition": partition.partition, "kafka_topic": &*partition.topic }),
                json!({ "kafka_offset": committed.offset }),
            )
        };
        Ok(committed.into_iter().map(entry).collect())
    }

    fn group(&self) -> Result<(Admin, String), Error> {
        let clients = self.herder.clients(Some(&self.config));
        Ok((
            clients.admin(&format!("connector-worker-adminclient-{}", self.name))?,
            clients.sink_group(self.name)?,
        ))
    }

    /// Lets the connector check the changes, and then stores them. Returns whether the connector has confirmed
    /// them.
    async fn modify_source(
        &self,
        factory: &dyn SourceFactory,
        changes: PartitionOffsets,
    ) -> Result<bool, Error> {
        // `maps` is for the connector, and `records` for the store. A null partition can only be reset, and the
        // connector does not see it.
        let mut maps = Vec::new();
        let mut records = BTreeMap::new();
        for (partition, offset) in changes {
            let map = json_to_map(partition);
            if map.is_none() && !offset.is_null() {
                return Err(Error::new("Partition objects cannot be null"));
            }
            maps.extend(map.clone().map(|map| (map, json_to_map(offset.clone()))));
            // The members get Java's order, as in the keys that tasks write. The last change of a partition wins.
            let partition = map.map(map_to_json).unwrap_or_default();
            records.insert(partition.to_string(), (partition, offset));
        }
        let is_confirmed = factory.alter_offsets(self.config.settings(), &maps).await?;

        let herder = self.herder;
        let records = Vec::from_iter(records.into_values());
        let mut transactional = None;
        if herder.is_exactly_once() && !records.is_empty() {
            // No task runs, so the first task's transactional id is free. `commit` below ends the transaction.
            let id = herder.transactional_id(&Job::task(self.name, 0));
            let producer = herder
                .clients(Some(&self.config))
                .producer(&id, Some(id.clone()))
                .await?;
            transactional
                .insert(producer)
                .begin_transaction()
                .context("Failed to begin producer transaction")?;
        }

        herder
            .source_offsets(self.name, &self.config)
            .await?
            .commit(transactional.as_deref(), &records)
            .await?;
        Ok(is_confirmed)
    }

    /// Passes the changes to the connector, and then to its consumer group. Returns whether the connector has
    /// confirmed them.
    async fn modify_sink(
        &self,
        factory: &dyn SinkFactory,
        changes: &PartitionOffsets,
        is_reset: bool,
    ) -> Result<bool, Refusal> {
        let name = self.name;
        let changes = changes
            .iter()
            .map(sink_offset)
            .collect::<Result<BTreeMap<_, _>, _>>();
        let changes = changes.map_err(|problem| Refusal::new(400, problem))?;
        if changes.values().flatten().any(|offset| *offset < 0) {
            return Err(Refusal::new(
                500,
                format!("Failed to modify offsets for sink connector {name}"),
            ));
        }

        // A sink that keeps offsets itself may have some for partitions that the group, and so `changes`, lacks.
        if is_reset {
            factory.reset_offsets(self.config.settings()).await?;
        }
        let is_confirmed = factory
            .alter_offsets(self.config.settings(), &changes)
            .await?;

        let (admin, group) = self.group()?;
        if is_reset {
            delete_group(&admin, group).await.context(format!(
                "Failed to reset consumer group offsets for sink connector {name}"
            ))?;
        } else if let Err(error) = alter_group(&admin, &group, &changes).await {
            let message = format!("Failed to alter consumer group offsets for connector {name}");
            tracing::warn!("{message}: {error}");
            return Err(Refusal::new(500, message));
        }
        Ok(is_confirmed)
    }
}

async fn delete_group(admin: &Admin, group: String) -> Result<(), Error> {
    match admin
        .delete_groups([group.clone()])
        .await
        .context(&group)?
        .pop()
    {
        Some((_, Err(refusal))) if refusal.code != ErrorCode::GROUP_ID_NOT_FOUND => {
            Err(refusal).context(group)
        }
        _ => Ok(()),
    }
}

/// Sets the group's offsets, and deletes those whose change is `None`.
async fn alter_group(
    admin: &Admin,
    group: &str,
    changes: &BTreeMap<TopicPartition, Option<i64>>,
) -> Result<(), Error> {
    let moved: BTreeMap<_, _> = changes
        .iter()
        .filter_map(|(partition, offset)| Some((partition.clone(), GroupOffset::new((*offset)?))))
        .collect();
    let removed: Vec<_> = changes
        .keys()
        .filter(|partition| !moved.contains_key(partition))
        .cloned()
        .collect();

    let mut outcomes = Vec::new();
    if !moved.is_empty() {
        // The client would wait a minute for an unknown partition to appear.
        let include_internal = true;
        let topics = admin.list_topics(include_internal).await.context(group)?;
        let exists = |partition: &TopicPartition| {
            topics.iter().any(|topic| {
                topic.name == partition.topic
                    && (0..topic.partitions.len() as i32).contains(&partition.partition)
            })
        };
        if let Some(unknown) = moved.keys().find(|partition| !exists(partition)) {
            return Err(Error::new(format!("there is no partition {unknown}")));
        }

        outcomes.extend(
            admin
                .alter_group_offsets(group, &moved)
                .await
                .context(group)?,
        );
    }

    if !removed.is_empty() {
        outcomes.extend(
            admin
                .delete_group_offsets(group, &removed)
                .await
                .context(group)?,
        );
    }

    for (partition, outcome) in outcomes {
        outcome.context(partition.to_string())?;
    }
    Ok(())
}

/// Parses one change of a sink's offsets, with Kafka's messages. The offset `None` resets the partition.
fn sink_offset(
    (partition, offset): &(Value, Value),
) -> Result<(TopicPartition, Option<i64>), String> {
    let named = match (
        partition.get("kafka_topic"),
        partition.get("kafka_partition"),
    ) {
        _ if partition.is_null() => {
            Err("The partition for a sink connector offset cannot be null or missing")
        }
        (None, _) | (_, None) => Err(
            "The partition for a sink connector offset must contain the keys \
            'kafka_topic' and 'kafka_partition'",
        ),
        (Some(Value::Null), _) => {
            Err("Kafka topic names must be valid strings and may not be null")
        }
        (_, Some(Value::Null)) => Err("Kafka partitions must be valid numbers and may not be null"),
        (Some(topic), Some(index)) => Ok(TopicPartition::new(
            unquoted(topic),
            integer(index, "Partition")?,
        )),
    }?;

    if offset.is_null() {
        return Ok((named, None));
    }
    let missing =
        "The offset for a sink connector should either be null or contain the key 'kafka_offset'";
    Ok((
        named,
        Some(integer(
            offset.get("kafka_offset").ok_or(missing)?,
            "Offset",
        )?),
    ))
}

fn integer<T: FromStr>(value: &Value, kind: &str) -> Result<T, String> {
    let text = unquoted(value);
    text.parse().map_err(|_| {
        format!(
            "Failed to parse the following Kafka {} value in the provided offsets: '{text}'. {kind} values for sink \
             connectors need to be integers.",
            kind.to_lowercase()
        )
    })
}

fn unquoted(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}
