//! A distributed worker's membership in its group.
//!
//! The worker joins again when the coordinator says so, when the config topic gains or loses a job, when it
//! has stopped revoked jobs, and when a delay is over. It stops all jobs when its session has expired,
//! because others may run them.

mod assignor;
mod protocol;

use std::sync::Arc;
use std::time::Duration;

use klamm_client::{ClassicMember, ErrorCode, Generation, RequestError};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use self::assignor::Assignor;
use self::protocol::{Assignment, Metadata};
use crate::herder::{Herder, Role};
use crate::limits::RETRY_PAUSE;
use crate::time::now_ms;
use crate::{Context, Error};

/// Names and versions, the preferred one first.
const PROTOCOLS: [(&str, i16); 2] = [("sessioned", 2), ("compatible", 1)];

pub(crate) struct Membership {
    herder: Arc<Herder>,
    member: ClassicMember,
    assignor: Assignor,
    protocols: &'static [(&'static str, i16)],
    session_timeout: Duration,
    heartbeat_interval: Duration,
    rebalance_timeout_ms: i32,
    delay_ms: i64,
    expires: Instant,
}

impl Membership {
    pub(crate) fn new(herder: Arc<Herder>) -> Result<Self, Error> {
        let config = &herder.settings.config;
        let client = herder
            .clients(None)
            .admin_config(&format!("connect-{}", herder.id))?
            .client;
        let is_sessioned = config.get::<String>("connect.protocol")? == "sessioned";

        Ok(Self {
            member: ClassicMember::new(client, &herder.settings.group, "connect"),
            assignor: Assignor::default(),
            protocols: if is_sessioned {
                &PROTOCOLS
            } else {
                &PROTOCOLS[1..]
            },
            session_timeout: config.get("session.timeout.ms")?,
            heartbeat_interval: config.get("heartbeat.interval.ms")?,
            rebalance_timeout_ms: config.get("rebalance.timeout.ms")?,
            delay_ms: config.get("scheduled.rebalance.max.delay.ms")?,
            expires: Instant::now(),
            herder,
        })
    }

    /// Stays in the group. Returns only if the group refuses the first join for good.
    pub(crate) async fn run(&mut self) -> Error {
        loop {
            let Err(error) = self.generation().await else {
                continue;
            };
            if !error.is_retriable() && self.herder.role.borrow().rebalances == 0 {
                return error;
            }

            tracing::info!("rejoining the group: {error}");
            if Instant::now() >= self.expires && self.herder.role.borrow().leader_url.is_some() {
                tracing::warn!(
                    "stopping all connectors and tasks until the worker is in its group again: {error}"
                );
                self.herder.role.send_modify(|role| {
                    *role = Role {
                        generation: role.generation,
                        rebalances: role.rebalances,
                        ..Role::default()
                    }
                });
                self.herder.reconcile().await;
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    pub(crate) async fn leave(self) {
        if !matches!(
            timeout(self.heartbeat_interval, self.member.leave()).await,
            Ok(Ok(()))
        ) {
            tracing::info!("could not leave the group; it rebalances when the session expires");
        }
    }

    /// Joins a generation and stays until the next one is due.
    async fn generation(&mut self) -> Result<(), Error> {
        let herder = Arc::clone(&self.herder);
        herder.role.send_modify(|role| role.is_rebalancing = true);
        let (generation, assignment) = self.rebalance().await?;
        herder.role.send_modify(|role| {
            *role = Role {
                generation: generation.id,
                rebalances: role.rebalances + 1,
                is_rebalancing: false,
                is_leader: generation.leader == generation.member_id,
                is_sessioned: generation.protocol == "sessioned",
                leader_url: Some(assignment.leader_url.clone()),
                jobs: &(&role.jobs - &assignment.revoked) | &assignment.assigned,
                owners: self.assignor.owners.clone(),
            };
        });

        let ended = tokio::select! {
            ended = self.heartbeats(&generation) => ended,
            () = next_rebalance(&herder, &assignment) => Ok(()),
        };

        // Revoked jobs must have ended before the next join offers them to others.
        if !assignment.revoked.is_empty() {
            herder.reconcile().await;
        }
        ended
    }

    async fn rebalance(&mut self) -> Result<(Generation, Assignment), Error> {
        let config_offset = self.herder.configs.state().offset;
        let metadata = Metadata {
            url: self.herder.url.clone(),
            config_offset,
            jobs: self.herder.role.borrow().jobs.clone(),
        };
        let protocols: Vec<_> = self
            .protocols
            .iter()
            .map(|(name, version)| (*name, metadata.encode(*version)))
            .collect();

        let joined = self
            .member
            .join(
                &protocols,
                self.session_timeout.as_millis() as i32,
                self.rebalance_timeout_ms,
            )
            .await;
        let generation = self.answered(joined)?;

        let assignments = self.assign(&generation).await?;
        let synced = self.member.sync(&generation, assignments).await;
        match Assignment::decode(&self.answered(synced)?) {
            Some(assignment) if !assignment.is_failed => Ok((generation, assignment)),
            _ => Err(Error::retriable("the leader sent no assignment")),
        }
    }

    /// Returns each member's assignment if this worker is the leader.
    async fn assign(&mut self, generation: &Generation) -> Result<Vec<(String, Vec<u8>)>, Error> {
        if generation.leader != generation.member_id {
            // The memory of earlier rounds would be stale if this worker led again. A follower syncs no
            // assignments.
            self.assignor = Assignor::default();
            return Ok(Vec::new());
        }

        // A member whose metadata cannot be decoded gets no assignment.
        let (ids, members): (Vec<_>, Vec<_>) = generation
            .members
            .iter()
            .filter_map(|(id, bytes)| Some((id.clone(), Metadata::decode(bytes)?)))
            .unzip();

        // The leader must have read the config topic as far as any member, or it would assign outdated jobs.
        let newest = members
            .iter()
            .map(|member| member.config_offset)
            .max()
            .unwrap_or(0);
        if self.herder.configs.state().offset < newest {
            self.herder.configs.refresh().await?;
        }

        let state = self.herder.configs.state();
        // The coordinator chooses a protocol that every member has offered, so the fallback is not expected.
        let version = PROTOCOLS
            .iter()
            .find(|(name, _)| *name == generation.protocol)
            .map_or(1, |(_, version)| *version);
        let encode = |change| {
            let leader = generation.leader.clone();
            let leader_url = self.herder.url.clone();
            Assignment {
                leader,
                leader_url,
                // A member joins again when the jobs change after this offset.
                config_offset: state.offset.max(newest),
                ..change
            }
            .encode(version)
        };

        let changes = self
            .assignor
            .assign(&state.jobs(), &members, self.delay_ms, now_ms());
        Ok(ids
            .into_iter()
            .zip(changes.into_iter().map(encode))
            .collect())
    }

    /// Sends heartbeats until the group rebalances or the session is over.
    async fn heartbeats(&mut self, generation: &Generation) -> Result<(), Error> {
        let mut pause = self.heartbeat_interval;
        loop {
            sleep(pause).await;
            // A broker whose address has vanished never answers. Giving up on it early leaves time
            // to find the next one.
            let patience = (self.expires.saturating_duration_since(Instant::now()) / 2)
                .max(self.heartbeat_interval);
            let deadline = self.expires.min(Instant::now() + patience);
            let answer = timeout_at(deadline, self.member.heartbeat(generation)).await;
            if answer.is_err() && Instant::now() < self.expires {
                pause = Duration::ZERO;
                continue;
            }

            pause = match answer
                .retriable("the group coordinator did not answer within session.timeout.ms")?
            {
                Err(RequestError::Refused {
                    code: ErrorCode::REBALANCE_IN_PROGRESS,
                    ..
                }) => {
                    return self.answered(Ok(()));
                }
                Err(error) if error.is_retriable() && Instant::now() < self.expires => RETRY_PAUSE,
                answer => self.answered(answer).map(|()| self.heartbeat_interval)?,
            };
        }
    }

    /// Renews or ends the session, as the coordinator's answer says.
    fn answered<T>(&mut self, answer: Result<T, RequestError>) -> Result<T, Error> {
        let failed = format!("Cannot join group '{}'", self.herder.settings.group);
        match &answer {
            Ok(_)
            | Err(RequestError::Refused {
                code: ErrorCode::REBALANCE_IN_PROGRESS,
                ..
            }) => self.expires = Instant::now() + self.session_timeout,
            Err(RequestError::Refused {
                code: ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::ILLEGAL_GENERATION,
                ..
            }) => self.expires = Instant::now(),
            Err(error) if error.is_retriable() => {}
            Err(_) => return answer.context(failed),
        }
        answer.retriable(failed)
    }
}

/// Waits until this worker has a reason of its own to join again.
async fn next_rebalance(herder: &Arc<Herder>, assignment: &Assignment) {
    if !assignment.revoked.is_empty() {
        return herder.reconcile().await;
    }
    let mut configs = herder.configs.subscribe();
    tokio::select! {
        _ = configs.wait_for(|state| state.jobs_changed_at > assignment.config_offset) => {}
        () = sleep(Duration::from_millis(assignment.delay_ms.max(0) as u64)), if assignment.delay_ms > 0 => {}
        () = herder.rejoin.notified() => {}
    }
}
