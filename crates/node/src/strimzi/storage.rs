//! The node's volumes before a start: formatting new ones, and following `kraftMetadata` to another volume.
//!
//! Strimzi's image deletes the metadata log when its volume changes, and fetches it from the quorum again. That
//! loses a controller's votes, and with one controller the cluster, so the log is copied here.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use klamm_broker::{FormatOptions, InitialControllers};
use klamm_config::NodeConfig;
use klamm_layout::names::parse_folder_name;
use klamm_log::MetaProperties;
use klamm_log::disk::RealDisk;

use crate::error::{Context, Error};
use crate::notices::note;
use crate::process;

const METADATA_LOG: &str = "__cluster_metadata-0";
/// The extensions of the two folders of a move. They lie beside the log directories, where no start
/// looks.
const COPY: &str = "metadata-copy";
const RETIRED: &str = "metadata-retired";

/// Makes the volumes ready. Whatever is doubtful is left as it is, and the start then says what is wrong.
pub(super) fn prepare(
    node: &NodeConfig,
    cluster_id: &str,
    metadata_version: &str,
) -> Result<(), Error> {
    let target = &node.metadata_log_dir;
    let others: Vec<&Path> = node
        .log_dirs
        .iter()
        .filter(|dir| *dir != target)
        .map(PathBuf::as_path)
        .collect();
    for dir in others.iter().copied().chain([target.as_path()]) {
        check_cluster(dir, cluster_id)?;
    }

    // Only a blank metadata directory calls for formatting here. The start formats further volumes itself, and can go
    // on without a broken one.
    if is_blank(target) && may_begin_metadata(node, &others) {
        let options = FormatOptions {
            cluster_id: cluster_id.to_owned(),
            controllers: InitialControllers::Configured,
            release_version: Some(metadata_version.to_owned()),
            features: Default::default(),
            ignore_formatted: true,
        };
        let scram_users = [];
        // `was_formatted` marks a directory that was formatted before this call.
        for directory in process::format(node, &options, &scram_users)?
            .iter()
            .filter(|found| !found.was_formatted)
        {
            note(&format!(
                "formatted {} for cluster {cluster_id}",
                directory.path.display()
            ));
        }
    }

    for source in others {
        let failed = || {
            format!(
                "cannot move the metadata log from {} to {}",
                source.display(),
                target.display()
            )
        };
        move_metadata(source, target).context(failed)?;
    }
    Ok(())
}

fn check_cluster(dir: &Path, cluster_id: &str) -> Result<(), Error> {
    match MetaProperties::read(&RealDisk, dir) {
        Ok(Some(meta)) if meta.cluster_id != cluster_id => Err(Error::new(format!(
            "{} belongs to cluster {}, but the Kafka resource has the id {cluster_id}; to keep the data, set the \
             stored id as status.clusterId of the Kafka and its node pools",
            dir.display(),
            meta.cluster_id
        ))),
        _ => Ok(()),
    }
}

/// Returns whether a directory has nothing of a node. A metadata log without a segment does not
/// count: it is left over from a formatting that was interrupted.
fn is_blank(dir: &Path) -> bool {
    !is_formatted(dir) && !has_partitions(dir) && !has_segments(&dir.join(METADATA_LOG))
}

/// Returns whether an empty metadata log may be begun. The only controller cannot fetch lost
/// metadata from another, and would begin an empty cluster over its data.
fn may_begin_metadata(node: &NodeConfig, others: &[&Path]) -> bool {
    let is_only_voter = node.roles.controller && node.voters.len() == 1;
    let is_kept = others.iter().any(|dir| dir.join(METADATA_LOG).is_dir());
    let mut in_use = others.iter().filter(|dir| has_partitions(dir));
    in_use.all(|dir| is_formatted(dir) && (is_kept || !is_only_voter))
}

/// Moves the metadata log if `source` has it. A move that was interrupted at any step goes on.
fn move_metadata(source: &Path, target: &Path) -> io::Result<()> {
    let old = source.join(METADATA_LOG);
    let retired = source.with_extension(RETIRED);
    let new = target.join(METADATA_LOG);
    let copy = target.with_extension(COPY);

    // The volumes are different file systems, so the log is copied. A log with segments is never replaced.
    if old.is_dir() && is_formatted(target) && !has_segments(&new) {
        copy_durably(&old, &copy)?;
        // From here on the retired folder proves that the copy is whole.
        rename_durably(&old, &retired)?;
    }

    if !retired.is_dir() {
        return Ok(());
    }
    if copy.is_dir() && !has_segments(&new) {
        // Formatting may have left a folder without segments here.
        remove_if_present(&new)?;
        rename_durably(&copy, &new)?;
        note(&format!(
            "moved the metadata log from {} to {}",
            source.display(),
            target.display()
        ));
    }

    // The old log is deleted only once its copy is in place.
    if has_segments(&new) && !copy.is_dir() {
        fs::remove_dir_all(retired)
    } else {
        Ok(())
    }
}

fn copy_durably(from: &Path, to: &Path) -> io::Result<()> {
    remove_if_present(to)?;
    fs::create_dir(to)?;
    fs::set_permissions(to, from.metadata()?.permissions())?;
    for entry in from.read_dir()? {
        let name = entry?.file_name();
        fs::copy(from.join(&name), to.join(&name))?;
        File::open(to.join(&name))?.sync_all()?;
    }
    File::open(to)?.sync_all()?;
    sync_parent(to)
}

fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_parent(from).and_then(|()| sync_parent(to))
}

fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) => File::open(parent)?.sync_all(),
        None => Ok(()),
    }
}

fn remove_if_present(folder: &Path) -> io::Result<()> {
    if folder.is_dir() {
        fs::remove_dir_all(folder)
    } else {
        Ok(())
    }
}

fn is_formatted(dir: &Path) -> bool {
    dir.join("meta.properties").exists()
}

fn has_partitions(dir: &Path) -> bool {
    names(dir).any(|name| name != METADATA_LOG && parse_folder_name(&name).is_some())
}

fn has_segments(folder: &Path) -> bool {
    names(folder).any(|name| name.ends_with(".log"))
}

fn names(folder: &Path) -> impl Iterator<Item = String> {
    let entries = folder.read_dir().into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "a/log/__cluster_metadata-0/0.log";
    const NEW: &str = "b/log/__cluster_metadata-0/0.log";
    const FORMATTED: &str = "b/log/__cluster_metadata-0/0.checkpoint";
    const COPIED: &str = "b/log.metadata-copy/0.log";
    const KEPT: &str = "a/log.metadata-retired/0.log";

    /// Returns the files that are left after a move, as `path=content`.
    fn after_move(files: &[(&str, &str)]) -> Vec<String> {
        let root = tempfile::tempdir().unwrap();
        for (file, content) in files.iter().chain(&[("b/log/meta.properties", "")]) {
            fs::create_dir_all(root.path().join(file).parent().unwrap()).unwrap();
            fs::write(root.path().join(file), content).unwrap();
        }
        move_metadata(&root.path().join("a/log"), &root.path().join("b/log")).unwrap();
        let shown = |file: &str| {
            Some(format!(
                "{file}={}",
                fs::read_to_string(root.path().join(file)).ok()?
            ))
        };
        [OLD, NEW, FORMATTED, COPIED, KEPT]
            .into_iter()
            .filter_map(shown)
            .collect()
    }

    #[test]
    fn a_move_goes_on_from_each_of_its_steps() {
        let steps: [&[(&str, &str)]; 6] = [
            &[(OLD, "whole")],
            &[(OLD, "whole"), (FORMATTED, "")],
            &[(OLD, "whole"), (COPIED, "who")],
            &[(KEPT, "whole"), (COPIED, "whole"), (FORMATTED, "")],
            &[(KEPT, "whole"), (NEW, "whole")],
            &[(NEW, "whole")],
        ];
        for files in steps {
            assert_eq!(after_move(files), [format!("{NEW}=whole")], "{files:?}");
        }
    }

    #[test]
    fn nothing_is_replaced_or_removed_in_doubt() {
        assert_eq!(
            after_move(&[(OLD, "one"), (NEW, "two")]),
            [format!("{OLD}=one"), format!("{NEW}=two")]
        );
        assert_eq!(after_move(&[(COPIED, "who")]), [format!("{COPIED}=who")]);
        assert_eq!(after_move(&[(KEPT, "whole")]), [format!("{KEPT}=whole")]);
    }
}
