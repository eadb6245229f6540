//! Tells the controller in which log directories this broker keeps its replicas (KIP-858).
//!
//! The metadata follows the disks: if it has a replica in another directory than this broker has,
//! the broker reports the right one to the controller. A replica's directory is looked up when the
//! request is sent, and only one request is in flight. The controller may still apply an abandoned
//! request after a later one. That shows in the metadata, and is corrected like any other
//! difference.
//!
//! An empty replica may replace a lost copy. Its directory is not reported while the metadata
//! counts on that copy, because the controller would take the empty replica for the copy and elect
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_layout::names::TopicPartition;
use klamm_log::LogDirs;
use klamm_metadata::partition::Partition;
use klamm_metadata::{MetadataImage, TopicIdPartition, directory_id};
use klamm_protocol::Uuid;
use klamm_protocol::messages::AssignReplicasToDirsRequest;
use klamm_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use parking_lot::Mutex;

use crate::environment::TaskThread;
use crate::replicas::Replicas;
use crate::replicas::apply_metadata::is_left_to_us;

/// Between two attempts to tell the controller of directories.
const TELL_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// Replicas whose directories the controller may not know. `None` while no task reports them.
#[derive(Default)]
pub(crate) struct DirectoryAssignments(Mutex<Option<BTreeSet<TopicIdPartition>>>);

impl DirectoryAssignments {
    /// Queues replicas. Returns true if no task reports them, so that the caller must start one.
    fn add(&self, ids: BTreeSet<TopicIdPartition>) -> bool {
        if ids.is_empty() {
            return false;
        }
        let mut waiting = self.0.lock();
        let must_begin = waiting.is_none();
        waiting.get_or_insert_default().extend(ids);
        must_begin
    }

    /// Takes the next replicas to report. After `None`, the next `add` has to start a new task.
    fn take(&self, count_max: usize) -> Option<BTreeSet<TopicIdPartition>> {
        let mut waiting = self.0.lock();
        let all = waiting.take().filter(|all| !all.is_empty())?;
        let mut all = all.into_iter();
        let taken = all.by_ref().take(count_max).collect();
        *waiting = Some(all.collect());
        Some(taken)
    }
}

/// Tells the controller where these replicas are, as far as the metadata has them elsewhere. That may be
/// because the choice was left to this broker, or because they were moved.
pub(crate) fn report<'r>(
    replicas: &Arc<Replicas>,
    image: &MetadataImage,
    ids: impl IntoIterator<Item = &'r TopicIdPartition>,
) {
    let is_elsewhere = |id: &TopicIdPartition| {
        untold_directory(image, replicas.log_dirs(), replicas.node().node_id(), *id).is_some()
    };
    let untold = ids.into_iter().copied().filter(is_elsewhere).collect();
    if !replicas.directory_assignments.add(untold) {
        return;
    }

    let replicas = replicas.clone();
    replicas
        .clone()
        .node()
        .environment()
        .spawn(TaskThread::Control, move || async move {
            let mut stopping = replicas.node().stopping();
            tokio::select! {
                biased;
                () = tell_all(&replicas) => {}
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
        });
}

/// Reports until the controller knows all directories. It never elects a replica whose directory it
/// takes for lost.
async fn tell_all(replicas: &Replicas) {
    let count_max = replicas
        .node()
        .environment()
        .bounds()
        .assignments_per_request_max;
    while let Some(ids) = replicas.directory_assignments.take(count_max) {
        let image = replicas.node().image();
        let dirs = replicas.log_dirs();
        let broker_id = replicas.node().node_id();
        let directory =
            |id: &TopicIdPartition| Some((*id, untold_directory(&image, dirs, broker_id, *id)?));
        let directories = by_directory(ids.iter().filter_map(directory));
        if !directories.is_empty() && !is_told(replicas, directories).await {
            replicas.directory_assignments.add(ids);
            tokio::time::sleep(TELL_AGAIN_AFTER).await;
        }
    }
}

async fn is_told(replicas: &Replicas, directories: Vec<DirectoryData>) -> bool {
    let broker_id = replicas.node().node_id();
    let broker_epoch = replicas.node().epoch();
    let request = AssignReplicasToDirsRequest {
        broker_id,
        broker_epoch,
        directories,
    };

    match replicas
        .controller_client()
        .ask_controller(request, replicas.node().controller_timeout())
        .await
    {
        Ok(response) if !response.error_code.is_error() => return true,
        Ok(response) => tracing::debug!(
            "the controller rejected the replicas' log directory assignments: {}",
            response.error_code
        ),
        Err(error) => tracing::debug!(
            "cannot report the replicas' log directory assignments to the controller: {error}"
        ),
    }
    false
}

/// Returns the directory of a broker's replica if the metadata has it in another one. `None` while
/// the directory is withheld, which lasts until the metadata changes.
fn untold_directory(
    image: &MetadataImage,
    dirs: &LogDirs,
    broker_id: i32,
    id: TopicIdPartition,
) -> Option<Uuid> {
    let topic = image.topics.by_id(id.topic_id)?;
    let state = topic.partition(id.partition)?;
    let known = state.directory(broker_id)?;
    // A broker whose only directory is the known one need not look the replica up.
    if matches!(&dirs.directories()[..], [only] if only.id() == Some(known)) {
        return None;
    }

    let replica = dirs.get(&TopicPartition::new(&*topic.name, id.partition))?;
    // Folders are found by name, so this one may belong to another topic of the same name.
    let is_of_topic = replica
        .topic_id
        .is_none_or(|topic_id| topic_id == id.topic_id);
    let actual = replica
        .directory
        .id()
        .filter(|actual| is_of_topic && *actual != known)?;

    let is_empty = replica.log.log_end_offset() == 0;
    if is_empty && counts_on_lost_copy(state, broker_id, |directory| is_lost(dirs, directory)) {
        // This usually ends by itself. Only the controller knows whether the election waits, and it reports that.
        tracing::debug!(
            "{}-{}: the empty replica that replaces a lost one is not reported until another replica leads",
            topic.name,
            id.partition,
        );
        return None;
    }
    Some(actual)
}

/// Whether committed records may be only in a copy of this broker's that is gone, as the metadata sees it. An
/// empty replica in its place must not pass for it: as the leader it would have all others cut their logs.
/// If there are no other replicas, it can do no harm.
fn counts_on_lost_copy(state: &Partition, broker_id: i32, is_lost: impl Fn(Uuid) -> bool) -> bool {
    let may_be_elected = [&state.elr, &state.last_known_elr]
        .iter()
        .any(|ids| ids.contains(&broker_id));
    state.replicas.len() > 1
        && state.directory(broker_id).is_some_and(is_lost)
        && (state.isr.contains(&broker_id) || may_be_elected && !state.has_leader())
}

/// Whether the metadata's directory for a replica is no longer one of this broker's.
pub(super) fn is_lost(dirs: &LogDirs, directory: Uuid) -> bool {
    directory == directory_id::LOST
        || !directory_id::is_reserved(directory) && is_left_to_us(dirs, directory)
}

fn by_directory(ids: impl Iterator<Item = (TopicIdPartition, Uuid)>) -> Vec<DirectoryData> {
    let mut directories: BTreeMap<Uuid, BTreeMap<Uuid, Vec<PartitionData>>> = BTreeMap::new();
    for (id, directory) in ids {
        let partition = PartitionData {
            partition_index: id.partition,
        };
        directories
            .entry(directory)
            .or_default()
            .entry(id.topic_id)
            .or_default()
            .push(partition);
    }

    let directories = directories.into_iter().map(|(id, topics)| {
        let topics = topics.into_iter().map(|(topic_id, partitions)| TopicData {
            topic_id,
            partitions,
        });
        DirectoryData {
            id,
            topics: topics.collect(),
        }
    });
    directories.collect()
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use klamm_log::LogConfig;
    use klamm_metadata::{MetadataRecord, Provenance};
    use klamm_protocol::messages::partition_record::PartitionRecord;
    use klamm_protocol::messages::topic_record::TopicRecord;

    use super::*;
    use crate::replicas::partition::tests::environment;

    const ID: TopicIdPartition = TopicIdPartition {
        topic_id: Uuid([5; 16]),
        partition: 0,
    };

    fn image(directory: Uuid) -> MetadataImage {
        let topic = TopicRecord {
            name: "t".into(),
            topic_id: ID.topic_id,
        };
        let state = PartitionRecord {
            topic_id: ID.topic_id,
            partition_id: ID.partition,
            replicas: vec![1],
            directories: vec![directory],
            ..PartitionRecord::default()
        };
        let records = [
            MetadataRecord::Topic(topic),
            MetadataRecord::Partition(state),
        ];
        MetadataImage::default()
            .apply(&records, Provenance::default())
            .unwrap()
            .0
    }

    #[test]
    fn what_is_told_is_where_the_replica_is_now() {
        let paths = ["/a", "/b"].map(PathBuf::from);
        let dirs = LogDirs::open(environment().disk, &paths, 10).unwrap();
        let mut ids = 1000..;
        dirs.directories()
            .format("cluster", 1, || Uuid::from_u128(ids.next().unwrap()))
            .unwrap();
        let [a, b] = [0, 1].map(|index| dirs.directories()[index].id().unwrap());
        let told = |known: Uuid, broker_id| untold_directory(&image(known), &dirs, broker_id, ID);
        assert_eq!(
            told(directory_id::UNASSIGNED, 1),
            None,
            "it is not here yet"
        );
        let name = TopicPartition::new("t", 0);
        dirs.create(
            &name,
            Some(ID.topic_id),
            Some(a),
            Arc::new(LogConfig::default()),
            0,
        )
        .unwrap();
        assert_eq!(
            [told(directory_id::UNASSIGNED, 1), told(a, 1)],
            [Some(a), None]
        );
        dirs.moves().start_move(&name, b, 0).unwrap();
        let moving = dirs.moves().move_of(&name).unwrap();
        assert_eq!(told(a, 1), None, "it is still where it was");
        while !dirs
            .moves()
            .copy_step(&moving, 1000, 0)
            .unwrap()
            .is_caught_up
        {}
        dirs.moves().finish_move(&moving, 0).unwrap();
        assert_eq!([told(a, 1), told(b, 1)], [Some(b), None]);
        assert_eq!(told(a, 2), None, "the metadata has it on another broker");
        let gone = Uuid::from_u128(8 << 64);
        assert!(
            [gone, directory_id::LOST]
                .iter()
                .all(|&directory| is_lost(&dirs, directory))
        );
        assert!(
            [a, directory_id::UNASSIGNED]
                .iter()
                .all(|&directory| !is_lost(&dirs, directory))
        );
    }

    #[test]
    fn one_teller_takes_all_that_wait_and_what_comes_meanwhile() {
        let untold = DirectoryAssignments::default();
        let ids = |partitions: &[i32]| -> BTreeSet<_> {
            partitions
                .iter()
                .map(|&partition| TopicIdPartition { partition, ..ID })
                .collect()
        };
        assert!(!untold.add(ids(&[])));
        assert!(untold.add(ids(&[1, 2])));
        assert_eq!(untold.take(10), Some(ids(&[1, 2])));
        assert!(!untold.add(ids(&[2])), "it was moved while it was told");
        assert_eq!([untold.take(10), untold.take(10)], [Some(ids(&[2])), None]);
        assert!(untold.add(ids(&[3])), "the teller has gone");
    }

    #[test]
    fn an_empty_replica_does_not_pass_for_a_lost_copy_that_counts() {
        let lost = Uuid::from_u128(8 << 64);
        let state = |isr: &[i32], elr: &[i32], leader| Partition {
            replicas: [1, 2].into(),
            directories: [lost, lost].into(),
            isr: isr.into(),
            elr: elr.into(),
            leader,
            ..Default::default()
        };
        let counts = |state: &_| counts_on_lost_copy(state, 1, |directory| directory == lost);
        assert!(counts(&state(&[1], &[], -1)), "only this broker had all");
        assert!(counts(&state(&[], &[1], -1)), "it was eligible");
        assert!(
            !counts(&state(&[2], &[1], 2)),
            "another leads: it is copied anew"
        );
        assert!(!counts(&state(&[2], &[], 2)));
        let known = Partition {
            last_known_elr: [1].into(),
            ..state(&[], &[], -1)
        };
        assert!(counts(&known), "it led last");
        let alone = Partition {
            replicas: [1].into(),
            ..state(&[1], &[], -1)
        };
        assert!(!counts(&alone), "nobody else has a copy");
        assert!(
            !counts_on_lost_copy(&state(&[1], &[], -1), 1, |_| false),
            "it is where it was"
        );
    }
}
