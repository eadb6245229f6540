//! Consumer groups in the shard: the requests of their members, and their timers.
//!
//! A request is decided on a `Draft`, a view of the group that collects records. The group itself changes only when
//! they are in the log. A `Turn` lends the timers to a group, and collects the answers and the write that become
//! the input's `Step`.
//!
//! The cluster's `changes` count the changes to its topics. A group notes the count at which it last compared its
//! topics with the cluster's, and `needs_check` once the count has moved.

use std::sync::Arc;

use klamm_protocol::ErrorCode;
use klamm_protocol::coordinator_record::GroupKey;
use klamm_protocol::messages::consumer_group_describe_response::DescribedGroup;
use klamm_protocol::messages::leave_group_request::MemberIdentity;
use klamm_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};

use super::membership::left;
use super::{Group, Shard};
use crate::answer::{Answer, ParkedRequest, RequestContext, Response};
use crate::classic::{ClassicGroup, join_error, sync_error};
use crate::completion::Completion;
use crate::consumer::{
    self, ClassicJoin, ClassicJoinOutcome, Departure, Downgrade, Draft, GroupContext,
    HeartbeatOutcome, Refusal, RegexRefresh,
};
use crate::moment::Moment;
use crate::record::CoordinatorRecord;
use crate::step::{Conversion, Step, Write};
use crate::turn::Turn;

/// Epochs below this one say that a member leaves.
const JOINING_EPOCH: i32 = 0;

impl Shard {
    /// ConsumerGroupHeartbeat 0–1. `may_see` says which topics the member may know of, for regular
    /// expressions. `random` becomes the id of a member that brings none.
    pub fn consumer_group_heartbeat(
        &mut self,
        context: &RequestContext<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
        may_see: &dyn Fn(&str) -> bool,
        random: u128,
    ) -> Step<'static> {
        let assignors = &self.settings.consumer.assignors;
        if let Err(refusal) = consumer::validate_heartbeat(request, context.api_version, assignors)
        {
            return refuse(context, &refusal);
        }
        if let Some(error_code) = self.unavailable_to_members(&request.group_id) {
            let response = ConsumerGroupHeartbeatResponse {
                error_code,
                ..Default::default()
            };
            return Step::answer(context.request, Response::ConsumerGroupHeartbeat(response));
        }

        let outcome = if request.member_epoch < JOINING_EPOCH {
            self.leave_consumer_group(context, request)
        } else {
            self.beat(context, request, may_see, random)
        };
        outcome.unwrap_or_else(|refusal| refuse(context, &refusal))
    }

    /// Handles the heartbeat of a member that joins or stays.
    fn beat(
        &mut self,
        context: &RequestContext<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
        may_see: &dyn Fn(&str) -> bool,
        random: u128,
    ) -> Result<Step<'static>, Refusal> {
        let group_id = &*request.group_id;
        let is_refreshing = self
            .regex_refreshes
            .iter()
            .any(|refresh| *refresh.group_id == *group_id);
        // No regular expression is resolved while an earlier result waits to be written.
        let may_see = (!is_refreshing).then_some(may_see);

        let changes = self.cluster.changes();
        let mut surroundings = GroupContext {
            now: context.now,
            settings: &self.settings,
            cluster: &mut self.cluster,
        };

        let group = self.groups.get(group_id);
        // Only a join may create a group, replace an empty classic one, or convert one with
        // members.
        let draft = match group {
            Some(Group::Consumer(group)) => group.draft(),
            Some(Group::Share(_) | Group::Streams(_)) => return Err(Refusal::NoSuchGroup),
            _ if request.member_epoch != JOINING_EPOCH => return Err(Refusal::NoSuchGroup),
            None => Draft::new(group_id, /* records */ Vec::new()),
            Some(Group::Classic(group)) if group.is_empty() => {
                Draft::new(group_id, vec![CoordinatorRecord::group_tombstone(group_id)])
            }
            Some(Group::Classic(group)) => Draft::upgrade(group_id, group, &mut surroundings)?,
        };
        let needs_check = match group {
            Some(Group::Consumer(group)) => group.needs_check(changes),
            _ => true,
        };

        let beat = draft.heartbeat(
            &mut surroundings,
            context,
            request,
            needs_check,
            may_see,
            random,
        )?;
        Ok(self.follow_beat(context, group_id, beat, changes))
    }

    /// Applies a heartbeat's changes that are not in the log, and answers it.
    fn follow_beat(
        &mut self,
        context: &RequestContext<'_>,
        group_id: &str,
        beat: HeartbeatOutcome,
        changes: u64,
    ) -> Step<'static> {
        let session_timeout_ms = self.session_timeout_ms(group_id, context.now);
        let mut turn = Turn::new(context.now, &self.settings, &mut self.timers);
        match self.groups.get_mut(group_id) {
            // The records replace this group, so its waiting joins and syncs get REBALANCE_IN_PROGRESS.
            Some(Group::Classic(group)) => group.give_way(&mut turn),
            Some(Group::Consumer(group)) => {
                // The note counts only once the group has reached `beat.epoch`. If the records that raise its epoch are
                // never appended, the next heartbeat compares the topics again.
                group.note_check(changes, beat.epoch);
                // This restarts the member's session. A new member's session starts when its record is appended.
                group.hear_from(&mut turn, &beat.member_id, session_timeout_ms);
            }
            // `beat` has refused the other kinds, and a new group exists only once its records are appended.
            Some(Group::Share(_) | Group::Streams(_)) | None => {}
        }
        let step = turn.into_step();

        // The resolved regular expressions apply to the group as this heartbeat's records leave it, so they wait for a
        // later step. An entry in this queue makes the shard's timer due at once, and that step writes them.
        self.regex_refreshes.extend(beat.refresh);
        let response = Response::ConsumerGroupHeartbeat(beat.response);
        self.write_and_answer(
            step,
            beat.records,
            Answer {
                request: context.request,
                response,
            },
            context.now,
        )
    }

    fn leave_consumer_group(
        &mut self,
        context: &RequestContext<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
    ) -> Result<Step<'static>, Refusal> {
        let Some(Group::Consumer(group)) = self.groups.get(&*request.group_id) else {
            return Err(Refusal::NoSuchGroup);
        };

        let mut surroundings = GroupContext {
            now: context.now,
            settings: &self.settings,
            cluster: &mut self.cluster,
        };
        let (departure, response) = group.draft().leave(&mut surroundings, request)?;

        let response = Response::ConsumerGroupHeartbeat(response);
        let answer = Answer {
            request: context.request,
            response,
        };
        Ok(self.write_departure(departure, Some(answer), context.now))
    }

    /// Removes a member that has missed a deadline.
    pub(super) fn fence_member(
        &mut self,
        group_id: &str,
        member_id: Arc<str>,
        now: Moment,
    ) -> Step<'static> {
        let Some(Group::Consumer(group)) = self.groups.get(group_id) else {
            return Step::default();
        };

        let mut surroundings = GroupContext {
            now,
            settings: &self.settings,
            cluster: &mut self.cluster,
        };
        let departure = group
            .draft()
            .remove_members(&mut surroundings, &[member_id].into());
        self.write_departure(departure, None, now)
    }

    fn write_departure(
        &mut self,
        departure: Departure,
        answer: Option<Answer>,
        now: Moment,
    ) -> Step<'static> {
        match (departure, answer) {
            (Departure::Records(records), Some(answer)) => {
                self.write_and_answer(Step::default(), records, answer, now)
            }
            (Departure::Records(records), None) if records.is_empty() => Step::default(),
            (Departure::Records(records), None) => Step {
                answers: Vec::new(),
                write: Some(Write::new(records, Completion::Nothing)),
            },
            (Departure::Downgrade(downgrade), answer) => write_downgrade(downgrade, answer),
        }
    }

    /// Answers once `records` are committed. Without records it waits for all earlier writes, since
    /// the answer may depend on them.
    pub(super) fn write_and_answer(
        &mut self,
        step: Step<'static>,
        records: Vec<CoordinatorRecord<'static>>,
        answer: Answer,
        now: Moment,
    ) -> Step<'static> {
        let mut step = step;
        if !records.is_empty() {
            step.write = Some(Write::new(records, Completion::Answer(answer)));
        } else if self.is_settled() {
            step.answers.push(answer);
        } else {
            self.wait_for_commit(Completion::Answer(answer), now);
        }
        step
    }

    /// Writes the topics that were looked up for a group's regular expressions.
    pub(super) fn adopt_regexes(&mut self, refresh: RegexRefresh, now: Moment) -> Step<'static> {
        let Some(Group::Consumer(group)) = self.groups.get(&refresh.group_id) else {
            return Step::default();
        };
        let records = group.draft().adopt_regexes(&mut self.cluster, refresh);
        self.write_departure(Departure::Records(records), None, now)
    }

    /// JoinGroup to a consumer group with members.
    pub(super) fn join_consumer_group(
        &mut self,
        context: &RequestContext<'_>,
        request: &JoinGroupRequest<'_>,
        random: u128,
    ) -> Step<'static> {
        let changes = self.cluster.changes();
        let mut surroundings = GroupContext {
            now: context.now,
            settings: &self.settings,
            cluster: &mut self.cluster,
        };
        // The caller has checked the kind of the group, so this always matches.
        let Some(Group::Consumer(group)) = self.groups.get(&*request.group_id) else {
            return Step::default();
        };

        let join = ClassicJoin {
            context,
            request,
            random,
        };
        let joined =
            group
                .draft()
                .join_classic(&mut surroundings, &join, group.needs_check(changes));
        let answer = |response| Answer {
            request: context.request,
            response: Response::JoinGroup(response),
        };

        match joined {
            Err(refusal) => {
                self.answer_join(context, join_error(/* member_id */ "", refusal.code()))
            }
            Ok(ClassicJoinOutcome::MemberIdRequired(member_id)) => self.answer_join(
                context,
                join_error(&member_id, ErrorCode::MEMBER_ID_REQUIRED),
            ),
            // The member has replaced the last one of the consumer protocol, so the group becomes a classic one.
            Ok(ClassicJoinOutcome::Downgraded {
                response,
                downgrade,
            }) => write_downgrade(downgrade, Some(answer(response))),
            Ok(ClassicJoinOutcome::Joined { response, records }) => {
                self.job_candidate = Some(request.group_id.as_ref().into());
                let member_id: Arc<str> = response.member_id.as_ref().into();
                // The member's deadline for SyncGroup starts now, or in `take_effect` once its records are
                // appended.
                if records.is_empty() {
                    self.await_sync(&request.group_id, &member_id, context.now);
                    return self.write_and_answer(
                        Step::default(),
                        records,
                        answer(response),
                        context.now,
                    );
                }

                let group_id = request.group_id.as_ref().into();
                let completion = Completion::JoinedConsumerGroup {
                    group_id,
                    member_id,
                    answer: answer(response),
                };
                Step {
                    answers: Vec::new(),
                    write: Some(Write::new(records, completion)),
                }
            }
        }
    }

    fn answer_join(
        &mut self,
        context: &RequestContext<'_>,
        response: JoinGroupResponse<'static>,
    ) -> Step<'static> {
        let mut turn = Turn::new(context.now, &self.settings, &mut self.timers);
        turn.answer_join(ParkedRequest::new(context), response);
        turn.into_step()
    }

    fn await_sync(&mut self, group_id: &str, member_id: &str, now: Moment) {
        let session_timeout_ms = self.session_timeout_ms(group_id, now);
        let mut turn = Turn::new(now, &self.settings, &mut self.timers);
        if let Some(Group::Consumer(group)) = self.groups.get_mut(group_id) {
            group.hear_from(&mut turn, member_id, session_timeout_ms);
            group.await_sync(&mut turn, member_id);
        }
    }

    /// SyncGroup to a consumer group.
    pub(super) fn sync_consumer_group(
        &mut self,
        context: &RequestContext<'_>,
        request: &SyncGroupRequest<'_>,
    ) -> Step<'static> {
        let mut turn = Turn::new(context.now, &self.settings, &mut self.timers);
        // The caller has checked the kind of the group, so this always matches.
        let Some(Group::Consumer(group)) = self.groups.get_mut(&*request.group_id) else {
            return Step::default();
        };

        let response = match group.sync_classic(request, &self.cluster) {
            Ok(response) => {
                // This cancels the member's deadline for SyncGroup.
                group.note_sync(&request.member_id);
                // This restarts the session. A classic member has its own timeout, so the group's is not used.
                let unused_timeout_ms = 0;
                group.hear_from(&mut turn, &request.member_id, unused_timeout_ms);
                response
            }
            Err(refusal) => {
                if refusal == Refusal::RebalanceInProgress {
                    // The member is removed unless it joins again within its rebalance timeout.
                    group.await_rejoin(&mut turn, &request.member_id);
                }
                sync_error(refusal.code())
            }
        };

        let answer = Answer {
            request: context.request,
            response: Response::SyncGroup(response),
        };
        self.write_and_answer(Step::default(), Vec::new(), answer, context.now)
    }

    /// Heartbeat to a consumer group. Returns its error code, and the write that begins a new epoch if
    /// the group's topics have changed. Classic members have no leader here that would notice that.
    pub(super) fn heartbeat_consumer_group(
        &mut self,
        context: &RequestContext<'_>,
        request: &HeartbeatRequest<'_>,
    ) -> (ErrorCode, Option<Write<'static>>) {
        let mut turn = Turn::new(context.now, &self.settings, &mut self.timers);
        let Some(Group::Consumer(group)) = self.groups.get_mut(&*request.group_id) else {
            return (ErrorCode::UNKNOWN_MEMBER_ID, None);
        };

        let error_code = match group.heartbeat_classic(request) {
            Ok(()) => ErrorCode::NONE,
            Err(Refusal::RebalanceInProgress) => {
                group.await_rejoin(&mut turn, &request.member_id);
                ErrorCode::REBALANCE_IN_PROGRESS
            }
            Err(refusal) => return (refusal.code(), None),
        };
        // A classic member has its own session timeout, so the default is not used.
        group.hear_from(&mut turn, &request.member_id, 0);
        // A join starts no job while another runs or the assignment interval lasts.
        self.job_candidate = Some(Arc::clone(group.id()));

        let changes = self.cluster.changes();
        if !group.needs_check(changes) {
            return (error_code, None);
        }
        let (records, epoch) = group.draft().check_topics(&mut self.cluster);
        group.note_check(changes, epoch);
        let write = (!records.is_empty()).then(|| Write::new(records, Completion::Nothing));
        (error_code, write)
    }

    /// LeaveGroup to a consumer group.
    pub(super) fn leave_by_request(
        &mut self,
        context: &RequestContext<'_>,
        request: &LeaveGroupRequest<'_>,
        leaving: &[MemberIdentity<'_>],
    ) -> Step<'static> {
        let Some(Group::Consumer(group)) = self.groups.get(&*request.group_id) else {
            return Step::default();
        };

        let mut surroundings = GroupContext {
            now: context.now,
            settings: &self.settings,
            cluster: &mut self.cluster,
        };

        let (members, departure) = group.draft().leave_classic(&mut surroundings, leaving);
        let answer = Answer {
            request: context.request,
            response: left(context, members),
        };
        self.write_departure(departure, Some(answer), context.now)
    }

    /// ConsumerGroupDescribe 0–1, for one group.
    #[must_use]
    pub fn describe_consumer_group(&self, group_id: &str) -> DescribedGroup<'static> {
        let (error_code, reason) = match self.groups.get(group_id) {
            _ if self.unavailable().is_some() => (self.unavailable().unwrap_or_default(), None),
            Some(Group::Consumer(group)) => {
                return group.describe(&self.settings.consumer, &self.cluster);
            }
            Some(_) => (
                ErrorCode::GROUP_ID_NOT_FOUND,
                Some(format!("Group {group_id} is not a consumer group.")),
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

    /// A record of a consumer group is in the log: its members' deadlines follow.
    pub(super) fn follow_consumer_record(&mut self, key: &GroupKey<'_>, now: Moment) {
        let Some(group_id) = consumer::group_id(key) else {
            return;
        };
        let session_timeout_ms = self.session_timeout_ms(group_id, now);
        let mut turn = Turn::new(now, &self.settings, &mut self.timers);
        if let Some(Group::Consumer(group)) = self.groups.get_mut(group_id) {
            group.follow(&mut turn, key, session_timeout_ms);
        }
    }

    /// Does what must happen as soon as records are appended, before they are committed. Returns
    /// the completion that still waits for the commit.
    pub(super) fn take_effect(&mut self, completion: Completion, now: Moment) -> Completion {
        match completion {
            Completion::JoinedConsumerGroup {
                group_id,
                member_id,
                answer,
            } => {
                self.await_sync(&group_id, &member_id, now);
                Completion::Answer(answer)
            }
            Completion::OpenedStreamsGroup {
                group_id,
                delay_ms,
                answer,
            } => {
                self.wait_for_members(&group_id, delay_ms, now);
                Completion::Answer(answer)
            }
            other => other,
        }
    }

    /// Puts a classic group in the place of the consumer group whose tombstones are now in the log.
    pub(super) fn finish_downgrade(
        &mut self,
        mut group: Box<ClassicGroup>,
        rebalances: bool,
        now: Moment,
    ) {
        let mut turn = Turn::new(now, &self.settings, &mut self.timers);
        group.take_over(&mut turn);
        if rebalances {
            group.prepare_rebalance(
                &mut turn,
                "the last member that used the consumer protocol left".to_owned(),
            );
        }

        self.groups
            .insert(Arc::clone(group.id()), Group::Classic(group));
    }

    fn session_timeout_ms(&mut self, group_id: &str, now: Moment) -> i64 {
        let surroundings = GroupContext {
            now,
            settings: &self.settings,
            cluster: &mut self.cluster,
        };
        surroundings.session_timeout_ms(group_id)
    }
}

fn write_downgrade(downgrade: Downgrade, answer: Option<Answer>) -> Step<'static> {
    let Downgrade {
        records,
        group,
        rebalances,
    } = downgrade;
    let completion = answer.map_or(Completion::Nothing, Completion::Answer);
    let conversion = Some(Conversion::Downgrade { group, rebalances });
    Step {
        answers: Vec::new(),
        write: Some(Write {
            records,
            completion,
            conversion,
        }),
    }
}

fn refuse(context: &RequestContext<'_>, refusal: &Refusal) -> Step<'static> {
    let response = ConsumerGroupHeartbeatResponse {
        error_code: refusal.code(),
        error_message: Some(refusal.to_string().into()),
        ..ConsumerGroupHeartbeatResponse::default()
    };
    Step::answer(context.request, Response::ConsumerGroupHeartbeat(response))
}
