//! `klamm database delete`.
//!
//! A copy of a database is a source connector with its topics, and up to two sink connectors.

use clap::Args;
use klamm_client::{Admin, ErrorCode};
use klamm_operations::databases::{DatabaseCopy, Engine};
use klamm_operations::topic_rules::check_deletion;

use super::worker;
use crate::commands::connect::Api;
use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::output::Output;
use crate::terminal::question::Caution;

const EXAMPLES: &str = "\
Examples:
  klamm database delete shop
  # if the source is gone for good
  klamm database delete shop --keep-slot";

/// Delete a copy with its topics, and free its slot; the targets' tables stay
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Delete {
    /// The copy
    name: String,

    /// Do not connect to PostgreSQL, which then keeps its log until you drop the slot
    #[arg(long)]
    keep_slot: bool,

    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    api: Api,

    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let copy = worker::find(&self.api, &self.name).await?;
        let admin = self.connection.admin()?;
        let topics = worker::topics(&admin, &copy.topic_prefix()).await?;
        // Dropping the slot cannot be taken back, so a protected topic stops the command before that.
        check_deletion(&admin, &topics).await?;
        let topics = counted(topics.len() as u64, "topic");
        self.caution.confirm(|| {
            format!(
                "Copy {} and its {topics} will be deleted. The targets keep their tables.",
                self.name
            )
        })?;

        let has_slot = copy.engine() == Some(Engine::Postgres);
        if has_slot && self.keep_slot {
            let slot = copy.source.settings.get("slot.name").cloned();
            // This is the name that the source connector gives its slot by default.
            let slot = slot.unwrap_or_else(|| format!("klamm_copy_{}", copy.name));
            note(&format!(
                "warning: PostgreSQL keeps its log until you run SELECT pg_drop_replication_slot('{slot}')"
            ));
        } else if has_slot {
            // The source's task drops the slot and the publication, and this waits for it.
            worker::release(&self.api, &copy).await.map_err(|failure| {
                Failure::new(format!(
                    "{failure}; run this command again, or add --keep-slot"
                ))
            })?;
            output.line("dropped the replication slot")?;
        }

        remove(&self.api, &admin, &copy).await?;
        output.line(format!("deleted copy {} and its {topics}", self.name))
    }
}

/// The source's connector goes last, so that an interrupted command finds the copy again.
async fn remove(api: &Api, admin: &Admin, copy: &DatabaseCopy) -> Result<(), Failure> {
    // This stops the source and deletes its offsets, so that a later copy with this name does not resume from them.
    worker::forget_position(api, copy, /* kept */ &[]).await?;
    for (_, sink) in copy.sinks() {
        api.call(
            "DELETE",
            &["connectors", &sink.name],
            /* query */ "",
            /* body */ None,
        )
        .await?;
    }

    let topics = worker::topics(admin, &copy.topic_prefix()).await?;
    if !topics.is_empty() {
        let deleted = admin.delete_topics(&topics).await;
        for (topic, outcome) in deleted.context(|| "cannot delete the topics".to_owned())? {
            match outcome {
                Err(refusal) if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
                other => other.context(|| format!("cannot delete the topic {topic}"))?,
            }
        }
    }

    // A group that still has its member stays until its offsets expire. A later copy does not rely on them.
    let groups = Vec::from_iter(
        copy.sinks()
            .map(|(_, sink)| format!("connect-{}", sink.name)),
    );
    if !groups.is_empty() {
        let _ = admin.delete_groups(&groups).await;
    }

    let source = &copy.source.name;
    api.call(
        "DELETE",
        &["connectors", source],
        /* query */ "",
        /* body */ None,
    )
    .await
    .map(drop)
}
