//! The topics and groups that clients use, and that checks and planted bugs know.

use klamm_client::TopicPartition;

/// The topics that live as long as the run. Nobody deletes them, so everything in them can be checked.
pub(crate) const TOPICS: [&str; 2] = ["topic-a", "topic-b"];
/// How many partitions each of them has.
pub(crate) const PARTITIONS: i32 = 2;
/// The topic that transactional producers write.
pub(crate) const INPUT: &str = TOPICS[0];
/// The topic that copiers and the Streams application write.
pub(crate) const OUTPUT: &str = TOPICS[1];
/// The group with members of both protocols. Its epochs are not checked, since they start again when
/// it changes its protocol while it is empty.
pub(crate) const MIGRATING_GROUP: &str = "migrating";
/// The topic that allows unclean elections.
pub(crate) const UNCLEAN_TOPIC: &str = "unclean";
/// The replicated topic of the steady clients.
pub(crate) const PLAIN_TOPIC: &str = "plain";
/// The changelog of the Streams application's store.
pub(crate) const CHANGELOG: &str = "tallies-tallies-changelog";

/// The partitions of the topics that live as long as the run.
pub(crate) fn partitions() -> Vec<TopicPartition> {
    let of = |topic| (0..PARTITIONS).map(move |index| TopicPartition::new(topic, index));
    TOPICS.iter().flat_map(of).collect()
}

/// A part of the keys of all the relay's objects.
pub(crate) const RELAY_FOLDER: &str = "/klamm-relay/";
