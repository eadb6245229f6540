//! `klamm schema check`, `register` and `delete`.

use clap::Args;
use klamm_registry::{Client, Error, Registered, Schema};
use serde_json::{Value, json};

use super::file::SchemaFile;
use super::registry::{
    INCOMPATIBLE, NO_SCHEMA, NO_SUBJECT, NO_VERSION, RegistryOptions, Version, explained, failure,
    numbers, other_subjects,
};
use super::show::as_json;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::question::{Caution, listed};

/// Check whether a schema is compatible with a subject, and explain any incompatibility
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  klamm schema check orders-value order.avsc

The exit code is 1 if the schema would be rejected.")]
pub(crate) struct Check {
    /// The subject
    subject: String,

    #[command(flatten)]
    file: SchemaFile,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RegistryOptions,
}

/// Register a schema as a subject's next version, unless it is already registered
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  klamm schema register orders-value order.avsc
  klamm schema register orders-value order.proto \\
    --reference money.proto=money:1")]
pub(crate) struct Register {
    /// The subject
    subject: String,

    #[command(flatten)]
    file: SchemaFile,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    registry: RegistryOptions,
}

/// Delete a subject or one of its versions; records stay readable unless the deletion is permanent
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  klamm schema delete orders-value --version 2
  klamm schema delete orders-value --permanent --dry-run")]
pub(crate) struct Delete {
    /// The subject
    subject: String,

    /// Only this version: a number, or latest
    #[arg(long, value_parser = Version::parse)]
    version: Option<Version>,

    /// Also remove the schemas, so that records with their ids can no longer be decoded
    #[arg(long)]
    permanent: bool,

    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    registry: RegistryOptions,
}

impl Check {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let subject = &self.subject;
        let schema = self.file.read()?;
        let client = self.registry.client()?;

        // Any schema suits a misspelt subject, so a pipeline would pass for ever.
        let is_new = match client.versions(subject).await {
            Err(Error::Refused {
                code: NO_SUBJECT, ..
            }) => true,
            versions => versions.map(|_| false).map_err(failure)?,
        };
        if is_new {
            let advice = other_subjects(&client, subject).await;
            note(&format!(
                "warning: {subject} has no version to compare with; {advice}"
            ));
        }

        let verdict = verdict(&client, subject, &schema).await;
        if !matches!(verdict, Ok((true, _))) {
            note_missing_references(&client, subject, &schema).await;
        }
        let (is_compatible, reasons) = verdict?;
        let file = self.file.path.display();
        if self.json {
            output.json(&json!({
                "subject": subject,
                "compatible": is_compatible,
                "new_subject": is_new,
                "reasons": reasons,
            }))?;
        } else if is_compatible {
            output.line(format!("{subject} would accept {file}"))?;
        }

        if is_compatible {
            return Ok(());
        }
        Err(Failure::new(format!(
            "{subject} would reject {file}:{}",
            listed(reasons)
        )))
    }
}

impl Register {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let subject = &self.subject;
        let schema = self.file.read()?;
        let client = self.registry.client()?;

        let (version, is_new) = match client.look_up(subject, &schema).await {
            Ok(version) => (version, false),
            Err(Error::Refused {
                code: NO_SUBJECT | NO_SCHEMA,
                ..
            }) => (self.register(&client, &schema).await?, true),
            Err(error) => {
                note_missing_references(&client, subject, &schema).await;
                return Err(failure(error));
            }
        };

        if self.json {
            let mut facts = as_json(&version);
            facts["created"] = is_new.into();
            return output.json(&facts);
        }
        let Registered { version, id, .. } = version;
        output.line(match is_new {
            true => format!("registered version {version} of {subject}, with id {id}"),
            false => {
                format!("{subject} has this schema already, as version {version} with id {id}")
            }
        })
    }

    async fn register(&self, client: &Client, schema: &Schema) -> Result<Registered, Failure> {
        let error = match client.register(&self.subject, schema).await {
            Ok(version) => return Ok(version),
            Err(error) => error,
        };
        note_missing_references(client, &self.subject, schema).await;

        // The refusal has all reasons and the old schema in one text, and a check has them one by one.
        if matches!(&error, Error::Refused { code, .. } if INCOMPATIBLE.contains(code))
            && let Ok((false, reasons)) = verdict(client, &self.subject, schema).await
        {
            return Err(Failure::new(format!(
                "{} refuses {}:{}",
                self.subject,
                self.file.path.display(),
                listed(reasons)
            )));
        }
        Err(failure(error))
    }
}

impl Delete {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let subject = self.subject.as_str();
        let client = self.registry.client()?;
        let versions = self.chosen(&client).await?;
        self.check_unreferenced(&client, &versions).await?;

        let word = if versions.len() == 1 {
            "version"
        } else {
            "versions"
        };
        let what = format!("{word} {} of {subject}", numbers(&versions));

        self.caution.confirm(|| match self.permanent {
            true => format!(
                "The registry will permanently delete {what}. Their records can then no longer be \
                 decoded, unless another subject has the same schema."
            ),
            false => format!("The registry will soft-delete {what}. Their records stay readable."),
        })?;

        // With `--version`, this is the only chosen one, and `latest` is resolved to its number.
        let number = versions[0].to_string();
        let path = match self.version {
            Some(_) => vec!["subjects", subject, "versions", &number],
            None => vec!["subjects", subject],
        };
        let deleted = client
            .request("DELETE", &path, /* query */ "", Value::Null)
            .await;
        if !self.permanent {
            deleted.map_err(failure)?;
            return output.line(format!("deleted {what}"));
        }

        // A permanent deletion needs the soft one first. If an earlier command has done that, the registry has answered
        // with one of its codes for "not found".
        if !matches!(
            deleted,
            Err(Error::Refused {
                code: 40400..40500,
                ..
            })
        ) {
            deleted.map_err(failure)?;
        }
        let removed = client.request("DELETE", &path, "permanent=true", Value::Null);
        removed.await.map_err(failure)?;
        output.line(format!("deleted {what} permanently"))
    }

    /// The registry would refuse this too, but only after the question, and never in a dry run.
    async fn check_unreferenced(&self, client: &Client, versions: &[i32]) -> Result<(), Failure> {
        let subject = self.subject.as_str();
        for version in versions {
            let path = [
                "subjects",
                subject,
                "versions",
                &version.to_string(),
                "referencedby",
            ];
            let answer = client.request("GET", &path, "", Value::Null).await;
            let ids: Vec<i32> =
                serde_json::from_value(answer.unwrap_or_default()).unwrap_or_default();
            if !ids.is_empty() {
                return Err(Failure::new(format!(
                    "version {version} of {subject} cannot be deleted, since the schemas with these ids refer to it: {}",
                    numbers(&ids)
                )));
            }
        }
        Ok(())
    }

    /// Returns the numbers of the versions to delete, which are at least one.
    async fn chosen(&self, client: &Client) -> Result<Vec<i32>, Failure> {
        let subject = self.subject.as_str();
        let query = if self.permanent { "deleted=true" } else { "" };
        let path = ["subjects", subject, "versions"];
        let listed = client.request("GET", &path, query, Value::Null).await;
        let listed = explained(listed, client, subject).await?;
        let mut versions: Vec<i32> = serde_json::from_value(listed).unwrap_or_default();

        if let Some(version) = self.version {
            let number = version.of(client, subject).await?.version;
            versions.retain(|listed| *listed == number);
        }
        if versions.is_empty() {
            let gone = Error::Refused {
                code: NO_VERSION,
                message: String::new(),
            };
            return explained(Err(gone), client, subject).await;
        }
        Ok(versions)
    }
}

/// Names the options for the subject's references if a schema has none, since a file cannot carry them.
async fn note_missing_references(client: &Client, subject: &str, schema: &Schema) {
    if schema.references.is_empty()
        && let Ok(latest) = client.latest(subject).await
        && !latest.schema.references.is_empty()
    {
        let options = latest.schema.references.iter().map(|reference| {
            format!(
                "--reference {}={}:{}",
                reference.name, reference.subject, reference.version
            )
        });
        note(&format!(
            "the latest version of {subject} refers to other subjects, so your schema file may need {}",
            Vec::from_iter(options).join(" ")
        ));
    }
}

/// Returns whether a subject would take a schema, and the reasons if not.
async fn verdict(
    client: &Client,
    subject: &str,
    schema: &Schema,
) -> Result<(bool, Vec<String>), Failure> {
    let path = ["compatibility", "subjects", subject, "versions"];
    let answer = client.request("POST", &path, "verbose=true", json!(schema));
    let answer = answer.await.map_err(failure)?;

    let messages = answer["messages"].as_array().into_iter().flatten();
    let reasons = messages.filter_map(|message| sentence(message.as_str()?));
    Ok((answer["is_compatible"] == true, reasons.collect()))
}

/// Returns the sentence in a message of Confluent's form. `None` for one that only repeats the old schema or the level.
fn sentence(text: &str) -> Option<String> {
    let Some(fields) = text
        .strip_prefix('{')
        .and_then(|rest| rest.strip_suffix('}'))
    else {
        return Some(text.to_owned());
    };
    let (name, value) = fields.split_once(':').unwrap_or_default();

    match (name, fields.split_once("description:")) {
        ("oldSchema" | "validateFields", _) => None,
        ("oldSchemaVersion", _) => Some(format!("It was compared with version{value}.")),
        (_, Some((_, rest))) => {
            let (description, more) = rest.split_once(", additionalInfo:").unwrap_or((rest, ""));
            let [description, more] =
                [description, more].map(|part| part.trim_matches(['\'', '"']));
            Some(match more {
                "" => description.to_owned(),
                more => format!("{description} ({more})"),
            })
        }
        _ => Some(text.to_owned()),
    }
}
