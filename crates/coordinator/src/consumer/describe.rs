//! A consumer group as ConsumerGroupDescribe and ListGroups show it.

use klamm_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use klamm_protocol::messages::list_groups_response::ListedGroup;

use super::conversion;
use super::group::ConsumerGroup;
use super::member::Member;
use crate::assignor::Partitions;
use crate::cluster::ClusterView;
use crate::record::CoordinatorRecord;
use crate::settings::ConsumerGroupSettings;

impl ConsumerGroup {
    pub(crate) fn describe(
        &self,
        settings: &ConsumerGroupSettings,
        cluster: &ClusterView,
    ) -> DescribedGroup<'static> {
        let assignor = self.state.subscriptions.preferred_assignor(settings);
        DescribedGroup {
            group_id: self.id.to_string().into(),
            group_state: self.state().name().into(),
            group_epoch: self.state.epoch,
            assignment_epoch: self.state.assignment_epoch,
            assignor_name: assignor.name().into(),
            members: self
                .state
                .members
                .values()
                .map(|member| self.describe_member(member, cluster))
                .collect(),
            ..DescribedGroup::default()
        }
    }

    fn describe_member(&self, member: &Member, cluster: &ClusterView) -> DescribedMember<'static> {
        let text = |text: &str| text.to_owned().into();
        let subscription = &member.subscription;
        DescribedMember {
            member_id: text(&member.id),
            instance_id: subscription.instance_id.as_deref().map(text),
            rack_id: subscription.rack_id.as_deref().map(text),
            member_epoch: member.epoch,
            client_id: text(&subscription.client_id),
            client_host: text(&subscription.client_host),
            subscribed_topic_names: subscription
                .topics
                .iter()
                .map(|topic| text(topic))
                .collect(),
            subscribed_topic_regex: Some(text(&subscription.regex)),
            assignment: assignment(&member.held_partitions(), cluster),
            target_assignment: assignment(&self.state.target(&member.id), cluster),
            member_type: i8::from(!member.is_classic()),
        }
    }

    pub(crate) fn list(&self) -> ListedGroup<'static> {
        ListedGroup {
            group_id: self.id.to_string().into(),
            protocol_type: "consumer".into(),
            group_state: self.state().name().into(),
            group_type: "consumer".into(),
        }
    }

    /// The records that delete the group.
    pub(crate) fn tombstones(&self) -> Vec<CoordinatorRecord<'static>> {
        conversion::tombstones(&self.id, &self.state)
    }
}

/// Deleted topics have no name, and are left out.
fn assignment(partitions: &Partitions, cluster: &ClusterView) -> Assignment<'static> {
    let topics = partitions.iter().filter_map(|(id, indexes)| {
        let topic = cluster.topic_by_id(*id)?;
        Some(TopicPartitions {
            topic_id: *id,
            topic_name: topic.name.to_string().into(),
            partitions: indexes.iter().copied().collect(),
        })
    });
    Assignment {
        topic_partitions: topics.collect(),
    }
}
