//! `klamm database delete`.
//!
//! A copy of a database is a source connector with its topics, and up to two sink connectors.

use std::collections::BTreeMap;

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

/// Delete a database copy and its topics, and drop its replication slot; the target tables are kept
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Delete {
    /// The name of the database copy
    name: String,

    /// Do not drop the replication slot; PostgreSQL then retains WAL until you drop it yourself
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
                "Database copy {} and its {topics} will be deleted. The tables in the target databases are kept.",
                self.name
            )
        })?;

        // The source may have created topics while the question was open.
        let topics = worker::topics(&admin, &copy.topic_prefix()).await?;
        check_deletion(&admin, &topics).await?;

        let has_slot = copy.engine() == Some(Engine::Postgres);
        if has_slot && self.keep_slot {
            note(&kept_slot_warning(&copy.name, &copy.source.settings));
        } else if has_slot {
            // The source's task drops the slot and the publication, and this waits for it.
            worker::release(&self.api, &copy).await.map_err(|failure| {
                Failure::new(format!(
                    "{failure}; run this command again, or add --keep-slot"
                ))
            })?;
            output.line("dropped the replication slot")?;
        }

        let topic_count = remove(&self.api, &admin, &copy).await?;
        let topics = counted(topic_count as u64, "topic");
        output.line(format!("deleted copy {} and its {topics}", self.name))
    }
}

/// Returns the warning for `--keep-slot`, with the statements that the source's task would have run.
fn kept_slot_warning(name: &str, source: &BTreeMap<String, String>) -> String {
    // These are the source connector's defaults.
    let default_slot = format!("klamm_copy_{name}");
    let slot = source.get("slot.name").unwrap_or(&default_slot);
    let publication = source.get("publication.name").unwrap_or(slot);

    let warning = format!(
        "warning: PostgreSQL retains WAL until you run SELECT pg_drop_replication_slot('{slot}')"
    );
    // A publication with another name may have other users, so it stays even without `--keep-slot`.
    if publication != slot {
        return warning;
    }
    format!("{warning}, and the publication until you run DROP PUBLICATION \"{publication}\"")
}

/// Deletes the copy's connectors, topics and groups, and returns the count of the topics.
///
/// The source's connector goes last, so that an interrupted command finds the copy again.
async fn remove(api: &Api, admin: &Admin, copy: &DatabaseCopy) -> Result<usize, Failure> {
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

    // The list is final only now that the source has stopped. The controller refuses to delete a protected topic.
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
    .await?;
    Ok(topics.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_names_only_a_publication_of_the_copy() {
        let mut source = BTreeMap::new();
        let warning = kept_slot_warning("shop", &source);
        assert!(warning.ends_with(r#"DROP PUBLICATION "klamm_copy_shop""#));

        source.insert("publication.name".to_owned(), "shared".to_owned());
        let warning = kept_slot_warning("shop", &source);
        assert!(warning.ends_with("pg_drop_replication_slot('klamm_copy_shop')"));
    }
}
