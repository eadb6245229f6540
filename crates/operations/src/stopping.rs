//! Whether a node may stop: what the metadata quorum and the partitions would lose without it.

use std::collections::BTreeMap;

use klamm_client::{Admin, ConfigResource, Partition, Quorum, TopicPartition};

use crate::balance::drain::needed_by_quorum;
use crate::health::Picture;
use crate::names::names;
use crate::{Error, Operation};

/// The topics whose settings one request asks for.
const TOPICS_PER_REQUEST_MAX: usize = 1000;

/// What works now, and would not while a node is down.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Harm {
    /// Why the metadata quorum needs the node.
    pub quorum: Option<String>,
    /// The partitions that have no other replica in sync.
    pub offline: Vec<TopicPartition>,
    /// The other partitions that would refuse writes with `acks=all`.
    pub unwritable: Vec<TopicPartition>,
}

/// What a partition loses with one of its in-sync replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    Leader,
    Writes,
}

impl Harm {
    /// Asks the cluster what it would lose without this node now.
    #[inline(never)]
    pub fn of_stopping(admin: &Admin, node: i32) -> Operation<'_, Self> {
        Box::pin(async move {
            let picture = Picture::take(admin).await?;
            if picture.nodes().iter().all(|known| known.id != node) {
                return Err(Error::NoSuchBroker(node));
            }
            let minimums = minimums(admin, &picture).await?;
            Ok(Self::judge(
                &picture.quorum,
                picture.partitions(),
                &minimums,
                node,
            ))
        })
    }

    fn judge<'p>(
        quorum: &Quorum,
        partitions: impl Iterator<Item = (TopicPartition, &'p Partition)>,
        minimums: &BTreeMap<String, usize>,
        node: i32,
    ) -> Self {
        let mut harm = Self {
            quorum: match quorum.leader {
                ..0 => Some("the metadata quorum has no leader".to_owned()),
                _ => needed_by_quorum(quorum, node),
            },
            ..Self::default()
        };

        for (name, partition) in partitions.filter(|(_, partition)| partition.isr.contains(&node)) {
            match loss(partition.isr.len(), minimums.get(&*name.topic)) {
                Some(Loss::Leader) => harm.offline.push(name),
                Some(Loss::Writes) => harm.unwritable.push(name),
                None => {}
            }
        }
        harm
    }

    /// Returns each reason why the node must not stop. The list is empty if it may.
    pub fn reasons(&self) -> Vec<String> {
        let mut reasons = Vec::from_iter(self.quorum.clone());
        if !self.offline.is_empty() {
            reasons.push(format!(
                "it has the only in-sync replica of {}",
                names(&self.offline)
            ));
        }
        if !self.unwritable.is_empty() {
            reasons.push(format!(
                "{} would be below min.insync.replicas",
                names(&self.unwritable)
            ));
        }
        reasons
    }
}

/// Returns what a partition with this many in-sync replicas loses with one of them.
pub(crate) fn loss(in_sync_count: usize, minimum: Option<&usize>) -> Option<Loss> {
    match in_sync_count {
        ..=1 => Some(Loss::Leader),
        count => (count <= minimum.copied().unwrap_or(1)).then_some(Loss::Writes),
    }
}

/// Returns `min.insync.replicas` of all topics whose settings can be seen.
pub(crate) async fn minimums(
    admin: &Admin,
    picture: &Picture,
) -> Result<BTreeMap<String, usize>, Error> {
    let resources: Vec<_> = picture
        .topics
        .iter()
        .map(|topic| ConfigResource::topic(&*topic.name))
        .collect();
    let mut minimums = BTreeMap::new();
    for resources in resources.chunks(TOPICS_PER_REQUEST_MAX) {
        for (topic, entries) in admin.describe_configs(resources, false).await? {
            let mut entries = entries.unwrap_or_default().into_iter();
            let entry = entries.find(|entry| entry.name == "min.insync.replicas");
            let minimum = entry.and_then(|entry| entry.value?.parse::<usize>().ok());
            minimums.extend(minimum.map(|minimum| (topic.name, minimum)));
        }
    }
    Ok(minimums)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::unknown_quorum;

    #[test]
    fn a_node_may_stop_only_if_enough_other_replicas_are_in_sync() {
        let partitions = [vec![1, 2, 3], vec![1, 2], vec![1], vec![2]].map(|isr| Partition {
            index: 0,
            leader: Some(isr[0]),
            leader_epoch: 0,
            replicas: vec![1, 2, 3],
            isr,
            offline: Vec::new(),
        });
        let name = |index| TopicPartition::new("t", index);
        let minimums = BTreeMap::from([("t".to_owned(), 2)]);
        let judge = |leader, node| {
            let named = (0..).map(name).zip(&partitions);
            Harm::judge(&unknown_quorum(leader), named, &minimums, node)
        };

        assert_eq!(judge(9, 3).reasons(), [""; 0]);
        assert_eq!(judge(9, 1).unwritable, [name(1)]);
        assert_eq!(judge(9, 1).offline, [name(2)]);
        assert_eq!(
            judge(-1, 3).reasons(),
            ["the metadata quorum has no leader"]
        );
    }
}
