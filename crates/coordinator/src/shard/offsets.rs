//! The requests about offsets: OffsetCommit, OffsetFetch, OffsetDelete.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use klamm_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use klamm_protocol::messages::{OffsetCommitRequest, OffsetDeleteRequest, OffsetDeleteResponse};

use super::{Group, Shard};
use crate::answer::{Answer, RequestContext, Response};
use crate::classic::GroupState;
use crate::completion::Completion;
use crate::offsets::{CommitCheck, CommitPermission, Offsets, refuse_commit};
use crate::step::{Step, Write};
use crate::turn::Turn;

/// From this version on OffsetCommit tells that a group does not exist.
const COMMIT_NOT_FOUND_FROM: i16 = 9;

impl Shard {
    /// OffsetCommit 2–10. The caller has left out unknown topics and partitions, and gives both name and id
    /// of every topic whatever the version. The records borrow from the request.
    pub fn offset_commit<'a>(
        &mut self,
        context: &RequestContext<'_>,
        request: &'a OffsetCommitRequest<'_>,
    ) -> Step<'a> {
        let right = match self.admit_commit(context, request) {
            Ok(right) => right,
            Err(error) => {
                return Step::answer(
                    context.request,
                    Response::OffsetCommit(refuse_commit(request, error)),
                );
            }
        };

        let metadata_length_max = self.settings.offset_metadata_max_bytes;
        let check = CommitCheck {
            now_ms: context.now.wall_ms,
            metadata_length_max,
            right,
        };
        let (records, response) = check.commit(request);

        let response = Response::OffsetCommit(response);
        // Each accepted partition has a record. Without any there is nothing to wait for.
        if records.is_empty() {
            return Step::answer(context.request, response);
        }
        let completion = Completion::Answer(Answer {
            request: context.request,
            response,
        });
        Step {
            answers: Vec::new(),
            write: Some(Write::new(records, completion)),
        }
    }

    /// Checks the sender, and returns which partitions it may commit. A member of a consumer or streams group that
    /// sends an earlier epoch may commit only those that it has owned since then.
    fn admit_commit(
        &mut self,
        context: &RequestContext<'_>,
        request: &OffsetCommitRequest<'_>,
    ) -> Result<CommitPermission, ErrorCode> {
        self.unavailable().map_or(Ok(()), Err)?;

        let generation = request.generation_id_or_member_epoch;
        // An administrator, or a consumer that assigns itself, sends no generation and needs no existing group.
        let is_simple = generation < 0;
        match self.groups.get_mut(request.group_id.as_ref()) {
            Some(Group::Classic(group)) => {
                let instance_id = request.group_instance_id.as_deref();
                group.validate_commit(&request.member_id, instance_id, generation)?;
                // In these states a commit restarts the member's session, as a heartbeat does.
                if matches!(
                    group.state(),
                    GroupState::Stable | GroupState::PreparingRebalance
                ) {
                    let mut turn = Turn::new(context.now, &self.settings, &mut self.timers);
                    group.hear_from(&mut turn, &request.member_id);
                }
                Ok(CommitPermission::All)
            }
            Some(Group::Consumer(group)) => {
                let right = group.admit_commit(&request.member_id, generation, context.api_version);
                right.map(CommitPermission::Consumer)
            }
            Some(Group::Streams(group)) => {
                let right = group.admit_commit(&request.member_id, generation, context.api_version);
                right.map(CommitPermission::Streams)
            }
            None if is_simple => Ok(CommitPermission::All),
            Some(Group::Share(_)) | None if context.api_version >= COMMIT_NOT_FOUND_FROM => {
                Err(ErrorCode::GROUP_ID_NOT_FOUND)
            }
            Some(Group::Share(_)) | None => Err(ErrorCode::ILLEGAL_GENERATION),
        }
    }

    /// OffsetFetch 1–10, for one of its groups. The caller gives both name and id of every topic it knows
    /// them of, and fills in the ids that the answer lacks.
    pub fn offset_fetch(
        &mut self,
        context: &RequestContext<'_>,
        group: &OffsetFetchRequestGroup<'_>,
        require_stable: bool,
    ) -> Step<'static> {
        if let Err(error_code) = self.admit_fetch(group) {
            let group_id = group.group_id.to_string().into();
            let response = OffsetFetchResponseGroup {
                group_id,
                error_code,
                ..OffsetFetchResponseGroup::default()
            };
            return Step::answer(context.request, Response::OffsetFetch(response));
        }

        let response = if self.groups.contains_key(group.group_id.as_ref()) {
            self.offsets.fetch(group, require_stable, &self.cluster)
        } else {
            // An unknown group is no error. An empty store answers "no offset" for each partition.
            Offsets::default().fetch(group, require_stable, &self.cluster)
        };
        let response = Response::OffsetFetch(response);

        // The response may show records that are appended and not committed yet, so it waits for those.
        if self.is_settled() {
            return Step::answer(context.request, response);
        }
        self.wait_for_commit(
            Completion::Answer(Answer {
                request: context.request,
                response,
            }),
            context.now,
        );
        Step::default()
    }

    fn admit_fetch(&self, request: &OffsetFetchRequestGroup<'_>) -> Result<(), ErrorCode> {
        self.unavailable().map_or(Ok(()), Err)?;
        match self.groups.get(request.group_id.as_ref()) {
            Some(Group::Consumer(group)) => {
                group.admit_fetch(request.member_id.as_deref(), request.member_epoch)
            }
            Some(Group::Streams(group)) => {
                group.admit_fetch(request.member_id.as_deref(), request.member_epoch)
            }
            _ => Ok(()),
        }
    }

    /// OffsetDelete 0. Offsets of topics that the group subscribes to stay.
    pub fn offset_delete(
        &mut self,
        context: &RequestContext<'_>,
        request: &OffsetDeleteRequest<'_>,
    ) -> Step<'static> {
        if let Err(error_code) = self.admit_delete(&request.group_id) {
            let response = OffsetDeleteResponse {
                error_code,
                ..OffsetDeleteResponse::default()
            };
            return Step::answer(context.request, Response::OffsetDelete(response));
        }

        let mut records = Vec::new();
        let group_id = &request.group_id;
        let topics = request.topics.iter().map(|topic| {
            let group = self.groups.get(group_id.as_ref());
            let is_subscribed = group.is_some_and(|group| group.is_subscribed(&topic.name));
            self.offsets
                .delete_topic(group_id, topic, is_subscribed, &mut records)
        });
        let response = OffsetDeleteResponse {
            topics: topics.collect(),
            ..OffsetDeleteResponse::default()
        };

        // `answer_when_committed` makes the answer the write's completion. Without a write it answers at once.
        let mut turn = Turn::new(context.now, &self.settings, &mut self.timers);
        if !records.is_empty() {
            turn.write(records, Completion::Nothing);
        }
        turn.answer_when_committed(context.request, Response::OffsetDelete(response));
        turn.into_step()
    }

    /// A group with members may lose offsets only if its subscriptions can be read.
    fn admit_delete(&self, group_id: &str) -> Result<(), ErrorCode> {
        self.unavailable_to_members(group_id).map_or(Ok(()), Err)?;
        match self.groups.get(group_id) {
            Some(Group::Classic(group)) if group.is_empty() || group.uses_consumer_protocol() => {
                Ok(())
            }
            Some(Group::Classic(_)) => Err(ErrorCode::NON_EMPTY_GROUP),
            Some(Group::Consumer(_) | Group::Streams(_)) => Ok(()),
            Some(Group::Share(_)) | None => Err(ErrorCode::GROUP_ID_NOT_FOUND),
        }
    }
}
