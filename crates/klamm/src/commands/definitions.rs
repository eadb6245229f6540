//! `klamm export` and `klamm apply`: a cluster's definitions in a file for version control.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use klamm_operations::databases::CopyDefinition;
use klamm_operations::definitions::{Change, Cluster, Definitions, File, Options, Plan};
use klamm_text::encoding::{TextReader, read_file};
use serde_json::{Value, json};

use crate::commands::connect::Api;
use crate::commands::database::{CopiesPlan, export_copies};
use crate::commands::registry::RegistryAddress;
use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::question::{Consent, listed};

const EXPORT_EXAMPLES: &str = "\
Examples:
  klamm export > cluster.yaml
  # with the schemas
  klamm export --registry http://127.0.0.1:8081 > cluster.yaml
  # with the copies of databases
  klamm export --connect http://127.0.0.1:8083 > cluster.yaml
  klamm export --only topics,acls

Records, offsets and passwords are not in the file; klamm backup keeps those.";

const APPLY_EXAMPLES: &str = "\
Examples:
  # the plan; nothing is changed
  klamm apply cluster.yaml
  klamm apply cluster.yaml --execute
  # also remove what the file does not name
  klamm apply cluster.yaml --prune --execute
  # for a pipeline: refuse a plan that can destroy records
  klamm apply cluster.yaml --protect-records --execute
  # for a pipeline: exit code 1 if the cluster differs from the file
  klamm apply cluster.yaml --check";

/// Print topics, settings, ACLs, quotas and schemas for klamm apply
#[derive(Args, Debug)]
#[command(after_help = EXPORT_EXAMPLES)]
pub(crate) struct Export {
    #[command(flatten)]
    parts: Parts,

    #[command(flatten)]
    registry: RegistryAddress,

    #[command(flatten)]
    worker: Worker,

    #[command(flatten)]
    connection: Connection,
}

/// Make a cluster match a file of klamm export
#[derive(Args, Debug)]
#[command(after_help = APPLY_EXAMPLES)]
pub(crate) struct Apply {
    /// A YAML or JSON file, as klamm export prints it; - for standard input
    file: PathBuf,

    /// Carry the plan out
    #[arg(short = 'x', long)]
    execute: bool,

    /// Remove what the file does not name, in each part that it has
    #[arg(long)]
    prune: bool,

    /// Change nothing, and fail if the plan has a change
    #[arg(long, conflicts_with = "execute")]
    check: bool,

    /// Refuse a plan that can destroy records, as `protect-records: true` in the file does
    #[arg(long)]
    protect_records: bool,

    /// Carry out such a plan although the file has `protect-records: true`
    #[arg(long, conflicts_with = "protect_records")]
    allow_data_loss: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    parts: Parts,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    registry: RegistryAddress,

    #[command(flatten)]
    worker: Worker,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Args, Debug)]
struct Parts {
    /// Only these parts; several are separated by commas
    #[arg(long, value_name = "PART", value_delimiter = ',')]
    only: Vec<Part>,
}

/// The worker has no default address here. If a cluster is named, the default would belong to another one.
#[derive(Args, Debug)]
struct Worker {
    /// A Connect worker, for the copies of databases
    #[arg(long, value_name = "URL")]
    connect: Option<String>,

    /// An OAuth token, for a worker that checks rights
    #[arg(
        long,
        value_name = "TOKEN",
        env = "KLAMM_CONNECT_TOKEN",
        hide_env_values = true
    )]
    connect_token: Option<String>,
}

impl Worker {
    fn api(&self) -> Result<Api, Failure> {
        let url = self.connect.clone().ok_or_else(|| {
            Failure::usage("copies of databases need their worker; name it with --connect, or choose parts with --only")
        })?;
        Ok(Api::at(url, self.connect_token.clone()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Part {
    Topics,
    Brokers,
    Groups,
    ClientMetrics,
    Acls,
    Quotas,
    Schemas,
    Copies,
}

impl Parts {
    fn has(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }

    fn select(&self, all: Definitions) -> Definitions {
        let has = |part| self.has(part);
        Definitions {
            topics: all.topics.filter(|_| has(Part::Topics)),
            brokers: all.brokers.filter(|_| has(Part::Brokers)),
            groups: all.groups.filter(|_| has(Part::Groups)),
            client_metrics: all.client_metrics.filter(|_| has(Part::ClientMetrics)),
            acls: all.acls.filter(|_| has(Part::Acls)),
            quotas: all.quotas.filter(|_| has(Part::Quotas)),
            schemas: all.schemas.filter(|_| has(Part::Schemas)),
            unread: all.unread,
        }
    }
}

impl Export {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let is_asked = self.registry.is_named() || self.parts.only.contains(&Part::Schemas);
        let admin = self.connection.admin()?;
        let registry = if is_asked {
            Some(self.registry.client()?)
        } else {
            None
        };
        let cluster = Cluster {
            admin: &admin,
            registry: registry.as_ref(),
        };

        let mut definitions =
            Definitions::read_like(cluster, &self.parts.select(Definitions::empty())).await?;

        let has_schemas = definitions
            .topics
            .as_ref()
            .is_some_and(|topics| topics.contains_key("_schemas"));
        if has_schemas && !is_asked && self.parts.only.is_empty() {
            definitions
                .unread
                .push("the schemas are left out; name their registry with --registry".to_owned());
        }

        let mut copies = None;
        if self.parts.only.contains(&Part::Copies)
            || (self.worker.connect.is_some() && self.parts.has(Part::Copies))
        {
            copies = Some(export_copies(&self.worker.api()?, &mut definitions).await?);
        }
        for sentence in &definitions.unread {
            note(sentence);
        }

        let mut file = File::protecting(definitions);
        file.copies = copies;
        let mut output = Output::stdout();
        output.bytes(file.to_yaml().as_bytes())?;
        output.flush()
    }
}

impl Apply {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let file = self.read()?;
        if self.prune && file.forbids_pruning {
            return Err(Failure::usage(
                "--prune would remove all topics and groups but those of the file's queues; if that is meant, give \
                 the file the parts topics and groups, as `topics: {}`",
            ));
        }

        let protects_records =
            self.protect_records || file.protects_records && !self.allow_data_loss;
        let mut want = self.parts.select(file.definitions);
        let wanted_copies = file.copies.filter(|_| self.parts.has(Part::Copies));
        if want == Definitions::default() && wanted_copies.is_none() {
            return Err(Failure::usage(
                "the file has none of the parts that --only names",
            ));
        }

        // The registry has no default address here. If a cluster is named, the default would belong
        // to another one.
        let registry = if want.schemas.is_some() && self.registry.is_named() {
            Some(self.registry.client()?)
        } else {
            None
        };
        if want.schemas.is_some() && registry.is_none() {
            return Err(Failure::usage(
                "the file has schemas; name their registry with --registry, or choose parts with --only",
            ));
        }

        let admin = self.connection.admin()?;
        let cluster = Cluster {
            admin: &admin,
            registry: registry.as_ref(),
        };
        let mut copies = None;
        if let Some(wanted) = &wanted_copies {
            copies = Some(self.plan_copies(cluster, wanted, &mut want).await?);
        }
        let copy_lines = copies.as_ref().map(CopiesPlan::lines).unwrap_or_default();
        let mut plan = Plan::make(cluster, &want, &Options::pruning(self.prune)).await?;
        plan.obstacles
            .extend(copies.iter().flat_map(|copies| copies.obstacles.clone()));

        if protects_records {
            let remedy = if self.protect_records {
                "leave out --protect-records, and add"
            } else {
                "add"
            };
            let refusals = plan.destructive.iter().map(|consequence| {
                format!(
                    "{consequence}, and records are protected; if that is meant, {remedy} --allow-data-loss"
                )
            });
            plan.obstacles.extend(refusals);
        }

        let mut output = Output::stdout();
        if !self.json {
            print_plan(&mut output, &plan, &copy_lines)?;
        }

        let mut made = 0;
        let outcome = self
            .carry_out(cluster, &plan, copies.as_ref(), &mut made)
            .await;
        if self.json {
            output.json(&as_json(&plan, &copy_lines, made))?;
        } else if outcome.is_ok() {
            output.line(match (plan.changes.len() + copy_lines.len()) as u64 {
                0 => "No change is needed.".to_owned(),
                count if self.execute => format!("Made {}.", counted(count, "change")),
                count => format!(
                    "Nothing was changed; add --execute to make {}.",
                    counted(count, "change")
                ),
            })?;
        }
        output.flush().and(outcome)
    }

    /// Plans the copies. Their topics are theirs, so `want` gets them as they are.
    async fn plan_copies(
        &self,
        cluster: Cluster<'_>,
        wanted: &BTreeMap<String, CopyDefinition>,
        want: &mut Definitions,
    ) -> Result<CopiesPlan, Failure> {
        let folder = self.file.parent().unwrap_or(Path::new(""));
        let plan = CopiesPlan::make(&self.worker.api()?, cluster.admin, wanted, folder).await?;
        for name in &plan.spared {
            note(&format!(
                "the file lacks copy {name}, which only klamm database delete removes"
            ));
        }

        if let Some(topics) = &mut want.topics {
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
        Ok(plan)
    }

    fn read(&self) -> Result<File, Failure> {
        let is_piped = self.file == Path::new("-");
        let text = if is_piped {
            io::read_to_string(TextReader::new(io::stdin()))
        } else {
            read_file(&self.file)
        };

        let text = text.context(|| format!("cannot read {}", self.file.display()))?;
        let folder = self.file.parent().unwrap_or(Path::new(""));
        File::parse(&text, &|name| read_file(&folder.join(name)))
            .context(|| self.file.display().to_string())
    }

    async fn carry_out(
        &self,
        cluster: Cluster<'_>,
        plan: &Plan,
        copies: Option<&CopiesPlan>,
        made: &mut usize,
    ) -> Result<(), Failure> {
        let count = plan.changes.len() + copies.map_or(0, |copies| copies.lines().len());
        let changes = counted(count as u64, "change");
        if !plan.obstacles.is_empty() {
            return Err(Failure::new(format!(
                "the file cannot be applied, and nothing was changed:{}",
                listed(&plan.obstacles)
            )));
        }

        if self.check && count > 0 {
            return Err(Failure::new(format!(
                "the cluster differs from the file by {changes}"
            )));
        }
        if !self.execute {
            return Ok(());
        }

        if !plan.irreversible.is_empty() {
            self.consent
                .confirm(|| format!("This cannot be taken back:{}", listed(&plan.irreversible)))?;
        }
        let mut outcome = plan
            .apply(cluster, &mut |_| *made += 1)
            .await
            .map_err(Failure::from);
        // The copies come after the ACLs that their connectors may need.
        if let Some(copies) = copies.filter(|_| outcome.is_ok()) {
            outcome = copies.carry_out(&self.worker.api()?, made).await;
        }
        outcome.context(|| {
            format!("stopped after {made} of {changes}, and the same command continues")
        })
    }
}

fn print_plan(output: &mut Output, plan: &Plan, copy_lines: &[String]) -> Result<(), Failure> {
    for change in &plan.changes {
        output.line(printable(&change.to_string()))?;
    }
    for line in copy_lines {
        output.line(printable(line))?;
    }
    for consequence in &plan.irreversible {
        output.line(format!("! {}", printable(consequence)))?;
    }
    if !plan.spared.is_empty() {
        output.line(format!(
            "The cluster has more than the file; --prune shows {} to remove it.",
            counted(plan.spared.len() as u64, "change")
        ))?;
    }
    output.flush()
}

fn as_json(plan: &Plan, copy_lines: &[String], made: usize) -> Value {
    let lines = |changes: &[Change]| changes.iter().map(ToString::to_string).collect::<Value>();
    let changes = plan
        .changes
        .iter()
        .map(ToString::to_string)
        .chain(copy_lines.iter().cloned());
    json!({
        "changes": changes.collect::<Value>(),
        "irreversible": plan.irreversible,
        "destructive": plan.destructive,
        "obstacles": plan.obstacles,
        "not_in_file": lines(&plan.spared),
        "made": made,
    })
}
