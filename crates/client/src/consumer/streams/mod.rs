//! Streams groups (KIP-1071): the coordinator assigns tasks, and the member decides what to read.
//!
//! A [`StreamsMember`] heartbeats in the background. Its owner asks it for news, assigns the
//! partitions of its tasks to a [`Consumer`] by hand, and commits in the member's name.

mod heartbeat;
mod membership;
mod profile;

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_protocol::Uuid;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use self::membership::Membership;
pub use self::membership::{StreamsNews, StreamsStatus};
pub use self::profile::{StreamsEndpoint, StreamsProfile};
use super::{Consumer, GroupMetadata, StartAt, commit};
use crate::clock::now_ms;
use crate::cluster::Cluster;
use crate::group::offsets::{Commit, Committer, OffsetsError};
use crate::group::origin::Origin;
use crate::group::topic_ids::TopicIds;
use crate::{AdminError, GroupOffset, Refusal, StreamsTask, StreamsTasks, TopicPartition};

/// A member of a streams group. Dropping it ends its heartbeats without leaving the group.
pub struct StreamsMember {
    link: Arc<Link>,
    heartbeats: JoinHandle<()>,
}

/// The state that a member's owner and its heartbeat task share.
struct Link {
    cluster: Arc<Cluster>,
    profile: StreamsProfile,
    membership: Mutex<Membership>,
    /// The next heartbeat is due at once.
    wake: Notify,
    news: Notify,
}

impl StreamsMember {
    /// Joins the group over the consumer's connections. Heartbeats run on the current tokio runtime.
    pub fn join(consumer: &Consumer, profile: StreamsProfile) -> Self {
        let link = Arc::new(Link {
            cluster: Arc::clone(&consumer.shared.cluster),
            membership: Mutex::new(Membership::new(profile.task_offsets.clone(), now_ms())),
            profile,
            wake: Notify::new(),
            news: Notify::new(),
        });
        Self {
            heartbeats: tokio::spawn(heartbeat::run(Arc::clone(&link))),
            link,
        }
    }

    /// Returns the next piece of news. A member that is not polled within its rebalance timeout leaves.
    pub fn poll(&self) -> Option<StreamsNews> {
        self.link.membership.lock().poll(now_ms())
    }

    /// Waits until there may be news.
    pub async fn changed(&self) {
        self.link.news.notified().await;
    }

    /// Tells the coordinator that the owner has given up all tasks but these.
    pub fn acknowledge(&self, tasks: &StreamsTasks) {
        self.link.membership.lock().acknowledge(tasks);
        self.link.wake.notify_one();
    }

    /// Gives up the membership, as after a commit that failed. [`StreamsNews::Fenced`] follows.
    pub fn resign(&self) {
        self.link.membership.lock().fence();
        self.link.wake.notify_one();
    }

    /// Joins again after [`StreamsNews::Fenced`], once the owner has discarded its uncommitted work.
    pub fn rejoin(&self) {
        self.link.membership.lock().rejoin();
        self.link.wake.notify_one();
    }

    /// Replaces [`StreamsProfile::task_offsets`].
    pub fn set_task_offsets(&self, offsets: BTreeMap<StreamsTask, i64>) {
        self.link.membership.lock().task_offsets = offsets;
    }

    /// Tells the coordinator where the changelogs of the copies in the task offsets end, as sums for each task.
    pub fn set_task_end_offsets(&self, offsets: BTreeMap<StreamsTask, i64>) {
        self.link.membership.lock().task_end_offsets = Some(offsets);
    }

    /// Adds a client tag. The coordinator hears of it when the member joins again, or after
    /// [`StreamsMember::announce_tags`].
    pub fn add_tag(&self, key: &str, value: &str) {
        self.link
            .membership
            .lock()
            .added_tags
            .insert(key.to_owned(), value.to_owned());
    }

    /// Tells the coordinator of the member's tags at once, which starts a rebalance if they have changed.
    pub fn announce_tags(&self) {
        self.link.membership.lock().announces_tags = true;
        self.link.wake.notify_one();
    }

    /// Returns the identity to commit offsets with; `None` while the member is not in the group.
    pub fn group_metadata(&self) -> Option<GroupMetadata> {
        let profile = &self.link.profile;
        Some(GroupMetadata {
            group_id: profile.group_id.clone(),
            generation: self.link.membership.lock().commit_epoch()?,
            member_id: profile.member_id.clone(),
            instance_id: profile.instance_id.clone(),
            origin: Origin::default(),
        })
    }

    /// Leaves the group; a static member keeps its tasks until its session ends. With
    /// `shuts_down_application`, all other members are told to stop.
    pub async fn leave(mut self, shuts_down_application: bool) {
        self.link.membership.lock().leaving = Some(shuts_down_application);
        self.link.wake.notify_one();
        // A task that has ended already has no membership to give up.
        let _ = (&mut self.heartbeats).await;
    }
}

impl Drop for StreamsMember {
    fn drop(&mut self) {
        self.heartbeats.abort();
    }
}

impl Consumer {
    /// Adds a partition to an assignment made by hand; the others keep their positions.
    pub fn assign_also(&self, partition: TopicPartition, start: StartAt) {
        self.shared.state.lock().positions.start(partition, start);
        self.shared.wake.notify_one();
    }

    /// Adds a partition at a committed offset. Its leader epoch keeps the consumer from asking a former leader,
    /// for which the offset may be out of range (KIP-320).
    pub fn assign_committed(&self, partition: &TopicPartition, committed: &GroupOffset) {
        self.shared
            .state
            .lock()
            .positions
            .resume(partition, committed);
        self.shared.wake.notify_one();
    }

    /// Returns the leader epoch to commit with an offset; `None` unless it is the partition's position.
    pub fn leader_epoch_before(&self, partition: &TopicPartition, offset: i64) -> Option<i32> {
        self.shared
            .state
            .lock()
            .positions
            .epoch_before(partition, offset)
    }

    /// Returns the id under which the consumer knows a topic now, without asking a broker.
    pub fn known_topic_id(&self, topic: &str) -> Option<Uuid> {
        self.shared
            .cluster
            .metadata()
            .topic(topic)
            .map(|topic| topic.id)
    }

    /// Removes a partition from an assignment made by hand, with the records fetched ahead for it.
    pub fn unassign(&self, partition: &TopicPartition) {
        self.shared.state.lock().positions.remove(partition);
        self.shared.wake.notify_one();
    }

    /// Commits offsets in the name of a [`StreamsMember`].
    pub async fn commit_as(
        &self,
        member: &GroupMetadata,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
    ) -> Result<(), AdminError> {
        self.commit_by_id_as(member, offsets, &TopicIds::new())
            .await
            .map(drop)
    }

    /// Commits offsets that were read from these topics in the name of a [`StreamsMember`]. Returns
    /// the partitions that are not committed since their topics were created again, with the new
    /// ids.
    #[doc(hidden)]
    pub async fn commit_by_id_as(
        &self,
        member: &GroupMetadata,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
        read_from: &TopicIds,
    ) -> Result<TopicIds, AdminError> {
        let group_id = &member.group_id;
        let committer = Committer::of(member);
        let cluster = &self.shared.cluster;

        let committed = cluster.retrying(
            cluster.api_deadline(),
            OffsetsError::is_retriable,
            || async {
                let answers =
                    commit::attempt(cluster, group_id, &committer, Commit { offsets, read_from })
                        .await?;
                // An attempt can succeed with refused partitions. Here the first refusal fails it, and a retriable
                // one repeats the whole commit.
                answers
                    .codes
                    .iter()
                    .try_for_each(|(_, code)| code.check())
                    .map_err(OffsetsError::Refused)?;
                Ok(answers.replaced)
            },
        );

        committed.await.map_err(|error| match error {
            OffsetsError::Request(error) => error.into(),
            OffsetsError::Refused(code) => AdminError::Refused {
                what: format!("offsets of group `{group_id}`"),
                refusal: Refusal {
                    code,
                    message: None,
                },
            },
        })
    }
}
