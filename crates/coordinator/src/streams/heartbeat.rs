//! StreamsGroupHeartbeat: how a member joins, stays, and learns what it is to run.
//!
//! A `Draft` is a view of the group that a decision changes. Its `write` collects a record and applies it to the
//! draft at once. The group itself changes only when the records are in the log.
//!
//! A `TopicPlan` has a topology's tasks and internal topics, and is
//! *ready* if all topics exist with the right partition counts. A member's *profile* is its metadata record. A
//! member of Klamm's own Streams library *asks for help* with deployments by a client tag: it may change the
//! topology, and its tasks are warmed up before they move.

use std::borrow::Cow;
use std::sync::Arc;

use klamm_protocol::messages::create_topics_request::CreatableTopic;
use klamm_protocol::messages::streams_group_heartbeat_request as request;
use klamm_protocol::messages::streams_group_heartbeat_response::TaskIds;
use klamm_protocol::messages::streams_group_member_metadata_value::{Endpoint, KeyValue};
use klamm_protocol::messages::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, StreamsGroupMemberMetadataValue,
    StreamsGroupMetadataValue,
};

use super::draft::{Caller, Draft};
use super::endpoints;
use super::error::Refusal;
use super::group::{HeartbeatState, StreamsGroup};
use super::member::{HeldTasks, JOINING_EPOCH, Member, Tasks};
use super::offsets::TaskOffsets;
use super::record::{self, by_subtopology, tasks_of};
use super::rollout::Version;
use super::status::Status;
use super::terms::EffectiveSettings;
use super::topics::{self, TopicPlan};
use super::topology::{self, Topology};
use crate::answer::RequestContext;
use crate::consumer::GroupContext;
use crate::record::CoordinatorRecord;

/// From this version on members know the status that tells of missing client tags.
const TAG_STATUS_FROM: i16 = 1;
/// The rebalance timeout in a request that leaves it as it is.
const TIMEOUT_UNCHANGED: i32 = -1;

/// The outcome of a heartbeat.
pub(crate) struct HeartbeatOutcome {
    pub(crate) response: StreamsGroupHeartbeatResponse<'static>,
    pub(crate) records: Vec<CoordinatorRecord<'static>>,
    /// Internal topics that the application needs.
    pub(crate) missing_topics: Vec<CreatableTopic<'static>>,
    /// The group keeps these notes in memory only. `None` if the sender has to wait outside of the group.
    pub(crate) notes: Option<HeartbeatState>,
    /// How long the first assignment waits for more members, if this is the first.
    pub(crate) initial_delay_ms: Option<i64>,
}

impl HeartbeatOutcome {
    /// Tells a member that it cannot join before the topics of its new topology are there. Adopting that
    /// topology now would take all tasks from the members that run.
    fn waiting_for(
        plan: &TopicPlan,
        request: &StreamsGroupHeartbeatRequest<'_>,
        terms: &EffectiveSettings,
    ) -> Self {
        let response = StreamsGroupHeartbeatResponse {
            member_id: request.member_id.to_string().into(),
            member_epoch: JOINING_EPOCH,
            heartbeat_interval_ms: terms.heartbeat_interval_ms,
            status: Some(plan.problem.iter().cloned().map(Status::answer).collect()),
            ..StreamsGroupHeartbeatResponse::default()
        };
        let missing_topics = plan.missing.clone();
        Self {
            response,
            records: Vec::new(),
            missing_topics,
            notes: None,
            initial_delay_ms: None,
        }
    }
}

impl StreamsGroup {
    /// Handles a heartbeat of a member that is in the group or joins it. For a new group, `records`
    /// delete the group that had its id.
    pub(crate) fn heartbeat(
        &self,
        records: Vec<CoordinatorRecord<'static>>,
        surroundings: &mut GroupContext<'_>,
        context: &RequestContext<'_>,
        request: &StreamsGroupHeartbeatRequest<'_>,
    ) -> Result<HeartbeatOutcome, Refusal> {
        let terms = EffectiveSettings::of(
            &self.id,
            &surroundings.settings.streams,
            surroundings.cluster,
        );
        let mut draft = Draft {
            records,
            ..self.draft()
        };
        let is_first = draft.state.members.is_empty() && terms.initial_rebalance_delay_ms > 0;
        let caller = Caller {
            member_id: &request.member_id,
            instance_id: request.instance_id.as_deref(),
            epoch: request.member_epoch,
        };

        // This is `Some` if a joining member that asks for help brings another version of the topology. Unless that
        // is an older one, the group adopts it, and its topics must be ready first.
        let version = draft.judge_version(request)?;
        if let Some(topology) = version.as_ref().and_then(Version::topology) {
            let plan = topics::plan(topology, surroundings.cluster)?;
            if !plan.is_ready() {
                return Ok(HeartbeatOutcome::waiting_for(&plan, request, &terms));
            }
        }

        // A member of a restarted process replaces one from before the restart, and inherits its tasks.
        let successor = draft.succeed_dead_member(request);
        let has_restarted = successor.is_some();
        if request.member_epoch == JOINING_EPOCH {
            draft.refuse_if_full(surroundings.settings.streams.max_size, caller)?;
        }
        let owned = owned_tasks(request);
        let member = match successor {
            Some(successor) => successor,
            None => draft.admit(caller, owned.as_ref())?,
        };

        // A warm-up task that has caught up calls for a new assignment too, in which it can become active.
        let has_changed = draft.introduce(&member, context, request)
            || version.is_some()
            || self.has_warmed_up(&member, &terms);
        let topology = match version {
            Some(version) => draft.adopt_version(&request.member_id, version)?,
            None => draft.adopt_topology(request.topology.as_ref())?,
        };

        let (plan, metadata_hash) = self.plan_topics(&topology, surroundings)?;
        // A plan that is not ready may list no tasks to check against.
        if plan.is_ready()
            && let Some(owned) = &owned
        {
            refuse_unknown_tasks(&plan, owned)?;
        }
        draft.advance_epoch(&topology, &plan, metadata_hash, &terms, has_changed);
        // These are the member's changelog offsets, or `None` if the request reports none.
        let offsets = self.offsets_after(request)?;

        // Nothing is assigned during the initial rebalance delay.
        let waits = is_first || self.waits_for_members();
        if has_restarted && !waits {
            // The successor's tasks must not run in an epoch in which the dead member had them.
            if draft.is_assignment_large(surroundings, &terms, &plan) {
                draft.carry_targets_over(&request.member_id);
            } else {
                draft.assign(self, &terms, &plan, surroundings.now);
            }
        }
        let delay = if waits {
            Some(Status::delayed())
        } else {
            draft.assign_if_due(self, surroundings, &terms, &plan)
        };
        draft.reconcile(&request.member_id, owned.as_ref())?;

        let notes = self.notes_after(request, &draft, &member, offsets, surroundings, &plan)?;
        let mut response = draft.answer(request, &member.assigned, owned.as_ref(), &terms);
        let member = draft
            .state
            .members
            .get(&*request.member_id)
            .unwrap_or(&member);

        let profile = &member.profile;
        let statuses = [
            stale_topology(profile, &topology),
            delay,
            plan.problem.clone(),
            notes.shutdown.as_deref().map(Status::shutdown),
            missing_tags(context, profile, &terms),
        ];
        let mut statuses: Vec<_> = statuses.into_iter().flatten().collect();
        // Such a member learns whether tasks are on their way. Each step of a move takes a heartbeat, so its
        // interval is capped.
        if member.asks_for_help() {
            statuses.extend(draft.state.deployment_statuses(member, self, &terms));
            response.heartbeat_interval_ms = terms
                .heartbeat_interval_ms
                .min(draft.state.heartbeat_interval_ms_max());
        }
        response.status = Some(statuses.into_iter().map(Status::answer).collect());

        if notes.endpoint_epoch != request.endpoint_information_epoch {
            response.partitions_by_user_endpoint = Some(endpoints::list(
                draft.state.members.values(),
                &plan,
                surroundings.cluster,
            ));
        }
        // A group that is just being created keeps no notes, so it reports endpoint epoch 0.
        response.endpoint_information_epoch = if self.is_new() {
            0
        } else {
            notes.endpoint_epoch
        };
        Ok(HeartbeatOutcome {
            response,
            records: draft.records,
            missing_topics: plan.missing.clone(),
            notes: Some(notes),
            initial_delay_ms: is_first.then_some(terms.initial_rebalance_delay_ms),
        })
    }

    /// Returns the facts of a heartbeat that the group keeps in memory only.
    fn notes_after(
        &self,
        request: &StreamsGroupHeartbeatRequest<'_>,
        draft: &Draft<'_>,
        before: &Member,
        offsets: Option<TaskOffsets>,
        surroundings: &GroupContext<'_>,
        plan: &Arc<TopicPlan>,
    ) -> Result<HeartbeatState, Refusal> {
        // The endpoint epoch rises when an endpoint or the tasks behind it change. Every member is then sent the
        // list of endpoints again.
        let now = draft.state.members.get(&*request.member_id);
        let has_moved = now.is_some_and(|now| {
            let has_endpoint = now.profile.user_endpoint.is_some();
            now.profile.user_endpoint != before.profile.user_endpoint
                || has_endpoint && now.assigned != before.assigned
        });
        // The list depends on the plan too. It has no partitions while a source topic is missing.
        let mut members = draft.state.members.values();
        let is_replanned = self.has_other_sources(plan)
            && members.any(|member| member.profile.user_endpoint.is_some());

        let member_id: Arc<str> = request.member_id.as_ref().into();
        let asks_for_shutdown = request.shutdown_application.then(|| Arc::clone(&member_id));
        Ok(HeartbeatState {
            member_id,
            topology: draft
                .state
                .topology
                .clone()
                .ok_or(Refusal::BrokenTopology)?,
            // The plan is reused until the topology or this count of changes to the cluster's topics differs.
            changes: surroundings.cluster.changes(),
            epoch: draft.state.group.epoch,
            plan: Arc::clone(plan),
            offsets,
            endpoint_epoch: self.endpoint_epoch() + i32::from(has_moved || is_replanned),
            // The first member that asked for the shutdown stays on record.
            shutdown: self.shutdown_requested_by().cloned().or(asks_for_shutdown),
        })
    }
}

impl Draft<'_> {
    /// Writes a member's profile, if it is new or has changed. Returns whether the assignment may
    /// depend on the change.
    fn introduce(
        &mut self,
        member: &Member,
        context: &RequestContext<'_>,
        request: &StreamsGroupHeartbeatRequest<'_>,
    ) -> bool {
        let old = &*member.profile;
        let new = updated(&member.profile, context, request);
        let is_new = !self.state.members.contains_key(&member.id);
        if !is_new && *old == new {
            return false;
        }

        self.write(record::member(self.group_id, &member.id, &new));
        // A static member that returns keeps its tasks, unless a field that the assignment uses has
        // changed.
        request.instance_id.is_none()
            || old.topology_epoch != new.topology_epoch
            || old.rack_id != new.rack_id
            || old.client_tags != new.client_tags
            || old.process_id != new.process_id
    }

    /// Returns the group's topology. The first member brings it. Later members must have the same
    /// one, or an older one.
    fn adopt_topology(
        &mut self,
        given: Option<&request::Topology<'_>>,
    ) -> Result<Arc<Topology>, Refusal> {
        let given = given.map(topology::from_request).transpose()?;
        match (&self.state.topology, given) {
            (Some(known), None) => Ok(Arc::clone(known)),
            (Some(known), Some(given))
                if known.epoch > given.epoch || topology::is_same(known, &given) =>
            {
                Ok(Arc::clone(known))
            }
            (Some(known), Some(given)) if known.epoch == given.epoch => Err(Refusal::OtherTopology),
            (Some(_), Some(_)) => Err(Refusal::Invalid(
                "the topology of a group cannot be changed",
            )),
            (None, Some(given)) => {
                self.write(record::topology(self.group_id, given.clone()));
                Ok(Arc::new(given))
            }
            (None, None) => Err(Refusal::BrokenTopology),
        }
    }

    /// Begins the next epoch, if the assignment may have to change.
    fn advance_epoch(
        &mut self,
        topology: &Topology,
        plan: &TopicPlan,
        metadata_hash: i64,
        terms: &EffectiveSettings,
        is_asked_for: bool,
    ) {
        let old = &self.state.group;
        let new = StreamsGroupMetadataValue {
            metadata_hash,
            validated_topology_epoch: if plan.is_ready() { topology.epoch } else { -1 },
            last_assignment_configs: Some(terms.assignment_configs()),
            ..old.clone()
        };

        if is_asked_for || new != *old {
            let next = StreamsGroupMetadataValue {
                epoch: old.epoch + 1,
                ..new
            };
            self.write(record::group(self.group_id, next));
        }
    }

    /// Builds the response. It carries the tasks if they have changed, or if the member joins.
    /// A member that reports other tasks also gets them, since the response that brought the change
    /// may be lost.
    fn answer(
        &self,
        request: &StreamsGroupHeartbeatRequest<'_>,
        assigned_before: &HeldTasks,
        owned: Option<&Tasks>,
        terms: &EffectiveSettings,
    ) -> StreamsGroupHeartbeatResponse<'static> {
        // The caller has written the member to the draft, so it is always found.
        let member = self.state.members.get(&*request.member_id);
        let assigned = member.map(|member| &member.assigned);
        let reports_others = owned.is_some_and(|owned| !assigned_before.are(owned));

        let is_told = request.member_epoch == JOINING_EPOCH
            || reports_others
            || assigned != Some(assigned_before);
        let told = if is_told { assigned } else { None };

        StreamsGroupHeartbeatResponse {
            member_id: request.member_id.to_string().into(),
            member_epoch: member.map_or(JOINING_EPOCH, |member| member.epoch),
            heartbeat_interval_ms: terms.heartbeat_interval_ms,
            task_offset_interval_ms: terms.task_offset_interval_ms,
            acceptable_recovery_lag: terms.acceptable_recovery_lag,
            active_tasks: told.map(|tasks| task_ids(tasks.active.keys())),
            standby_tasks: told.map(|tasks| task_ids(&tasks.standby)),
            warmup_tasks: told.map(|tasks| task_ids(&tasks.warmup)),
            ..StreamsGroupHeartbeatResponse::default()
        }
    }
}

fn task_ids<'t>(
    tasks: impl IntoIterator<Item = &'t crate::assignor::TaskId>,
) -> Vec<TaskIds<'static>> {
    let ids = |(id, partitions): (&str, _)| TaskIds {
        subtopology_id: id.to_owned().into(),
        partitions,
    };
    by_subtopology(tasks).into_iter().map(ids).collect()
}

fn stale_topology(
    profile: &StreamsGroupMemberMetadataValue<'_>,
    topology: &Topology,
) -> Option<Status> {
    let epoch = profile.topology_epoch;
    (epoch < topology.epoch).then(|| Status::stale_topology(epoch, topology.epoch))
}

fn missing_tags(
    context: &RequestContext<'_>,
    profile: &StreamsGroupMemberMetadataValue<'_>,
    terms: &EffectiveSettings,
) -> Option<Status> {
    let has_tag = |tag: &String| profile.client_tags.iter().any(|given| given.key == *tag);
    let missing: Vec<&str> = terms
        .tags
        .iter()
        .filter(|tag| !has_tag(tag))
        .map(String::as_str)
        .collect();
    let is_told = context.api_version >= TAG_STATUS_FROM && !missing.is_empty();
    is_told.then(|| Status::missing_client_tags(&missing))
}

/// The tasks a member says it has. It names all kinds of tasks or none.
fn owned_tasks(request: &StreamsGroupHeartbeatRequest<'_>) -> Option<Tasks> {
    let read = |ids: &Option<Vec<request::TaskIds<'_>>>| {
        ids.as_ref().map(|ids| {
            tasks_of(
                ids.iter()
                    .map(|ids| (&*ids.subtopology_id, &*ids.partitions)),
            )
        })
    };
    Some(Tasks {
        active: read(&request.active_tasks)?,
        standby: read(&request.standby_tasks)?,
        warmup: read(&request.warmup_tasks)?,
    })
}

fn refuse_unknown_tasks(plan: &TopicPlan, owned: &Tasks) -> Result<(), Refusal> {
    let is_known = |(subtopology, partition): &(Arc<str>, i32)| {
        plan.source(subtopology)
            .is_some_and(|source| (0..source.tasks).contains(partition))
    };

    let mut all = owned
        .active
        .iter()
        .chain(&owned.standby)
        .chain(&owned.warmup);
    match all.find(|task| !is_known(task)) {
        Some((subtopology, partition)) => Err(Refusal::UnknownTask {
            subtopology: (&**subtopology).into(),
            partition: *partition,
        }),
        None => Ok(()),
    }
}

/// Returns the old profile with this request's changes.
fn updated(
    old: &StreamsGroupMemberMetadataValue<'static>,
    context: &RequestContext<'_>,
    request: &StreamsGroupHeartbeatRequest<'_>,
) -> StreamsGroupMemberMetadataValue<'static> {
    let text = |text: &str| -> Cow<'static, str> { text.to_owned().into() };
    let endpoint = request.user_endpoint.as_ref();
    let endpoint = endpoint.map(|endpoint| Endpoint {
        host: text(&endpoint.host),
        port: endpoint.port,
    });

    let tags = request.client_tags.as_ref().map(|tags| {
        let mut tags: Vec<_> = tags
            .iter()
            .map(|tag| KeyValue {
                key: text(&tag.key),
                value: text(&tag.value),
            })
            .collect();
        // Profiles are compared, so the order of the tags must not matter. The first value of a key counts.
        tags.sort_by(|left, right| left.key.cmp(&right.key));
        tags.dedup_by(|second, first| second.key == first.key);
        tags
    });

    let is_joining = request.member_epoch == JOINING_EPOCH;
    let old = old.clone();
    StreamsGroupMemberMetadataValue {
        instance_id: request.instance_id.as_deref().map(text).or(old.instance_id),
        // A join has all fields, so a missing one means none. In later heartbeats it means unchanged.
        rack_id: request
            .rack_id
            .as_deref()
            .map(text)
            .or(old.rack_id.filter(|_| !is_joining)),
        client_id: text(context.client_id),
        client_host: text(context.client_host),
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            TIMEOUT_UNCHANGED => old.rebalance_timeout_ms,
            given => given,
        },
        topology_epoch: request
            .topology
            .as_ref()
            .map_or(old.topology_epoch, |topology| topology.epoch),
        process_id: request.process_id.as_deref().map_or(old.process_id, text),
        user_endpoint: endpoint.or(old.user_endpoint.filter(|_| !is_joining)),
        client_tags: tags.unwrap_or(old.client_tags),
    }
}
