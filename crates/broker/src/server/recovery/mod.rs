//! Makes a metadata quorum again from the best surviving copy of its log, on a controller that is stopped.
//!
//! The controller gets the usable part of that copy, and behind it the records of a new epoch. Offsets go on as they
//! were, so other nodes follow as after any election. One that has more committed records stops, and keeps its copy.
//!
//! The new epoch lies far above all known ones, which fences the old voters: no node that has seen it follows them.
//! In a dynamic quorum this controller is also the only voter from then on.

mod copy;

use std::collections::BTreeSet;
use std::path::PathBuf;

use klamm_config::NodeConfig;
use klamm_log::disk;
use klamm_log::{DirsError, LogDirectory, LogDirs, StorageError};
use klamm_metadata::log_batch::{encode_control_batch, encode_metadata_batch};
use klamm_metadata::{ControlRecord, MetadataRecord};
use klamm_protocol::messages::leader_change_message::{LeaderChangeMessage, Voter};
use klamm_protocol::messages::{AbortTransactionRecord, KRaftVersionRecord, ProducerIdsRecord};
use klamm_protocol::{EncodeError, Uuid};
use klamm_quorum::{ElectionState, OffsetAndEpoch, VoterSet};

use self::copy::{MetadataCopy, choose};
use crate::controller::stored::{Contents, Ledger, LedgerFile, keep_aside};
use crate::controller::{DriverError, MetadataLogError, QUORUM_STATE_FILE, metadata_name};
use crate::environment::Environment;
use crate::limits::{RECOVERY_BATCH_RECORDS, RECOVERY_EPOCH_STEP, RECOVERY_PRODUCER_ID_STEP};
use crate::server::metadata_start::local_voter;
use crate::server::storage::open_files_max;

/// The plan or the result of a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovery {
    /// The node's own copy, and then those that were named.
    pub copies: Vec<CopySummary>,
    /// The index of the copy that the quorum goes on with.
    pub chosen: usize,
    /// How many offsets at its end are taken from the intact parts of damaged copies.
    pub joined_offsets: i64,
    /// The offset that some copy has reached, if the chosen one ends before it.
    pub former_end_offset: Option<i64>,
    /// Whether the node's own copy has another history, which is given up.
    pub gives_up_own: bool,
    /// The nodes of the chosen metadata whose copies were not compared.
    pub unseen_nodes: Vec<i32>,
    /// The quorum's new epoch.
    pub epoch: i32,
    /// Whether the voters are those of `controller.quorum.voters`.
    pub is_static: bool,
    /// The voters from now on.
    pub voters: Vec<i32>,
    /// The nodes that lose their votes.
    pub removed_voters: Vec<i32>,
    /// The location of the node's former files, once the recovery has been carried out.
    pub kept: Option<PathBuf>,
}

/// The usable part of one copy of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopySummary {
    /// Its folder.
    pub path: PathBuf,
    /// Its node. `None` without a `meta.properties` beside the folder, so that its cluster is not known either.
    pub node_id: Option<i32>,
    /// The epoch of its last record.
    pub epoch: i32,
    /// The offset behind its last record.
    pub end_offset: i64,
    /// The time of its last record.
    pub last_timestamp_ms: Option<i64>,
    /// How many topics it has.
    pub topic_count: usize,
    /// The first thing that is wrong with its files.
    pub damage: Option<String>,
}

/// Why the quorum is not recovered.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// Only a controller can lead.
    #[error(
        "node {0} is not a controller; use a controller's configuration, and specify this node's directory with --from"
    )]
    NoController(i32),
    /// The metadata directory has no identity.
    #[error("{} is not formatted; run `klamm format` with the cluster's id first", .0.display())]
    Unformatted(PathBuf),
    /// The metadata directory is another node's.
    #[error("{} belongs to node {found}, but node.id is {expected}", path.display())]
    OtherNode {
        /// The directory.
        path: PathBuf,
        /// The node in its `meta.properties`.
        found: i32,
        /// The node of the settings.
        expected: i32,
    },
    /// A named copy is another cluster's.
    #[error("{} belongs to cluster {found}, but this node belongs to cluster {expected}", path.display())]
    OtherCluster {
        /// The copy.
        path: PathBuf,
        /// Its cluster.
        found: String,
        /// This node's cluster.
        expected: String,
    },
    /// A named folder has no copy.
    #[error("{} has no metadata log; specify a node's metadata.log.dir, or its \
        __cluster_metadata-0 directory", .0.display())]
    Blank(PathBuf),
    /// No copy has the cluster's first records.
    #[error(
        "no copy has usable metadata; specify the directories of other controllers or brokers with --from"
    )]
    NoCopy,
    /// Two named copies are not of one history.
    #[error(
        "{} and {} have different histories, for example because a controller was reformatted; specify only copies \
         of the history that you want to keep",
        one.display(),
        other.display()
    )]
    Histories {
        /// The copy with the latest records.
        one: PathBuf,
        /// A copy that contradicts it.
        other: PathBuf,
    },
    /// The metadata has static voters, and the settings do not make this node one.
    #[error("the quorum has static voters, so controller.quorum.voters must include node {0}")]
    NoStaticVoter(i32),
    /// The directory cannot be used, as while its node runs.
    #[error(transparent)]
    Dirs(#[from] DirsError),
    /// The directory cannot be written.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A copy cannot be read, or the new one cannot be written.
    #[error(transparent)]
    Metadata(#[from] DriverError),
}

impl From<MetadataLogError> for RecoveryError {
    fn from(error: MetadataLogError) -> Self {
        Self::Metadata(error.into())
    }
}

/// Plans the recovery of the quorum on a stopped controller, from its own copy and those in `from`. With `execute`, it
/// also carries the plan out. The folders in `from` are only read.
///
/// # Errors
/// Fails if the node or a copy is unusable. A recovery that fails half-way can be repeated.
pub fn recover_quorum(
    environment: &Environment,
    node: &NodeConfig,
    from: &[PathBuf],
    execute: bool,
) -> Result<Recovery, RecoveryError> {
    let disk = &*environment.disk;
    let dirs = open(environment, node)?;
    // Only the metadata directory is open.
    let directory = &dirs.directories()[0];
    let cluster_id = own_cluster(directory, node)?;

    let mut copies = vec![MetadataCopy::read(disk, directory.path(), &cluster_id)?];
    for path in from {
        let copy = MetadataCopy::read(disk, path, &cluster_id)?;
        // An empty copy with a `meta.properties` is a node that has lost its metadata. Without one, the path is wrong.
        if copy.survey.is_blank() && copy.node_id().is_none() {
            return Err(RecoveryError::Blank(path.clone()));
        }
        copies.push(copy);
    }

    // The best copy has the latest epoch, and then the longest log. It ends at its first damage, so it is continued
    // with the intact batches of the others, and of the folders that repairs have kept aside.
    let chosen = choose(&copies)?;
    let folders: Vec<PathBuf> = copies.iter().flat_map(|copy| copy.folders(disk)).collect();
    let joined_offsets = copies[chosen].complete(disk, &folders)?;

    let mut recovery = plan(node, &copies, chosen, joined_offsets)?;
    if execute {
        let target = Target {
            environment,
            node,
            dirs: &dirs,
            directory,
            cluster_id: &cluster_id,
        };
        recovery.kept = target.write(copies.swap_remove(recovery.chosen), &recovery)?;
    }
    Ok(recovery)
}

/// Locks the metadata directory, so that the node neither runs nor starts meanwhile.
fn open(environment: &Environment, node: &NodeConfig) -> Result<LogDirs, RecoveryError> {
    if !node.roles.controller {
        return Err(RecoveryError::NoController(node.node_id));
    }

    let disk = &environment.disk;
    let path = &node.metadata_log_dir;
    // Opening would create it.
    if disk.metadata(path).is_err() {
        return Err(RecoveryError::Unformatted(path.clone()));
    }
    let paths = std::slice::from_ref(path);
    Ok(LogDirs::open(disk.clone(), paths, open_files_max(&**disk))?)
}

fn own_cluster(directory: &LogDirectory, node: &NodeConfig) -> Result<String, RecoveryError> {
    let path = directory.path().to_owned();
    match directory.meta() {
        None => Err(RecoveryError::Unformatted(path)),
        Some(meta) if meta.node_id != node.node_id => Err(RecoveryError::OtherNode {
            path,
            found: meta.node_id,
            expected: node.node_id,
        }),
        Some(meta) => Ok(meta.cluster_id),
    }
}

/// Decides the new epoch and voters. The first of `copies` is the node's own.
fn plan(
    node: &NodeConfig,
    copies: &[MetadataCopy],
    chosen: usize,
    joined_offsets: i64,
) -> Result<Recovery, RecoveryError> {
    let best = &copies[chosen];
    // The own copy can be ahead of the chosen one only if it was passed over, as one of another history is.
    let gives_up_own = copies[0].contradicts(best) || copies[0].survey.end > best.survey.end;

    let is_static = best.quorum.kraft_version == 0;
    let configured: BTreeSet<i32> = node.voters.iter().map(|voter| voter.id).collect();
    let (voters, former_voters) = if is_static {
        (configured.clone(), configured)
    } else {
        let stored = best.quorum.voters.as_ref().map(VoterSet::from_record);
        let former = stored.unwrap_or_default().ids().collect();
        (BTreeSet::from([node.node_id]), former)
    };
    let rank = voters.iter().position(|id| *id == node.node_id);
    let rank = rank.ok_or(RecoveryError::NoStaticVoter(node.node_id))?;

    // The new epoch is the next multiple of the step that is more than a whole step above all known ones. Each static
    // voter adds its rank: they are recovered one by one, and no two may write records in the same epoch.
    let epoch_max = copies.iter().map(|copy| copy.epoch_max).max().unwrap_or(0);
    let epoch = (epoch_max / RECOVERY_EPOCH_STEP + 2).saturating_mul(RECOVERY_EPOCH_STEP);

    let brokers = best
        .loader
        .image()
        .cluster
        .brokers()
        .map(|broker| broker.id);
    let mut unseen: BTreeSet<i32> = brokers.chain(former_voters.iter().copied()).collect();
    unseen.retain(|id| copies.iter().all(|copy| copy.node_id() != Some(*id)));

    // The end of a history that is given up says nothing about the records that the chosen one lacks.
    let compared = &copies[usize::from(gives_up_own)..];
    let former_end_offset = compared.iter().map(|copy| copy.former_end_offset).max();
    Ok(Recovery {
        copies: copies.iter().map(MetadataCopy::summary).collect(),
        chosen,
        joined_offsets,
        former_end_offset: former_end_offset.filter(|offset| *offset > best.survey.end.offset),
        gives_up_own,
        unseen_nodes: unseen.into_iter().collect(),
        epoch: epoch.saturating_add(rank as i32),
        is_static,
        removed_voters: former_voters.difference(&voters).copied().collect(),
        voters: voters.into_iter().collect(),
        kept: None,
    })
}

/// The metadata directory of the controller that is recovered.
struct Target<'t> {
    environment: &'t Environment,
    node: &'t NodeConfig,
    dirs: &'t LogDirs,
    directory: &'t LogDirectory,
    cluster_id: &'t str,
}

impl Target<'_> {
    /// Replaces the node's metadata log and `quorum-state`. Returns where the former files are kept.
    fn write(
        &self,
        best: MetadataCopy,
        recovery: &Recovery,
    ) -> Result<Option<PathBuf>, RecoveryError> {
        let disk = &self.environment.disk;
        let log_dir = self.directory.path();
        let dir = log_dir.join(metadata_name().to_string());
        let kraft_version = best.quorum.kraft_version;
        let committed_offset = best.committed_offset;
        let contents = self
            .with_new_epoch(best, recovery)
            .map_err(DriverError::from)?;

        // The ledger is a file beside the log that says how far the log has reached. Without an end it means that
        // records are lost, so a node that starts after a failure here does not lead with half of the files.
        let unfinished = Ledger {
            end: None,
            voter_count: recovery.voters.len(),
            election: ElectionState {
                epoch: recovery.epoch,
                ..ElectionState::default()
            },
            ..Ledger::new(self.cluster_id, self.directory_id())
        };
        LedgerFile::new(
            disk.clone(),
            log_dir,
            unfinished.clone(),
            /* is_short */ true,
        )
        .replace()?;

        let unique = self.environment.random.next_u128();
        let kept = keep_aside(
            &**disk,
            &dir,
            unique,
            "klamm quorum recover has replaced this metadata log",
        )?;
        // The old log's entries in the directory's checkpoints would not fit the new one.
        self.dirs
            .checkpointer()
            .forget_separate(self.directory, &metadata_name())?;
        contents.replace(&**disk, &dir)?;

        let path = dir.join(QUORUM_STATE_FILE);
        let text = unfinished.election.to_json(kraft_version, &recovery.voters);
        disk::replace_file(&**disk, &path, text.as_bytes(), /* sync */ true)
            .map_err(|source| MetadataLogError::File { path, source })?;

        let finished = Ledger {
            end: Some(OffsetAndEpoch {
                offset: contents.offsets.end,
                epoch: recovery.epoch,
            }),
            committed_offset,
            ..unfinished
        };
        LedgerFile::new(disk.clone(), log_dir, finished, /* is_short */ false).replace()?;
        Ok(kept)
    }

    fn directory_id(&self) -> Uuid {
        self.directory.id().unwrap_or(Uuid::ZERO)
    }

    /// Returns a copy's files with the batches of the new epoch behind them.
    fn with_new_epoch(
        &self,
        best: MetadataCopy,
        recovery: &Recovery,
    ) -> Result<Contents, EncodeError> {
        let epoch = recovery.epoch;
        let now_ms = self.environment.clock.now_ms();
        let version = best.loader.image().metadata_version();
        let control = self.first_records(&best, recovery);
        let changes = skipped_numbers(&best);

        let mut contents = best.contents;
        let end = &mut contents.offsets.end;
        contents
            .batches
            .extend(encode_control_batch(*end, epoch, now_ms, &control)?);
        *end += control.len() as i64;
        for records in changes.chunks(RECOVERY_BATCH_RECORDS) {
            contents.batches.extend(encode_metadata_batch(
                *end, epoch, now_ms, records, version,
            )?);
            *end += records.len() as i64;
        }
        Ok(contents)
    }

    fn first_records(&self, best: &MetadataCopy, recovery: &Recovery) -> Vec<ControlRecord> {
        let voter = |voter_id: &i32| Voter {
            voter_id: *voter_id,
            ..Voter::default()
        };
        let mut records = vec![ControlRecord::LeaderChange(LeaderChangeMessage {
            version: 0,
            leader_id: self.node.node_id,
            voters: recovery.voters.iter().map(voter).collect(),
            granting_voters: vec![voter(&self.node.node_id)],
        })];

        if !recovery.is_static {
            let ports = Default::default();
            let local = local_voter(self.environment, self.node, &ports, self.directory_id());
            records.push(ControlRecord::KRaftVersion(KRaftVersionRecord {
                version: 0,
                kraft_version: best.quorum.kraft_version,
            }));
            records.push(ControlRecord::Voters(VoterSet::new([local]).to_record()));
        }
        records
    }
}

/// Returns the records that pass over the leader epochs and producer ids which lost records may have given out. The
/// partitions' logs still have them: a second use would hide where replicas diverge, and drop records as duplicates.
fn skipped_numbers(best: &MetadataCopy) -> Vec<MetadataRecord<'static>> {
    let image = best.loader.image();
    let mut records = Vec::new();
    if best.loader.in_transaction() {
        records.push(MetadataRecord::AbortTransaction(
            AbortTransactionRecord::default(),
        ));
    }

    records.push(MetadataRecord::ProducerIds(ProducerIdsRecord {
        broker_id: -1,
        broker_epoch: -1,
        next_producer_id: image.next_producer_id.unwrap_or(0) + RECOVERY_PRODUCER_ID_STEP,
    }));
    for topic in image.topics.iter() {
        for (index, partition) in topic.partitions() {
            let mut record = partition.to_record(topic.id, index, image.metadata_version());
            record.leader_epoch = record.leader_epoch.saturating_add(RECOVERY_EPOCH_STEP);
            record.partition_epoch = record.partition_epoch.saturating_add(RECOVERY_EPOCH_STEP);
            // A dropped replica may have rejoined the ISR in the metadata that is lost.
            record.klamm_dropped_replicas.clear();
            records.push(MetadataRecord::Partition(record));
        }
    }
    records
}
