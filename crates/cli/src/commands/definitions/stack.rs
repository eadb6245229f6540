//! A file that a node applies to its own cluster, before it says that it is ready.

use std::path::{Path, PathBuf};

use klamm_client::{Admin, AdminConfig, ClientConfig, ProducerConfig};
use klamm_operations::definitions::{Cluster, Options};

use super::changes::{Changes, DesiredState, Target};
use crate::commands::connect::Api;
use crate::terminal::failure::{Context, Failure, note};

/// The definitions that `--apply` names.
pub(crate) struct Stack {
    path: PathBuf,
    wanted: DesiredState,
}

impl Stack {
    /// Reads the file. Call it before the node starts, so that a slip costs no start.
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        Ok(Self {
            path: path.to_owned(),
            wanted: super::read(path)?,
        })
    }

    pub(crate) fn needs_registry(&self) -> bool {
        self.wanted.needs_registry()
    }

    pub(crate) fn needs_worker(&self) -> bool {
        self.wanted.needs_worker()
    }

    /// Returns the brokers that its topics need. `by_default` is the cluster's replication factor.
    pub(crate) fn brokers_needed(&self, by_default: usize) -> usize {
        let topics = self.wanted.file.definitions.topics.iter().flatten();
        let factors = topics.map(|(_, topic)| topic.replication_factor);
        let counts = factors.map(|factor| factor.map_or(by_default, |factor| factor as usize));
        counts.max().unwrap_or(1)
    }

    /// Makes the changes that the cluster needs, without a question, and prints them.
    pub(crate) async fn apply(
        &self,
        mut client: ClientConfig,
        registry: Option<&klamm_registry::Client>,
        worker: Option<&Api>,
    ) -> Result<(), Failure> {
        "klamm-apply".clone_into(&mut client.client_id);
        let admin = Admin::new(AdminConfig {
            client: client.clone(),
        });
        let target = Target {
            cluster: Cluster {
                admin: &admin,
                registry,
            },
            worker,
            producer: Some(ProducerConfig {
                client,
                ..ProducerConfig::default()
            }),
        };

        let applied = self.apply_to(&target).await;
        applied.context(|| self.path.display().to_string())
    }

    async fn apply_to(&self, target: &Target<'_>) -> Result<(), Failure> {
        let mut changes = Changes::plan(target, &self.wanted, &Options::default()).await?;
        if self.wanted.file.protects_records {
            changes.protect_records("remove protect-records from the file");
        }
        changes.check()?;

        for line in changes.lines() {
            note(&line);
        }
        for consequence in &changes.plan.irreversible {
            note(&format!("! {consequence}"));
        }
        changes.make(target, &mut 0).await
    }
}
