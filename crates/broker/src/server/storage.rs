//! The log directories at a start: whose they are, whether they belong together, and the logs in them.
//!
//! A start must never overlook existing data and begin again on top of it. So a directory is
//! formatted only if it has no partition, and a cluster is begun only if no directory belongs to
//! one. If one does, the metadata log must be present or come from the other controllers.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_config::{BrokerConfig, Layers, NodeConfig};
use klamm_layout::names::{FileKind, FolderKind, parse_file_name, parse_folder_name};
use klamm_log::disk::Disk;
use klamm_log::{DirsError, LoadReport, Loading, LogConfig, LogDirectory, LogDirs, StorageError};
use klamm_metadata::configs::ConfigResource;
use klamm_metadata::log_batch::{BatchContents, LogBatch};
use klamm_metadata::snapshot::SnapshotId;
use klamm_metadata::{MetadataDelta, MetadataImage, is_about_partition};
use klamm_protocol::Uuid;
use parking_lot::Mutex;

use crate::condition::reserve::ReserveDisk;
use crate::controller::config_rules::values;
use crate::controller::{MetadataLog, metadata_name};
use crate::environment::{Environment, random_uuid};
use crate::limits::{LOAD_THREADS_MAX, OPEN_FILES_MAX};
use crate::replicas::partition::PartitionSettings;
use crate::server::metadata_repair::MetadataLogOpener;
use crate::server::progress::StartProgress;
use crate::server::self_formatting::FormatObstacle;
use crate::server::{StartError, metadata_start};

/// Why this node may not start on its log directories.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// The directory belongs to another node.
    #[error("log directory {} belongs to node {found}, but node.id is {expected}", path.display())]
    OtherNode {
        /// The directory.
        path: PathBuf,
        /// The node in its `meta.properties`.
        found: i32,
        /// The node of the settings.
        expected: i32,
    },
    /// A directory belongs to a cluster, whose metadata is not there.
    #[error("log directory {} belongs to a cluster, but the metadata directory {} has no meta.properties", path.display(), metadata_dir.display())]
    MetadataMissing {
        /// A directory that is formatted.
        path: PathBuf,
        /// The directory that should contain the metadata log.
        metadata_dir: PathBuf,
    },
    /// The metadata log is in a directory that is not the metadata directory.
    #[error("log directory {} has the metadata log, but metadata.log.dir is {}", path.display(), metadata_dir.display())]
    MetadataElsewhere {
        /// The directory that has it.
        path: PathBuf,
        /// The directory that should have it.
        metadata_dir: PathBuf,
    },
    /// A directory without `meta.properties` is not empty.
    #[error("log directory {} has no meta.properties, but is not empty: it has {folder}", path.display())]
    NotFormatted {
        /// The directory.
        path: PathBuf,
        /// A folder in it.
        folder: String,
    },
    /// Records of the metadata are lost, and no other controller has them.
    #[error(
        "{finding}. This node is the only voter, so it cannot fetch the metadata from offset {end_offset} onward \
         from another node. Run `klamm quorum recover` with this node's configuration, and with `--from` for the \
         directory of each other node{}",
        if *end_offset == 0 { ". If the cluster has never run, empty the directory instead" } else { "" }
    )]
    OnlyVoterDamaged {
        /// The file, and what is wrong with it.
        finding: String,
        /// The end offset of the usable records.
        end_offset: i64,
    },
    /// The directories are empty, and this node may not create a new cluster.
    #[error("log directory {} is not formatted, and this node does not format it because {obstacle}", path.display())]
    Unformatted {
        /// The metadata directory.
        path: PathBuf,
        /// The sign that the node belongs to an existing cluster.
        obstacle: FormatObstacle,
    },
    /// The directories belong to a cluster other than the one in the settings.
    #[error("log directory {} belongs to cluster {found}, but klamm.cluster.id is {expected}", path.display())]
    OtherCluster {
        /// The metadata directory.
        path: PathBuf,
        /// The cluster in its `meta.properties`.
        found: String,
        /// The cluster of the settings.
        expected: String,
    },
    /// The metadata log does not have this node as a voter.
    #[error("{}: node {node_id} with directory id {directory_id} is not a voter of the metadata quorum", path.display())]
    NoVoter {
        /// The metadata log's folder.
        path: PathBuf,
        /// This node.
        node_id: i32,
        /// Its metadata directory.
        directory_id: Uuid,
    },
}

/// The log directories, locked and formatted, and the metadata log, replayed.
pub(crate) struct Storage {
    pub(crate) dirs: Arc<LogDirs>,
    /// Set if the metadata log has a directory of its own.
    pub(crate) metadata_dirs: Option<Arc<LogDirs>>,
    pub(crate) metadata_dir: Arc<LogDirectory>,
    pub(crate) cluster_id: String,
    pub(crate) metadata_log: Arc<MetadataLog>,
    pub(crate) metadata: metadata_start::Metadata,
}

/// Opens the directories and everything in them. `ports` has the ports that the listeners really have, by
/// name. Empty directories are formatted for a new cluster, unless there is an `obstacle`.
pub(crate) fn open(
    environment: &Environment,
    node: &NodeConfig,
    (layers, config): (&Layers, &BrokerConfig),
    ports: &BTreeMap<String, u16>,
    obstacle: Option<FormatObstacle>,
    progress: &StartProgress,
) -> Result<Storage, StartError> {
    let now_ms = environment.clock.now_ms();
    let open_files_max = open_files_max(&*environment.disk);
    let dirs = Arc::new(LogDirs::open(
        with_reserve(environment, node),
        &node.log_dirs,
        open_files_max,
    )?);
    let metadata_dirs = open_metadata_dirs(environment, node)?;
    let of_metadata = metadata_dirs.as_ref().unwrap_or(&dirs);
    if let Some(metadata_dirs) = &metadata_dirs {
        dirs.directories()
            .check_same_node_as(metadata_dirs.directories())?;
    }

    // On a full disk this removes deleted replicas, and then indexes other than the metadata log's.
    dirs.directories().make_room(&metadata_name());
    let metadata_dir = of_metadata
        .directories()
        .iter()
        .find(|dir| dir.path() == node.metadata_log_dir);
    let metadata_dir = metadata_dir.cloned().ok_or(DirsError::None)?;
    if let Some(error) = metadata_dir.error() {
        return Err(error.into());
    }

    let Identity {
        cluster_id,
        has_partitions,
    } = identify(
        environment,
        node,
        &dirs,
        of_metadata,
        &metadata_dir,
        obstacle,
        progress,
    )?;
    // This formats only the directories that have no id yet, such as a new disk.
    dirs.directories()
        .format(&cluster_id, node.node_id, || random_uuid(environment))?;

    // The metadata log is checked, repaired and opened first, since it has the settings of the other logs.
    let name = metadata_name();
    let opening = MetadataLogOpener {
        environment,
        node,
        dirs: of_metadata,
        directory: &metadata_dir,
        cluster_id: &cluster_id,
        log_config: metadata_start::log_config(config),
        has_partitions,
        names_others: metadata_start::names_others(node, ports),
    };
    let (metadata_log, checked) = opening.open()?;

    let directory_id = metadata_dir.id().unwrap_or(Uuid::ZERO);
    let metadata = metadata_start::open(
        environment,
        &metadata_log,
        node,
        config,
        ports,
        directory_id,
        checked,
    )?;
    // The metadata log may change from here on, so the marker of the last clean stop no longer counts.
    of_metadata.directories().begin(&metadata_dir)?;

    let settings = StoredSettings::new(
        layers,
        config,
        node.node_id,
        (&metadata.image, &metadata.batches),
    );
    let loading = Loading {
        config_of: &|partition| {
            // Each log asks for its settings when it is loaded, which is counted as progress.
            progress.reach_log();
            settings.of(&partition.topic)
        },
        except: &name,
        threads: log_threads(environment, &settings.config, &dirs),
        now_ms,
    };
    load_partitions(&dirs, &loading)?;

    // Loading can take directories offline too. The start fails if the metadata directory is offline, or all log
    // directories are. `errors` is `None` while any of those is online.
    let errors: Option<Vec<_>> = dirs
        .directories()
        .iter()
        .map(|directory| directory.error())
        .collect();
    if let Some(error) = metadata_dir.error().or_else(|| errors?.pop()) {
        return Err(error.into());
    }

    progress.end_loading();
    let metadata_log = Arc::new(metadata_log);
    Ok(Storage {
        dirs,
        metadata_dirs,
        metadata_dir,
        cluster_id,
        metadata_log,
        metadata,
    })
}

/// Returns a disk on which a write of the metadata log takes room from a reserve file when the disk is full.
fn with_reserve(environment: &Environment, node: &NodeConfig) -> Arc<dyn Disk> {
    Arc::new(ReserveDisk::new(
        environment.disk.clone(),
        &node.metadata_log_dir,
        &metadata_name().to_string(),
    ))
}

fn open_metadata_dirs(
    environment: &Environment,
    node: &NodeConfig,
) -> Result<Option<Arc<LogDirs>>, DirsError> {
    if node.log_dirs.contains(&node.metadata_log_dir) {
        return Ok(None);
    }
    let path = std::slice::from_ref(&node.metadata_log_dir);
    let open_files_max = open_files_max(&*environment.disk);
    Ok(Some(Arc::new(LogDirs::open(
        with_reserve(environment, node),
        path,
        open_files_max,
    )?)))
}

/// How many log files are kept open: half of the files that the process may have. The others are for
/// connections.
pub(crate) fn open_files_max(disk: &dyn Disk) -> usize {
    (disk.open_files_max() / 2).clamp(1, OPEN_FILES_MAX) as usize
}

/// The identity of the directories, determined before their logs are opened.
struct Identity {
    cluster_id: String,
    has_partitions: bool,
}

/// Finds the cluster that the directories belong to. If they belong to none, begins a new cluster.
fn identify(
    environment: &Environment,
    node: &NodeConfig,
    dirs: &LogDirs,
    of_metadata: &LogDirs,
    metadata_dir: &LogDirectory,
    obstacle: Option<FormatObstacle>,
    progress: &StartProgress,
) -> Result<Identity, StartError> {
    let disk = &*environment.disk;
    let mut all: Vec<&LogDirectory> = vec![metadata_dir];
    let others = dirs
        .directories()
        .iter()
        .filter(|dir| dir.path() != metadata_dir.path());
    all.extend(others.filter(|dir| dir.is_online()).map(|dir| &**dir));
    let found = all
        .into_iter()
        .map(|dir| DirectoryContents::look(disk, dir))
        .collect::<Result<Vec<_>, _>>()?;
    check(disk, node, &found)?;

    progress.begin_loading(found.iter().map(|found| found.folders.len()).sum());
    let has_partitions = found.iter().any(|found| !found.folders.is_empty());
    if let Some(meta) = metadata_dir.meta() {
        if let Some(expected) = node.expected_cluster_id.clone()
            && expected != meta.cluster_id
        {
            return Err(DirectoryError::OtherCluster {
                path: metadata_dir.path().to_owned(),
                found: meta.cluster_id,
                expected,
            }
            .into());
        }
        return Ok(Identity {
            cluster_id: meta.cluster_id,
            has_partitions,
        });
    }

    if let Some(obstacle) = obstacle {
        let path = metadata_dir.path().to_owned();
        return Err(DirectoryError::Unformatted { path, obstacle }.into());
    }

    let cluster_id = random_uuid(environment).to_string();
    let directory_id = random_uuid(environment);
    // The voter in the snapshot is this node's metadata directory, so the snapshot must know the id that it
    // will get. And the snapshot comes first: a directory counts as formatted once it has its
    // meta.properties.
    metadata_start::format(environment, metadata_dir.path(), directory_id, node)?;
    of_metadata.directories().format_directory(
        metadata_dir,
        &cluster_id,
        node.node_id,
        directory_id,
    )?;
    tracing::info!(
        "formatted {} for a new cluster {cluster_id}",
        metadata_dir.path().display()
    );

    Ok(Identity {
        cluster_id,
        has_partitions,
    })
}

/// The contents of a log directory or of the metadata directory.
struct DirectoryContents<'d> {
    directory: &'d LogDirectory,
    /// The names of its partition folders, without those that wait for their removal.
    folders: Vec<String>,
    has_metadata_log: bool,
}

impl<'d> DirectoryContents<'d> {
    fn look(disk: &dyn Disk, directory: &'d LogDirectory) -> Result<Self, StorageError> {
        let metadata = metadata_name().to_string();
        let mut found = Self {
            directory,
            folders: Vec::new(),
            has_metadata_log: false,
        };

        for entry in list(disk, directory.path())? {
            if !entry.is_dir {
                continue;
            }
            if entry.name == metadata {
                found.has_metadata_log = true;
                continue;
            }
            let kind = parse_folder_name(&entry.name).map(|(_, kind)| kind);
            if kind.is_some_and(|kind| kind != FolderKind::Deleted) {
                found.folders.push(entry.name);
            }
        }

        Ok(found)
    }
}

fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<klamm_log::disk::Entry>, StorageError> {
    disk.list(dir).map_err(|error| StorageError {
        operation: "list",
        path: dir.to_owned(),
        source: Arc::new(error),
    })
}

/// Checks that nothing is lost and that nothing would be formatted that is in use. The first directory is the
/// metadata directory.
fn check(
    disk: &dyn Disk,
    node: &NodeConfig,
    found: &[DirectoryContents<'_>],
) -> Result<(), StartError> {
    let metadata = &found[0];
    let metadata_dir = metadata.directory.path().to_owned();

    for DirectoryContents {
        directory, folders, ..
    } in found
    {
        let path = directory.path().to_owned();
        match (directory.meta(), folders.first()) {
            (Some(meta), _) if meta.node_id != node.node_id => {
                let found = meta.node_id;
                let expected = node.node_id;
                return Err(DirectoryError::OtherNode {
                    path,
                    found,
                    expected,
                }
                .into());
            }
            (None, Some(folder)) => {
                return Err(DirectoryError::NotFormatted {
                    path,
                    folder: folder.clone(),
                }
                .into());
            }
            _ => {}
        }
    }

    if let Some(other) = found[1..].iter().find(|other| other.has_metadata_log) {
        let path = other.directory.path().to_owned();
        return Err(DirectoryError::MetadataElsewhere { path, metadata_dir }.into());
    }

    let formatted = found.iter().find(|found| found.directory.meta().is_some());
    match formatted {
        Some(formatted) if metadata.directory.meta().is_none() => {
            let path = formatted.directory.path().to_owned();
            Err(DirectoryError::MetadataMissing { path, metadata_dir }.into())
        }
        // A folder with only the first snapshot is left from an unfinished formatting, and may be formatted again.
        None if has_records(disk, metadata)? => {
            let folder = metadata_name().to_string();
            Err(DirectoryError::NotFormatted {
                path: metadata_dir,
                folder,
            }
            .into())
        }
        _ => Ok(()),
    }
}

/// Whether the metadata log's folder has more than the snapshot that formatting wrote.
fn has_records(disk: &dyn Disk, metadata: &DirectoryContents<'_>) -> Result<bool, StorageError> {
    if !metadata.has_metadata_log {
        return Ok(false);
    }

    let dir = metadata.directory.path().join(metadata_name().to_string());
    let holds_records = |name: &str| match parse_file_name(name) {
        Some((_, FileKind::Log, _)) => has_bytes(disk, &dir.join(name)),
        _ => SnapshotId::from_file_name(name).is_some_and(|id| id != SnapshotId::BOOTSTRAP),
    };
    let entries = list(disk, &dir)?;
    Ok(entries.iter().any(|entry| holds_records(&entry.name)))
}

fn has_bytes(disk: &dyn Disk, path: &Path) -> bool {
    disk.metadata(path).is_ok_and(|metadata| metadata.size > 0)
}

/// The settings of topics' logs as the metadata log on this node has them, committed or not. Recovery depends
/// on them: it tells what compaction took from what is missing, and which producers are remembered.
struct StoredSettings {
    layers: Layers,
    config: BrokerConfig,
    image: MetadataImage,
    known: Mutex<BTreeMap<String, Arc<LogConfig>>>,
}

impl StoredSettings {
    fn new(
        layers: &Layers,
        config: &BrokerConfig,
        node_id: i32,
        (snapshot, batches): (&MetadataImage, &[LogBatch]),
    ) -> Self {
        // Only the settings are needed, so the records about partitions are skipped.
        let mut image = snapshot.clone();
        for batch in batches {
            let BatchContents::Metadata(records) = &batch.contents else {
                continue;
            };
            for record in records.iter().filter(|record| !is_about_partition(record)) {
                // A record that cannot be applied is reported later, when the metadata is published.
                let _ = image.replay(record, &mut MetadataDelta::default());
            }
        }

        let dynamic = |resource| {
            image
                .configs
                .of(&resource)
                .map(|settings| values(settings.iter()))
                .unwrap_or_default()
        };
        let cluster = dynamic(ConfigResource::all_brokers());
        let own = dynamic(ConfigResource::broker(node_id));
        // Bad dynamic values must not stop the start: invalid ones are left out, and the file's settings are the
        // fallback.
        let (layers, _) = layers.with_dynamic(&cluster, &own);
        let config = BrokerConfig::new(&layers).unwrap_or_else(|_| config.clone());

        Self {
            layers,
            config,
            image,
            known: Mutex::default(),
        }
    }

    fn of(&self, topic: &str) -> Arc<LogConfig> {
        if let Some(known) = self.known.lock().get(topic) {
            return known.clone();
        }

        let (mut settings, _) =
            PartitionSettings::stored(&self.image, topic, &self.layers, &self.config);
        // The topic may be tiered, whatever this node's settings and its copy of the metadata say. A log start
        // that was guessed from the first local segment would delete all remote records, so a log keeps its
        // start until current metadata denies that it is tiered.
        if !crate::internal_topics::is_internal(topic) {
            Arc::make_mut(&mut settings.log).is_tiered = true;
        }

        self.known
            .lock()
            .insert(topic.to_owned(), settings.log.clone());
        settings.log
    }
}

fn load_partitions(dirs: &LogDirs, loading: &Loading<'_>) -> Result<(), StorageError> {
    let LoadReport {
        recovered, failed, ..
    } = dirs.load(loading)?;
    for (partition, report) in recovered {
        tracing::warn!("{partition} was recovered: {report}");
    }
    for loss in dirs.losses() {
        tracing::error!(
            "{loss}, although flush.messages is 1; possible causes: this replica was still catching up, a write-ahead \
             journal file is missing, or the disk has lost synced writes"
        );
    }
    for (partition, error) in failed {
        tracing::error!("{partition} cannot be used: {error}");
    }
    Ok(())
}

/// How many threads open and close logs.
pub(crate) fn log_threads(
    environment: &Environment,
    config: &BrokerConfig,
    dirs: &LogDirs,
) -> usize {
    let wanted =
        config.num_recovery_threads_per_data_dir.max(1) as usize * dirs.directories().len();
    environment
        .executors
        .disk_threads(wanted.min(LOAD_THREADS_MAX))
}

#[cfg(test)]
mod tests {
    use klamm_metadata::MetadataRecord;
    use klamm_protocol::messages::ConfigRecord;

    use super::*;

    fn config(
        resource_type: i8,
        resource: &str,
        name: &str,
        value: &str,
    ) -> MetadataRecord<'static> {
        MetadataRecord::Config(ConfigRecord {
            resource_type,
            resource_name: resource.to_owned().into(),
            name: name.to_owned().into(),
            value: Some(value.to_owned().into()),
        })
    }

    /// With others a recovery would take what compaction removed for lost, and forget producers too early.
    #[test]
    fn logs_are_loaded_with_the_settings_of_their_topics() {
        let records = vec![
            config(2, "keyed", "cleanup.policy", "compact"),
            config(4, "", "producer.id.expiration.ms", "1987200000"),
        ];
        let contents = BatchContents::Metadata(records);
        let batch = LogBatch {
            base_offset: 0,
            last_offset: 1,
            leader_epoch: 1,
            timestamp_ms: 0,
            contents,
        };
        let layers = Layers::default();
        let broker = BrokerConfig::new(&layers).unwrap();
        let settings =
            StoredSettings::new(&layers, &broker, 1, (&MetadataImage::default(), &[batch]));
        let of = |topic| {
            let log = settings.of(topic);
            (log.compact, log.producer_id_expiration_ms)
        };
        assert_eq!(
            (of("keyed"), of("other")),
            ((true, 1_987_200_000), (false, 1_987_200_000))
        );
        assert!(
            settings.of("keyed").is_tiered && settings.of("other").is_tiered,
            "no log start is guessed"
        );
    }

    #[test]
    fn stored_settings_have_the_dynamic_number_of_recovery_threads() {
        let records = vec![config(4, "", "num.recovery.threads.per.data.dir", "4")];
        let batch = LogBatch {
            base_offset: 0,
            last_offset: 0,
            leader_epoch: 1,
            timestamp_ms: 0,
            contents: BatchContents::Metadata(records),
        };
        let layers = Layers::default();
        let broker = BrokerConfig::new(&layers).unwrap();
        let settings =
            StoredSettings::new(&layers, &broker, 1, (&MetadataImage::default(), &[batch]));
        assert_eq!(settings.config.num_recovery_threads_per_data_dir, 4);
    }
}
