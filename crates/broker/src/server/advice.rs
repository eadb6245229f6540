//! The next step for a person whose node cannot start on its directories.

use std::path::Path;

use klamm_config::NodeConfig;
use klamm_log::disk::Disk;
use klamm_log::{DirsError, StorageError};

use crate::controller::stored::{Ledger, is_evidence};
use crate::controller::{DriverError, KAFKA_BOOTSTRAP_FILE, MetadataLogError};
use crate::server::StartError;
use crate::server::storage::DirectoryError;

/// Adds the next step to an error that does not name one.
pub(super) fn add(disk: &dyn Disk, node: &NodeConfig, error: StartError) -> StartError {
    let advice = match &error {
        StartError::Storage(error)
        | StartError::Dirs(DirsError::Storage(error) | DirsError::AllOffline(error)) => {
            for_file(disk, node, error)
        }
        StartError::Directories(error) => for_directory(disk, node, error),
        StartError::Metadata(DriverError::Log(error)) => for_metadata(error),
        _ => None,
    };

    match advice {
        Some(advice) => StartError::Advised {
            error: Box::new(error),
            advice,
        },
        None => error,
    }
}

fn for_file(disk: &dyn Disk, node: &NodeConfig, error: &StorageError) -> Option<String> {
    if error.operation != "read" || !is_evidence(&error.source) {
        return None;
    }
    if error.path.ends_with("meta.properties") {
        return Some(format!(
            "Write {}",
            identity(disk, node, error.path.parent()?)
        ));
    }

    // The errors of a damaged journal name their own steps.
    if error.is_damage() {
        return None;
    }
    Some(
        "Check the disk. If it has failed, replace the directory with an empty one, and run \
        `klamm format`"
            .to_owned(),
    )
}

fn for_directory(disk: &dyn Disk, node: &NodeConfig, error: &DirectoryError) -> Option<String> {
    Some(match error {
        DirectoryError::OtherNode { .. } => "Correct node.id or log.dirs".to_owned(),
        DirectoryError::MetadataElsewhere { path, .. } => {
            format!("Set metadata.log.dir to {}", path.display())
        }
        DirectoryError::NotFormatted { path, .. } => {
            format!("If the directory belongs to this node, write {}", identity(disk, node, path))
        }
        DirectoryError::MetadataMissing { metadata_dir, .. } => format!(
            "If it is a new disk, run `klamm format --ignore-formatted`. Otherwise write {}",
            identity(disk, node, metadata_dir)
        ),
        DirectoryError::NoVoter { .. } => {
            "List the other controllers in controller.quorum.bootstrap.servers. If none is left, run `klamm \
             quorum recover`"
                .to_owned()
        }
        DirectoryError::Unformatted { .. } => {
            "Check that its volume is mounted. If the node or its disk is new, run `klamm format` with the cluster's id".to_owned()
        }
        DirectoryError::OtherCluster { .. } => "Mount the right volume, or correct klamm.cluster.id".to_owned(),
        DirectoryError::OnlyVoterDamaged { .. } => return None,
    })
}

fn for_metadata(error: &MetadataLogError) -> Option<String> {
    match error {
        MetadataLogError::Snapshot { path, .. } | MetadataLogError::File { path, .. }
            if path.ends_with(KAFKA_BOOTSTRAP_FILE) =>
        {
            let advice = "This file holds the cluster's bootstrap metadata: copy it from another controller, or \
                format the node again";
            Some(advice.to_owned())
        }
        // The checksums are right, so the disk is not at fault.
        MetadataLogError::Snapshot { .. } | MetadataLogError::Records { .. } => Some(
            "A newer release may have written this metadata; start the node with that release"
                .to_owned(),
        ),
        _ => None,
    }
}

/// Describes the `meta.properties` that a directory should have.
fn identity(disk: &dyn Disk, node: &NodeConfig, dir: &Path) -> String {
    let file = dir.join("meta.properties");
    let lines = match Ledger::read(disk, &node.metadata_log_dir) {
        Ok(Some(ledger)) if dir == node.metadata_log_dir => format!(
            ", cluster.id={} and directory.id={}",
            ledger.cluster_id, ledger.directory_id
        ),
        Ok(Some(ledger)) => format!(" and cluster.id={}", ledger.cluster_id),
        _ => " and the cluster.id of the other nodes".to_owned(),
    };
    format!(
        "{} again, with the lines version=1, node.id={}{lines}",
        file.display(),
        node.node_id
    )
}
