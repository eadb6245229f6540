//! Elects the node that writes, through a classic group and with the messages of Confluent's registry.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{ClassicMember, Generation, RequestError};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::ServerError;
use super::node::{Leader, Node};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
const REBALANCE_TIMEOUT_MS: i32 = 60_000;
const LEAVE_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) struct Election {
    pub(super) member: ClassicMember,
    pub(super) identity: Identity,
    pub(super) session_timeout: Duration,
    pub(super) node: Arc<Node>,
}

/// A member's metadata.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Identity {
    host: String,
    port: u16,
    master_eligibility: bool,
    scheme: String,
    version: u8,
    leader: bool,
}

impl Identity {
    pub(super) fn new(scheme: &str, host: String, port: u16, is_eligible: bool) -> Self {
        Self {
            host,
            port,
            master_eligibility: is_eligible,
            scheme: scheme.to_owned(),
            version: 1,
            leader: false,
        }
    }

    fn url(&self) -> String {
        format!(
            "{}://{}",
            self.scheme,
            klamm_text::endpoint::HostPort {
                host: self.host.clone(),
                port: self.port
            }
        )
    }
}

impl Election {
    pub(super) async fn run(mut self, stop: oneshot::Receiver<()>) -> ServerError {
        tokio::select! {
            () = self.take_part() => {}
            _ = stop => {}
        }
        let leave = async {
            self.node.step_down("the node is stopping".to_owned()).await;
            self.member.leave().await
        };
        // The session of a member that could not leave expires.
        let _ = timeout(LEAVE_TIMEOUT, leave).await;
        ServerError::Stopped
    }

    async fn take_part(&mut self) {
        loop {
            let Err(error) = self.generation().await;
            tracing::debug!("the schema registry is rejoining its group: {error}");
            self.node.step_down(error.to_string()).await;
            sleep(HEARTBEAT_INTERVAL / 5).await;
        }
    }

    /// Joins the group, and tells the node its leader after each heartbeat. Returns only the error that ends the
    /// generation.
    async fn generation(&mut self) -> Result<std::convert::Infallible, RequestError> {
        // `v0` is the name of Confluent's only protocol.
        let protocols = [("v0", json!(self.identity).to_string().into_bytes())];
        let session_timeout_ms = self
            .session_timeout
            .as_millis()
            .try_into()
            .unwrap_or(i32::MAX);
        let generation = self
            .member
            .join(&protocols, session_timeout_ms, REBALANCE_TIMEOUT_MS)
            .await?;

        let assignment = self
            .member
            .sync(&generation, assignments(&generation))
            .await?;
        // An unreadable assignment becomes null, whose `error` is not 0, so it names no leader.
        let assignment: Value = serde_json::from_slice(&assignment).unwrap_or_default();

        loop {
            // A leader writes only during its lease. That counts from before the heartbeat, so it ends before the
            // coordinator expires the session and another node can be elected.
            let lease_end = Instant::now() + self.session_timeout;
            self.member.heartbeat(&generation).await?;
            self.node.follow(
                match Identity::deserialize(&assignment["master_identity"]) {
                    _ if assignment["error"] != 0 => {
                        Leader::Unknown("two nodes have the same address; set host.name".to_owned())
                    }
                    _ if assignment["master"] == generation.member_id => Leader::This { lease_end },
                    Ok(leader) => Leader::Other { url: leader.url() },
                    Err(_) => Leader::Unknown("no node has leader.eligibility=true".to_owned()),
                },
            );
            sleep(HEARTBEAT_INTERVAL).await;
        }
    }
}

/// The eligible member with the lowest address leads. All members get the same assignment.
fn assignments(generation: &Generation) -> Vec<(String, Vec<u8>)> {
    let identity =
        |metadata| Identity::deserialize(&serde_json::from_slice::<Value>(metadata).ok()?).ok();
    let members: Vec<_> = generation
        .members
        .iter()
        .filter_map(|(id, metadata)| Some((id, identity(metadata)?)))
        .collect();
    let has_duplicates = BTreeSet::from_iter(members.iter().map(|(_, identity)| identity.url()))
        .len()
        < members.len();

    let eligible = members
        .into_iter()
        .filter(|(_, identity)| identity.master_eligibility);
    let (id, identity) = eligible.min_by_key(|(_, identity)| identity.url()).unzip();
    let assignment = json!({"error": u8::from(has_duplicates), "master": id, "master_identity": identity, "version": 1});

    generation
        .members
        .iter()
        .map(|(id, _)| (id.clone(), assignment.to_string().into_bytes()))
        .collect()
}
