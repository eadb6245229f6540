//! The folder for a container's data, and whether data in a folder outlives the container.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

use crate::error::Error;

/// The data folders of Confluent's, Bitnami's and Apache's images. Apache's takes the last once a variable is set.
const FOLDERS: [&str; 4] = [
    "var/lib/kafka/data",
    "bitnami/kafka/data",
    "tmp/kraft-combined-logs",
    "tmp/kafka-logs",
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum StorageKind {
    /// The container's own layer.
    Container,
    Memory,
    /// A volume without a name, which the next container does not get.
    Anonymous,
    Volume,
}

/// The mount points of this process, in the order in which they were mounted.
pub(super) struct Mounts(Vec<(PathBuf, StorageKind)>);

impl Mounts {
    pub(super) fn of_process() -> Self {
        Self::parse(&String::from_utf8_lossy(
            &std::fs::read("/proc/self/mountinfo").unwrap_or_default(),
        ))
    }

    /// Reads the lines of `/proc/self/mountinfo`.
    pub(super) fn parse(text: &str) -> Self {
        let mount = |line: &str| {
            let (fields, filesystem) = line.split_once(" - ")?;
            let mut fields = fields.split(' ').skip(3);
            let source = fields.next()?;
            let point = fields.next()?.replace("\\040", " ");

            // Docker and Podman keep a volume in `NAME/_data`, containerd that of an image in `volumes/NAME`.
            let name = source
                .strip_suffix("/_data")
                .and_then(|volume| volume.rsplit('/').next());
            let name = name.or(source.rsplit_once("/volumes/").map(|(_, name)| name));
            let is_random =
                |name: &str| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());

            let backing = if point == "/" {
                StorageKind::Container
            } else if filesystem.starts_with("tmpfs ") {
                StorageKind::Memory
            } else if name.is_some_and(is_random) {
                StorageKind::Anonymous
            } else {
                StorageKind::Volume
            };
            Some((PathBuf::from(point), backing))
        };
        Self(text.lines().filter_map(mount).collect())
    }

    fn backing(&self, path: &Path) -> StorageKind {
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let above = self.0.iter().filter(|(point, _)| path.starts_with(point));
        above
            .max_by_key(|(point, _)| point.as_os_str().len())
            .map_or(StorageKind::Container, |(_, backing)| *backing)
    }
}

/// Returns the images' folder that has a node's data, or else one on a volume, or else the default.
pub(super) fn data_folder(is_bitnami: bool, mounts: &Mounts, root: &Path) -> PathBuf {
    let mut folders = FOLDERS.map(|folder| root.join(folder));
    if is_bitnami {
        folders.swap(0, 1);
    }
    let on_volume = || {
        folders
            .iter()
            .find(|folder| mounts.backing(folder) == StorageKind::Volume)
    };
    folders
        .iter()
        .find(|folder| has_data(folder))
        .or_else(on_volume)
        .unwrap_or(&folders[0])
        .clone()
}

/// Names data that is lost with the container, and data or volumes that the node leaves unused.
pub(super) fn warnings(used: &[PathBuf], mounts: &Mounts, root: &Path) -> Vec<String> {
    let others = FOLDERS.map(|folder| root.join(folder));
    let others = others
        .iter()
        .filter(|other| !used.iter().any(|folder| folder.starts_with(other)));
    let (with_data, empty): (Vec<_>, Vec<_>) = others.partition(|other| has_data(other));
    let unused = |other: &&PathBuf| {
        format!(
            "{} contains a node's data, but is not listed in log.dirs",
            other.display()
        )
    };

    let mut warnings: Vec<_> = with_data.iter().map(unused).collect();
    let remedy = match empty
        .iter()
        .find(|other| mounts.backing(other) == StorageKind::Volume)
    {
        Some(volume) => format!(
            "set KAFKA_LOG_DIRS={} to use the mounted volume",
            volume.display()
        ),
        None => "mount a named volume there to keep it".to_owned(),
    };

    for folder in used {
        let place = match mounts.backing(folder) {
            StorageKind::Volume => continue,
            StorageKind::Container => "not on a volume",
            StorageKind::Memory => "in memory",
            StorageKind::Anonymous => "on an anonymous volume",
        };
        warnings.push(format!(
            "the data in {} is {place} and will be lost with this container; {remedy}",
            folder.display()
        ));
    }
    warnings
}

/// Refuses folders that another user owns. Bitnami's image writes as user 1001, the other two as 1000.
pub(super) fn check_writable(folders: &[PathBuf]) -> Result<(), Error> {
    for folder in folders {
        // A folder that does not exist yet will be created in its nearest ancestor that does.
        let existing = folder
            .ancestors()
            .find(|path| path.exists())
            .map(Path::to_owned);
        // A writable folder may still hold the files of an earlier run as another user.
        let inside = ["__cluster_metadata-0", ".lock"].map(|name| folder.join(name));
        for path in inside.into_iter().chain(existing) {
            // Only a path that exists and cannot be written is a problem.
            let (Ok(found), Err(error)) = (path.metadata(), access(&path, Access::WRITE_OK)) else {
                continue;
            };

            let own = rustix::process::geteuid().as_raw();
            let owner = found.uid();
            let path = path.display();
            let remedy = match owner {
                _ if error == rustix::io::Errno::ROFS => {
                    format!("mount a volume at {}", folder.display())
                }
                // The owner is root, and the container should not run as root.
                0 => format!("make user {own} the directory's owner with chown"),
                _ => {
                    format!("it belongs to user {owner}, so run the container with `user: {owner}`")
                }
            };
            return Err(Error::new(format!(
                "user {own} cannot write to {path}: {error}; {remedy}"
            )));
        }
    }
    Ok(())
}

fn has_data(folder: &Path) -> bool {
    folder.join("meta.properties").exists()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: &str = "/nowhere";

    fn mounts(volume: &str) -> Mounts {
        let anonymous = "0123456789abcdef".repeat(4);
        Mounts::parse(&format!(
            "1 0 0:1 / / rw - overlay overlay rw\n\
             2 1 0:2 / {ROOT}/tmp rw - tmpfs tmpfs rw\n\
             3 1 8:1 /volumes/{anonymous}/_data {ROOT}/var/lib/kafka/data rw - ext4 /dev/a rw\n\
             4 1 8:1 /volumes/kafka/_data {ROOT}{volume} rw shared:1 - ext4 /dev/a rw\n"
        ))
    }

    #[test]
    fn data_goes_to_the_mounted_volume() {
        let table = [
            ("/bitnami", "/bitnami/kafka/data"),
            ("/tmp/kafka-logs", "/tmp/kafka-logs"),
            ("/var/lib/kafka/data", "/var/lib/kafka/data"),
        ];
        for (volume, expected) in table {
            let folder = data_folder(false, &mounts(volume), Path::new(ROOT));
            assert_eq!(folder, Path::new(&format!("{ROOT}{expected}")));
            assert_eq!(
                warnings(&[folder], &mounts(volume), Path::new(ROOT)),
                [""; 0]
            );
        }
    }

    #[test]
    fn a_claim_counts_over_the_volume_that_containerd_makes_for_the_image() {
        let id = "0123456789abcdef".repeat(4);
        let mounts = Mounts::parse(&format!(
            "2 1 8:1 /containers/{id}/volumes/{id} {ROOT}/var/lib/kafka/data rw - ext4 /dev/a rw\n\
             3 1 8:2 / {ROOT}/tmp/kafka-logs rw - ext4 /dev/b rw\n"
        ));
        assert_eq!(
            data_folder(false, &mounts, Path::new(ROOT)),
            Path::new(ROOT).join("tmp/kafka-logs")
        );
    }

    #[test]
    fn data_outside_the_volume_is_named() {
        let warn = |folder: &str, volume| {
            warnings(
                &[Path::new(ROOT).join(folder)],
                &mounts(volume),
                Path::new(ROOT),
            )
        };
        let beside = warn("tmp/kraft-combined-logs", "/var/lib/kafka/data").concat();
        assert!(
            beside.contains("in memory") && beside.contains("=/nowhere/var/lib/kafka/data "),
            "{beside}"
        );
        assert!(
            warn("var/lib/kafka/data", "/var/lib/kafka")
                .concat()
                .contains("anonymous")
        );
        assert!(
            warn("data", "/etc/kafka/secrets")
                .concat()
                .contains("not on a volume")
        );
    }

    #[test]
    fn a_folder_with_data_counts_over_an_empty_volume() {
        let root = tempfile::tempdir().unwrap();
        let old = root.path().join("tmp/kafka-logs");
        std::fs::create_dir_all(&old).unwrap();
        std::fs::write(old.join("meta.properties"), "").unwrap();
        assert_eq!(data_folder(true, &Mounts::parse(""), root.path()), old);
        let elsewhere = warnings(&[root.path().join("new")], &Mounts::parse(""), root.path());
        assert!(
            elsewhere[0].contains("kafka-logs contains a node's data"),
            "{elsewhere:?}"
        );
    }
}
