//! Formats a node's folders at its first start. A folder that holds anything of a node is never formatted.

use std::path::{Path, PathBuf};

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use klamm_broker::{FormatOptions, InitialControllers};
use klamm_config::NodeConfig;
use klamm_layout::names::parse_folder_name;
use klamm_log::MetaProperties;
use klamm_log::disk::RealDisk;

use super::plan::Plan;
use crate::error::Error;
use crate::ids::random_uuid;
use crate::notices::note;
use crate::process;

const ID_VARIABLES: [&str; 3] = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];
/// The id of Apache's image. Compose files of several nodes without `CLUSTER_ID` rely on it.
const APACHES_ID: &str = "5L6g3nShT-eMCtK--X86sw";
const METADATA_LOG: &str = "__cluster_metadata-0";

/// Returns the log directories and the metadata directory.
pub(super) fn folders(node: &NodeConfig) -> Vec<PathBuf> {
    let own = Some(&node.metadata_log_dir).filter(|folder| !node.log_dirs.contains(folder));
    node.log_dirs.iter().chain(own).cloned().collect()
}

/// Formats the folders unless one is in use. Without a given cluster id, it takes that of Apache's image, or a random
/// one if this node is the only voter.
pub(super) fn format_if_new(plan: &Plan, node: &NodeConfig) -> Result<(), Error> {
    let folders = folders(node);
    check_stored_id(plan, &folders)?;

    let skips = plan
        .variables
        .get("KAFKA_SKIP_KRAFT_STORAGE_INIT")
        .map(str::to_lowercase);
    let skips = matches!(skips.as_deref(), Some("true" | "yes" | "1"));
    // The start has the checks for folders in use, and says what is wrong with them.
    if folders.iter().any(|folder| is_in_use(folder)) || skips {
        return Ok(());
    }

    let controllers = controllers(plan, node);
    let is_only_voter = controllers == InitialControllers::Standalone || node.voters.len() == 1;
    // The only voter would recreate the expected cluster without its data, so the start reports the empty volume.
    if is_only_voter && node.roles.controller && node.expected_cluster_id.is_some() {
        return Ok(());
    }

    let given_id = given_id(plan).map(|(_, id)| id);
    let cluster_id = match given_id.or(node.expected_cluster_id.as_deref()) {
        Some(id) => id.to_owned(),
        // A broker whose variables ask for ZooKeeper runs alone. Several of those must not share an id, or they would
        // pass for one cluster.
        None if plan.is_image && !plan.is_bitnami && !plan.replaces_zookeeper => {
            APACHES_ID.to_owned()
        }
        None if is_only_voter && node.roles.controller => random_uuid().to_string(),
        None => {
            return Err(Error::new(
                "set CLUSTER_ID to the same id on all nodes; klamm random-uuid generates one",
            ));
        }
    };
    if controllers == InitialControllers::Nobody {
        note(
            "this controller joins a running quorum; a new quorum needs KAFKA_INITIAL_CONTROLLERS",
        );
    }

    let features = Default::default();
    let options = FormatOptions {
        cluster_id,
        controllers,
        release_version: None,
        features,
        ignore_formatted: false,
    };
    for directory in process::format(node, &options, &plan.users)? {
        note(&format!(
            "formatted {} for cluster {}",
            directory.path.display(),
            options.cluster_id
        ));
    }
    Ok(())
}

/// Refuses folders of another cluster than the variables name.
pub(super) fn check_stored_id(plan: &Plan, folders: &[PathBuf]) -> Result<(), Error> {
    for folder in folders {
        if let Ok(Some(meta)) = MetaProperties::read(&RealDisk, folder)
            && let Some(given) = given_id(plan)
        {
            check_id(plan, folder, &meta.cluster_id, given)?;
        }
    }
    Ok(())
}

/// Returns the variable with the cluster's id, and that id.
fn given_id(plan: &Plan) -> Option<(&'static str, &str)> {
    ID_VARIABLES
        .iter()
        .find_map(|name| Some((*name, plan.variables.get(name)?.trim())))
}

fn check_id(
    plan: &Plan,
    folder: &Path,
    stored: &str,
    (variable, given): (&str, &str),
) -> Result<(), Error> {
    if is_same_id(stored, given) {
        return Ok(());
    }

    let mismatch = format!(
        "{} belongs to cluster {stored}, but {variable} is {given}",
        folder.display()
    );
    if plan.is_bitnami || plan.keeps_stored_id {
        let image = if plan.is_bitnami {
            "Bitnami's"
        } else {
            "Confluent's"
        };
        tracing::warn!("{mismatch}; using the stored id, as {image} image does");
        return Ok(());
    }
    Err(Error::new(format!(
        "{mismatch}; set the stored id in {variable}, or mount another volume"
    )))
}

/// Kafka 3 stores an id after decoding it, which clears the spare bits of its last character.
fn is_same_id(one: &str, other: &str) -> bool {
    let lenient = GeneralPurpose::new(&URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));
    let bytes = |id: &str| lenient.decode(id.trim_end_matches('=')).ok();
    one == other || bytes(one).is_some_and(|one| Some(one) == bytes(other))
}

/// Returns whether a folder holds anything of a node. A metadata log without a segment does not
/// count: it is left over from a formatting that was interrupted.
fn is_in_use(folder: &Path) -> bool {
    let names = |folder: &Path| -> Vec<String> {
        let entries = folder.read_dir().into_iter().flatten().flatten();
        entries
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .collect()
    };
    names(folder).iter().any(|name| match name.as_str() {
        "meta.properties" => true,
        METADATA_LOG => names(&folder.join(name))
            .iter()
            .any(|file| file.ends_with(".log")),
        _ => parse_folder_name(name).is_some(),
    })
}

/// Returns the voters that the metadata log begins with. `Configured` leaves them to `controller.quorum.voters`, and
/// `Named` has those of `KAFKA_INITIAL_CONTROLLERS`.
fn controllers(plan: &Plan, node: &NodeConfig) -> InitialControllers {
    if !node.roles.controller || !node.voters.is_empty() && plan.initial_controllers.is_empty() {
        return InitialControllers::Configured;
    }
    if !plan.initial_controllers.is_empty() {
        return InitialControllers::Named(plan.initial_controllers.clone());
    }

    // The quorum is dynamic, and no voters are named. If every bootstrap server is this node, under any of its host
    // names, it begins the quorum alone. Otherwise it joins a running one.
    let named = node
        .advertised_controller_listeners
        .iter()
        .chain(&node.controller_listeners);
    let system = rustix::system::uname();
    let mut hosts: Vec<&str> = named
        .filter_map(|listener| listener.host.as_deref())
        .collect();
    hosts.extend(
        node.advertised_broker_listeners
            .iter()
            .filter_map(|listener| listener.host.as_deref()),
    );
    hosts.extend(
        ["localhost", "127.0.0.1", "::1"]
            .into_iter()
            .chain(system.nodename().to_str()),
    );

    let is_alone = node.bootstrap_servers.iter().all(|server| {
        hosts.contains(&server.host.as_str())
            && node
                .controller_listeners
                .iter()
                .any(|listener| listener.port == server.port)
    });
    if is_alone {
        InitialControllers::Standalone
    } else {
        InitialControllers::Nobody
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_equals_the_form_that_kafka_3_stored() {
        assert!(is_same_id(
            "abcdefghijklmnopqrstug",
            "abcdefghijklmnopqrstuv"
        ));
        assert!(is_same_id("not base 64", "not base 64"));
        assert!(!is_same_id(
            "abcdefghijklmnopqrstuA",
            "abcdefghijklmnopqrstuv"
        ));
        assert!(!is_same_id("not base 64", "nor is this"));
    }

    #[test]
    fn a_folder_with_partitions_or_metadata_is_in_use() {
        let table = [
            ("lost+found/x", false),
            (
                "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint",
                false,
            ),
            ("__cluster_metadata-0/00000000000000000000.log", true),
            ("orders-0/x", true),
            ("meta.properties", true),
        ];
        for (file, expected) in table {
            let folder = tempfile::tempdir().unwrap();
            std::fs::create_dir_all(folder.path().join(file).parent().unwrap()).unwrap();
            std::fs::write(folder.path().join(file), "").unwrap();
            assert_eq!(is_in_use(folder.path()), expected, "{file}");
        }
    }
}
