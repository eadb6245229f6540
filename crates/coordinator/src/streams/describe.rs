//! A streams group as StreamsGroupDescribe and ListGroups show it.

use std::collections::{BTreeMap, BTreeSet};

use klamm_protocol::messages::list_groups_response::ListedGroup;
use klamm_protocol::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member as DescribedMember,
    Subtopology as DescribedSubtopology, TaskIds, TaskOffset, TopicInfo as DescribedTopic,
    Topology as DescribedTopology,
};
use klamm_protocol::messages::streams_group_topology_value::{Subtopology, TopicInfo};

use super::group::StreamsGroup;
use super::member::Member;
use super::record::{self, by_subtopology};
use super::topics::{self, TopicPlan};
use super::topology::Topology;
use crate::assignor::TaskId;
use crate::cluster::ClusterView;
use crate::record::CoordinatorRecord;

impl StreamsGroup {
    pub(crate) fn describe(&self, cluster: &ClusterView) -> DescribedGroup<'static> {
        let topology = self.state.topology.as_ref();
        DescribedGroup {
            group_id: self.id.to_string().into(),
            group_state: self.state().name().into(),
            group_epoch: self.state.group.epoch,
            assignment_epoch: self.state.assignment_epoch,
            topology: topology.map(|topology| describe_topology(topology, cluster)),
            members: self
                .state
                .members
                .values()
                .map(|member| self.describe_member(member))
                .collect(),
            assignor_name: Some("sticky".into()),
            ..DescribedGroup::default()
        }
    }

    fn describe_member(&self, member: &Member) -> DescribedMember<'static> {
        let profile = &member.profile;
        let assigned = &member.assigned;
        // A member is responsible for its tasks until it has revoked them.
        let revoking = &member.revoking;
        let active: BTreeSet<&TaskId> = assigned
            .active
            .keys()
            .chain(revoking.active.keys())
            .collect();
        let target = self.state.target(&member.id);
        // These are the changelog offsets that the member last reported, if any. They are kept in memory only.
        let offsets = self.task_offsets(&member.id).cloned().unwrap_or_default();
        let tag =
            |tag: &klamm_protocol::messages::streams_group_member_metadata_value::KeyValue<
                'static,
            >| {
                KeyValue {
                    key: tag.key.clone(),
                    value: tag.value.clone(),
                }
            };
        let endpoint = profile.user_endpoint.as_ref();

        DescribedMember {
            member_id: member.id.to_string().into(),
            member_epoch: member.epoch,
            instance_id: profile.instance_id.clone(),
            rack_id: profile.rack_id.clone(),
            client_id: profile.client_id.clone(),
            client_host: profile.client_host.clone(),
            topology_epoch: profile.topology_epoch,
            process_id: profile.process_id.clone(),
            user_endpoint: endpoint.map(|endpoint| Endpoint {
                host: endpoint.host.clone(),
                port: endpoint.port,
            }),
            client_tags: profile.client_tags.iter().map(tag).collect(),
            task_offsets: task_offsets(&offsets.reached),
            task_end_offsets: task_offsets(&offsets.ends),
            assignment: Assignment {
                active_tasks: task_ids(active),
                standby_tasks: task_ids(assigned.standby.union(&revoking.standby)),
                warmup_tasks: task_ids(assigned.warmup.union(&revoking.warmup)),
            },
            target_assignment: Assignment {
                active_tasks: task_ids(&target.active),
                standby_tasks: task_ids(&target.standby),
                warmup_tasks: task_ids(&target.warmup),
            },
            // A streams group admits no members of the classic protocol.
            is_classic: false,
        }
    }

    pub(crate) fn list(&self) -> ListedGroup<'static> {
        ListedGroup {
            group_id: self.id.to_string().into(),
            protocol_type: "streams".into(),
            group_state: self.state().name().into(),
            group_type: "streams".into(),
        }
    }

    /// The records that delete the group.
    pub(crate) fn tombstones(&self) -> Vec<CoordinatorRecord<'static>> {
        record::group_tombstones(&self.id)
    }
}

fn task_ids<'t>(tasks: impl IntoIterator<Item = &'t TaskId>) -> Vec<TaskIds<'static>> {
    let ids = |(id, partitions): (&str, _)| TaskIds {
        subtopology_id: id.to_owned().into(),
        partitions,
    };
    by_subtopology(tasks).into_iter().map(ids).collect()
}

fn task_offsets(offsets: &BTreeMap<TaskId, i64>) -> Vec<TaskOffset<'static>> {
    let offset = |((subtopology, partition), offset): (&TaskId, &i64)| TaskOffset {
        subtopology_id: subtopology.to_string().into(),
        partition: *partition,
        offset: *offset,
    };
    offsets.iter().map(offset).collect()
}

/// A topology that can run is described with the actual partition counts of its internal topics.
fn describe_topology(topology: &Topology, cluster: &ClusterView) -> DescribedTopology<'static> {
    let plan = topics::plan(topology, cluster)
        .ok()
        .filter(TopicPlan::is_ready);
    let mut subtopologies: Vec<DescribedSubtopology<'static>> = topology
        .subtopologies
        .iter()
        .map(|subtopology| describe_subtopology(subtopology, plan.as_ref()))
        .collect();
    subtopologies.sort_by(|left, right| left.subtopology_id.cmp(&right.subtopology_id));

    DescribedTopology {
        epoch: topology.epoch,
        subtopologies: Some(subtopologies),
    }
}

fn describe_subtopology(
    subtopology: &Subtopology<'static>,
    plan: Option<&TopicPlan>,
) -> DescribedSubtopology<'static> {
    let sorted = |names: &Vec<_>| {
        let mut names = names.clone();
        names.sort();
        names
    };
    let topics = |topics: &[TopicInfo<'static>]| {
        let mut topics: Vec<_> = topics
            .iter()
            .map(|topic| describe_topic(topic, plan))
            .collect();
        topics.sort_by(|left, right| left.name.cmp(&right.name));
        topics
    };

    DescribedSubtopology {
        subtopology_id: subtopology.subtopology_id.clone(),
        source_topics: sorted(&subtopology.source_topics),
        repartition_sink_topics: sorted(&subtopology.repartition_sink_topics),
        state_changelog_topics: topics(&subtopology.state_changelog_topics),
        repartition_source_topics: topics(&subtopology.repartition_source_topics),
    }
}

fn describe_topic(topic: &TopicInfo<'static>, plan: Option<&TopicPlan>) -> DescribedTopic<'static> {
    let planned = plan.and_then(|plan| plan.internal.get(&*topic.name));
    let config =
        |config: &klamm_protocol::messages::streams_group_topology_value::TopicConfig<'static>| {
            KeyValue {
                key: config.key.clone(),
                value: config.value.clone(),
            }
        };
    DescribedTopic {
        name: topic.name.clone(),
        partitions: planned.copied().unwrap_or(topic.partitions),
        replication_factor: topic.replication_factor,
        topic_configs: topic.topic_configs.iter().map(config).collect(),
    }
}
