//! `klamm connect create`, `validate`, `edit` and `restart`.

use std::path::PathBuf;

use clap::Args;
use klamm_connect::config::Settings;
use klamm_connect::{NewConnector, TargetState};
use serde_json::{Value, json};

use super::api::{Api, NamedConnectors, cell, check_name, items};
use crate::terminal::arguments::key_value;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;

#[derive(Args, Debug)]
struct ConnectorFiles {
    /// Files with one connector each, as properties or JSON
    #[arg(value_name = "FILE", required_unless_present = "set")]
    files: Vec<PathBuf>,

    /// A connector setting that overrides the files; a connector can also be defined with this option alone
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,

    #[command(flatten)]
    api: Api,
}

impl ConnectorFiles {
    /// Returns the connectors, or fails with every error of their settings. With `checks`, the
    /// worker also checks the database or store of each.
    async fn validated(&self, checks: bool) -> Result<Vec<NewConnector>, Failure> {
        let (connectors, problems): (Vec<_>, Vec<_>) =
            self.judged(checks).await?.into_iter().unzip();
        refuse(&problems.concat()).map(|()| connectors)
    }

    /// Returns each connector with the errors of its settings.
    async fn judged(&self, checks: bool) -> Result<Vec<(NewConnector, Vec<String>)>, Failure> {
        let mut connectors = self
            .files
            .iter()
            .map(|path| NewConnector::read(path))
            .collect::<Result<Vec<_>, _>>()?;
        // Without a file, `--set` alone describes one connector.
        connectors.resize_with(self.files.len().max(1), NewConnector::default);

        let mut problems = Vec::new();
        for NewConnector { name, settings, .. } in &mut connectors {
            settings.extend(self.set.iter().cloned());
            let needed = |setting| {
                settings
                    .get(setting)
                    .ok_or_else(|| Failure::usage(format!("a connector needs --set {setting}=...")))
            };
            name.clone_from(needed("name")?);
            check_name(name)?;
            needed("connector.class")?;
            problems.push(validate(&self.api, name, settings, checks).await?);
        }
        Ok(connectors.into_iter().zip(problems).collect())
    }
}

fn refuse(problems: &[String]) -> Result<(), Failure> {
    if problems.is_empty() {
        return Ok(());
    }
    Err(Failure::new(problems.join("\nklamm: ")))
}

/// Has the worker validate settings, which must have a `connector.class`. Prints the warnings, and returns the
/// errors. With `checks`, the worker also checks the connector's database or store.
pub(crate) async fn validate(
    api: &Api,
    name: &str,
    settings: &Settings,
    checks: bool,
) -> Result<Vec<String>, Failure> {
    let mut problems = Vec::new();
    let path = [
        "connector-plugins",
        settings["connector.class"].trim(),
        "config",
        "validate",
    ];
    let query = if checks { "check=true" } else { "" };
    let infos = api
        .call("PUT", &path, query, Some(&json!(settings)))
        .await?;

    for value in items(&infos["configs"])
        .iter()
        .map(|config| &config["value"])
    {
        let problem = |error| {
            format!(
                "connector {name}, setting {}: {}",
                cell(&value["name"]),
                cell(error)
            )
        };
        problems.extend(items(&value["errors"]).iter().map(problem));
        for warning in items(&value["warnings"]) {
            note(&format!("warning: connector {name}: {}", cell(warning)));
        }
    }

    // `problems` is Klamm's addition to the answer, with the findings of that check. A missing list has no items.
    for problem in items(&infos["problems"]) {
        let mut text = format!("connector {name}: {}", cell(&problem["message"]));
        for remedy in items(&problem["remedies"]) {
            text += &format!("\n    {}", cell(remedy));
        }
        if problem["severity"] == "warning" {
            note(&format!("warning: {text}"));
        } else {
            problems.push(text);
        }
    }
    Ok(problems)
}

/// Create connectors
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  klamm connect create lines.properties copy.json
  klamm connect create -s name=lines -s connector.class=FileStreamSource \\
    -s file=app.log -s topic=lines")]
pub(super) struct Create {
    #[command(flatten)]
    described: ConnectorFiles,

    /// Replace the settings if the connector already exists
    #[arg(long)]
    replace: bool,

    /// Create the connectors in the stopped state, so that their offsets can be set first
    #[arg(long)]
    stopped: bool,
}

impl Create {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let api = &self.described.api;
        let checks_databases = false;
        let no_query = "";

        for NewConnector {
            name,
            settings,
            initial_state,
        } in self.described.validated(checks_databases).await?
        {
            if self.replace && items(&api.get(&["connectors"]).await?).contains(&json!(name)) {
                api.call(
                    "PUT",
                    &["connectors", &name, "config"],
                    no_query,
                    Some(&json!(settings)),
                )
                .await?;
                output.line(format!("changed connector {name}"))?;
                continue;
            }

            let mut body = json!({ "name": name, "config": settings });
            if let Some(state) = self
                .stopped
                .then_some(TargetState::Stopped)
                .or(initial_state)
            {
                body["initial_state"] = state.initial_state().into();
            }
            api.call("POST", &["connectors"], no_query, Some(&body))
                .await?;
            output.line(format!("created connector {name}"))?;
        }
        Ok(())
    }
}

/// Check connectors' settings and their databases or stores, without creating or changing anything
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm connect validate lines.properties")]
pub(super) struct Validate {
    #[command(flatten)]
    described: ConnectorFiles,

    /// Check only the settings, without connecting to databases or object stores
    #[arg(long)]
    offline: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Validate {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        if self.json {
            let judged = self.described.judged(!self.offline).await?;
            let documents = judged.iter().map(|(connector, problems)| {
                json!({ "name": connector.name, "valid": problems.is_empty(), "problems": problems })
            });
            output.json(&documents.collect())?;
            return refuse(&Vec::from_iter(
                judged.into_iter().flat_map(|(_, problems)| problems),
            ));
        }

        for connector in self.described.validated(!self.offline).await? {
            output.line(format!("connector {} is valid", connector.name))?;
        }
        Ok(())
    }
}

/// Change some of a connector's settings; its tasks restart with them
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm connect edit copy --set tasks.max=4 --unset transforms")]
pub(super) struct Edit {
    /// The connector's name
    connector: String,

    /// A setting to add or change; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = key_value, required_unless_present = "unset")]
    set: Vec<(String, String)>,

    /// A setting to remove; may be repeated
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,

    #[command(flatten)]
    api: Api,
}

impl Edit {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let removed = self.unset.iter().map(|name| (name, Value::Null));
        let patch = removed
            .chain(self.set.iter().map(|(name, value)| (name, json!(value))))
            .collect();
        self.api
            .call(
                "PATCH",
                &["connectors", &self.connector, "config"],
                "",
                Some(&patch),
            )
            .await?;
        output.line(format!("changed connector {}", self.connector))
    }
}

/// Restart connectors with their tasks
#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  klamm connect restart copy --only-failed\n  klamm connect restart copy --task 2"
)]
pub(super) struct Restart {
    #[command(flatten)]
    named: NamedConnectors,

    /// Restart only failed connectors and tasks
    #[arg(long)]
    only_failed: bool,

    /// Restart only the task with this id
    #[arg(long, value_name = "N", conflicts_with = "only_failed")]
    task: Option<u32>,
}

impl Restart {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        if let Some(task) = self.task {
            let done = format!("restarted task {task} of");
            return self
                .named
                .each(
                    "POST",
                    &["tasks", &task.to_string(), "restart"],
                    "",
                    &done,
                    output,
                )
                .await;
        }

        let query = format!("includeTasks=true&onlyFailed={}", self.only_failed);
        self.named
            .each("POST", &["restart"], &query, "restarting", output)
            .await
    }
}
