//! Share groups in the shard: the requests of their members and administrators, and their timers.
//!
//! A request is decided on a `Draft`, a view of the group that collects records. The group itself changes only when
//! they are in the log, and `write_and_answer` holds the answer back until they are committed.
//!
//! A *state* is a partition's delivery state, which a share coordinator stores. An answer's `start` and `end` name
//! the states that the caller has to initialise and to delete there.

use std::sync::Arc;

use klamm_protocol::coordinator_record::{GroupKey, GroupValue};
use klamm_protocol::messages::share_group_describe_response::DescribedGroup;
use klamm_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use klamm_protocol::{ErrorCode, Uuid};

use super::{Group, Shard};
use crate::answer::{Answer, RequestContext, Response, ShareStateEnd};
use crate::assignor::Partitions;
use crate::completion::Completion;
use crate::moment::Moment;
use crate::record::CoordinatorRecord;
use crate::share::{self, Draft, Intervals, ShareGroup, ShareRefusal};
use crate::step::{Step, Write};
use crate::turn::Turn;

/// Epochs below this one say that a member leaves.
const JOINING_EPOCH: i32 = 0;

impl Shard {
    /// ShareGroupHeartbeat 1. The answer says which states are to be initialised.
    pub fn share_group_heartbeat(
        &mut self,
        context: &RequestContext<'_>,
        request: &ShareGroupHeartbeatRequest<'_>,
    ) -> Step<'static> {
        let outcome = match self.unavailable_to_members(&request.group_id) {
            _ if let Err(refusal) = share::validate_heartbeat(request) => Err(refusal),
            Some(error_code) => {
                let response = ShareGroupHeartbeatResponse {
                    error_code,
                    ..Default::default()
                };
                return Step::answer(context.request, Response::share_group_heartbeat(response));
            }
            None if request.member_epoch < JOINING_EPOCH => {
                self.leave_share_group(context, request)
            }
            None => self.beat_share_group(context, request),
        };

        outcome.unwrap_or_else(|refusal| {
            let response = ShareGroupHeartbeatResponse {
                error_code: refusal.code(),
                error_message: Some(refusal.to_string().into()),
                ..ShareGroupHeartbeatResponse::default()
            };
            Step::answer(context.request, Response::share_group_heartbeat(response))
        })
    }

    /// Handles the heartbeat of a member that joins or stays.
    fn beat_share_group(
        &mut self,
        context: &RequestContext<'_>,
        request: &ShareGroupHeartbeatRequest<'_>,
    ) -> Result<Step<'static>, ShareRefusal> {
        let group_id = &*request.group_id;
        let intervals = Intervals::of(group_id, &self.settings, &self.cluster);
        // This counts the changes to the cluster's topics. The group compares its own topics with them only if the
        // count has moved since `note_check`.
        let changes = self.cluster.changes();

        let (draft, needs_check, since_ms) = match self.groups.get(group_id) {
            Some(Group::Share(group)) => (
                group.draft(),
                group.needs_check(changes),
                group.starting_since_ms(),
            ),
            None if request.member_epoch == JOINING_EPOCH => (Draft::new(group_id), true, None),
            _ => return Err(ShareRefusal::NoSuchGroup),
        };
        // An initialisation of states that is under way is not repeated until it is overdue.
        let is_starting = intervals.is_starting(since_ms, context.now);
        let checks = (needs_check, is_starting);
        let beat = draft.heartbeat(&mut self.cluster, &intervals, context, request, checks)?;

        // The member's session restarts. A new group or member exists only once its records are appended, and the
        // session starts then.
        let mut turn = Turn::new(context.now, &self.settings, &mut self.timers);
        if let Some(Group::Share(group)) = self.groups.get_mut(group_id) {
            group.note_check(changes, beat.epoch);
            group.hear_from(&mut turn, &request.member_id, intervals.session_timeout_ms);
        }

        let response = Response::ShareGroupHeartbeat(Box::new((beat.response, beat.start)));
        let answer = Answer {
            request: context.request,
            response,
        };
        Ok(self.write_and_answer(Step::default(), beat.records, answer, context.now))
    }

    fn leave_share_group(
        &mut self,
        context: &RequestContext<'_>,
        request: &ShareGroupHeartbeatRequest<'_>,
    ) -> Result<Step<'static>, ShareRefusal> {
        let group = share_group(self.groups.get(&*request.group_id))?;
        let records = group
            .draft()
            .remove_member(&mut self.cluster, &request.member_id)?;

        let response = Response::share_group_heartbeat(ShareGroupHeartbeatResponse {
            member_id: Some(request.member_id.to_string().into()),
            member_epoch: request.member_epoch,
            ..ShareGroupHeartbeatResponse::default()
        });
        let answer = Answer {
            request: context.request,
            response,
        };
        Ok(self.write_and_answer(Step::default(), records, answer, context.now))
    }

    /// A member's session is over.
    pub(super) fn fence_share_member(&mut self, group_id: &str, member_id: &str) -> Step<'static> {
        let Some(Group::Share(group)) = self.groups.get(group_id) else {
            return Step::default();
        };
        let records = group.draft().remove_member(&mut self.cluster, member_id);
        write_unanswered(records.unwrap_or_default())
    }

    /// Reports whether the share coordinators have initialised the states of these partitions.
    pub fn share_state_started(
        &mut self,
        context: &RequestContext<'_>,
        group_id: &str,
        partitions: &Partitions,
        is_done: bool,
    ) -> Step<'static> {
        let records = match self.groups.get(group_id) {
            Some(Group::Share(group)) => group.draft().partitions_started(partitions, is_done),
            _ => Vec::new(),
        };
        self.acknowledge(context, records)
    }

    /// AlterShareGroupOffsets 0. The answer says which states are to be initialised before it is sent.
    pub fn alter_share_group_offsets(
        &mut self,
        context: &RequestContext<'_>,
        request: &AlterShareGroupOffsetsRequest<'_>,
    ) -> Step<'static> {
        if let Some(error_code) = self.unavailable_to_members(&request.group_id) {
            let response = AlterShareGroupOffsetsResponse {
                error_code,
                ..Default::default()
            };
            return Step::answer(
                context.request,
                Response::alter_share_group_offsets(response),
            );
        }

        let draft = match self.groups.get(&*request.group_id) {
            Some(Group::Share(group)) => Ok(group.draft()),
            Some(_) => Err(ShareRefusal::NoSuchGroup),
            // Offsets may be set before any member has joined, which creates the group.
            None => Ok(Draft::new(&request.group_id)),
        };

        match draft.and_then(|draft| draft.alter_offsets(&self.cluster, &request.topics)) {
            Ok((responses, start, records)) => {
                let response = AlterShareGroupOffsetsResponse {
                    responses,
                    ..Default::default()
                };
                let response = Response::AlterShareGroupOffsets(Box::new((response, Some(start))));
                let answer = Answer {
                    request: context.request,
                    response,
                };
                self.write_and_answer(Step::default(), records, answer, context.now)
            }
            Err(refusal) => {
                let response = AlterShareGroupOffsetsResponse {
                    error_code: refusal.code(),
                    error_message: Some(refusal.to_string().into()),
                    ..AlterShareGroupOffsetsResponse::default()
                };
                Step::answer(
                    context.request,
                    Response::alter_share_group_offsets(response),
                )
            }
        }
    }

    /// DeleteShareGroupOffsets 0. The answer says which states are to be deleted before it is sent.
    pub fn delete_share_group_offsets(
        &mut self,
        context: &RequestContext<'_>,
        request: &DeleteShareGroupOffsetsRequest<'_>,
    ) -> Step<'static> {
        if let Some(error_code) = self.unavailable_to_members(&request.group_id) {
            let response = DeleteShareGroupOffsetsResponse {
                error_code,
                ..Default::default()
            };
            return Step::answer(
                context.request,
                Response::delete_share_group_offsets(response),
            );
        }

        let names: Vec<&str> = request
            .topics
            .iter()
            .map(|topic| &*topic.topic_name)
            .collect();
        let ended = share_group(self.groups.get(&*request.group_id))
            .and_then(|group| group.draft().end_topics(&self.cluster, &names));

        match ended {
            // `responses` has only the topics without a state. The others are in `end`.
            Ok((responses, end, records)) => {
                let response = DeleteShareGroupOffsetsResponse {
                    responses,
                    ..Default::default()
                };
                let response = Response::DeleteShareGroupOffsets(Box::new((response, Some(end))));
                let answer = Answer {
                    request: context.request,
                    response,
                };
                self.write_and_answer(Step::default(), records, answer, context.now)
            }
            Err(refusal) => {
                let response = DeleteShareGroupOffsetsResponse {
                    error_code: refusal.code(),
                    error_message: Some(refusal.to_string().into()),
                    ..DeleteShareGroupOffsetsResponse::default()
                };
                Step::answer(
                    context.request,
                    Response::delete_share_group_offsets(response),
                )
            }
        }
    }

    /// Answers with the states that the share coordinators must delete before DeleteGroups may
    /// delete the group. Groups of other kinds have none.
    pub fn end_share_group(
        &mut self,
        context: &RequestContext<'_>,
        group_id: &str,
    ) -> Step<'static> {
        let nothing = || ShareStateEnd {
            group_id: group_id.into(),
            partitions: Partitions::new(),
        };
        let ended = match self.groups.get(group_id) {
            Some(Group::Share(group)) if self.unavailable().is_none() => group
                .draft()
                .end_all(&self.cluster)
                .map_err(|refusal| refusal.code()),
            _ => Ok((nothing(), Vec::new())),
        };

        match ended {
            Ok((end, records)) => {
                let answer = Answer {
                    request: context.request,
                    response: Response::EndedShareGroup(Ok(end)),
                };
                self.write_and_answer(Step::default(), records, answer, context.now)
            }
            Err(error) => Step::answer(context.request, Response::EndedShareGroup(Err(error))),
        }
    }

    /// The share coordinators have deleted the states of these topics.
    pub fn share_state_ended(
        &mut self,
        context: &RequestContext<'_>,
        group_id: &str,
        topics: &[Uuid],
    ) -> Step<'static> {
        let records = self.forget_share_topics(group_id, topics);
        self.acknowledge(context, records)
    }

    /// Returns the records that remove these topics' states from a share group.
    pub(super) fn forget_share_topics(
        &self,
        group_id: &str,
        topics: &[Uuid],
    ) -> Vec<CoordinatorRecord<'static>> {
        match self.groups.get(group_id) {
            Some(Group::Share(group)) => group.draft().topics_ended(topics),
            _ => Vec::new(),
        }
    }

    fn acknowledge(
        &mut self,
        context: &RequestContext<'_>,
        records: Vec<CoordinatorRecord<'static>>,
    ) -> Step<'static> {
        let done = self.unavailable().map_or(Ok(()), Err);
        let answer = Answer {
            request: context.request,
            response: Response::ShareStateNoted(done),
        };
        self.write_and_answer(Step::default(), records, answer, context.now)
    }

    /// ShareGroupDescribe 1, for one group.
    #[must_use]
    pub fn describe_share_group(&self, group_id: &str) -> DescribedGroup<'static> {
        let (error_code, reason) = match self.groups.get(group_id) {
            _ if let Some(error_code) = self.unavailable() => (error_code, None),
            Some(Group::Share(group)) => return group.describe(&self.cluster),
            Some(_) => (
                ErrorCode::GROUP_ID_NOT_FOUND,
                Some(format!("Group {group_id} is not a share group.")),
            ),
            None => (
                ErrorCode::GROUP_ID_NOT_FOUND,
                Some(format!("Group {group_id} not found.")),
            ),
        };

        DescribedGroup {
            group_id: group_id.to_owned().into(),
            error_code,
            error_message: reason.map(Into::into),
            ..DescribedGroup::default()
        }
    }

    /// The partitions that a share group has begun to consume; none if there is no such group.
    ///
    /// # Errors
    /// If the shard is not active.
    pub fn share_group_partitions(&self, group_id: &str) -> Result<Partitions, ErrorCode> {
        self.unavailable().map_or(Ok(()), Err)?;
        match self.groups.get(group_id) {
            Some(Group::Share(group)) => Ok(group.initialized_partitions()),
            _ => Ok(Partitions::new()),
        }
    }

    pub(super) fn replay_share(
        &mut self,
        group_id: &str,
        key: &GroupKey<'_>,
        value: Option<&GroupValue<'_>>,
    ) {
        if value.is_some() && !matches!(self.groups.get(group_id), Some(Group::Share(_))) {
            let id: Arc<str> = group_id.into();
            let group = ShareGroup::new(Arc::clone(&id));
            self.replace_group(id, Group::Share(Box::new(group)));
        }

        let Some(Group::Share(group)) = self.groups.get_mut(group_id) else {
            return;
        };
        if value.is_none() && matches!(key, GroupKey::ShareGroupMetadata(_)) {
            self.groups.remove(group_id);
            self.share_group_ids.remove(group_id);
        } else {
            group.apply(key, value);
        }
    }

    /// A record of a share group is in the log: its members' deadlines follow.
    pub(super) fn follow_share_record(&mut self, key: &GroupKey<'_>, now: Moment) {
        let Some(group_id) = share::group_id(key) else {
            return;
        };
        let intervals = Intervals::of(group_id, &self.settings, &self.cluster);
        let mut turn = Turn::new(now, &self.settings, &mut self.timers);
        if let Some(Group::Share(group)) = self.groups.get_mut(group_id) {
            group.follow(&mut turn, key, intervals.session_timeout_ms);
        }
    }
}

fn share_group(group: Option<&Group>) -> Result<&ShareGroup, ShareRefusal> {
    match group {
        Some(Group::Share(group)) => Ok(group),
        _ => Err(ShareRefusal::NoSuchGroup),
    }
}

pub(super) fn write_unanswered(records: Vec<CoordinatorRecord<'static>>) -> Step<'static> {
    let write = (!records.is_empty()).then_some(Write::new(records, Completion::Nothing));
    Step {
        answers: Vec::new(),
        write,
    }
}
