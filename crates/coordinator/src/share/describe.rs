//! A share group as ShareGroupDescribe, ListGroups and DescribeShareGroupOffsets show it.

use std::sync::Arc;

use klamm_protocol::messages::list_groups_response::ListedGroup;
use klamm_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};

use super::group::ShareGroup;
use super::state::Member;
use crate::assignor::Partitions;
use crate::cluster::ClusterView;

/// The only assignor for share groups.
const ASSIGNOR: &str = "simple";

impl ShareGroup {
    fn state_name(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    pub(crate) fn describe(&self, cluster: &ClusterView) -> DescribedGroup<'static> {
        let members = self
            .state
            .members
            .iter()
            .map(|(id, member)| describe_member(id, member, cluster));
        DescribedGroup {
            group_id: self.id.to_string().into(),
            group_state: self.state_name().into(),
            group_epoch: self.state.epoch,
            assignment_epoch: self.state.assignment_epoch,
            assignor_name: ASSIGNOR.into(),
            members: members.collect(),
            ..DescribedGroup::default()
        }
    }

    pub(crate) fn list(&self) -> ListedGroup<'static> {
        ListedGroup {
            group_id: self.id.to_string().into(),
            protocol_type: "share".into(),
            group_state: self.state_name().into(),
            group_type: "share".into(),
        }
    }

    /// The partitions that the group has a state of.
    pub(crate) fn initialized_partitions(&self) -> Partitions {
        self.state
            .partitions
            .as_ref()
            .map_or_else(Partitions::new, |partitions| partitions.assignable())
    }
}

fn describe_member(
    id: &Arc<str>,
    member: &Member,
    cluster: &ClusterView,
) -> DescribedMember<'static> {
    let text = |text: &str| text.to_owned().into();
    let subscription = &member.subscription;
    // Deleted topics have no name, and are left out.
    let topics = member.assigned.iter().filter_map(|(topic_id, partitions)| {
        let topic = cluster.topic_by_id(*topic_id)?;
        Some(TopicPartitions {
            topic_id: *topic_id,
            topic_name: text(&topic.name),
            partitions: partitions.iter().copied().collect(),
        })
    });

    DescribedMember {
        member_id: text(id),
        rack_id: subscription.rack_id.as_deref().map(text),
        member_epoch: member.epoch,
        client_id: text(&subscription.client_id),
        client_host: text(&subscription.client_host),
        subscribed_topic_names: subscription
            .topics
            .iter()
            .map(|topic| text(topic))
            .collect(),
        assignment: Assignment {
            topic_partitions: topics.collect(),
        },
    }
}
