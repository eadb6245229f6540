//! Where records leave a task.

use std::sync::Arc;

use super::context::Context;
use super::failure;
use super::flow::Flow;
use super::node::Node;
use super::output::{Cause, Output, Partitioning};
use crate::error::{ProcessResult, SerdeError};
use crate::record::Record;
use crate::serde::{Serde, SerdeContext, SharedSerde};

/// Chooses a topic for each record.
pub type TopicFn<K, V> = Arc<dyn Fn(&Record<'_, K, V>) -> String + Send + Sync>;

/// Where a sink writes.
pub enum SinkTopic<K, V> {
    /// Always to this topic.
    Named(String),
    /// To the topic that the function returns.
    Chosen(TopicFn<K, V>),
}

impl<K, V> Clone for SinkTopic<K, V> {
    fn clone(&self) -> Self {
        match self {
            Self::Named(topic) => Self::Named(topic.clone()),
            Self::Chosen(choose) => Self::Chosen(choose.clone()),
        }
    }
}

impl<K, V> From<&str> for SinkTopic<K, V> {
    fn from(topic: &str) -> Self {
        Self::Named(topic.to_owned())
    }
}

impl<K, V> From<String> for SinkTopic<K, V> {
    fn from(topic: String) -> Self {
        Self::Named(topic)
    }
}

/// Chooses a partition for each record, given the number of partitions; `None` leaves it to the
/// producer.
pub type PartitionFn<K, V> = Arc<dyn Fn(&Record<'_, K, V>, i32) -> Option<i32> + Send + Sync>;

/// Chooses any number of partitions for each record, given the number of partitions.
pub type MulticastFn<K, V> = Arc<dyn Fn(&Record<'_, K, V>, i32) -> Vec<i32> + Send + Sync>;

/// Writes a part of a flow; tables' changes need both of their values.
pub(crate) trait FlowWriter: Send + Sync {
    /// Returns false if the part is null.
    fn write(
        &self,
        context: &mut SerdeContext<'_>,
        flow: &Flow<'_>,
        bytes: &mut Vec<u8>,
    ) -> Result<bool, SerdeError>;
}

/// Writes the value.
pub(crate) struct ValueWriter<V>(pub SharedSerde<V>);

impl<V: 'static> FlowWriter for ValueWriter<V> {
    fn write(
        &self,
        context: &mut SerdeContext<'_>,
        flow: &Flow<'_>,
        bytes: &mut Vec<u8>,
    ) -> Result<bool, SerdeError> {
        write_part(&*self.0, context, flow.value(), bytes)
    }
}

fn write_part<T>(
    serde: &dyn Serde<T>,
    context: &mut SerdeContext<'_>,
    part: Option<&T>,
    bytes: &mut Vec<u8>,
) -> Result<bool, SerdeError> {
    let Some(part) = part else {
        return Ok(false);
    };
    serde.serialize_in(context, part, bytes)?;
    Ok(true)
}

pub(crate) struct SinkNode<K, V> {
    pub topic: SinkTopic<K, V>,
    pub key: SharedSerde<K>,
    pub value: Arc<dyn FlowWriter>,
    pub partitioner: Option<PartitionFn<K, V>>,
    pub multicast: Option<MulticastFn<K, V>>,
    /// Whether windowed keys are placed by their key alone.
    pub places_by_prefix: bool,
    full_topic: Option<Arc<str>>,
    is_internal: bool,
    key_bytes: Vec<u8>,
    value_bytes: Vec<u8>,
}

impl<K: 'static, V: 'static> SinkNode<K, V> {
    pub(crate) fn new(
        topic: SinkTopic<K, V>,
        key: SharedSerde<K>,
        value: Arc<dyn FlowWriter>,
    ) -> Self {
        Self {
            topic,
            key,
            value,
            partitioner: None,
            multicast: None,
            places_by_prefix: true,
            full_topic: None,
            is_internal: false,
            key_bytes: Vec::new(),
            value_bytes: Vec::new(),
        }
    }

    fn partitioning(&self, has_key: bool) -> Partitioning {
        let prefix = if has_key && self.places_by_prefix {
            self.key.partition_prefix(&self.key_bytes)
        } else {
            None
        };
        prefix.map_or(Partitioning::Producer, Partitioning::KeyPrefix)
    }
}

impl<K: 'static, V: 'static> Node for SinkNode<K, V> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        if let SinkTopic::Named(topic) = &self.topic {
            self.full_topic = Some(context.graph.full_topic(topic));
            self.is_internal = context.graph.internal_topics.contains_key(topic);
        }
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let graph = context.graph;
        // Sinks of internal topics may see values of other types than `V`. So the value is cast to `V` only for a
        // function that chooses the topic or the partitions.
        let record = Record {
            key: flow.key(),
            value: None,
            timestamp: flow.timestamp,
            headers: flow.headers,
        };
        let record = match (&self.topic, &self.partitioner) {
            (SinkTopic::Named(_), None) if self.multicast.is_none() => record,
            _ => record.with_value(flow.value()),
        };
        let topic: &Arc<str> = match (&self.topic, &self.full_topic) {
            (SinkTopic::Chosen(choose), _) => &choose(&record).into(),
            (SinkTopic::Named(_), Some(topic)) => topic,
            // This does not happen after `init`.
            (SinkTopic::Named(topic), None) => &topic.as_str().into(),
        };

        self.key_bytes.clear();
        self.value_bytes.clear();
        // Serdes see the topic here, and may change the headers that are sent.
        let mut target = SerdeContext::of_key(topic, flow.headers).internal(self.is_internal);
        let written = write_part(&*self.key, &mut target, flow.key(), &mut self.key_bytes)
            .and_then(|has_key| {
                target.turn_to_value();
                let has_value = self
                    .value
                    .write(&mut target, &flow, &mut self.value_bytes)?;
                Ok((has_key, has_value))
            });
        let (has_key, has_value) = match written {
            Ok(parts) => parts,
            Err(error) if graph.config.has_production_handler() => {
                let handler = graph.config.production_handler();
                return failure::ask(
                    context,
                    &*handler,
                    (flow.key, flow.value),
                    // The error's type stays empty, since `ask` names that of a serde's error itself.
                    "",
                    Box::new(error),
                );
            }
            // The error then counts as one of the operator above, and goes to the processing error handler.
            Err(error) => return Err(error.into()),
        };

        let chosen = match &self.partitioner {
            Some(choose) => choose(&record, graph.partition_count(topic)?),
            None => None,
        };
        let output = Output {
            topic,
            partitioning: &chosen.map_or_else(|| self.partitioning(has_key), Partitioning::Exact),
            key: has_key.then_some(&self.key_bytes[..]),
            value: has_value.then_some(&self.value_bytes[..]),
            timestamp: Some(flow.timestamp),
            headers: target.headers(),
        };

        let Some(choose) = &self.multicast else {
            send(context, output);
            return Ok(());
        };
        for partition in choose(&record, graph.partition_count(topic)?) {
            send(
                context,
                Output {
                    partitioning: &Partitioning::Exact(partition),
                    ..output
                },
            );
        }
        Ok(())
    }
}

fn send(context: &Context<'_>, output: Output<'_>) {
    let Context {
        graph,
        node,
        timestamp,
        headers,
    } = *context;
    // The producer reports a failure much later. The input is copied for that only if a handler
    // will read it.
    let cause = || {
        Box::new(Cause {
            node,
            source: graph.source.borrow().clone(),
            timestamp,
            headers: headers.clone(),
        })
    };
    graph
        .outputs
        .borrow_mut()
        .push(output, graph.config.handles_production_errors().then(cause));
}
