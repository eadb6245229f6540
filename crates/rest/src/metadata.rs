//! The routes that describe the cluster, its topics and their partitions.

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use klamm_client::{ConfigResource, IsolationLevel, OffsetSpec, Partition, TopicPartition};
use serde_json::{Map, Value, json};

use crate::call::{Call, V3, no_partition, ok, reply};
use crate::problem::Result;

pub(crate) async fn root(_: Call, _: Body) -> Result<Response> {
    ok(&json!({}))
}

pub(crate) async fn brokers(call: Call, _: Body) -> Result<Response> {
    let brokers = call.admin().describe_cluster(false).await?.brokers;
    ok(&json!({"brokers": Vec::from_iter(brokers.iter().map(|node| node.broker.id))}))
}

pub(crate) async fn topics(call: Call, _: Body) -> Result<Response> {
    ok(&call
        .admin()
        .list_topics(false)
        .await?
        .iter()
        .map(|topic| &*topic.name)
        .collect())
}

pub(crate) async fn topic(call: Call, _: Body) -> Result<Response> {
    let topic = call.topic(&call.parameters[0]).await?;
    let mut configs = Map::new();
    for (_, entries) in call
        .admin()
        .describe_configs(&[ConfigResource::topic(&*topic.name)], false)
        .await?
    {
        configs.extend(
            entries?
                .into_iter()
                .map(|entry| (entry.name, entry.value.into())),
        );
    }

    let partitions: Value = topic.partitions.iter().map(described).collect();
    ok(&json!({"name": &*topic.name, "configs": configs, "partitions": partitions}))
}

pub(crate) async fn partitions(call: Call, _: Body) -> Result<Response> {
    ok(&call
        .topic(&call.parameters[0])
        .await?
        .partitions
        .iter()
        .map(described)
        .collect())
}

pub(crate) async fn partition(call: Call, _: Body) -> Result<Response> {
    ok(&described(&named_partition(&call).await?))
}

pub(crate) async fn offsets(call: Call, _: Body) -> Result<Response> {
    let partition = TopicPartition::new(&call.parameters[0], named_partition(&call).await?.index);
    let mut answer = json!({});
    for (name, spec) in [
        ("beginning_offset", OffsetSpec::Earliest),
        ("end_offset", OffsetSpec::Latest),
    ] {
        let specs = [(partition.clone(), spec)].into();
        for (_, listed) in call
            .admin()
            .list_offsets(&specs, IsolationLevel::ReadUncommitted)
            .await?
        {
            answer[name] = listed?.offset.into();
        }
    }
    ok(&answer)
}

pub(crate) async fn clusters(call: Call, _: Body) -> Result<Response> {
    let metadata = json!({"self": format!("{}/v3/clusters", call.base_url()), "next": null});
    let list = json!({"kind": "KafkaClusterList", "metadata": metadata, "data": [own_cluster(&call).await?]});
    Ok(reply(StatusCode::OK, V3, list.to_string()))
}

pub(crate) async fn cluster(call: Call, _: Body) -> Result<Response> {
    call.check_cluster().await?;
    Ok(reply(
        StatusCode::OK,
        V3,
        own_cluster(&call).await?.to_string(),
    ))
}

async fn own_cluster(call: &Call) -> Result<Value> {
    let id = call.cluster_id().await?;
    let url = format!("{}/v3/clusters/{id}", call.base_url());
    let metadata = json!({"self": url, "resource_name": format!("crn:///kafka={id}")});
    Ok(json!({"kind": "KafkaCluster", "metadata": metadata, "cluster_id": id}))
}

async fn named_partition(call: &Call) -> Result<Partition> {
    let topic = call.topic(&call.parameters[0]).await?;
    let partition = call.parameters[1]
        .parse()
        .ok()
        .and_then(|index: usize| topic.partitions.get(index));
    partition.cloned().ok_or_else(no_partition)
}

fn described(partition: &Partition) -> Value {
    let Partition {
        index,
        leader,
        replicas,
        isr,
        ..
    } = partition;
    let replica = |id: &i32| json!({"broker": id, "leader": *leader == Some(*id), "in_sync": isr.contains(id)});
    json!({"partition": index, "leader": leader.unwrap_or(-1), "replicas": Value::from_iter(replicas.iter().map(replica))})
}
