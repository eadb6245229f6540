//! The usual forms of the requests that many tests send. A test changes the fields that it is about.

use klamm_protocol::Records;
use klamm_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use klamm_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use klamm_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use klamm_protocol::messages::{
    CreateTopicsRequest, DescribeQuorumRequest, FetchRequest, IncrementalAlterConfigsRequest,
    ProduceRequest,
};
use klamm_records::{BatchBuilder, NewRecord};

/// The time that a request gives the broker.
pub(super) const TIMEOUT_MS: i32 = 10_000;

/// What has settings.
#[derive(Clone, Copy, Debug)]
pub enum Resource<'a> {
    /// A topic.
    Topic(&'a str),
    /// One broker.
    Broker(i32),
    /// The defaults of all brokers.
    AllBrokers,
}

/// Returns a topic whose replicas the controller places.
pub fn topic<'a>(
    name: &'a str,
    num_partitions: i32,
    replication_factor: i16,
    settings: &[(&'a str, &'a str)],
) -> CreatableTopic<'a> {
    let configs = settings.iter().map(|&(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    });
    CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor,
        configs: configs.collect(),
        ..Default::default()
    }
}

/// Returns a topic that has each partition on these brokers.
pub fn topic_on<'a>(name: &'a str, partitions: i32, brokers: &[i32]) -> CreatableTopic<'a> {
    let assignments = (0..partitions).map(|partition_index| CreatableReplicaAssignment {
        partition_index,
        broker_ids: brokers.to_vec(),
    });
    CreatableTopic {
        assignments: assignments.collect(),
        ..topic(name, -1, -1, &[])
    }
}

/// Returns the request that creates a topic.
pub fn creation(topic: CreatableTopic<'_>) -> CreateTopicsRequest<'_> {
    CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    }
}

/// Returns a batch that has a record without a key for each value.
pub fn batch(timestamp: i64, values: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(0);
    for value in values {
        builder.append(&NewRecord {
            timestamp,
            value: Some(value.as_ref()),
            ..NewRecord::default()
        });
    }
    builder.build()
}

/// Returns the request that writes a batch with `acks=all`.
pub fn produce<'a>(topic: &'a str, partition: i32, batch: &'a [u8]) -> ProduceRequest<'a> {
    let partition = PartitionProduceData {
        index: partition,
        records: Some(Records::Bytes(batch.into())),
    };
    let topic = TopicProduceData {
        name: topic.into(),
        partition_data: vec![partition],
        ..Default::default()
    };
    ProduceRequest {
        acks: -1,
        timeout_ms: TIMEOUT_MS,
        topic_data: vec![topic],
        ..Default::default()
    }
}

/// Returns the request that reads up to a megabyte of partition 0, without a wait or a session.
pub fn fetch(topic: &str, fetch_offset: i64) -> FetchRequest<'_> {
    let partition = FetchPartition {
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic: topic.into(),
        partitions: vec![partition],
        ..Default::default()
    };
    FetchRequest {
        max_wait_ms: 0,
        min_bytes: 0,
        session_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    }
}

/// Returns the request that sets a setting, or deletes it without a value.
pub fn change<'a>(
    resource: Resource<'_>,
    name: &'a str,
    value: Option<&'a str>,
) -> IncrementalAlterConfigsRequest<'a> {
    let (resource_type, resource_name) = match resource {
        Resource::Topic(name) => (2, name.to_owned()),
        Resource::Broker(id) => (4, id.to_string()),
        Resource::AllBrokers => (4, String::new()),
    };
    let config = AlterableConfig {
        name: name.into(),
        config_operation: if value.is_some() { 0 } else { 1 },
        value: value.map(Into::into),
    };
    let resource = AlterConfigsResource {
        resource_type,
        resource_name: resource_name.into(),
        configs: vec![config],
    };
    IncrementalAlterConfigsRequest {
        resources: vec![resource],
        validate_only: false,
    }
}

/// Returns the request that describes the metadata quorum.
pub fn describe_quorum() -> DescribeQuorumRequest<'static> {
    let topic = TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![PartitionData { partition_index: 0 }],
    };
    DescribeQuorumRequest {
        topics: vec![topic],
    }
}
