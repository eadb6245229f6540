//! The task that sends a streams member's heartbeats.
//!
//! The member's owner is the stream thread that polls it for news. The owner sets `leaving` to end the membership. A
//! fenced member has lost its tasks. It first leaves the group (`must_leave`), which ends its epoch, and joins again
//! when the owner has discarded its uncommitted work and cleared `is_fenced`. The membership builds each heartbeat from
//! this state, also the one that leaves.

use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::StreamsGroupHeartbeatResponse;
use klamm_protocol::{ApiKey, ErrorCode};

use super::{Link, StreamsNews};
use crate::clock::now_ms;
use crate::{Admin, AdminError, Refusal, RequestError};

struct Heartbeats {
    link: Arc<Link>,
    /// The coordinator sends an assignment only once, so after a lost answer the group is described.
    may_have_missed_tasks: bool,
    has_warned: bool,
}

/// Runs until the member has left or is refused.
pub(super) async fn run(link: Arc<Link>) {
    let mut heartbeats = Heartbeats {
        link: Arc::clone(&link),
        may_have_missed_tasks: false,
        has_warned: false,
    };

    let mut backoff = link.cluster.retry_backoff();
    while link.membership.lock().leaving.is_none() {
        if link.membership.lock().must_leave {
            if heartbeats.leave().await {
                link.membership.lock().must_leave = false
            } else {
                tokio::time::sleep(backoff.next_pause()).await
            }
            continue;
        }
        if link.membership.lock().is_fenced {
            link.wake.notified().await;
            continue;
        }

        let pause = match heartbeats.beat().await {
            Ok(pause) => {
                backoff.reset();
                pause
            }
            Err(error) if heartbeats.survives(&error) => backoff.next_pause(),
            Err(error) => {
                link.membership.lock().tell(StreamsNews::Refused(error));
                return link.news.notify_one();
            }
        };
        link.news.notify_one();
        // The owner cuts the pause short when it has something to tell.
        let _ = tokio::time::timeout(pause, link.wake.notified()).await;
    }
    // One attempt is enough, since the coordinator removes a silent member when its session ends.
    heartbeats.leave().await;
}

impl Heartbeats {
    /// Sends one heartbeat. Returns the pause before the next.
    async fn beat(&mut self) -> Result<Duration, AdminError> {
        let unpolled_ms = now_ms() - self.link.membership.lock().polled_at_ms;
        if unpolled_ms > i64::from(self.link.profile.rebalance_timeout_ms) {
            tracing::warn!(
                unpolled_ms,
                "a stream thread has been blocked for max.poll.interval.ms; leaving the group"
            );
            self.link.membership.lock().fence();
            return Ok(Duration::ZERO);
        }

        let answer = self.call().await?;
        if answer.error_code.is_error() {
            let refusal = Refusal {
                code: answer.error_code,
                message: answer.error_message.map(Into::into),
            };
            return Err(AdminError::Refused {
                what: format!("group `{}`", self.link.profile.group_id),
                refusal,
            });
        }

        // The membership takes the epoch, and turns the answer's changes into news for the owner.
        let pause_ms = self.link.membership.lock().heard(&answer);
        if self.may_have_missed_tasks && answer.active_tasks.is_none() {
            self.look_up_tasks().await?;
        }
        self.may_have_missed_tasks = false;
        self.has_warned = false;
        Ok(Duration::from_millis(pause_ms))
    }

    async fn call(&self) -> Result<StreamsGroupHeartbeatResponse<'static>, RequestError> {
        let Link {
            cluster,
            profile,
            membership,
            ..
        } = &*self.link;

        let coordinator = cluster.group_coordinator(&profile.group_id).await?;
        let connection = coordinator.connection().await?;
        let version = connection.version_of(ApiKey::StreamsGroupHeartbeat)?;
        let request = membership.lock().request(profile, version);
        let response = connection.call(&request).await?;
        coordinator.answered(response.error_code);
        Ok(response)
    }

    async fn look_up_tasks(&self) -> Result<(), AdminError> {
        let Link {
            cluster,
            profile,
            membership,
            ..
        } = &*self.link;
        let group = Admin::over(Arc::clone(cluster))
            .describe_streams_application(&profile.group_id)
            .await?;
        let member = group
            .members
            .into_iter()
            .find(|member| member.id == profile.member_id);

        let mut membership = membership.lock();
        match member.filter(|member| Some(member.epoch) == membership.commit_epoch()) {
            Some(member) => membership.assign(member.tasks),
            None if membership.must_leave => {}
            None => membership.fence(),
        }
        Ok(())
    }

    /// Reacts to a failed heartbeat. Returns whether another one may succeed.
    fn survives(&mut self, error: &AdminError) -> bool {
        self.may_have_missed_tasks = true;
        let mut membership = self.link.membership.lock();
        let is_transient = match error {
            AdminError::Request(error) => error.is_retriable(),
            AdminError::Refused { refusal, .. } => match refusal.code {
                // At a join: classic members, or this member's predecessor, have yet to time out.
                ErrorCode::GROUP_ID_NOT_FOUND
                | ErrorCode::UNRELEASED_INSTANCE_ID
                | ErrorCode::UNKNOWN_MEMBER_ID
                | ErrorCode::FENCED_MEMBER_EPOCH => {
                    if membership.commit_epoch().is_some() {
                        membership.fence();
                    }
                    true
                }
                code => code.is_retriable(),
            },
        };

        if is_transient && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(%error, "a streams heartbeat failed; trying again until one succeeds");
        }
        is_transient
    }

    /// Sends the heartbeat that leaves. Returns false if it is worth repeating.
    async fn leave(&self) -> bool {
        match self.call().await {
            Ok(answer) => !(answer.error_code.is_error() && answer.error_code.is_retriable()),
            Err(error) => {
                tracing::debug!(%error, "could not leave the streams group");
                !error.is_retriable()
            }
        }
    }
}
