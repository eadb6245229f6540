//! The faults that change a cluster. They use Kafka's own requests, as an administrator would.

use std::collections::BTreeMap;

use klamm_broker::Observer;
use klamm_client::{Admin, AdminConfig, ClientConfig, ElectionType, TopicPartition};
use klamm_protocol::ErrorCode;
use tokio::time::{sleep, timeout};

use crate::error::Error;
use crate::limits::{CHANGE_TIME_MAX, LOOK_PAUSE};

pub(crate) const CLIENT_ID: &str = "klamm-faults";

/// Runs an action with an admin client that logs in as the nodes do with each other.
///
/// The action has a thread and a runtime of its own, since the caller may be inside another runtime.
pub(crate) fn run<T: Send, F: Future<Output = Result<T, Error>>>(
    nodes: &[Observer],
    action: impl FnOnce(Admin) -> F + Send,
) -> Result<T, Error> {
    let mut client = ClientConfig {
        client_id: CLIENT_ID.to_owned(),
        bootstrap_servers: Vec::new(),
        ..ClientConfig::default()
    };
    // `own_way_in` gives a node's inter-broker address and credentials. It fails for a stopped or fenced node,
    // which is left out. The last node's credentials are used for all.
    for (address, security) in nodes.iter().filter_map(|node| node.own_way_in().ok()) {
        client.bootstrap_servers.push(address);
        client.security = security;
    }
    if client.bootstrap_servers.is_empty() {
        return Err(Error::Failed("no node is running".to_owned()));
    }

    let block_on = move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| Error::Failed(format!("cannot start a runtime: {error}")))?;
        runtime.block_on(async {
            let done = timeout(CHANGE_TIME_MAX, action(Admin::new(AdminConfig { client })));
            done.await.unwrap_or_else(|_| {
                Err(Error::Failed(format!(
                    "the cluster did not complete the change within {} seconds; a majority of its nodes must be \
                     running",
                    CHANGE_TIME_MAX.as_secs()
                )))
            })
        })
    };
    let joined = std::thread::scope(|scope| scope.spawn(block_on).join());
    joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

pub(crate) async fn rebalance(
    admin: &Admin,
    group: &str,
    client_id: Option<&str>,
) -> Result<usize, Error> {
    let mut described = admin.describe_group(group).await?;
    let members = &mut described.members;
    members.retain(|member| client_id.is_none_or(|wanted| member.client_id == wanted));
    if members.is_empty() {
        let of_client = client_id.map(|id| format!(" with the client id {id}"));
        return Err(Error::Failed(format!(
            "group {group} has no member{}",
            of_client.unwrap_or_default()
        )));
    }

    admin.remove_group_members(&described).await?;
    Ok(described.members.len())
}

/// Makes node `to`, or any other running node, the partition's leader. Returns the leader once every running node
/// knows it.
pub(crate) async fn move_leader(
    admin: &Admin,
    nodes: &[Observer],
    topic: &str,
    index: i32,
    to: Option<i32>,
) -> Result<i32, Error> {
    // Any node may answer the description, so all must know a new partition first. The timeout in `run` bounds this.
    while is_known_only_to_some(nodes, topic, index) {
        sleep(LOOK_PAUSE).await;
    }

    let partition = TopicPartition::new(topic, index);
    let missing = || Error::Invalid(format!("there is no partition {partition}"));
    let (_, described) = admin
        .describe_topics([topic])
        .await?
        .pop()
        .ok_or_else(missing)?;
    let described = described.map_err(|_| missing())?;
    let mut partitions = described.partitions.iter();
    let state = partitions
        .find(|state| state.index == index)
        .ok_or_else(missing)?;

    let brokers = admin
        .describe_cluster(/* include_fenced */ false)
        .await?
        .brokers;
    let running: Vec<_> = brokers.iter().map(|node| node.broker.id).collect();
    let leader = match to {
        Some(id) if running.contains(&id) => id,
        Some(id) => return Err(Error::Invalid(format!("node {id} is not running"))),
        None => {
            // A replica in sync can lead at once, while any other node has to copy the partition first.
            let candidates = state.isr.iter().chain(&running).copied();
            let mut others = candidates.filter(|id| Some(*id) != state.leader);
            others.find(|id| running.contains(id)).ok_or_else(|| {
                Error::Invalid(format!(
                    "no other node is running that could lead {partition}"
                ))
            })?
        }
    };

    // Kafka elects only the first replica on request, so the new leader is put first.
    let replicas = led_by(leader, &state.replicas);
    let assignment = BTreeMap::from([(partition.clone(), Some(replicas))]);
    for (_, outcome) in admin.alter_partition_reassignments(&assignment).await? {
        outcome
            .map_err(|refusal| Error::Failed(format!("cannot reassign {partition}: {refusal}")))?;
    }

    // A stopped node has no metadata image, and is not waited for.
    let is_known = |node: &Observer| {
        node.image().is_none_or(|image| {
            let topic = image.topics.by_name(topic);
            let state = topic.and_then(|topic| topic.partition(index));
            state.is_some_and(|state| state.leader == leader)
        })
    };
    // The election succeeds only once the new leader is in sync. The timeout in `run` bounds this loop.
    while !nodes.iter().all(is_known) {
        elect(admin, &partition).await?;
        sleep(LOOK_PAUSE).await;
    }
    Ok(leader)
}

/// Returns whether one running node has the partition in its metadata while another lacks it.
fn is_known_only_to_some(nodes: &[Observer], topic: &str, index: i32) -> bool {
    let mut known = Vec::new();
    for image in nodes.iter().filter_map(Observer::image) {
        let found = image.topics.by_name(topic);
        known.push(found.is_some_and(|found| found.partition(index).is_some()));
    }
    known.contains(&true) && known.contains(&false)
}

/// Asks for the election of the first replica, which may not be in sync yet.
async fn elect(admin: &Admin, partition: &TopicPartition) -> Result<(), Error> {
    const PASSING: [ErrorCode; 2] = [
        ErrorCode::ELECTION_NOT_NEEDED,
        ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE,
    ];
    let partitions = Some(std::slice::from_ref(partition));
    let mut outcomes = admin
        .elect_leaders(ElectionType::Preferred, partitions)
        .await?;

    match outcomes.pop() {
        Some((_, Err(refusal))) if !PASSING.contains(&refusal.code) => Err(Error::Failed(format!(
            "cannot elect a new leader for {partition}: {refusal}"
        ))),
        _ => Ok(()),
    }
}

/// Returns as many replicas as before, with `leader` first.
fn led_by(leader: i32, replicas: &[i32]) -> Vec<i32> {
    let others = replicas.iter().copied().filter(|id| *id != leader);
    let all = std::iter::once(leader).chain(others);
    all.take(replicas.len()).collect()
}
