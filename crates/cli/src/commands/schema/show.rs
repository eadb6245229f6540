//! `klamm schema list` and `show`.

use std::io::{self, IsTerminal};

use clap::Args;
use futures_util::{StreamExt, stream};
use klamm_registry::{Client, Error, Registered, Schema, SchemaId};
use serde_json::{Value, json};

use super::registry::{NO_SUBJECT, RegistryOptions, Version, failure, numbers};
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

/// A list needs one request for each subject.
const REQUESTS_IN_FLIGHT: usize = 16;

/// List the subjects, each with its latest version
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm schema list\n  klamm schema list orders --json")]
pub(crate) struct List {
    /// Only subjects that begin with this prefix
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RegistryOptions,
}

/// Print a schema; on a terminal, also show its id, its subject's versions and their compatibility level
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  klamm schema show orders-value
  klamm schema show orders-value --version 1 > order.avsc
  # look up a schema by the id in a record
  klamm schema show --id 7")]
pub(crate) struct Show {
    /// The subject
    #[arg(required_unless_present = "id")]
    subject: Option<String>,

    /// The version to show: a number, or latest
    #[arg(long, default_value = "latest", value_parser = Version::parse)]
    version: Version,

    /// The schema with this id, instead of a subject's
    #[arg(long, conflicts_with_all = ["subject", "version"])]
    id: Option<i32>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RegistryOptions,
}

impl List {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let client = self.registry.client()?;
        let mut subjects = client.subjects().await.map_err(failure)?;
        subjects.retain(|subject| subject.starts_with(&self.prefix));
        subjects.sort();

        let mut answers = stream::iter(&subjects)
            .map(|subject| client.latest(subject))
            .buffered(REQUESTS_IN_FLIGHT);
        let mut latest = Vec::new();
        while let Some(answer) = answers.next().await {
            match answer {
                // It was deleted after it was listed.
                Err(Error::Refused {
                    code: NO_SUBJECT, ..
                }) => {}
                answer => latest.push(answer.map_err(failure)?),
            }
        }

        if self.json {
            return output.json(&latest.iter().map(as_json).collect());
        }
        let mut table = Table::new(&["SUBJECT", ">VERSION", ">ID", "TYPE"]);
        for version in latest {
            table.row([
                version.subject,
                version.version.to_string(),
                version.id.to_string(),
                version.schema.schema_type.to_string(),
            ]);
        }
        output.bytes(table.render().as_bytes())
    }
}

impl Show {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let client = self.registry.client()?;
        if let Some(id) = self.id {
            let schema = client.schema(SchemaId::Id(id)).await.map_err(failure)?;
            let facts = json!({ "id": id, "type": schema.schema_type });
            let heading = format!("id {id}  {}", schema.schema_type);
            return self.print(&schema, facts, &heading, output);
        }

        // The parser requires a subject unless `--id` is given.
        let subject = self.subject.as_deref().unwrap_or_default();
        let found = self.version.of(&client, subject).await?;
        // A subject whose versions are all deleted still shows each by its number.
        let versions = match client.versions(subject).await {
            Err(Error::Refused {
                code: NO_SUBJECT, ..
            }) => Vec::new(),
            versions => versions.map_err(failure)?,
        };
        let is_deleted = !versions.contains(&found.version);
        let level = compatibility(&client, subject).await;

        let heading = format!(
            "{subject}  version {}{}  id {}  {}\nversions {}  compatibility {}",
            found.version,
            if is_deleted { " (deleted)" } else { "" },
            found.id,
            found.schema.schema_type,
            numbers(&versions),
            level.as_deref().unwrap_or("unknown")
        );
        let mut facts = as_json(&found);
        facts["deleted"] = is_deleted.into();
        facts["versions"] = versions.into();
        facts["compatibility"] = level.into();
        self.print(&found.schema, facts, &heading, output)
    }

    /// A file or a pipe gets the schema alone.
    fn print(
        &self,
        schema: &Schema,
        mut facts: Value,
        heading: &str,
        output: &mut Output,
    ) -> Result<(), Failure> {
        if self.json {
            facts["references"] = json!(schema.references);
            facts["metadata"] = json!(schema.metadata);
            facts["schema"] = schema.text.as_str().into();
            return output.json(&facts);
        }

        let text = laid_out(&schema.text);
        if !io::stdout().is_terminal() {
            return output.bytes(format!("{text}\n").as_bytes());
        }
        output.line(heading)?;
        for reference in &schema.references {
            output.line(format!(
                "reference {}={}:{}",
                reference.name, reference.subject, reference.version
            ))?;
        }
        output.line(format!("\n{text}"))
    }
}

pub(super) fn as_json(version: &Registered) -> Value {
    json!({
        "subject": version.subject,
        "version": version.version,
        "id": version.id,
        "type": version.schema.schema_type,
    })
}

/// `None` if the registry does not tell this user.
async fn compatibility(client: &Client, subject: &str) -> Option<String> {
    let path = ["config", subject];
    let config = client.request("GET", &path, "defaultToGlobal=true", Value::Null);
    Some(
        config.await.ok()?["compatibilityLevel"]
            .as_str()?
            .to_owned(),
    )
}

/// Indents JSON, which a registry keeps on one line. A text that would not stay the same schema is left as it is.
fn laid_out(text: &str) -> String {
    match text.parse::<Value>() {
        Ok(json) if json.to_string().as_str() == text => format!("{json:#}"),
        _ => text.trim_end().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indenting_never_changes_a_number() {
        assert_eq!(laid_out(r#"{"a":1}"#), "{\n  \"a\": 1\n}");
        let exact = r#"{"maximum":0.12345678901234567890123}"#;
        assert_eq!(laid_out(exact), exact);
    }
}
