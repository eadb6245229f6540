//! `klamm export` and `klamm apply`: a cluster's definitions in a file for version control.

mod changes;
mod connectors;
mod records;
mod stack;

use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use klamm_operations::definitions::{Change, Cluster, Definitions, File, Options};
use klamm_operations::topic_rules;
use klamm_text::encoding::{TextReader, read_file};
use serde_json::{Value, json};

use self::changes::{Changes, DesiredState, Target};
pub(crate) use self::stack::Stack;
use crate::commands::connect::Api;
use crate::commands::database::export_copies;
use crate::commands::registry::RegistryAddress;
use crate::connection::service::Service;
use crate::connection::{Connection, choice};
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::question::{Consent, listed};
use crate::terminal::yaml;

const EXPORT_EXAMPLES: &str = "\
Examples:
  klamm export > cluster.yaml
  # with the schemas
  klamm export --registry http://127.0.0.1:8081 > cluster.yaml
  # with the database copies
  klamm export --connect http://127.0.0.1:8083 > cluster.yaml
  klamm export --only topics,acls

Records, offsets and passwords are not in the file; klamm backup keeps those.";

const APPLY_EXAMPLES: &str = "\
Examples:
  # print the plan without changing anything
  klamm apply cluster.yaml
  klamm apply cluster.yaml --execute
  # with its schemas and connectors
  klamm apply stack.yaml --registry http://127.0.0.1:8081 \\
      --connect http://127.0.0.1:8083 --execute
  # also remove resources that are not in the file
  klamm apply cluster.yaml --prune --execute
  # for a pipeline: refuse a plan that can destroy records
  klamm apply cluster.yaml --protect-records --execute
  # for a pipeline: exit code 1 if the cluster differs from the file
  klamm apply cluster.yaml --check";

/// Print topics, settings, ACLs, quotas and schemas for klamm apply
#[derive(Args, Debug)]
#[command(after_help = EXPORT_EXAMPLES)]
pub(crate) struct Export {
    /// Print JSON instead of YAML; klamm apply reads both
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    parts: Parts,

    #[command(flatten)]
    registry: RegistryAddress,

    #[command(flatten)]
    worker: Worker,

    #[command(flatten)]
    connection: Connection,
}

/// Make a cluster match a definitions file from klamm export
#[derive(Args, Debug)]
#[command(after_help = APPLY_EXAMPLES)]
pub(crate) struct Apply {
    /// A YAML or JSON file, as klamm export prints it; - for standard input
    file: PathBuf,

    /// Execute the plan
    #[arg(short = 'x', long)]
    execute: bool,

    /// Remove resources that are not in the file, for each section that the file contains
    #[arg(long)]
    prune: bool,

    /// Change nothing, and fail if the cluster differs from the file
    #[arg(long, conflicts_with = "execute")]
    check: bool,

    /// Refuse a plan that can destroy records, as `protect-records: true` in the file does
    #[arg(long)]
    protect_records: bool,

    /// Execute a plan that can destroy records, even if the file has `protect-records: true`
    #[arg(long, conflicts_with = "protect_records")]
    allow_data_loss: bool,

    /// Prune ACLs even if the brokers need them
    #[arg(long)]
    force: bool,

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
    /// Only these sections, separated by commas
    #[arg(long, value_name = "PART", value_delimiter = ',')]
    only: Vec<Part>,
}

/// The worker has no default address here. If a cluster is named, the default would belong to another one.
#[derive(Args, Debug)]
struct Worker {
    /// A Connect worker, for connectors and database copies
    #[arg(long, value_name = "URL")]
    connect: Option<String>,

    /// An OAuth token, for a worker that enforces ACLs [env: KLAMM_CONNECT_TOKEN]
    #[arg(long, value_name = "TOKEN")]
    connect_token: Option<String>,
}

impl Worker {
    /// Returns the worker of the flag or of the profile.
    fn url(&self) -> Option<String> {
        let of_profile = || {
            let profile = Connection::of_profile(&choice::chosen().profile()?);
            Some(Service::Worker.named(None, &profile).ok()??.url)
        };
        self.connect.clone().or_else(of_profile)
    }

    fn api(&self) -> Result<Api, Failure> {
        let url = self.url().ok_or_else(|| {
            Failure::usage("connectors and database copies require a Connect worker; specify it with --connect, or \
             select sections with --only")
        })?;
        Ok(Api::at(url, self.connect_token.clone()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Part {
    Topics,
    TopicRules,
    Brokers,
    Groups,
    ClientMetrics,
    Acls,
    Quotas,
    Schemas,
    Copies,
    Connectors,
    Records,
}

impl Parts {
    fn has(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }

    fn keep_in(&self, file: &mut File) {
        file.definitions = self.select(std::mem::take(&mut file.definitions));
        file.topic_rules.take_if(|_| !self.has(Part::TopicRules));
        file.copies.take_if(|_| !self.has(Part::Copies));
        file.connectors.take_if(|_| !self.has(Part::Connectors));
        file.records.take_if(|_| !self.has(Part::Records));
    }

    /// Returns the value if its part was selected.
    fn selected<T>(&self, part: Part, value: Option<T>) -> Option<T> {
        if self.has(part) { value } else { None }
    }

    fn select(&self, all: Definitions) -> Definitions {
        Definitions {
            topics: self.selected(Part::Topics, all.topics),
            brokers: self.selected(Part::Brokers, all.brokers),
            groups: self.selected(Part::Groups, all.groups),
            client_metrics: self.selected(Part::ClientMetrics, all.client_metrics),
            acls: self.selected(Part::Acls, all.acls),
            quotas: self.selected(Part::Quotas, all.quotas),
            schemas: self.selected(Part::Schemas, all.schemas),
            unread: all.unread,
        }
    }
}

impl Export {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let is_only_applied = |part: &Part| matches!(part, Part::Connectors | Part::Records);
        if self.parts.only.iter().any(is_only_applied) {
            return Err(Failure::usage(
                "connectors and records are not exported; klamm connect describe and klamm consume show them",
            ));
        }

        let wants_schemas = self.registry.is_named() || self.parts.only.contains(&Part::Schemas);
        let admin = self.connection.admin()?;
        let registry = if wants_schemas {
            Some(self.registry.client()?)
        } else {
            None
        };
        let cluster = Cluster {
            admin: &admin,
            registry: registry.as_ref(),
        };

        // `empty` has every part, and only the parts that are left after the selection are read.
        let mut definitions =
            Definitions::read_completely(cluster, self.parts.select(Definitions::empty())).await?;

        // A registry's topic shows that the export lacks something. `unread` collects the notes on such omissions.
        let has_schemas = definitions
            .topics
            .as_ref()
            .is_some_and(|topics| topics.contains_key("_schemas"));
        if has_schemas && !wants_schemas && self.parts.only.is_empty() {
            definitions.unread.push(
                "the schemas are left out of the export; specify their registry with --registry"
                    .to_owned(),
            );
        }

        // The copies of databases are exported if a worker is known. With `--only copies`, an unknown worker is an
        // error.
        let mut copies = None;
        if self.parts.only.contains(&Part::Copies)
            || (self.worker.url().is_some() && self.parts.has(Part::Copies))
        {
            copies = Some(export_copies(&self.worker.api()?, &mut definitions).await?);
        }
        for sentence in &definitions.unread {
            note(sentence);
        }

        // The file gets `protect-records: true`, and takes the topic rules out of the brokers' settings. With `--only`,
        // those settings may not have been read, so the rules are read by themselves.
        let mut file = File::protecting(definitions);
        file.copies = copies;
        if self.parts.only.contains(&Part::TopicRules) {
            file.topic_rules = Some(topic_rules::stored(&admin).await?);
        }
        self.parts.keep_in(&mut file);

        let mut output = Output::stdout();
        if self.json {
            output.json(&yaml::to_json(&file.to_yaml())?)?;
        } else {
            output.bytes(file.to_yaml().as_bytes())?;
        }
        output.flush()
    }
}

impl Apply {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let wanted = self.wanted()?;

        // The registry has no default address here. If a cluster is named, the default would belong
        // to another one.
        if wanted.needs_registry() && !self.registry.is_named() {
            return Err(Failure::usage(
                "the file has schemas; specify their registry with --registry, or select sections with --only",
            ));
        }
        let registry = wanted.needs_registry().then(|| self.registry.client());
        let registry = registry.transpose()?;
        let worker = wanted.needs_worker().then(|| self.worker.api());
        let worker = worker.transpose()?;
        let producer = wanted.file.records.is_some();
        let producer = producer.then(|| self.connection.producer_config(/* options */ &[]));
        let admin = self.connection.admin()?;
        let target = Target {
            cluster: Cluster {
                admin: &admin,
                registry: registry.as_ref(),
            },
            worker: worker.as_ref(),
            producer: producer.transpose()?,
        };

        let mut changes = Changes::plan(&target, &wanted, &Options::pruning(self.prune)).await?;
        // Each change that can destroy records becomes an obstacle, with this remedy in its text.
        if self.protect_records {
            changes.protect_records("leave out --protect-records, and add --allow-data-loss");
        } else if wanted.file.protects_records && !self.allow_data_loss {
            changes.protect_records("add --allow-data-loss");
        }
        if !self.force {
            changes.protect_brokers(&admin).await?;
        }

        let mut output = Output::stdout();
        if !self.json {
            print_plan(&mut output, &changes)?;
        }

        // JSON is printed after a failure too, with the obstacles and the number of changes that were made.
        let mut made = 0;
        let outcome = self.carry_out(&target, &changes, &mut made).await;
        if self.json {
            output.json(&as_json(&changes, made))?;
        } else if outcome.is_ok() {
            output.line(match changes.lines().len() as u64 {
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

    /// Returns the parts of the file that the options choose.
    fn wanted(&self) -> Result<DesiredState, Failure> {
        let mut wanted = read(&self.file)?;
        if self.prune && wanted.file.forbids_pruning {
            return Err(Failure::usage(
                "--prune would remove all topics and groups except those of the file's queues; if that is \
                 intended, add topics and groups sections to the file, such as `topics: {}`",
            ));
        }

        self.parts.keep_in(&mut wanted.file);
        let has_definitions =
            wanted.file.definitions != Definitions::default() || wanted.file.topic_rules.is_some();
        if !has_definitions && !wanted.needs_worker() && wanted.file.records.is_none() {
            return Err(Failure::usage(
                "the file has none of the sections given in --only",
            ));
        }
        Ok(wanted)
    }

    async fn carry_out(
        &self,
        target: &Target<'_>,
        changes: &Changes,
        made: &mut usize,
    ) -> Result<(), Failure> {
        changes.check()?;
        let count = changes.lines().len();
        let all = counted(count as u64, "change");
        if self.check && count > 0 {
            return Err(Failure::new(format!(
                "the cluster differs from the file by {all}"
            )));
        }
        if !self.execute {
            return Ok(());
        }

        let irreversible = &changes.plan.irreversible;
        if !irreversible.is_empty() {
            self.consent
                .confirm(|| format!("This cannot be undone:{}", listed(irreversible)))?;
        }
        let outcome = changes.make(target, made).await;
        outcome.context(|| format!("stopped after {made} of {all}; run the same command to resume"))
    }
}

fn read(path: &Path) -> Result<DesiredState, Failure> {
    let text = if path == Path::new("-") {
        io::read_to_string(TextReader::new(io::stdin()))
    } else {
        read_file(path)
    };

    let text = text.context(|| format!("cannot read {}", path.display()))?;
    let folder = path.parent().unwrap_or(Path::new(""));
    let file = File::parse(&text, &|name| read_file(&folder.join(name)));
    Ok(DesiredState::new(
        file.context(|| path.display().to_string())?,
        folder,
    ))
}

fn print_plan(output: &mut Output, changes: &Changes) -> Result<(), Failure> {
    for line in changes.lines() {
        output.line(printable(&line))?;
    }
    for consequence in &changes.plan.irreversible {
        output.line(format!("! {}", printable(consequence)))?;
    }

    let spared = &changes.plan.spared;
    if !spared.is_empty() {
        output.line(format!(
            "The cluster has resources that are not in the file; --prune shows {} that would remove them.",
            counted(spared.len() as u64, "change")
        ))?;
    }
    output.flush()
}

fn as_json(changes: &Changes, made: usize) -> Value {
    let plan = &changes.plan;
    json!({
        "changes": changes.lines(),
        "irreversible": plan.irreversible,
        "destructive": plan.destructive,
        "obstacles": plan.obstacles,
        "warnings": plan.warnings,
        "not_in_file": plan.spared.iter().map(Change::to_string).collect::<Value>(),
        "made": made,
    })
}
