//! Facts that only a node itself knows: its events, its traffic, its clients and its condition.
//!
//! A Klamm node returns each as a JSON document, to a client that may describe the cluster's settings. Apache
//! Kafka returns none, which is [`Answer::NotAvailable`].
//!
//! Counters begin at the node's start. For a rate, ask twice and divide by the difference of `at_ms`.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use klamm_backlog::Operation;
use klamm_client::unstable::describe_node;
use klamm_client::{Admin, ErrorCode};
use klamm_protocol::extensions::{DescribeNodeRequest, facts};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A node that hangs must not hold up the answers of the others.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

/// The answer of each registered broker, by id.
pub type Answers<T> = BTreeMap<i32, Answer<T>>;

/// One node's answer.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Answer<T> {
    /// The facts.
    Known(T),
    /// The node is Apache Kafka, or an older Klamm.
    NotAvailable,
    /// The client lacks DescribeConfigs on the cluster.
    Denied,
    /// The node is fenced or did not answer, for this reason.
    Failed(String),
}

impl<T> Answer<T> {
    /// Returns the facts, if there are any.
    pub fn known(&self) -> Option<&T> {
        if let Self::Known(facts) = self {
            Some(facts)
        } else {
            None
        }
    }

    /// Returns why there are no facts, as the end of a sentence that begins with the node.
    pub fn why_unknown(&self) -> Option<String> {
        match self {
            Self::Known(_) => None,
            Self::NotAvailable => {
                Some("does not report this: it runs Apache Kafka or an older Klamm".to_owned())
            }
            Self::Denied => {
                Some("reports this only to users with DescribeConfigs on the cluster".to_owned())
            }
            Self::Failed(reason) => Some(format!("did not answer: {reason}")),
        }
    }
}

/// Something that happened in the cluster, with its reason.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// When, by the node's wall clock.
    pub at_ms: i64,
    /// The node that logged it.
    pub node: i32,
    /// One of `broker`, `controller`, `election`, `isr`, `rebalance`, `reload`, `condition`, `balancer`, `repair` and `topic`.
    pub kind: String,
    /// Its subject: a broker's id, a group's id, a listener's name, a partition, or nothing.
    pub subject: String,
    /// Whether it was logged as a warning.
    pub is_warning: bool,
    /// The line of the log.
    pub text: String,
}

/// A node's counters at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Counters<T> {
    /// The moment, by the node's wall clock.
    pub at_ms: i64,
    /// When the node started, and all counters were 0.
    pub since_ms: i64,
    /// The counters.
    pub rows: Vec<T>,
}

/// The traffic of clients on one node, for a topic or for a partition. Replication is not counted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Traffic {
    /// The topic.
    pub topic: String,
    /// `None` in the sum of a topic.
    pub partition: Option<i32>,
    /// Bytes that producers appended.
    pub bytes_in: u64,
    /// Bytes that consumers fetched.
    pub bytes_out: u64,
    /// Records that producers appended.
    pub records_in: u64,
}

/// The traffic of one user with one client id on one node. A node keeps only the busiest, so a row may vanish
/// and begin again at 0.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClientTraffic {
    /// The user's name; `ANONYMOUS` without a login.
    pub user: String,
    /// The client id.
    pub client_id: String,
    /// Bytes of its requests.
    pub bytes_in: u64,
    /// Bytes of the answers to them.
    pub bytes_out: u64,
    /// Requests of all kinds.
    pub requests: u64,
    /// Topics that it has lately produced to; at most eight.
    pub topics_written: Vec<String>,
}

/// The condition of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Condition {
    /// The moment, by the node's wall clock.
    pub at_ms: i64,
    /// One sentence for each thing that is wrong with it; empty if it is well.
    pub troubles: Vec<String>,
    /// Its log directories.
    pub disks: Vec<Disk>,
    /// The certificates of its TLS listeners.
    pub certificates: Vec<Certificate>,
    /// The clients that take the most producer ids there.
    #[serde(default)]
    pub producer_ids: Vec<ProducerIdTaker>,
    /// The followers for which its compaction keeps the most tombstones and markers.
    #[serde(default)]
    pub held_compactions: Vec<HeldCompaction>,
    /// One sentence for each leader whose relayed topics are replicated directly, because the store fails.
    #[serde(default)]
    pub relay_troubles: Vec<String>,
    /// One sentence for each replica with `flush.messages=1` that lacked committed records when the node started.
    #[serde(default)]
    pub losses: Vec<String>,
    /// The folders of the replicas whose compaction has met a damaged batch.
    #[serde(default)]
    pub uncleanable: Vec<String>,
    /// One sentence for each name whose look-ups are slow or fail.
    #[serde(default)]
    pub look_up_troubles: Vec<String>,
    /// One sentence for each listener that does not work as its settings say.
    #[serde(default)]
    pub listener_troubles: Vec<String>,
    /// The partitions for which its tiered storage fails, and the error of one of them.
    #[serde(default)]
    pub tier_trouble: Option<String>,
    /// Whether it would create a new cluster if it started on empty log directories.
    #[serde(default)]
    pub formats_itself: bool,
    /// The audit records that it has dropped since startup, because its standard error was not being read.
    #[serde(default)]
    pub dropped_audit_records: u64,
    /// The other log lines that it has dropped for that reason.
    #[serde(default)]
    pub dropped_log_lines: u64,
    /// Its open connections that count against `connections_max`.
    #[serde(default)]
    pub connections_used: u64,
    /// The limit at which new clients have to wait; 0 if the node does not report it.
    #[serde(default)]
    pub connections_max: u64,
    /// Its logins to other nodes.
    #[serde(default)]
    pub logins: Logins,
    /// The error of each service inside it that cannot start or has failed, such as `registry`.
    #[serde(default)]
    pub service_failures: BTreeMap<String, String>,
}

/// A node's credentials for other nodes, and its failed logins.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Logins {
    /// Why other nodes rejected its latest fresh logins.
    pub failures: Vec<String>,
    /// The SCRAM credentials that it logs in with.
    pub scram_users: Vec<ScramUser>,
    /// The principal that other brokers see. `None` if it is a super user or unknown, or if there is no authorizer.
    pub restricted_principal: Option<String>,
    /// Whether a resource that has no ACL is open to everyone.
    pub allows_without_acls: bool,
}

/// Identifies a SCRAM credential.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ScramUser {
    /// The user's name.
    pub name: String,
    /// Such as `SCRAM-SHA-512`.
    pub mechanism: String,
}

/// A client that takes producer ids from a broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ProducerIdTaker {
    /// The user's name.
    pub user: String,
    /// The client id, without a number at its end.
    pub client_id: String,
    /// The ids that it took within an hour.
    pub per_hour: i64,
    /// Its requests that `klamm.producer.ids.per.hour.max` has refused in its present hour.
    pub refused: i64,
}

/// A follower outside the ISR of a compacted partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HeldCompaction {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The follower's broker.
    pub replica: i32,
    /// The offsets in which compaction keeps tombstones and markers for it.
    pub offsets: i64,
}

/// A log directory and its volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Disk {
    /// The directory.
    pub path: String,
    /// One of `well`, `nearly-full`, `full`, `slow`, `silent` and `offline`.
    pub state: String,
    /// The volume's size.
    pub total_bytes: u64,
    /// The room that is left.
    pub usable_bytes: u64,
    /// The room that was lost during `growth_ms`; negative if room was gained.
    pub growth_bytes: i64,
    /// The time over which the growth was measured: since the start, and at most six hours.
    pub growth_ms: i64,
}

impl Disk {
    /// Returns the time until the volume is full if it goes on growing like this; `None` if it does
    /// not grow.
    pub fn full_in(&self) -> Option<Duration> {
        let growth = u128::try_from(self.growth_bytes)
            .ok()
            .filter(|bytes| *bytes > 0)?;
        let ms = u128::from(self.usable_bytes) * u128::try_from(self.growth_ms).ok()? / growth;
        u64::try_from(ms).ok().map(Duration::from_millis)
    }
}

/// The certificate that expires first in a listener's chain.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Certificate {
    /// The listener's name.
    pub listener: String,
    /// The certificate's distinguished name.
    pub subject: String,
    /// When it expires.
    pub expires_ms: i64,
}

/// Returns the events that each broker has kept since its start, oldest first. [`in_order`] merges them.
#[inline(never)]
pub fn events(admin: &Admin) -> Operation<'_, Answers<Vec<Event>>> {
    Box::pin(ask_all(admin, facts::EVENTS))
}

/// Returns the events of a node that is only a controller. `admin` is a client of that node alone.
#[inline(never)]
pub fn events_of_controller(admin: &Admin, id: i32) -> Operation<'_, Answer<Vec<Event>>> {
    Box::pin(async move { Ok(ask(admin, None, id, facts::EVENTS).await) })
}

/// Returns the events of all nodes that answered, oldest first.
pub fn in_order(answers: &Answers<Vec<Event>>) -> Vec<Event> {
    let mut events: Vec<Event> = answers
        .values()
        .filter_map(Answer::known)
        .flatten()
        .cloned()
        .collect();
    events.sort_by_key(|event| event.at_ms);
    events
}

/// Returns each broker's traffic for each topic. The counters never fall while the topic exists.
#[inline(never)]
pub fn topic_traffic(admin: &Admin) -> Operation<'_, Answers<Counters<Traffic>>> {
    Box::pin(ask_all(admin, facts::TOPICS))
}

/// Returns each broker's traffic for each of its replicas that has had any. The counters of a replica begin
/// at 0 when it arrives on the broker.
#[inline(never)]
pub fn partition_traffic(admin: &Admin) -> Operation<'_, Answers<Counters<Traffic>>> {
    Box::pin(ask_all(admin, facts::PARTITIONS))
}

/// Returns each broker's busiest users and client ids.
#[inline(never)]
pub fn client_traffic(admin: &Admin) -> Operation<'_, Answers<Counters<ClientTraffic>>> {
    Box::pin(ask_all(admin, facts::CLIENTS))
}

/// Returns each broker's condition, with its disks and certificates.
#[inline(never)]
pub fn conditions(admin: &Admin) -> Operation<'_, Answers<Condition>> {
    Box::pin(ask_all(admin, facts::CONDITION))
}

pub(crate) async fn ask_all<T: DeserializeOwned>(
    admin: &Admin,
    name: &'static str,
) -> Result<Answers<T>, klamm_backlog::Error> {
    let brokers = admin.describe_cluster(true).await?.brokers;
    // A client can connect only to the brokers that its metadata names.
    admin.describe_topics([""; 0]).await?;

    let answers = brokers.into_iter().map(|node| async move {
        let id = node.broker.id;
        if node.is_fenced {
            (id, Answer::Failed("it is fenced".to_owned()))
        } else {
            (id, ask(admin, Some(id), id, name).await)
        }
    });
    Ok(join_all(answers).await.into_iter().collect())
}

pub(crate) async fn ask<T: DeserializeOwned>(
    admin: &Admin,
    broker: Option<i32>,
    id: i32,
    name: &str,
) -> Answer<T> {
    let request = DescribeNodeRequest {
        node_id: id,
        fact: name.to_owned().into(),
    };
    let asked = async { describe_node(&admin.connection(broker).await?, &request).await };
    match tokio::time::timeout(ANSWER_TIME_MAX, asked).await {
        Ok(Ok(response)) => read(response.error_code, &response.document),
        Ok(Err(error)) => Answer::Failed(error.to_string()),
        Err(_) => Answer::Failed(format!(
            "the request timed out after {} s",
            ANSWER_TIME_MAX.as_secs()
        )),
    }
}

fn read<T: DeserializeOwned>(error_code: ErrorCode, document: &[u8]) -> Answer<T> {
    match error_code {
        ErrorCode::NONE if document.is_empty() => Answer::NotAvailable,
        ErrorCode::NONE => serde_json::from_slice(document).map_or_else(
            |error| Answer::Failed(format!("its response cannot be parsed: {error}")),
            Answer::Known,
        ),
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED => Answer::Denied,
        other => Answer::Failed(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_entry_no_right_and_a_broken_document_are_told_apart() {
        let read = read::<Vec<Event>>;
        assert_eq!(read(ErrorCode::NONE, b"[]"), Answer::Known(Vec::new()));
        assert_eq!(read(ErrorCode::NONE, b""), Answer::NotAvailable);
        assert_eq!(
            read(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, b""),
            Answer::Denied
        );
        assert!(matches!(read(ErrorCode::NONE, b"[{"), Answer::Failed(_)));
    }

    #[test]
    fn a_disk_is_full_when_its_growth_has_used_its_room() {
        let disk = |growth_bytes| Disk {
            usable_bytes: 600,
            growth_bytes,
            growth_ms: 1000,
            ..Disk::default()
        };
        assert_eq!(
            [200, 0, -5].map(|it| disk(it).full_in()),
            [Some(Duration::from_secs(3)), None, None]
        );
    }
}
