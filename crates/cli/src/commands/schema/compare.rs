//! `klamm schema compare`.

use std::path::PathBuf;

use clap::Args;
use klamm_registry::{Client, Schema};
use klamm_serdes::unstable::Parsed;
use serde_json::{Value, json};

use super::differences::{self, Difference};
use super::read_file;
use super::registry::{RegistryOptions, Version, explained, failure};
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  # what changed in the latest version
  klamm schema compare orders-value
  klamm schema compare orders-value 1 3
  # what a file would change
  klamm schema compare orders-value order.avsc";

/// Show what differs between two versions of a subject, or between one and a file
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Compare {
    /// The subject
    subject: String,

    /// The older and the newer schema; a single one is compared with the latest [default: the last two versions]
    #[arg(value_name = "VERSION|FILE", num_args = 0..=2, value_parser = side)]
    sides: Vec<Side>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RegistryOptions,
}

#[derive(Clone, Debug)]
enum Side {
    Version(Version),
    File(PathBuf),
}

fn side(text: &str) -> Result<Side, &'static str> {
    if text.contains('.') {
        return Ok(Side::File(text.into()));
    }
    Version::parse(text).map(Side::Version).map_err(
        |_| "expected latest, a version number (1 or higher), or an .avsc, .proto or .json file",
    )
}

impl Compare {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let client = self.registry.client()?;
        let [older, newer] = self.both(&client).await?;
        let (old_name, old) = self.read(&client, &older).await?;
        let (new_name, new) = self.read(&client, &newer).await?;
        let differences = differences::between(&old, &new);

        if self.json {
            let as_json =
                |Difference { path, old, new }| json!({ "path": path, "old": old, "new": new });
            return output.json(&json!({
                "subject": self.subject,
                "old": old_name,
                "new": new_name,
                "differences": differences.into_iter().map(as_json).collect::<Value>(),
            }));
        }
        if differences.is_empty() {
            return output.line(format!("{old_name} and {new_name} are the same"));
        }

        output.line(format!("--- {old_name}\n+++ {new_name}"))?;
        for Difference { path, old, new } in differences {
            for (sign, value) in [('-', old), ('+', new)] {
                if let Some(value) = value {
                    output.line(format!("{sign} {path}: {value}"))?;
                }
            }
        }
        Ok(())
    }

    async fn both(&self, client: &Client) -> Result<[Side; 2], Failure> {
        let latest = Side::Version(Version::Latest);
        match self.sides.as_slice() {
            [older, newer, ..] => return Ok([older.clone(), newer.clone()]),
            [file @ Side::File(_)] => return Ok([latest, file.clone()]),
            [version] => return Ok([version.clone(), latest]),
            [] => {}
        }

        let subject = &self.subject;
        let mut versions = explained(client.versions(subject).await, client, subject).await?;
        versions.sort_unstable();
        match versions[..] {
            [.., older, newer] => {
                Ok([older, newer].map(|number| Side::Version(Version::Number(number))))
            }
            _ => Err(Failure::new(format!(
                "{subject} has only one version; specify a file to compare it with"
            ))),
        }
    }

    /// Returns a side's name and its schema. A file gets the form that a registry keeps, so that its layout and its
    /// comments do not count.
    async fn read(&self, client: &Client, side: &Side) -> Result<(String, Schema), Failure> {
        let subject = &self.subject;
        let path = match side {
            Side::File(path) => path,
            Side::Version(version) => {
                let found = version.of(client, subject).await?;
                return Ok((format!("version {}", found.version), found.schema));
            }
        };

        // A file has only a text, so it takes all else from the latest version.
        let name = path.display().to_string();
        let file = read_file(path)?;
        let mut schema = Version::Latest.of(client, subject).await?.schema;
        if schema.schema_type != file.schema_type {
            return Ok((name, file));
        }

        schema.text = file.text;
        let imports = client.imports(subject, &schema).await.map_err(failure)?;
        schema.text = Parsed::new(&schema, &imports)
            .context(|| name.clone())?
            .text();
        Ok((name, schema))
    }
}
