//! The schema registry: its subjects, and the way to it.
//!
//! A registry that asks for a login gets the visitor's own, and decides by itself. For any other, and for one
//! that the console has credentials for, the console requires DESCRIBE on the cluster, and ALTER for changes.

mod example;
pub(super) mod register;
pub(super) mod settings;
pub(super) mod subject;
mod users;

use axum::http::StatusCode;
use futures_util::{StreamExt, stream};
use klamm_client::AclOperation;
use klamm_serdes::{Client, Error, Schema, SchemaId, SchemaType};
use maud::{Html, html};
use serde_json::Value;
use tokio::time::timeout;

use crate::address::path;
use crate::connect::{items, text};
use crate::limits::{CALL_TIMEOUT, REGISTRY_CALLS_MAX, SHOWN_BYTES_MAX};
use crate::problem::{Problem, Result};
use crate::text::{self, UNKNOWN};
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::PageOfRows;
use crate::view::{Page, empty, form, json, link};
use crate::visit::Visit;

/// The registry as one visitor may use it.
struct Registry(Client);

/// A schema as the produce form shows it.
pub(super) struct Template {
    pub(super) schema: Html,
    /// A value that has its form.
    pub(super) example: Option<Value>,
}

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    if visit.registry().is_none() {
        let advice = html! {
            "Specify one with " code { "klamm console --registry URL" } " or the setting "
            code { "klamm.console.registry.url" } "."
        };
        return Ok(Page::new(
            "Schemas",
            empty("No schema registry is configured", advice),
        ));
    }

    let registry = Registry::of(visit, AclOperation::Describe).await?;
    let answer = registry.get(&["subjects"], "").await?;
    let mut names: Vec<_> = items(&answer)
        .iter()
        .map(text)
        .filter(|name| visit.fields.selects(name))
        .collect();

    // Each subject costs two calls, so only those of this page are asked about.
    names.sort_by_key(|name| name.to_lowercase());
    // The order has to be that of the `Listing` below, for which `-name` means descending.
    if visit.fields.get("sort") == "-name" {
        names.reverse();
    }
    let shown = PageOfRows::new(visit, &names).items;
    let calls: Vec<_> = shown.iter().map(|name| registry.summary(name)).collect();
    let summaries: Vec<_> = stream::iter(calls)
        .buffered(REGISTRY_CALLS_MAX)
        .collect()
        .await;
    let of = |name: &str, member: &str| match shown
        .iter()
        .position(|listed| *listed == name)
        .map(|at| &summaries[at][member])
    {
        Some(Value::String(text)) => text.clone(),
        Some(Value::Number(number)) => number.to_string(),
        _ => UNKNOWN.to_owned(),
    };

    // `by` makes the last column sortable, and `minor` hides it on a phone.
    let table = Listing::new(visit, &names)
        .column(Long("Subject"), |name| link("schemas", name))
        .by("name", |name| *name)
        .column(Short("Format"), |name| of(name, "format"))
        .column(Short("Own compatibility"), |name| of(name, "level"))
        .minor()
        .column(Number("Version"), |name| of(name, "version"))
        .column(Number("Id"), |name| of(name, "id"))
        .minor()
        .first_by("name")
        .or(empty(
            "No schemas yet",
            "Serializers register their schema when they write their first record.",
        ));

    let body = html! { (form::filter(&visit.fields, "Filter by subject", html! {})) (table) };
    let actions = html! { a.button.primary.changes href="/new-schema" { "Register schema" } };
    Ok(Page::new("Schemas", body).actions(actions))
}

/// Returns the subjects that the visitor may see; `None` unless the registry checks the visitor's own rights.
pub(super) async fn guarded_subjects(visit: &Visit) -> Result<Option<Vec<String>>> {
    let Some(client) = visit.registry() else {
        return Ok(None);
    };
    if !patiently(client.identifies_caller())
        .await?
        .map_err(problem)?
    {
        return Ok(None);
    }

    let answer = Registry(client).get(&["subjects"], "").await?;
    Ok(Some(
        items(&answer)
            .iter()
            .map(|name| text(name).to_owned())
            .collect(),
    ))
}

/// Names the schema of a key or value, with a link to its version. `expected` is the usual subject, which is
/// preferred if several have the schema.
pub(super) async fn of_record(visit: &Visit, id: SchemaId, expected: &str) -> Html {
    let versions = async {
        let registry = Registry(visit.registry()?);
        // Versions are listed by a schema's number, so a GUID is translated first.
        let number = match id {
            SchemaId::Id(number) => number.to_string(),
            guid => registry
                .get(&["schemas", "guids", &guid.to_string(), "ids"], "")
                .await
                .ok()?[0]["id"]
                .to_string(),
        };
        registry
            .get(&["schemas", "ids", &number, "versions"], "deleted=true")
            .await
            .ok()
    };

    // The record's page must not wait long for a link. After any failure it shows the id alone.
    let versions = timeout(CALL_TIMEOUT / 4, versions)
        .await
        .ok()
        .flatten()
        .unwrap_or_default();
    let version = items(&versions)
        .iter()
        .find(|version| version["subject"] == expected)
        .or(items(&versions).first());
    html! {
        span {
            "schema " (id)
            @if let Some(version) = version { ": " (version_link(text(&version["subject"]), &version["version"])) }
        }
    }
}

/// Returns the latest schema of a subject for the produce form; `None` if the visitor may not see it.
pub(super) async fn template(visit: &Visit, subject: &str) -> Option<Template> {
    let Registry(client) = Registry::of(visit, AclOperation::Describe).await.ok()?;
    let latest = patiently(client.latest(subject)).await.ok()?.ok()?;
    let imports = patiently(client.imports(subject, &latest.schema))
        .await
        .ok()?;

    let text = laid_out(&latest.schema);
    let example = imports
        .ok()
        .and_then(|imports| example::example(&latest.schema, &imports));
    let schema = html! {
        div.summary { h2 { (format_name(&latest.schema.schema_type)) } (version_link(subject, latest.version)) }
        pre.card tabindex="0" {
            (json::pretty(&latest.schema.text).unwrap_or_else(|| html! { (text::cut(&text, SHOWN_BYTES_MAX)) }))
        }
    };
    Some(Template { schema, example })
}

impl Registry {
    async fn of(visit: &Visit, needed: AclOperation) -> Result<Self> {
        let client = visit.registry();
        let decides = match &client {
            Some(client) => patiently(client.identifies_caller())
                .await?
                .map_err(problem)?,
            None => false,
        };
        if !decides {
            visit.require(needed).await?;
        }

        client
            .map(Self)
            .ok_or_else(|| Problem::missing("No schema registry is configured."))
    }

    async fn get(&self, path: &[&str], query: &str) -> Result<Value> {
        self.call("GET", path, query, Value::Null).await
    }

    /// `None` for a thing that the registry does not have.
    async fn find(&self, path: &[&str], query: &str) -> Result<Option<Value>> {
        match self.get(path, query).await {
            Err(problem) if problem.status == StatusCode::NOT_FOUND => Ok(None),
            answer => answer.map(Some),
        }
    }

    async fn call(&self, method: &str, path: &[&str], query: &str, body: Value) -> Result<Value> {
        // A URL drops such segments, and the call would then mean the whole registry.
        if path.iter().any(|segment| {
            matches!(*segment, "" | "." | "..") || segment.contains(char::is_control)
        }) {
            return Err(Problem::invalid(
                "This name cannot be used in a URL of the schema registry's REST API.",
            ));
        }
        patiently(self.0.request(method, path, query, body))
            .await?
            .map_err(problem)
    }

    /// Returns the latest version with a subject's own level. It lacks what the visitor may not read.
    async fn summary(&self, subject: &str) -> Value {
        let latest = self
            .get(&["subjects", subject, "versions", "latest"], "")
            .await
            .unwrap_or_default();
        let config = self.find(&["config", subject], "").await;
        serde_json::json!({
            "format": schema(&latest).ok().map(|schema| format_name(&schema.schema_type).to_owned()),
            "version": latest["version"],
            "id": latest["id"],
            "level": config.ok().map(|own| own.map_or("".into(), |config| config["compatibilityLevel"].clone())),
        })
    }
}

async fn patiently<T>(call: impl Future<Output = T>) -> Result<T> {
    timeout(CALL_TIMEOUT, call)
        .await
        .map_err(|_| Problem::unavailable("The schema registry is not responding."))
}

fn problem(error: Error) -> Problem {
    let Error::Refused { code, message } = &error else {
        return error.into();
    };
    // Confluent's codes are a status and two further digits.
    match if *code < 1000 { *code } else { code / 100 } {
        401 | 403 => error.into(),
        404 => Problem::missing(message),
        500.. => Problem::unavailable(format!("The schema registry failed: {message}")),
        _ => Problem::invalid(format!("The registry rejected the request: {message}")),
    }
}

fn schema(version: &Value) -> Result<Schema> {
    let schema = version
        .is_object()
        .then(|| serde_json::from_value(version.clone()).ok())
        .flatten();
    schema.ok_or_else(|| Problem::unavailable("The registry's response is not a schema."))
}

fn format_name(format: &SchemaType) -> &str {
    match format {
        SchemaType::Avro => "Avro",
        SchemaType::Json => "JSON Schema",
        SchemaType::Protobuf => "Protobuf",
        SchemaType::Other(name) => name,
    }
}

/// Returns a schema as people edit it. The registry keeps JSON on one line.
fn laid_out(schema: &Schema) -> String {
    json::indented(&schema.text).unwrap_or_else(|| schema.text.replace("\r\n", "\n"))
}

/// Returns all that belongs to a schema's identity, as lines for a diff.
fn compared(schema: &Schema) -> String {
    let references = schema
        .references
        .iter()
        .map(|reference| format!("\nreference {}", register::line(reference)));
    let metadata = schema
        .metadata
        .iter()
        .map(|metadata| format!("\nmetadata {:#}", serde_json::json!(metadata)));
    let rules = schema
        .rule_set
        .iter()
        .map(|rules| format!("\nrules {rules:#}"));
    [laid_out(schema).trim_end().to_owned()]
        .into_iter()
        .chain(references)
        .chain(metadata)
        .chain(rules)
        .collect()
}

fn version_link(subject: &str, version: impl std::fmt::Display) -> Html {
    let version = version.to_string();
    html! { a href={ (path(&["schemas", subject])) "?version=" (version) } { (text::name(subject)) ", version " (version) } }
}
