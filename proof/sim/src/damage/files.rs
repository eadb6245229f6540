//! The kinds of file in a log directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klamm_layout::names::{FileKind, FolderKind, parse_file_name, parse_folder_name};

use crate::machine::Machine;
use crate::names::UNCLEAN_TOPIC;
use crate::shape::LOG_DIRS;

pub(super) const METADATA_FOLDER: &str = "__cluster_metadata-0";

/// Files with their bytes.
pub(crate) type Files = BTreeMap<PathBuf, Vec<u8>>;

/// A kind of file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Segment,
    /// An offset, time or transaction index.
    Index,
    ProducerSnapshot,
    /// The leader epochs, `partition.metadata`, and Klamm's own files in a partition's folder.
    PartitionFile,
    /// A checkpoint, the summaries, or the mark of a clean stop.
    DirectoryFile,
    Journal,
    /// Any file of the metadata log.
    Metadata,
}

impl Target {
    /// Returns the files of this kind that have bytes.
    pub(crate) fn candidates(self, files: &Files) -> Vec<&PathBuf> {
        let filled = files.iter().filter(|(_, bytes)| !bytes.is_empty());
        let paths = filled.map(|(path, _)| path);
        paths.filter(|path| Self::of(path) == Some(self)).collect()
    }

    fn of(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        let dir = path.parent()?;
        if LOG_DIRS.iter().any(|log_dir| dir == Path::new(log_dir)) {
            return match name {
                // Without its identity a directory may be any node's, so a person has to decide.
                "meta.properties" | "bootstrap.checkpoint" => None,
                _ if crate::journal::is_journal(path) => Some(Self::Journal),
                _ => Some(Self::DirectoryFile),
            };
        }

        let folder = dir.file_name()?.to_str()?;
        if folder == METADATA_FOLDER {
            return Some(Self::Metadata);
        }
        // A topic with unclean elections commits records that only one replica has.
        let (partition, kind) = parse_folder_name(folder)?;
        if kind != FolderKind::Current || &*partition.topic == UNCLEAN_TOPIC {
            return None;
        }

        match parse_file_name(name) {
            Some((_, FileKind::Log, "")) => Some(Self::Segment),
            Some((_, FileKind::Snapshot, "")) => Some(Self::ProducerSnapshot),
            Some((_, _, "")) => Some(Self::Index),
            Some(_) => None,
            None => Some(Self::PartitionFile),
        }
    }
}

/// Returns the files in a node's log directories.
pub(crate) fn files_of(machine: &Machine) -> Files {
    let dirs = LOG_DIRS.iter().map(Path::new);
    dirs.flat_map(|dir| machine.disk.files_below(dir)).collect()
}
