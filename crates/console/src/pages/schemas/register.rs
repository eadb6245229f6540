//! The form for a new schema or version, with a check of its compatibility that changes nothing.

use axum::http::StatusCode;
use klamm_client::AclOperation;
use klamm_serdes::{Reference, Schema, SchemaType};
use maud::{Html, html};
use serde_json::{Value, json};

use super::{Registry, compared, laid_out, schema, version_link};
use crate::address::{Fields, path};
use crate::connect::{items, text};
use crate::limits::PAGE_ROWS;
use crate::problem::{Problem, Result};
use crate::text::cut;
use crate::view::diff::diff;
use crate::view::{Page, form, section};
use crate::visit::Visit;

const REASON_BYTES_MAX: usize = 2000;
const FORMATS: [(&str, &str); 3] = [
    ("AVRO", "Avro"),
    ("PROTOBUF", "Protobuf"),
    ("JSON", "JSON Schema"),
];

/// The form for a subject that exists begins with its latest version.
pub(crate) async fn show(visit: &Visit) -> Result<Page> {
    let registry = Registry::of(visit, AclOperation::Describe).await?;
    let subject = visit.fields.get("subject");
    let is_fresh = !subject.is_empty() && !visit.fields.contains("schema");
    let latest = if is_fresh {
        latest(&registry, subject).await?
    } else {
        None
    };
    let Some((_, latest)) = latest else {
        return Ok(page(&visit.fields, html! {}));
    };

    let references = Vec::from_iter(latest.references.iter().map(line)).join("\n");
    let format = latest.schema_type.to_string();
    let text = laid_out(&latest);
    let pairs = [
        ("subject", subject),
        ("format", &format),
        ("schema", &text),
        ("references", &references),
    ];
    Ok(page(&Fields::of(&pairs), html! {}))
}

pub(crate) async fn check(visit: &Visit) -> Result<Page> {
    let registry = Registry::of(visit, AclOperation::Describe).await?;
    Ok(match verdict(visit, &registry).await {
        Ok(verdict) => page(&visit.fields, verdict),
        Err(problem) => Page {
            problem: Some(problem),
            ..page(&visit.fields, html! {})
        },
    })
}

pub(crate) async fn register(visit: &Visit) -> Result<String> {
    let registry = Registry::of(visit, AclOperation::Alter).await?;
    let subject = visit.fields.required("subject")?;
    let schema = posted(&visit.fields)?;
    visit.record("subject", subject);

    let answer = registry
        .call(
            "POST",
            &["subjects", subject, "versions"],
            "",
            json!(schema),
        )
        .await?;
    visit.record("id", &answer["id"]);

    // An earlier version may have this schema. Older registries do not name the version.
    let version = answer["version"]
        .as_i64()
        .map(|number| format!("&version={number}"))
        .unwrap_or_default();
    Ok(format!(
        "{}?done=registered{version}",
        path(&["schemas", subject])
    ))
}

/// Returns a reference as the form has it.
pub(super) fn line(reference: &Reference) -> String {
    format!(
        "{}={}:{}",
        reference.name, reference.subject, reference.version
    )
}

async fn verdict(visit: &Visit, registry: &Registry) -> Result<Html> {
    let subject = visit.fields.required("subject")?;
    let new = posted(&visit.fields)?;
    let path = ["compatibility", "subjects", subject, "versions"];
    let answer = registry
        .call("POST", &path, "verbose=true", json!(new))
        .await?;
    let latest = latest(registry, subject).await?;
    // A POST to the subject itself only looks the schema up.
    let lookup = registry
        .call("POST", &["subjects", subject], "", json!(new))
        .await;
    let is_compatible = answer["is_compatible"] == true;
    let same = same_version(lookup, is_compatible)?;

    // The registry adds its settings and the whole old schema to the reasons; the diff shows more.
    let reasons = items(&answer["messages"]).iter().map(text);
    let reasons = reasons.filter(|reason| {
        !reason.starts_with("{oldSchema:") && !reason.starts_with("{validateFields")
    });
    Ok(html! {
        @if let Some(same) = same {
            p.notice.plain role="status" { "This schema is already registered: " (version_link(subject, &same["version"])) "." }
        } @else if !is_compatible {
            div.notice.bad role="status" {
                strong { "The registry would reject this schema." }
                ul { @for reason in reasons.take(PAGE_ROWS) { li { (cut(&readable(reason), REASON_BYTES_MAX)) } } }
            }
        } @else if latest.is_some() {
            p.notice.good role="status" { strong { "Compatible." } " This would be registered as a new version of the subject." }
        } @else {
            p.notice.good role="status" { strong { "Valid." } " This would be the first version of a new subject." }
        }
        @if let Some((version, old)) = latest {
            // A new version inherits its metadata and rules.
            @let new = Schema { metadata: old.metadata.clone(), rule_set: old.rule_set.clone(), ..new };
            (section(&format!("Changes from version {version}"), diff(&compared(&old), &compared(&new))))
        }
    })
}

/// Returns the version that a look-up of the schema has found. `None` if no version has the schema.
fn same_version(lookup: Result<Value>, is_compatible: bool) -> Result<Option<Value>> {
    match lookup {
        // The look-up also fails for an invalid schema. The reasons of the compatibility check are shown then.
        Err(problem) if problem.status == StatusCode::NOT_FOUND || !is_compatible => Ok(None),
        answer => answer.map(Some),
    }
}

/// Returns the sentence in a reason such as `{errorType:'…', description:'…', additionalInfo:'…'}`.
fn readable(reason: &str) -> String {
    if let Some(version) = reason.strip_prefix("{oldSchemaVersion: ") {
        return format!(
            "It was compared with version {}.",
            version.trim_end_matches('}')
        );
    }
    let description = reason
        .split_once("description:")
        .and_then(|(_, rest)| rest.get(1..));
    let Some(description) = description else {
        return reason.to_owned();
    };
    match description.rsplit_once("', additionalInfo:'") {
        Some((sentence, more)) => format!("{sentence} ({})", more.trim_end_matches("'}")),
        None => description
            .trim_end_matches("'}")
            .trim_end_matches("\"}")
            .to_owned(),
    }
}

async fn latest(registry: &Registry, subject: &str) -> Result<Option<(Value, Schema)>> {
    let latest = registry
        .find(&["subjects", subject, "versions", "latest"], "")
        .await?;
    latest
        .map(|version| Ok((version["version"].clone(), schema(&version)?)))
        .transpose()
}

fn posted(fields: &Fields) -> Result<Schema> {
    let format = match fields.get("format") {
        "AVRO" => SchemaType::Avro,
        "PROTOBUF" => SchemaType::Protobuf,
        "JSON" => SchemaType::Json,
        _ => return Err(Problem::invalid("Choose the schema's format.")),
    };

    let reference = |(name, target): (&str, &str)| {
        let (subject, version) = target.rsplit_once(':')?;
        Some(Reference {
            name: name.to_owned(),
            subject: subject.trim().to_owned(),
            version: version.trim().parse().ok()?,
        })
    };
    let references: Option<_> = fields
        .pairs("references")?
        .into_iter()
        .map(reference)
        .collect();
    let references = references
        .ok_or_else(|| Problem::invalid("Write each reference as name=subject:version."))?;

    // Browsers send every line break as CRLF.
    Ok(Schema {
        references,
        ..Schema::new(format, fields.required("schema")?.replace("\r\n", "\n"))
    })
}

fn page(fields: &Fields, verdict: Html) -> Page {
    let body = html! {
        (verdict)
        form.card.padded.stack method="post" action="/new-schema" {
            div.row {
                (form::input(fields, "subject", "Subject", "orders-value"))
                (form::select(fields, "format", "Format", FORMATS))
            }
            (form::area(fields, "schema", "Schema", "", 18))
            (form::area(fields, "references", "References, one per line", "name=subject:version", 2))
            // The Enter key presses the first button, which changes nothing.
            div.actions {
                button formaction="/new-schema/check" { "Check compatibility" }
                button.primary.changes { "Register" }
            }
        }
    };
    Page::new("Register a schema", body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_lookup_does_not_make_a_schema_new() {
        let outage = Problem::unavailable("The schema registry is not responding.");
        assert!(same_version(Err(outage), true).is_err());

        let missing = Problem::missing("Schema not found");
        assert_eq!(same_version(Err(missing), true).unwrap(), None);

        let invalid = Problem::invalid("Invalid schema");
        assert_eq!(same_version(Err(invalid), false).unwrap(), None);
    }
}
