//! `klamm migrate check`.

use clap::Args;
use klamm_exact::migration::check_movable;
use klamm_operations::definitions::{Options, Plan};
use klamm_operations::migration::{Inventory, Way};
use klamm_operations::units::shown_bytes;
use serde_json::json;

use super::sides::Clusters;
use crate::commands::doctor;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

/// Show which parts of a Kafka cluster would not work on Klamm, and how to migrate it
#[derive(Args, Debug)]
#[command(after_help = "\
The exit code is 1 if something blocks the migration.

Examples:
  klamm migrate check --from kafka:9092 --from-config admin.properties
  # also check that the new cluster is suitable
  klamm migrate check --from kafka:9092 --to klamm:9092")]
pub(super) struct Check {
    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    clusters: Clusters,
}

impl Check {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let failure = |error| self.clusters.failure(error);
        let old = self.clusters.old()?.inventory().await.map_err(failure)?;
        // The report has what would not work on Klamm. The obstacles are what the new cluster would refuse: settings,
        // ACLs, quotas or schemas, and topics that break its topic rules.
        let mut obstacles = Vec::new();
        let report = match self.clusters.new_if_named()? {
            None => old.check(/* target */ None),
            Some(side) => {
                let new = side.inventory().await.map_err(failure)?;
                obstacles = Plan::make(
                    side.cluster(),
                    &old.definitions_for(&new),
                    &Options::default(),
                )
                .await?
                .obstacles;

                let both = self.clusters.both(/* throttle */ None)?;
                obstacles.extend(both.refused_by_rules(&new).await.map_err(failure)?);
                old.check(Some(&new))
            }
        };

        let (way, advice) = advice(old.way());
        if self.json {
            let mut answer = doctor::as_json(&report);
            answer["software"] = json!(old.software);
            answer["way"] = json!(way);
            // These are the SCRAM users, whose credentials Kafka does not show.
            answer["users_without_password"] = json!(old.users);
            answer["obstacles"] = json!(obstacles);
            output.json(&answer)?;
        } else {
            output.line(format!("{}\n", summary(&old)))?;
            doctor::print(output, &report)?;
            output.line(advice)?;
        }

        // A critical finding or an obstacle fails the command, after all is printed.
        check_movable(&report, &obstacles).map_err(failure)
    }
}

fn advice(way: Way) -> (&'static str, &'static str) {
    match way {
        Way::NodeByNode => (
            "node-by-node",
            "Migration path: node by node. Stop a node, run `klamm start --config server.properties` on \
             its disks, and wait for `klamm cluster health`.\nClients keep their addresses, and users \
             their passwords. `klamm migrate` into a new cluster works too.",
        ),
        Way::ExactMirror => (
            "exact-mirror",
            "Migration path: an exact mirror into a new cluster, with `klamm migrate --from OLD --to \
             NEW`. Clients keep their offsets.",
        ),
        _ => (
            "mirror-maker",
            "Migration path: upgrade Kafka first, or use `klamm mirror`, which translates the groups' \
             offsets.",
        ),
    }
}

/// Returns one line on the size of the old cluster. A part that was not read, such as the ACLs of a cluster without an
/// authorizer, is left out.
pub(super) fn summary(old: &Inventory) -> String {
    let topics: Vec<_> = old.moved_topics().collect();
    let definitions = &old.definitions;
    let bytes = topics
        .iter()
        .filter_map(|topic| old.sizes.get(&*topic.name))
        .sum();

    let counts = [
        (Some(topics.len()), "topic"),
        (
            Some(topics.iter().map(|topic| topic.partitions.len()).sum()),
            "partition",
        ),
        (Some(old.groups.len()), "group"),
        (definitions.acls.as_ref().map(|acls| acls.len()), "ACL"),
        (definitions.quotas.as_ref().map(Vec::len), "quota"),
        (
            definitions
                .schemas
                .as_ref()
                .map(|schemas| schemas.subjects.len()),
            "subject",
        ),
    ];

    let counts: Vec<_> = counts
        .into_iter()
        .filter_map(|(count, noun)| Some(counted(count? as u64, noun)))
        .collect();
    format!(
        "{}, {}: {} in {}",
        old.software,
        counted(old.brokers as u64, "broker"),
        shown_bytes(bytes),
        counts.join(", ")
    )
}
