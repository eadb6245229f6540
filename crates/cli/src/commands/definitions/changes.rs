//! All changes that a file asks for, in the order in which they are made.
//!
//! The cluster's definitions come first, because records need their topics and schemas, and connectors their ACLs.
//! Records come before connectors, because a source connector could write to their topic first.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use klamm_client::{Admin, ProducerConfig};
use klamm_operations::definitions::{Change, Cluster, Definitions, File, Options, Plan};
use klamm_operations::logins::acl_lockout;

use super::connectors::{self, ConnectorChange};
use super::records::{self, TopicRecords};
use crate::commands::connect::Api;
use crate::commands::database::CopiesPlan;
use crate::terminal::failure::{Failure, note};
use crate::terminal::question::listed;

/// A file that is to be applied.
pub(super) struct DesiredState {
    pub(super) file: File,
    /// The folder from which the file's paths are found.
    folder: PathBuf,
    /// The subjects of the whole file. They say which records are encoded, also if only the records are applied.
    subjects: BTreeSet<String>,
}

/// The cluster and its services. Those that the file does not need may be missing.
pub(super) struct Target<'t> {
    pub(super) cluster: Cluster<'t>,
    pub(super) worker: Option<&'t Api>,
    pub(super) producer: Option<ProducerConfig>,
}

pub(super) struct Changes {
    pub(super) plan: Plan,
    fillings: Vec<TopicRecords>,
    copies: Option<CopiesPlan>,
    connectors: Vec<ConnectorChange>,
}

impl DesiredState {
    pub(super) fn new(file: File, folder: &Path) -> Self {
        let schemas = file.definitions.schemas.iter();
        let subjects = schemas.flat_map(|schemas| schemas.subjects.keys().cloned());
        Self {
            subjects: subjects.collect(),
            folder: folder.to_owned(),
            file,
        }
    }

    pub(super) fn needs_registry(&self) -> bool {
        let mut filled = self.file.records.iter().flat_map(BTreeMap::keys);
        self.file.definitions.schemas.is_some()
            || filled.any(|topic| records::is_encoded(topic, &self.subjects))
    }

    pub(super) fn needs_worker(&self) -> bool {
        self.file.copies.is_some() || self.file.connectors.is_some()
    }
}

impl Target<'_> {
    fn worker(&self) -> Result<&Api, Failure> {
        self.worker
            .ok_or_else(|| Failure::new("the file needs a Connect worker"))
    }
}

impl Changes {
    pub(super) async fn plan(
        target: &Target<'_>,
        wanted: &DesiredState,
        options: &Options,
    ) -> Result<Self, Failure> {
        let file = &wanted.file;
        let mut want = file.definitions.clone();
        let copies = plan_copies(target, wanted, &mut want).await?;
        let rules = file.topic_rules.as_ref();
        let mut plan = Plan::make_with_rules(target.cluster, &want, rules, options).await?;
        for warning in &plan.warnings {
            note(warning);
        }
        plan.obstacles
            .extend(copies.iter().flat_map(|copies| copies.obstacles.clone()));

        let admin = target.cluster.admin;
        let fillings = records::plan(admin, file, &wanted.subjects, &mut plan.obstacles).await?;
        let connectors = match &file.connectors {
            Some(named) => connectors::plan(target.worker()?, named, options).await?,
            None => Vec::new(),
        };
        Ok(Self {
            plan,
            fillings,
            copies,
            connectors,
        })
    }

    /// Makes each change that can destroy records an obstacle.
    pub(super) fn protect_records(&mut self, remedy: &str) {
        let refusals = self.plan.destructive.iter().map(|consequence| {
            format!("{consequence}, but protect-records forbids destroying records; if that is intended, {remedy}")
        });
        self.plan.obstacles.extend(refusals);
    }

    /// Makes it an obstacle to remove an ACL that the brokers need.
    pub(super) async fn protect_brokers(&mut self, admin: &Admin) -> Result<(), Failure> {
        let mut removed = Vec::new();
        let mut added = Vec::new();
        for change in &self.plan.changes {
            match change {
                Change::DeleteAcl(entry) => removed.extend(entry.to_acl()),
                Change::CreateAcl(entry) => added.extend(entry.to_acl()),
                _ => {}
            }
        }

        if let Some(reason) = acl_lockout(admin, &removed, &added).await? {
            let obstacle = format!("{reason}; keep its ACL in the file, or add --force");
            self.plan.obstacles.push(obstacle);
        }
        Ok(())
    }

    /// Returns a line for each change.
    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines: Vec<_> = self.plan.changes.iter().map(ToString::to_string).collect();
        lines.extend(self.fillings.iter().map(TopicRecords::line));
        lines.extend(self.copies.iter().flat_map(CopiesPlan::lines));
        lines.extend(self.connectors.iter().map(|change| change.line.clone()));
        lines
    }

    /// Fails if the plan has an obstacle.
    pub(super) fn check(&self) -> Result<(), Failure> {
        if self.plan.obstacles.is_empty() {
            return Ok(());
        }
        Err(Failure::new(format!(
            "the file cannot be applied, and nothing was changed:{}",
            listed(&self.plan.obstacles)
        )))
    }

    /// Makes the changes, and counts each in `made`.
    pub(super) async fn make(&self, target: &Target<'_>, made: &mut usize) -> Result<(), Failure> {
        self.plan.apply(target.cluster, &mut |_| *made += 1).await?;
        if let Some(producer) = &target.producer {
            records::write(target.cluster, producer, &self.fillings, made).await?;
        }
        if let Some(copies) = &self.copies {
            copies.carry_out(target.worker()?, made).await?;
        }

        for change in &self.connectors {
            change.make(target.worker()?).await?;
            *made += 1;
        }
        Ok(())
    }
}

/// Plans the copies of databases, each a source connector with its sinks. Their existing topics are added to
/// `definitions` as they are, so that `--prune` does not delete them.
async fn plan_copies(
    target: &Target<'_>,
    wanted: &DesiredState,
    definitions: &mut Definitions,
) -> Result<Option<CopiesPlan>, Failure> {
    let Some(copies) = &wanted.file.copies else {
        return Ok(None);
    };
    let cluster = target.cluster;
    let plan = CopiesPlan::make(target.worker()?, cluster.admin, copies, &wanted.folder).await?;
    for name in &plan.spared {
        note(&format!(
            "database copy {name} is not in the file, but is kept; remove it with klamm database delete"
        ));
    }

    if let Some(topics) = &mut definitions.topics {
        // `read_like` reads only the parts that this template has.
        let like = Definitions {
            topics: Some(BTreeMap::new()),
            ..Definitions::default()
        };
        let present = Definitions::read_like(cluster, &like)
            .await?
            .topics
            .unwrap_or_default();
        for (topic, definition) in present.into_iter().filter(|(topic, _)| plan.owns(topic)) {
            topics.entry(topic).or_insert(definition);
        }
    }
    Ok(Some(plan))
}
