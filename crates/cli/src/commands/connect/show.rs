//! `klamm connect list`, `describe` and `plugins`.

use clap::Args;
use klamm_backlog::tables::problem;
use klamm_connect::config::Secrets;
use serde_json::{Value, json};

use super::api::{Api, cell, items};
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

/// List connectors with their state
#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  klamm connect list\n  klamm connect list --url worker-1:8083 --json"
)]
pub(super) struct List {
    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    api: Api,
}

impl List {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        // The names are fetched separately, since the expanded list may lack a connector that has no status yet.
        let mut names: Vec<_> = items(&self.api.get(&["connectors"]).await?)
            .iter()
            .map(cell)
            .collect();
        names.sort();

        let all = self
            .api
            .call("GET", &["connectors"], "expand=status", None)
            .await?;
        let statuses = names.iter().map(|name| {
            all[name]
                .get("status")
                .cloned()
                .unwrap_or_else(|| unassigned(name))
        });
        if self.json {
            return output.json(&statuses.collect());
        }

        let mut table = Table::new(&["CONNECTOR", "TYPE", "STATE", ">TASKS RUNNING", "PROBLEM"]);
        for status in statuses {
            let tasks = items(&status["tasks"]);
            let running = format!(
                "{}/{}",
                tasks
                    .iter()
                    .filter(|task| task["state"] == "RUNNING")
                    .count(),
                tasks.len()
            );

            let worst = jobs(&status)
                .find(|job| job["state"] == "FAILED")
                .unwrap_or(&status["connector"]);
            // `problem` puts the messages of a failure's trace on one line. Warnings are shown only without one.
            let problem = jobs(&status)
                .find_map(problem)
                .or_else(|| jobs(&status).find_map(warnings))
                .unwrap_or_default();
            table.row([
                cell(&status["name"]),
                cell(&status["type"]),
                cell(&worst["state"]),
                running,
                problem,
            ]);
        }
        output.bytes(table.render().as_bytes())
    }
}

/// Show a connector's tasks, errors, topics and settings
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm connect describe lines")]
pub(super) struct Describe {
    /// The connector's name
    connector: String,

    /// Print JSON, including passwords; `create` accepts this format
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    api: Api,
}

impl Describe {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let name = self.connector.as_str();
        let config = self.api.get(&["connectors", name, "config"]).await?;
        // A new connector has no status yet, and topic tracking may be off.
        let status = self
            .api
            .get(&["connectors", name, "status"])
            .await
            .unwrap_or_else(|_| unassigned(name));
        let topics = &self
            .api
            .get(&["connectors", name, "topics"])
            .await
            .unwrap_or_default()[name]["topics"];

        if self.json {
            return output.json(
                &json!({ "name": name, "config": config, "status": status, "topics": topics }),
            );
        }

        let secrets = self.secrets(&config).await;
        let mut table = Table::new(&["PART", "STATE", "WORKER", "PROBLEM"]);
        for job in jobs(&status) {
            let part = job
                .get("id")
                .map_or("connector".to_owned(), |id| format!("task {id}"));
            let problem = problem(job).or_else(|| warnings(job)).unwrap_or_default();
            table.row([
                part,
                cell(&job["state"]),
                cell(&job["worker_id"]),
                secrets.redact(&problem),
            ]);
        }
        output.line(table.render())?;

        if !items(topics).is_empty() {
            output.line(format!(
                "topics: {}\n",
                items(topics)
                    .iter()
                    .map(cell)
                    .collect::<Vec<_>>()
                    .join(", ")
            ))?;
        }

        let mut table = Table::new(&["SETTING", "VALUE"]);
        for (name, value) in secrets.shown().iter() {
            table.row([name.clone(), value.clone()]);
        }
        output.bytes(table.render().as_bytes())
    }

    /// Returns what hides the connector's secrets, in its settings and in the texts of its errors.
    async fn secrets(&self, config: &Value) -> Secrets {
        let defined = self
            .api
            .get(&[
                "connector-plugins",
                &cell(&config["connector.class"]),
                "config",
            ])
            .await
            .unwrap_or_default();

        let settings = config
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, value)| (name.clone(), cell(value)));
        Secrets::of(&settings.collect(), |name| {
            items(&defined)
                .iter()
                .any(|definition| definition["name"] == name && definition["type"] == "PASSWORD")
        })
    }
}

/// List a worker's plug-ins, or the settings of one
#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  klamm connect plugins --all\n  klamm connect plugins FileStreamSource"
)]
pub(super) struct Plugins {
    /// A plug-in whose settings to show
    plugin: Option<String>,

    /// Also list converters, transforms and predicates
    #[arg(long, conflicts_with = "plugin")]
    all: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    api: Api,
}

impl Plugins {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let listed = match &self.plugin {
            Some(plugin) => {
                self.api
                    .get(&["connector-plugins", plugin, "config"])
                    .await?
            }
            None => {
                self.api
                    .call(
                        "GET",
                        &["connector-plugins"],
                        &format!("connectorsOnly={}", !self.all),
                        None,
                    )
                    .await?
            }
        };

        if self.json {
            return output.json(&listed);
        }

        if self.plugin.is_none() {
            let mut table = Table::new(&["CLASS", "TYPE", "VERSION"]);
            for plugin in items(&listed) {
                table.row(["class", "type", "version"].map(|name| cell(&plugin[name])));
            }
            return output.bytes(table.render().as_bytes());
        }

        for setting in items(&listed) {
            let [name, kind, default, doc] =
                ["name", "type", "default_value", "documentation"].map(|name| cell(&setting[name]));
            let need = match default.as_str() {
                _ if setting["required"] == true => "required".to_owned(),
                "" => "optional".to_owned(),
                default => format!("default {default}"),
            };
            output.line(format!(
                "{name} ({}, {need})\n    {doc}",
                kind.to_lowercase()
            ))?;
        }
        Ok(())
    }
}

fn unassigned(name: &str) -> Value {
    json!({ "name": name, "connector": { "state": "UNASSIGNED" }, "tasks": [] })
}

/// Returns the status of the connector itself, and then those of its tasks, which alone have an `id`.
fn jobs(status: &Value) -> impl Iterator<Item = &Value> {
    [&status["connector"]]
        .into_iter()
        .chain(items(&status["tasks"]))
}

fn warnings(job: &Value) -> Option<String> {
    Some(
        job["warnings"]
            .as_array()?
            .iter()
            .map(cell)
            .collect::<Vec<_>>()
            .join(". "),
    )
}
