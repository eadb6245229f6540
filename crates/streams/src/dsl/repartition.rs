//! Repartition topics, through which records pass when their keys have changed.

use std::sync::Arc;

use super::graph::{Kind, Traits, repartition_topic};
use super::place::GraphPlace;
use crate::serde::SharedSerde;
use crate::task::{Flow, PartitionFn, SinkNode, SinkTopic, Supplier, TypedReader, ValueWriter};

/// Makes the sink of a repartition topic.
pub(crate) fn repartition_sink<K: 'static, V: 'static>(
    prefix: &str,
    key: SharedSerde<K>,
    value: SharedSerde<V>,
    partitioner: Option<PartitionFn<K, V>>,
) -> Supplier {
    let topic = repartition_topic(prefix);
    let value = Arc::new(ValueWriter(value));
    Arc::new(move || {
        let mut sink =
            SinkNode::<K, V>::new(SinkTopic::Named(topic.clone()), key.clone(), value.clone());
        sink.partitioner.clone_from(&partitioner);
        sink.places_by_prefix = false;
        Box::new(sink)
    })
}

/// Repartitions the stream at this place. `is_named` says whether the user has chosen the topic's
/// name.
pub(crate) fn add_repartition<K: 'static, V: 'static>(
    place: &GraphPlace,
    prefix: &str,
    (key, value): (SharedSerde<K>, SharedSerde<V>),
    is_named: bool,
) -> GraphPlace {
    let sink = repartition_sink(prefix, key.clone(), value.clone(), None);
    let reader = Arc::new(TypedReader::internal(key, value, Flow::of));
    let repartition = place.graph().repartition(prefix, sink, reader);
    if !is_named {
        place.graph().note_generated(repartition.topic.clone());
    }

    let source = repartition.source.clone();
    let added = place.add(
        source.clone(),
        Kind::Repartition(repartition),
        Traits::default(),
    );
    added.with_sources([source])
}
