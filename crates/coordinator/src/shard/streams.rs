//! Streams groups in the shard: the requests of their members, and their timers.

use std::sync::Arc;

use klamm_protocol::ErrorCode;
use klamm_protocol::coordinator_record::GroupKey;
use klamm_protocol::messages::streams_group_describe_response::DescribedGroup;
use klamm_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::{Group, Shard};
use crate::answer::{Answer, RequestContext, Response};
use crate::completion::Completion;
use crate::consumer::GroupContext;
use crate::moment::Moment;
use crate::record::CoordinatorRecord;
use crate::step::{Step, Write};
use crate::streams::{self, EffectiveSettings, HeartbeatOutcome, Refusal, StreamsGroup};
use crate::timer::DueEntry;
use crate::turn::Turn;

/// Epochs below this one say that a member leaves.
const JOINING_EPOCH: i32 = 0;

impl Shard {
    /// StreamsGroupHeartbeat 0–1. The answer brings the internal topics that have to be created for the
    /// application.
    pub fn streams_group_heartbeat(
        &mut self,
        context: &RequestContext<'_>,
        request: &StreamsGroupHeartbeatRequest<'_>,
    ) -> Step<'static> {
        if let Err(refusal) = streams::validate_heartbeat(request) {
            return refuse(context, &refusal);
        }
        if let Some(error_code) = self.unavailable_to_members(&request.group_id) {
            let response = StreamsGroupHeartbeatResponse {
                error_code,
                ..Default::default()
            };
            return Step::answer(
                context.request,
                Response::StreamsGroupHeartbeat(Box::new((response, Vec::new()))),
            );
        }

        let outcome = if request.member_epoch < JOINING_EPOCH {
            self.leave_streams_group(context, request)
        } else {
            self.beat_in_streams_group(context, request)
        };
        outcome.unwrap_or_else(|refusal| refuse(context, &refusal))
    }

    fn beat_in_streams_group(
        &mut self,
        context: &RequestContext<'_>,
        request: &StreamsGroupHeartbeatRequest<'_>,
    ) -> Result<Step<'static>, Refusal> {
        let group_id = &*request.group_id;
        let mut surroundings = GroupContext {
            now: context.now,
            settings: &self.settings,
            cluster: &mut self.cluster,
        };

        let new = || StreamsGroup::new(group_id.into());
        let beat = match self.groups.get(group_id) {
            Some(Group::Streams(group)) => {
                group.heartbeat(Vec::new(), &mut surroundings, context, request)
            }
            _ if request.member_epoch != JOINING_EPOCH => Err(Refusal::NoSuchGroup),
            None => new().heartbeat(Vec::new(), &mut surroundings, context, request),
            Some(Group::Classic(group)) if group.is_empty() => {
                let replaced = vec![CoordinatorRecord::group_tombstone(group_id)];
                new().heartbeat(replaced, &mut surroundings, context, request)
            }
            Some(_) => Err(Refusal::NoSuchGroup),
        }?;
        self.job_candidate = Some(group_id.into());
        Ok(self.follow_streams_beat(context, request, beat))
    }

    /// Applies a heartbeat's changes that are not in the log, and answers it.
    fn follow_streams_beat(
        &mut self,
        context: &RequestContext<'_>,
        request: &StreamsGroupHeartbeatRequest<'_>,
        beat: HeartbeatOutcome,
    ) -> Step<'static> {
        let group_id = &*request.group_id;
        let session_timeout_ms = self.terms(group_id).session_timeout_ms;
        let mut turn = Turn::new(context.now, &self.settings, &mut self.timers);
        // The group keeps the notes in memory, and the member's session restarts. A new group exists only once its
        // records are appended, and a sender that cannot join yet leaves no notes.
        if let (Some(Group::Streams(group)), Some(notes)) =
            (self.groups.get_mut(group_id), beat.notes)
        {
            group.note(notes);
            group.hear_from(&mut turn, &request.member_id, session_timeout_ms);
        }

        let response =
            Response::StreamsGroupHeartbeat(Box::new((beat.response, beat.missing_topics)));
        let answer = Answer {
            request: context.request,
            response,
        };

        match beat.initial_delay_ms {
            // This is the group's first member. The completion calls `wait_for_members` once it is in the log.
            Some(delay_ms) if !beat.records.is_empty() => {
                let completion = Completion::OpenedStreamsGroup {
                    group_id: group_id.into(),
                    delay_ms,
                    answer,
                };
                Step {
                    answers: Vec::new(),
                    write: Some(Write::new(beat.records, completion)),
                }
            }
            _ => self.write_and_answer(Step::default(), beat.records, answer, context.now),
        }
    }

    fn leave_streams_group(
        &mut self,
        context: &RequestContext<'_>,
        request: &StreamsGroupHeartbeatRequest<'_>,
    ) -> Result<Step<'static>, Refusal> {
        let Some(Group::Streams(group)) = self.groups.get_mut(&*request.group_id) else {
            return Err(Refusal::NoSuchGroup);
        };
        let records = group.draft().leave(request)?;
        if request.shutdown_application {
            group.shut_down(&request.member_id);
        }

        let response = StreamsGroupHeartbeatResponse {
            member_id: request.member_id.to_string().into(),
            member_epoch: request.member_epoch,
            ..StreamsGroupHeartbeatResponse::default()
        };
        let response = Response::StreamsGroupHeartbeat(Box::new((response, Vec::new())));
        let answer = Answer {
            request: context.request,
            response,
        };
        Ok(self.write_and_answer(Step::default(), records, answer, context.now))
    }

    /// Handles a timer of a streams group: a member's deadline, or the end of the initial rebalance
    /// delay.
    pub(super) fn on_streams_timer(&mut self, entry: &DueEntry, now: Moment) -> Step<'static> {
        let mut turn = Turn::new(now, &self.settings, &mut self.timers);
        let Some(Group::Streams(group)) = self.groups.get_mut(&entry.key.group_id) else {
            return Step::default();
        };

        let records = if group.has_waited(&mut turn, entry) {
            let mut surroundings = GroupContext {
                now,
                settings: &self.settings,
                cluster: &mut self.cluster,
            };
            group.first_assignment(&mut surroundings)
        } else {
            let overdue = group.overdue(&mut turn, entry);
            overdue.map_or_else(Vec::new, |member_id| {
                group.draft().remove_member(&member_id)
            })
        };

        if records.is_empty() {
            return Step::default();
        }
        Step {
            answers: Vec::new(),
            write: Some(Write::new(records, Completion::Nothing)),
        }
    }

    /// The first member of a group is in the log: its assignment waits for others.
    pub(super) fn wait_for_members(&mut self, group_id: &str, delay_ms: i64, now: Moment) {
        let mut turn = Turn::new(now, &self.settings, &mut self.timers);
        if let Some(Group::Streams(group)) = self.groups.get_mut(group_id) {
            group.wait_for_members(&mut turn, delay_ms);
        }
    }

    /// A record of a streams group is in the log: its members' deadlines follow.
    pub(super) fn follow_streams_record(&mut self, key: &GroupKey<'_>, now: Moment) {
        let Some(group_id) = streams::group_id(key) else {
            return;
        };
        let session_timeout_ms = self.terms(group_id).session_timeout_ms;
        let mut turn = Turn::new(now, &self.settings, &mut self.timers);
        if let Some(Group::Streams(group)) = self.groups.get_mut(group_id) {
            group.follow(&mut turn, key, session_timeout_ms);
        }
    }

    fn terms(&self, group_id: &str) -> EffectiveSettings {
        EffectiveSettings::of(group_id, &self.settings.streams, &self.cluster)
    }

    /// StreamsGroupDescribe 0, for one group.
    #[must_use]
    pub fn describe_streams_group(&self, group_id: &str) -> DescribedGroup<'static> {
        let (error_code, reason) = match self.groups.get(group_id) {
            _ if self.unavailable().is_some() => (self.unavailable().unwrap_or_default(), None),
            Some(Group::Streams(group)) => return group.describe(&self.cluster),
            Some(_) => (
                ErrorCode::GROUP_ID_NOT_FOUND,
                Some(format!("Group {group_id} is not a streams group.")),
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

    pub(super) fn replay_streams(
        &mut self,
        group_id: &str,
        key: &GroupKey<'_>,
        value: Option<&klamm_protocol::coordinator_record::GroupValue<'_>>,
    ) {
        if value.is_some() && !matches!(self.groups.get(group_id), Some(Group::Streams(_))) {
            let id: Arc<str> = group_id.into();
            let group = StreamsGroup::new(Arc::clone(&id));
            self.replace_group(id, Group::Streams(Box::new(group)));
        }

        let Some(Group::Streams(group)) = self.groups.get_mut(group_id) else {
            return;
        };
        if value.is_none() && matches!(key, GroupKey::StreamsGroupMetadata(_)) {
            self.groups.remove(group_id);
        } else {
            group.apply(key, value);
        }
    }
}

fn refuse(context: &RequestContext<'_>, refusal: &Refusal) -> Step<'static> {
    let reason = (*refusal != Refusal::BrokenTopology).then(|| refusal.to_string().into());
    let response = StreamsGroupHeartbeatResponse {
        error_code: refusal.code(),
        error_message: reason,
        ..StreamsGroupHeartbeatResponse::default()
    };
    Step::answer(
        context.request,
        Response::StreamsGroupHeartbeat(Box::new((response, Vec::new()))),
    )
}
