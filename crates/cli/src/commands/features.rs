//! `klamm features`: shows, raises and lowers the cluster's feature levels.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use klamm_client::FeatureUpgrade;
use klamm_metadata::MetadataVersion;
use klamm_metadata::features::KRAFT_VERSION;
use klamm_operations::features::{self, Feature};
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::Consent;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
The controller validates each planned change. An upgrade may be irreversible,
and prevents older versions from joining the cluster.

Examples:
  klamm features describe
  # all features except kraft.version, to the highest level all brokers support
  klamm features upgrade --execute
  klamm features upgrade kraft.version=1 metadata.version=4.3 --execute
  klamm features downgrade share.version=0 --execute";

/// Show, upgrade and downgrade the cluster's feature levels
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub(crate) struct Features {
    #[command(subcommand)]
    command: Option<Command>,

    #[command(flatten)]
    describe: Describe,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show each feature's level, and the highest that all brokers support
    #[command(after_help = EXAMPLES)]
    Describe(Describe),
    /// Upgrade these features, or all except kraft.version to the highest level that every broker supports
    #[command(after_help = EXAMPLES)]
    Upgrade(Change),
    /// Downgrade these features, if no metadata would be lost
    #[command(after_help = EXAMPLES)]
    Downgrade(Change),
}

#[derive(Args, Debug)]
struct Describe {
    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Args, Debug)]
struct Change {
    /// A feature and its new level; metadata.version also accepts a release, such as 4.3
    #[arg(value_name = "NAME=LEVEL", value_parser = key_value)]
    levels: Vec<(String, String)>,

    /// Execute the plan
    #[arg(short = 'x', long)]
    execute: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    connection: Connection,
}

impl Features {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match &self.command {
            None => self.describe.run().await,
            Some(Command::Describe(command)) => command.run().await,
            Some(Command::Upgrade(command)) => command.run(FeatureUpgrade::Upgrade).await,
            Some(Command::Downgrade(command)) => command.run(FeatureUpgrade::SafeDowngrade).await,
        }
    }
}

impl Describe {
    /// Prints the features. A feature is held back by the brokers that support a lower level than another broker.
    async fn run(&self) -> Result<(), Failure> {
        let features = features::describe(&self.connection.admin()?).await?;

        let mut output = Output::stdout();
        if self.json {
            let entry = |(name, feature): (&String, &Feature)| {
                json!({
                    "name": name,
                    "level": feature.level,
                    "supported": feature.supported_max,
                    "held_back_by": feature.held_back_by,
                })
            };
            output.json(&features.iter().map(entry).collect::<Value>())?;
        } else {
            let mut table = Table::new(&["FEATURE", "LEVEL", "SUPPORTED", "HELD BACK BY"]);
            for (name, feature) in &features {
                let brokers: Vec<_> = feature
                    .held_back_by
                    .iter()
                    .map(ToString::to_string)
                    .collect();
                table.row([
                    name.clone(),
                    shown(name, feature.level),
                    shown(name, feature.supported_max),
                    brokers.join(","),
                ]);
            }
            output.line(table.render().trim_end())?;
        }
        output.flush()
    }
}

impl Change {
    async fn run(&self, direction: FeatureUpgrade) -> Result<(), Failure> {
        if self.levels.is_empty() && direction != FeatureUpgrade::Upgrade {
            return Err(Failure::usage(
                "specify the features to downgrade, as NAME=LEVEL",
            ));
        }

        let admin = self.connection.admin()?;
        let present = features::describe(&admin).await?;
        let levels = self.wanted(&present)?;
        let mut output = Output::stdout();
        if levels.is_empty() {
            output.line("no feature level needs to change")?;
            return output.flush();
        }

        // The controller checks the change first, without making it.
        features::change(&admin, &levels, direction, /* validate_only */ true).await?;
        for (name, level) in &levels {
            output.line(format!(
                "{name}: {} → {}",
                shown(name, present[name].level),
                shown(name, *level)
            ))?;
        }
        output.flush()?;

        if self.execute {
            self.consent
                .confirm(|| "Changing a feature level may be irreversible.".to_owned())?;
            features::change(&admin, &levels, direction, /* validate_only */ false).await?;
        }
        output.line(if self.execute {
            "done"
        } else {
            "Nothing was changed; add --execute to do it."
        })?;
        output.flush()
    }

    /// Returns the levels that differ from the present ones.
    fn wanted(
        &self,
        present: &BTreeMap<String, Feature>,
    ) -> Result<BTreeMap<String, i16>, Failure> {
        let mut levels = BTreeMap::new();
        for (name, text) in &self.levels {
            if !present.contains_key(name) {
                return Err(Failure::usage(format!(
                    "the cluster has no feature {name}; klamm features lists them"
                )));
            }
            let release = if name == MetadataVersion::FEATURE_NAME {
                MetadataVersion::from_name(text).ok()
            } else {
                None
            };
            let level = text.parse().ok().or(release.map(MetadataVersion::level));
            levels.insert(
                name.clone(),
                level.ok_or_else(|| {
                    Failure::usage(format!("{text} is not a valid level for {name}"))
                })?,
            );
        }

        if self.levels.is_empty() {
            // Dynamic voters need other settings on every node, so they are switched on only by name.
            let raised = present.iter().filter(|(name, feature)| {
                *name != KRAFT_VERSION.name && feature.supported_max > feature.level
            });
            levels.extend(raised.map(|(name, feature)| (name.clone(), feature.supported_max)));
        }

        levels.retain(|name, level| present[name].level != *level);
        Ok(levels)
    }
}

fn shown(name: &str, level: i16) -> String {
    match MetadataVersion::from_level(level) {
        Ok(version) if name == MetadataVersion::FEATURE_NAME => format!("{level} ({version})"),
        _ => level.to_string(),
    }
}
