//! A member of a classic group that embeds a protocol other than the consumer's, as Connect's workers do.

use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use klamm_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use klamm_protocol::messages::{HeartbeatRequest, JoinGroupRequest, SyncGroupRequest};
use klamm_protocol::{ApiKey, ErrorCode};

use crate::cluster::{Cluster, Coordinator};
use crate::connection::Connection;
use crate::group::leave::leave_request;
use crate::{ClientConfig, RequestError};

/// The four requests of a classic group's member. The caller decides when to send them and what the bytes
/// mean.
///
/// No method retries. After an error that may mean a move, the next request looks the coordinator up again.
pub struct ClassicMember {
    cluster: Arc<Cluster>,
    group: String,
    protocol_type: String,
    member_id: String,
}

/// A generation that a [`ClassicMember`] has joined.
#[derive(Debug, Clone)]
pub struct Generation {
    /// Its number.
    pub id: i32,
    /// The protocol that the coordinator chose.
    pub protocol: String,
    /// This member's id.
    pub member_id: String,
    /// The leader's member id.
    pub leader: String,
    /// The id and metadata of each member. Only the leader gets them.
    pub members: Vec<(String, Vec<u8>)>,
}

impl ClassicMember {
    /// Returns a member that has not joined yet.
    pub fn new(config: ClientConfig, group: &str, protocol_type: &str) -> Self {
        let group = group.to_owned();
        let protocol_type = protocol_type.to_owned();
        Self {
            cluster: Cluster::new(config),
            group,
            protocol_type,
            member_id: String::new(),
        }
    }

    /// Joins with metadata for each protocol, the preferred one first. Waits for the other members.
    pub async fn join(
        &mut self,
        protocols: &[(&str, Vec<u8>)],
        session_timeout_ms: i32,
        rebalance_timeout_ms: i32,
    ) -> Result<Generation, RequestError> {
        // The coordinator borrows this clone, so that `check` can still borrow `self` mutably.
        let cluster = Arc::clone(&self.cluster);
        let coordinator = cluster.group_coordinator(&self.group).await?;
        let connection = coordinator.connection().await?;
        let version = connection.version_of(ApiKey::JoinGroup)?;
        // The coordinator answers when all members have joined, at the latest after the rebalance timeout.
        let patience =
            connection.timeout() + Duration::from_millis(rebalance_timeout_ms.max(0) as u64);

        loop {
            let request = JoinGroupRequest {
                group_id: self.group.as_str().into(),
                session_timeout_ms,
                rebalance_timeout_ms,
                member_id: self.member_id.clone().into(),
                protocol_type: self.protocol_type.as_str().into(),
                protocols: protocols
                    .iter()
                    .map(|(name, bytes)| JoinGroupRequestProtocol {
                        name: (*name).into(),
                        metadata: bytes[..].into(),
                    })
                    .collect(),
                ..JoinGroupRequest::default()
            };
            let frame = connection
                .enqueue(&request, version, patience)
                .await?
                .response()
                .await?;
            let response = frame.decode::<JoinGroupRequest<'_>>()?;

            // A coordinator answers a new member's first join with the id to join with. If it names the same id
            // again, the error is returned, so that this does not loop for ever.
            if response.error_code == ErrorCode::MEMBER_ID_REQUIRED
                && self.member_id != response.member_id
            {
                self.member_id = response.member_id.into_owned();
                continue;
            }

            self.check(
                coordinator,
                &connection,
                ApiKey::JoinGroup,
                response.error_code,
            )?;
            self.member_id = response.member_id.into_owned();
            let members = response.members.into_iter();
            return Ok(Generation {
                id: response.generation_id,
                protocol: response.protocol_name.unwrap_or_default().into_owned(),
                member_id: self.member_id.clone(),
                leader: response.leader.into_owned(),
                members: members
                    .map(|member| (member.member_id.into_owned(), member.metadata.into_owned()))
                    .collect(),
            });
        }
    }

    /// Returns this member's assignment. The leader passes those of all members, the others pass none.
    pub async fn sync(
        &mut self,
        generation: &Generation,
        assignments: Vec<(String, Vec<u8>)>,
    ) -> Result<Vec<u8>, RequestError> {
        let cluster = Arc::clone(&self.cluster);
        let coordinator = cluster.group_coordinator(&self.group).await?;
        let connection = coordinator.connection().await?;

        let request = SyncGroupRequest {
            group_id: self.group.as_str().into(),
            generation_id: generation.id,
            member_id: generation.member_id.as_str().into(),
            group_instance_id: None,
            protocol_type: Some(self.protocol_type.as_str().into()),
            protocol_name: Some(generation.protocol.as_str().into()),
            assignments: assignments
                .into_iter()
                .map(|(id, bytes)| SyncGroupRequestAssignment {
                    member_id: id.into(),
                    assignment: bytes.into(),
                })
                .collect(),
        };

        let response = connection.call(&request).await?;
        self.check(
            coordinator,
            &connection,
            ApiKey::SyncGroup,
            response.error_code,
        )?;
        Ok(response.assignment.into_owned())
    }

    /// Keeps the session alive. It is refused with `REBALANCE_IN_PROGRESS` when the member has to join again.
    pub async fn heartbeat(&mut self, generation: &Generation) -> Result<(), RequestError> {
        let cluster = Arc::clone(&self.cluster);
        let coordinator = cluster.group_coordinator(&self.group).await?;
        let connection = coordinator.connection().await?;
        let request = HeartbeatRequest {
            group_id: self.group.as_str().into(),
            generation_id: generation.id,
            member_id: generation.member_id.as_str().into(),
            group_instance_id: None,
        };
        let code = connection.call(&request).await?.error_code;
        self.check(coordinator, &connection, ApiKey::Heartbeat, code)
    }

    /// Leaves the group, so that it rebalances without waiting for the session to expire.
    pub async fn leave(mut self) -> Result<(), RequestError> {
        let cluster = Arc::clone(&self.cluster);
        let coordinator = cluster.group_coordinator(&self.group).await?;
        // The coordinator's own connection may still be waiting for a JoinGroup that the caller gave up.
        let connection = coordinator.side_connection().await?;

        let version = connection.version_of(ApiKey::LeaveGroup)?;
        let request = leave_request(&self.group, &self.member_id, version);
        let code = connection.call(&request).await?.error_code;
        self.check(coordinator, &connection, ApiKey::LeaveGroup, code)
    }

    /// Turns a response's code into a result. Forgets a coordinator that may have moved, and a member id that the group
    /// no longer knows.
    fn check(
        &mut self,
        coordinator: Coordinator<'_>,
        connection: &Connection,
        api: ApiKey,
        code: ErrorCode,
    ) -> Result<(), RequestError> {
        coordinator.answered(code);
        if code == ErrorCode::UNKNOWN_MEMBER_ID {
            self.member_id.clear();
        }
        if code.is_error() {
            return Err(RequestError::Refused {
                broker: connection.broker().clone(),
                api,
                code,
            });
        }
        Ok(())
    }
}
