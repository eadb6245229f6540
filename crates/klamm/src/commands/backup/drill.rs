//! `klamm backup drill`: a restore into a node that lives only as long as the command.

use std::time::Instant;

use klamm_backup::{Moment, Plan, Restore, RestoreOptions};
use klamm_embedded::Broker;
use klamm_log::disk::{Disk, RealDisk};
use klamm_operations::time::shown_duration;
use klamm_operations::units::shown_bytes;

use super::{StoreOptions, progress, restore, selection};
use crate::connection::Connection;
use crate::signals::asked_to_stop_or;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;
use crate::terminal::question::listed;

/// The node has one replica, no tier and no registry, and must not remove a record before it is compared.
const TOPIC_SETTINGS: [(&str, &str); 8] = [
    ("klamm.replication.relay", "false"),
    ("min.insync.replicas", "1"),
    ("remote.storage.enable", "false"),
    ("confluent.key.schema.validation", "false"),
    ("confluent.value.schema.validation", "false"),
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
];

const EXAMPLES: &str = "\
The node keeps its files under $TMPDIR and listens on loopback without a login,
until the command ends. It gets the topics and the groups' offsets, and no
users, ACLs or quotas.

Examples:
  klamm backup drill --from /mnt/backup
  TMPDIR=/mnt/scratch klamm backup drill --from /mnt/backup --topic orders";

#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct Drill {
    /// The backup's folder or URL
    #[arg(long, value_name = "LOCATION")]
    from: String,

    /// Only this topic, or ^PATTERN; may be given several times
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,

    /// Not this topic, or ^PATTERN
    #[arg(long, value_name = "TOPIC")]
    exclude: Vec<String>,

    /// The restore point with this number [default: the newest]
    #[arg(long, value_name = "NUMBER")]
    point: Option<u64>,

    #[command(flatten)]
    store: StoreOptions,
}

impl Drill {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        klamm_node::process::raise_open_files_limit();
        // The signals are taken before the node exists, so that its files are removed in any case.
        tokio::select! {
            biased;
            () = asked_to_stop_or(None) => Err(Failure::new("stopped; the temporary node is removed")),
            outcome = self.drill() => outcome,
        }
    }

    async fn drill(&self) -> Result<(), Failure> {
        let (options, store) = (self.options()?, self.store.open_existing(&self.from)?);
        let node = Broker::start_with(&[]).context(|| "the temporary node".to_owned())?;
        let admin =
            Connection::patient(Some(node.bootstrap_servers().to_owned()), None, Vec::new())
                .admin()?;
        let began = Instant::now();
        let (restore, mut output) = (
            Restore::prepare(admin, store, &options).await?,
            Output::stdout(),
        );
        restore::show(restore.plan(), options.moment, &mut output)?;
        check(restore.plan())?;
        let outcome = restore.execute(&progress()).await;
        if let Err(klamm_backup::Error::Damaged { object, .. }) = &outcome {
            self.store
                .note_damage(&self.from, [object.clone()].into(), false)
                .await;
        }
        let bytes = outcome?.bytes;
        let ms = began.elapsed().as_millis().max(1) as u64;
        let comparison = restore.compare().await?;
        output.line(format!(
            "Restored {} with {} in {}, at {}/s. A real restore from this machine takes at least as long.",
            counted(restore.plan().topics.len() as u64, "topic"),
            shown_bytes(bytes),
            shown_duration(ms as i64),
            shown_bytes(bytes.saturating_mul(1000) / ms),
        ))?;
        output.flush()?;
        if !comparison.differences.is_empty() {
            return Err(Failure::new(format!(
                "the restored node differs from the backup:{}",
                listed(&comparison.differences)
            )));
        }
        let groups = counted(restore.plan().groups.len() as u64, "group");
        output.line(format!(
            "Read back {} and {groups}, and found them equal.",
            counted(comparison.records, "record")
        ))?;
        output.flush()?;
        match restore.plan().is_whole {
            true => Ok(()),
            false => Err(Failure::new(
                "the restore point is not whole; the warnings say what it lacks",
            )),
        }
    }

    fn options(&self) -> Result<RestoreOptions, Failure> {
        let mut options = RestoreOptions::default();
        options.selection = selection(&self.topic, &self.exclude)?;
        options.moment = self.point.map(Moment::Point).unwrap_or_default();
        options.settings = TOPIC_SETTINGS
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
        (options.replication_factor, options.is_only_topics) = (Some(1), true);
        Ok(options)
    }
}

fn check(plan: &Plan) -> Result<(), Failure> {
    if plan.point.is_none() {
        return Err(Failure::new("this is a tier, and a drill needs a backup"));
    }
    if !plan.obstacles.is_empty() {
        return Err(Failure::new(format!(
            "a restore would be refused:{}",
            listed(&plan.obstacles)
        )));
    }
    let (folder, needed) = (
        std::env::temp_dir(),
        plan.topics.iter().map(|topic| topic.bytes).sum::<u64>(),
    );
    let free = RealDisk
        .space(&folder)
        .context(|| folder.display().to_string())?
        .usable_bytes;
    // A tenth stays free for the other users of that volume.
    match needed <= free - free / 10 {
        true => Ok(()),
        false => Err(Failure::new(format!(
            "the topics need {}, and {} has {} free; set TMPDIR to a larger volume, or choose topics with --topic",
            shown_bytes(needed),
            folder.display(),
            shown_bytes(free)
        ))),
    }
}
