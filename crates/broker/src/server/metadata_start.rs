//! From a folder to a running metadata quorum: formatting, the latest snapshot, the log behind it, and the
//! machine on top.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_config::{BrokerConfig, Listener, NodeConfig};
use klamm_log::LogConfig;
use klamm_log::disk::Disk;
use klamm_metadata::log_batch::{BatchContents, LogBatch};
use klamm_metadata::snapshot::{QuorumRecords, Snapshot, SnapshotId};
use klamm_metadata::{ControlRecord, MetadataImage, MetadataRecord, MetadataVersion, Provenance};
use klamm_protocol::Uuid;
use klamm_quorum::{
    Output, Quorum, QuorumConfig, QuorumStart, ReplicaKey, VoterEndpoint, VoterNode, VoterSet,
};
use klamm_text::endpoint::HostPort;

use crate::controller::history::last_change;
use crate::controller::metadata_name;
use crate::controller::stored::LEDGER_FILE;
use crate::controller::{DriverError, MetadataLog, MetadataLogError, bootstrap_ids};
use crate::environment::Environment;
use crate::server::StartError;
use crate::server::metadata_repair::CheckedLog;
use crate::server::storage::DirectoryError;

/// The levels of `kraft.version` that this node supports.
pub(crate) const KRAFT_VERSIONS: (i16, i16) = (0, 1);
/// The offset of a voter set that comes from the settings or from the formatting snapshot.
const NOT_IN_LOG: i64 = -1;

/// The contents of the metadata directory, and the quorum that runs on it.
pub(crate) struct Metadata {
    pub(crate) quorum: Quorum,
    pub(crate) outputs: Vec<Output>,
    /// The image of the latest snapshot.
    pub(crate) image: MetadataImage,
    /// The batches behind it.
    pub(crate) batches: Vec<LogBatch>,
    /// The initial records for a cluster that has none yet.
    pub(crate) bootstrap: Vec<MetadataRecord<'static>>,
    /// The offset before which an earlier run has seen the records committed.
    pub(crate) committed_offset: i64,
    /// Describes the damage to the directory and how it was repaired.
    pub(crate) repair: Option<String>,
}

/// Writes the snapshot that a new cluster begins with: a static quorum where the settings name voters, else
/// one whose only voter, this node, stands in the log.
pub(crate) fn format(
    environment: &Environment,
    dir: &Path,
    directory_id: Uuid,
    node: &NodeConfig,
) -> Result<(), DriverError> {
    let now_ms = environment.clock.now_ms();
    let version = MetadataVersion::LATEST;
    let quorum = if node.voters.is_empty() {
        let voters = VoterSet::new([local_voter(
            environment,
            node,
            &BTreeMap::new(),
            directory_id,
        )]);
        QuorumRecords {
            kraft_version: 1,
            voters: Some(voters.to_record()),
        }
    } else {
        QuorumRecords::default()
    };

    let snapshot = Snapshot::bootstrap(version, now_ms, quorum);
    begin_log(
        &*environment.disk,
        dir,
        &snapshot.encode(SnapshotId::BOOTSTRAP, now_ms, version)?,
    )
}

/// Makes the metadata log's folder with the snapshot that a cluster begins with.
pub(crate) fn begin_log(disk: &dyn Disk, dir: &Path, snapshot: &[u8]) -> Result<(), DriverError> {
    remove_unfinished(disk, dir)?;
    Ok(crate::controller::format(disk, dir, snapshot)?)
}

/// Removes the snapshot of an unfinished formatting, which names a voter that never existed.
fn remove_unfinished(disk: &dyn Disk, dir: &Path) -> Result<(), DriverError> {
    let path = dir
        .join(metadata_name().to_string())
        .join(SnapshotId::BOOTSTRAP.to_string());
    remove(disk, path)
}

/// Removes the ledger from a directory that is being formatted. `rm *` leaves it, and it would ask for the old records.
pub(crate) fn remove_ledger(disk: &dyn Disk, dir: &Path) -> Result<(), DriverError> {
    remove(disk, dir.join(LEDGER_FILE))
}

fn remove(disk: &dyn Disk, path: PathBuf) -> Result<(), DriverError> {
    match disk.remove(&path) {
        Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
            Err(MetadataLogError::File { path, source }.into())
        }
        _ => Ok(()),
    }
}

/// Reads the folder and starts the quorum.
/// `ports` has the listeners' bound ports, and `checked` the result of the log's check and repair.
pub(super) fn open(
    environment: &Environment,
    log: &MetadataLog,
    node: &NodeConfig,
    broker: &BrokerConfig,
    ports: &BTreeMap<String, u16>,
    directory_id: Uuid,
    checked: CheckedLog,
) -> Result<Metadata, StartError> {
    let CheckedLog {
        batches,
        election,
        is_election_unsaved,
        loss,
        committed_offset,
        repair,
    } = checked;
    let snapshots = log.snapshots()?;
    let latest = snapshots.last().copied().unwrap_or(SnapshotId::BOOTSTRAP);
    let is_bootstrap = latest == SnapshotId::BOOTSTRAP;
    // `last_change` finds the last committed batch with metadata records other than no-ops.
    let has_begun = !is_bootstrap || last_change(&batches, committed_offset).is_some();
    let bootstrap = bootstrap_records(log, &snapshots, has_begun)?;
    let (image, quorum_records) = load(log, &snapshots, latest)?;

    // The quorum never truncates below its `committed_offset`. The batches after the last change need no such guard.
    let last_change = last_change(&batches, committed_offset);
    let mut start = QuorumStart {
        election: election.clone(),
        loss,
        committed_offset: last_change.map_or(0, |batch| batch.last_offset + 1),
        log: log.state()?,
        kraft_version: quorum_records.kraft_version,
        older_kraft_version: None,
        voters: configured_voters(node),
        voters_offset: NOT_IN_LOG,
        older_voters: Vec::new(),
    };
    if let Some(record) = &quorum_records.voters {
        start.voters = VoterSet::from_record(record);
        // The voters of a later snapshot count as written at its last offset.
        start.voters_offset = if is_bootstrap {
            NOT_IN_LOG
        } else {
            latest.end_offset - 1
        };
    }
    for batch in &batches {
        note_control_records(batch, &mut start);
    }

    let local = local_voter(environment, node, ports, directory_id);
    // A node that is no voter and knows no other controller would wait for ever. A damaged log is excused: it may have
    // lost the voter set, whose leader will contact this node.
    let is_alone = loss.is_none() && !finds_others(node, ports, &start.voters);
    if is_alone && !start.voters.contains(local.key) {
        let path = log.log().dir();
        let node_id = node.node_id;
        return Err(DirectoryError::NoVoter {
            path,
            node_id,
            directory_id,
        }
        .into());
    }

    let config = quorum_config(environment, node, broker, local);
    let (quorum, mut outputs) = Quorum::open(config, start, environment.clock.monotonic_ms());
    // A repaired election state is stored before anything that the quorum does with it.
    if is_election_unsaved {
        outputs.insert(0, Output::PersistElectionState(election));
    }
    Ok(Metadata {
        quorum,
        outputs,
        image,
        batches,
        bootstrap,
        committed_offset,
        repair,
    })
}

/// Returns the records that a new cluster begins with, as Klamm or Apache Kafka formatted the
/// folder. Kafka's snapshot may hold only the voters.
fn bootstrap_records(
    log: &MetadataLog,
    snapshots: &[SnapshotId],
    has_begun: bool,
) -> Result<Vec<MetadataRecord<'static>>, MetadataLogError> {
    if snapshots.first() == Some(&SnapshotId::BOOTSTRAP) {
        let records = log.load_snapshot(SnapshotId::BOOTSTRAP)?.records;
        if !records.is_empty() {
            return Ok(records);
        }
    }

    let chosen = match log.load_kafka_bootstrap() {
        Err(error) if has_begun => {
            tracing::warn!("{error}; the cluster no longer needs that file, so it can be removed");
            None
        }
        loaded => loaded?,
    };
    let newest = || Snapshot::bootstrap(MetadataVersion::LATEST, 0, QuorumRecords::default());
    Ok(chosen.unwrap_or_else(newest).records)
}

/// Whether a node that does not vote knows another controller to follow.
fn finds_others(node: &NodeConfig, ports: &BTreeMap<String, u16>, voters: &VoterSet) -> bool {
    let (foreign, doubtful) = other_servers(node, ports);
    // A node that was formatted without voters is meant to join, so a doubtful server is another node.
    let doubtful_max = usize::from(voters.ids().next().is_some());
    voters.ids().any(|id| id != node.node_id) || foreign > 0 || doubtful > doubtful_max
}

/// Whether the settings name another controller.
pub(super) fn names_others(node: &NodeConfig, ports: &BTreeMap<String, u16>) -> bool {
    let has_other_voter = node.voters.iter().any(|voter| voter.id != node.node_id);
    has_other_voter || !matches!(other_servers(node, ports), (0, 0 | 1))
}

/// Whether a node is a cluster of its own, as far as the settings tell: a cluster of several must not be
/// begun by each of its nodes.
pub(crate) fn stands_alone(node: &NodeConfig, ports: &BTreeMap<String, u16>) -> bool {
    node.roles.broker && node.roles.controller && !names_others(node, ports)
}

/// Whose address a bootstrap server is, as far as the settings tell.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ServerOwner {
    ThisNode,
    /// It has the port of a listener without a host.
    Ambiguous,
    AnotherNode,
}

/// Counts the bootstrap servers that are not this node, and those that may be. A listener without a host may
/// be any one server with its port, and never several.
fn other_servers(node: &NodeConfig, ports: &BTreeMap<String, u16>) -> (usize, usize) {
    let servers = node.bootstrap_servers.iter();
    let foreign = servers.filter(|server| owner(server, node, ports) == ServerOwner::AnotherNode);
    (foreign.count(), ambiguous_servers(node, ports).len())
}

/// Returns the hosts of the bootstrap servers that may or may not be this node.
pub(super) fn ambiguous_servers<'n>(
    node: &'n NodeConfig,
    ports: &BTreeMap<String, u16>,
) -> Vec<&'n str> {
    node.bootstrap_servers
        .iter()
        .filter(|server| owner(server, node, ports) == ServerOwner::Ambiguous)
        .map(|server| server.host.as_str())
        .collect()
}

fn owner(server: &HostPort, node: &NodeConfig, ports: &BTreeMap<String, u16>) -> ServerOwner {
    let HostPort { host, port } = server;
    let listeners = node
        .controller_listeners
        .iter()
        .chain(&node.advertised_controller_listeners);
    let listeners =
        listeners.filter(|listener| listener.port == *port || port_of(listener, ports) == *port);
    let hosts: Vec<_> = listeners.map(|listener| listener.host.as_deref()).collect();

    let is_loopback = |host: &str| matches!(host, "localhost" | "127.0.0.1" | "::1");
    let is_same =
        |own: &Option<&str>| *own == Some(host) || is_loopback(host) && own.is_none_or(is_loopback);
    match (hosts.iter().any(is_same), hosts.contains(&None)) {
        (true, _) => ServerOwner::ThisNode,
        (false, true) => ServerOwner::Ambiguous,
        (false, false) => ServerOwner::AnotherNode,
    }
}

fn quorum_config(
    environment: &Environment,
    node: &NodeConfig,
    broker: &BrokerConfig,
    local: VoterNode,
) -> QuorumConfig {
    QuorumConfig {
        local,
        bootstrap_ids: bootstrap_ids(node.bootstrap_servers.len()),
        election_timeout_ms: i64::from(broker.controller_quorum_election_timeout_ms),
        election_backoff_ms_max: i64::from(broker.controller_quorum_election_backoff_max_ms),
        fetch_timeout_ms: i64::from(broker.controller_quorum_fetch_timeout_ms),
        request_timeout_ms: i64::from(broker.controller_quorum_request_timeout_ms),
        retry_backoff_ms: i64::from(broker.controller_quorum_retry_backoff_ms),
        seed: environment.random.next_u128() as u64,
    }
}

/// Returns the image of a snapshot. The formatting snapshot gives an empty image, because its
/// records come again at the start of the log.
fn load(
    log: &MetadataLog,
    snapshots: &[SnapshotId],
    latest: SnapshotId,
) -> Result<(MetadataImage, QuorumRecords), DriverError> {
    if snapshots.is_empty() {
        return Ok(Default::default());
    }
    let snapshot = log.load_snapshot(latest)?;
    if latest == SnapshotId::BOOTSTRAP {
        return Ok((MetadataImage::default(), snapshot.quorum));
    }

    let provenance = Provenance {
        last_offset: latest.end_offset - 1,
        last_epoch: latest.epoch,
        last_timestamp_ms: snapshot.last_contained_log_timestamp_ms,
    };
    Ok((
        MetadataImage::from_snapshot(&snapshot.records, provenance)?,
        snapshot.quorum,
    ))
}

fn note_control_records(batch: &LogBatch, start: &mut QuorumStart) {
    let BatchContents::Control(records) = &batch.contents else {
        return;
    };
    for (offset, record) in (batch.base_offset..).zip(records) {
        match record {
            ControlRecord::Voters(record) => {
                let older = std::mem::replace(&mut start.voters, VoterSet::from_record(record));
                let older_offset = std::mem::replace(&mut start.voters_offset, offset);
                start.older_voters.push((older_offset, older));
            }
            ControlRecord::KRaftVersion(record) if record.kraft_version != start.kraft_version => {
                start.older_kraft_version = Some((offset, start.kraft_version));
                start.kraft_version = record.kraft_version;
            }
            _ => {}
        }
    }
}

fn configured_voters(node: &NodeConfig) -> VoterSet {
    let name = node
        .controller_listener_names
        .first()
        .cloned()
        .unwrap_or_default();
    VoterSet::new(node.voters.iter().map(|voter| VoterNode {
        key: ReplicaKey::of_id(voter.id),
        endpoints: vec![VoterEndpoint {
            name: name.clone(),
            host: voter.address.host.clone(),
            port: voter.address.port,
        }],
        kraft_versions: KRAFT_VERSIONS,
    }))
}

/// This node as a voter. `ports` has what listeners with port 0 were given, by name.
pub(crate) fn local_voter(
    environment: &Environment,
    node: &NodeConfig,
    ports: &BTreeMap<String, u16>,
    directory_id: Uuid,
) -> VoterNode {
    let endpoints = node
        .advertised_controller_listeners
        .iter()
        .map(|listener| VoterEndpoint {
            name: listener.name.clone(),
            host: environment.advertised_host(listener),
            port: port_of(listener, ports),
        });
    VoterNode {
        key: ReplicaKey::new(node.node_id, directory_id),
        endpoints: endpoints.collect(),
        kraft_versions: KRAFT_VERSIONS,
    }
}

/// The port that a listener really has.
fn port_of(listener: &Listener, ports: &BTreeMap<String, u16>) -> u16 {
    match listener.port {
        0 => ports.get(&listener.name).copied().unwrap_or(0),
        port => port,
    }
}

/// The settings of the metadata log.
pub(crate) fn log_config(broker: &BrokerConfig) -> Arc<LogConfig> {
    let segment_bytes = broker
        .internal_metadata_log_segment_bytes
        .unwrap_or(broker.metadata_log_segment_bytes);
    Arc::new(LogConfig {
        segment_bytes: segment_bytes.max(0) as u64,
        segment_ms: broker.metadata_log_segment_ms,
        retention_ms: -1,
        retention_bytes: -1,
        delete: false,
        ..LogConfig::default()
    })
}

#[cfg(test)]
mod tests {
    use klamm_config::load::{Options, load};

    use super::*;

    #[test]
    fn a_listener_without_a_host_is_not_every_bootstrap_server() {
        let table = [
            ("localhost:9093", true, false),
            ("a:9093", true, true),
            ("a:9094", false, true),
            ("a:9093,b:9093,c:9093", false, true),
        ];
        for (servers, is_alone, may_join) in table {
            let set = vec![
                "listeners=PLAINTEXT://:9092,CONTROLLER://:9093".to_owned(),
                format!("controller.quorum.bootstrap.servers={servers}"),
            ];
            let (node, ports) = (
                load(&Options {
                    set,
                    ..Options::default()
                })
                .unwrap()
                .node,
                BTreeMap::new(),
            );
            assert_eq!(stands_alone(&node, &ports), is_alone, "{servers}");
            assert_eq!(
                finds_others(&node, &ports, &VoterSet::new([])),
                may_join,
                "{servers}"
            );
        }
    }
}
