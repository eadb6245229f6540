//! `klamm trash remove`.
//!
//! A broker's trash has the deleted topics and other partition folders that it has set aside instead of erasing them.

use clap::Args;
use klamm_client::{Admin, ErrorCode};
use klamm_operations::trash::{self, DeletedTopic, Folder, Trash};
use klamm_protocol::Uuid;

use super::known_trash;
use crate::connection::Connection;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::output::Output;
use crate::terminal::question::{Consent, listed};

const EXAMPLES: &str = "\
This cannot be undone. A topic name matches only deleted topics and their
truncated segments, never a stray replica directory. The command requires Alter
on the cluster.

Examples:
  # erase a deleted topic now
  klamm trash remove orders
  klamm trash remove /data/orders-0.000001a3185cd0000000000000000003-stray
  klamm trash remove --strays --broker 3 --dry-run";

/// Permanently remove deleted topics or directories from the trash
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Remove {
    /// Names or ids of deleted topics, or paths or names of directories, as klamm trash list shows them
    #[arg(value_name = "TOPIC|FOLDER", required_unless_present = "strays")]
    names: Vec<String>,

    /// Remove all directories that do not expire: stray replicas and truncated segments
    #[arg(long)]
    strays: bool,

    /// Only on this broker [default: all]
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    broker: Option<i32>,

    /// Only list what would be removed
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    connection: Connection,
}

/// What one broker is to remove.
struct BrokerSelection<'t> {
    broker: i32,
    topics: Vec<&'t DeletedTopic>,
    folders: Vec<&'t Folder>,
}

impl Remove {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        // This prints a note for each broker that does not show its trash, so those are skipped silently below.
        let mut answers = known_trash(&admin, /* includes_expiring */ true).await?;
        if let Some(broker) = self.broker {
            answers.retain(|id, _| *id == broker);
            if answers.values().all(|answer| answer.known().is_none()) {
                return Err(Failure::new(format!(
                    "broker {broker} did not return its trash listing"
                )));
            }
        }

        let trashes = Vec::from_iter(answers.values().filter_map(|answer| answer.known()));
        let gone = self.gone_topics(&admin, &trashes).await?;
        let known = answers
            .iter()
            .filter_map(|(id, answer)| Some(self.choose(*id, answer.known()?, &gone)));
        let chosen = Vec::from_iter(known);
        self.check_names(&chosen, &gone)?;

        let mut output = Output::stdout();
        let lines = Vec::from_iter(chosen.iter().flat_map(BrokerSelection::lines));
        if self.dry_run {
            for line in &lines {
                output.line(format!("would remove {line}"))?;
            }
            return output.flush();
        }
        if lines.is_empty() {
            note("there is nothing to remove");
            return Ok(());
        }

        self.consent
            .confirm(|| format!("These will be removed permanently:{}", listed(&lines)))?;
        for of_broker in chosen.iter().filter(|chosen| !chosen.lines().is_empty()) {
            let paths = of_broker.folders.iter().map(|folder| folder.path.clone());
            let paths = Vec::from_iter(paths);
            let ids: Vec<Uuid> = of_broker.topics.iter().map(|topic| topic.id).collect();
            trash::remove(&admin, of_broker.broker, &paths, &ids).await?;

            for line in of_broker.lines() {
                output.line(format!("removed {line}"))?;
            }
            output.flush()?;
        }
        Ok(())
    }

    /// Returns the specified topics that have cut segments and no longer exist. Release 0.3.0 and a
    /// broker that has missed the deletion leave such segments behind.
    async fn gone_topics(&self, admin: &Admin, trashes: &[&Trash]) -> Result<Vec<String>, Failure> {
        let names = Vec::from_iter(self.names.iter().filter(|name| {
            let mut folders = trashes.iter().flat_map(|trash| &trash.folders);
            folders.any(|folder| is_cut_from(name, folder))
        }));
        let mut gone = Vec::new();
        if names.is_empty() {
            return Ok(gone);
        }

        let described = admin.describe_topics(names).await;
        for (name, outcome) in described.context(|| "cannot describe the topics".to_owned())? {
            if outcome.is_err_and(|refusal| refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) {
                gone.push(name);
            }
        }
        Ok(gone)
    }

    fn choose<'t>(&self, broker: i32, trash: &'t Trash, gone: &[String]) -> BrokerSelection<'t> {
        if self.strays && trash.omitted_folders > 0 {
            note(&format!(
                "broker {broker} listed only some of the directories in its trash; repeat this command to remove \
                 the rest"
            ));
        }

        let topics = trash
            .topics
            .iter()
            .filter(|topic| self.names.iter().any(|name| names_topic(name, topic)));
        let topics = Vec::from_iter(topics);

        let folders = trash.folders.iter().filter(|folder| {
            // The broker removes a topic's cut segments with it, but no replica that had moved.
            let is_left_over = if topics.iter().any(|topic| folder.topic_id == Some(topic.id)) {
                folder.kind == "moved"
            } else {
                gone.iter().any(|name| is_cut_from(name, folder))
            };
            self.strays && folder.expires_ms.is_none()
                || is_left_over
                || self.names.iter().any(|name| names_folder(name, folder))
        });
        let folders = Vec::from_iter(folders);
        BrokerSelection {
            broker,
            topics,
            folders,
        }
    }

    /// Nothing is removed if one name is wrong.
    fn check_names(&self, chosen: &[BrokerSelection<'_>], gone: &[String]) -> Result<(), Failure> {
        let is_found = |name: &str| {
            chosen.iter().any(|chosen| {
                chosen.topics.iter().any(|topic| names_topic(name, topic))
                    || chosen
                        .folders
                        .iter()
                        .any(|folder| names_folder(name, folder))
            })
        };
        match self
            .names
            .iter()
            .find(|name| !is_found(name) && !gone.contains(name))
        {
            Some(name) => Err(Failure::new(format!(
                "{name} is not in the trash; `klamm trash list` shows its contents"
            ))),
            None => Ok(()),
        }
    }
}

impl BrokerSelection<'_> {
    fn lines(&self) -> Vec<String> {
        let broker = self.broker;
        let topics = self
            .topics
            .iter()
            .map(|topic| format!("topic {} on broker {broker}", topic.name));
        let folders = self
            .folders
            .iter()
            .map(|folder| format!("{} on broker {broker}", folder.path));
        topics.chain(folders).collect()
    }
}

fn names_topic(name: &str, topic: &DeletedTopic) -> bool {
    topic.name == name || topic.id.to_string() == name
}

fn names_folder(name: &str, folder: &Folder) -> bool {
    folder.path == name || folder.name() == name
}

fn is_cut_from(topic: &str, folder: &Folder) -> bool {
    folder.kind == "cut" && folder.topic == topic
}
