//! Compatibility and mode, of one subject or of the whole registry, and the deletion of a subject.

use klamm_client::AclOperation;
use maud::{Html, html};
use serde_json::{Value, json};

use super::Registry;
use crate::connect::text;
use crate::pages::done;
use crate::problem::{Problem, Result};
use crate::text::cut;
use crate::view::table::Column::Long;
use crate::view::table::{cells, table};
use crate::view::{Page, Tone, badge, form};
use crate::visit::Visit;

const SHOWN_VALUE_BYTES_MAX: usize = 4000;
const LEVELS: [(&str, &str); 7] = [
    (
        "BACKWARD",
        "A new schema can read data written with the latest one. Update consumers first.",
    ),
    (
        "BACKWARD_TRANSITIVE",
        "A new schema can read data written with all earlier ones.",
    ),
    (
        "FORWARD",
        "The latest schema can read data written with a new one. Update producers first.",
    ),
    (
        "FORWARD_TRANSITIVE",
        "All earlier schemas can read data written with a new one.",
    ),
    (
        "FULL",
        "A new schema must be backward and forward compatible with the latest one.",
    ),
    (
        "FULL_TRANSITIVE",
        "A new schema must be backward and forward compatible with all earlier ones.",
    ),
    ("NONE", "Nothing is checked."),
];
/// The mode IMPORT deletes data when it is set, so the console does not offer it.
const MODES: [(&str, &str); 2] = [
    ("READWRITE", "Schemas can be registered and deleted."),
    ("READONLY", "All changes are rejected."),
];

pub(crate) async fn show(visit: &Visit) -> Result<Page> {
    let registry = Registry::of(visit, AclOperation::Describe).await?;
    Ok(Page::new("Schemas", forms(visit, &registry, None).await?))
}

/// Without a subject these are the settings of all subjects that have none of their own.
pub(super) async fn forms(
    visit: &Visit,
    registry: &Registry,
    subject: Option<&str>,
) -> Result<Html> {
    let (config, has_config) = read(registry, "config", subject).await?;
    let (mode, has_mode) = read(registry, "mode", subject).await?;
    // Settings that the form cannot change are only listed.
    let others = config.as_object().into_iter().flatten();
    let others: Vec<_> = others
        .filter(|(name, _)| !["compatibilityLevel", "normalize"].contains(&&***name))
        .collect();

    let head = |title: &str, is_own: bool| {
        html! { div.summary { h2 { (title) } @if !is_own { (badge(Tone::Plain, "Inherited")) } } }
    };
    let actions = |setting: &str, is_own: bool| {
        html! {
            div.actions {
                button.primary.changes name="save" value=(setting) { "Save " (if setting == "mode" { "mode" } else { "compatibility" }) }
                @if is_own && subject.is_some() { button.changes name="inherit" value=(setting) { "Revert to inherited" } }
            }
        }
    };

    Ok(html! {
        form.card.padded.stack.narrow method="post" {
            (head("Compatibility", has_config))
            (choices("level", &LEVELS, text(&config["compatibilityLevel"])))
            label.check {
                input type="checkbox" name="normalize" checked[config["normalize"] == true];
                "Normalize schemas, so that changes in order or formatting do not create a new version"
            }
            @if !others.is_empty() {
                (table([Long("Further setting"), Long("Value")], others.iter().map(|(name, value)| {
                    cells![name, html! { code { (cut(&value.to_string(), SHOWN_VALUE_BYTES_MAX)) } }]
                })))
            }
            (actions("config", has_config))
        }
        form.card.padded.stack.narrow method="post" {
            (head("Mode", has_mode))
            (choices("mode", &MODES, text(&mode["mode"])))
            (actions("mode", has_mode))
        }
        @if subject.is_some() {
            @let question = "Delete all versions? Producers can no longer look them up. Existing records remain \
                 readable by schema id.";
            @let name = html! { (form::hidden("delete", "on")) (form::input(&visit.fields, "name", "Type the subject to confirm", "")) };
            div { (form::confirm("delete", "Delete subject", question, name)) }
        }
    })
}

/// Applies one of the `forms`, and returns the address to go to. The pressed button posts `save` or `inherit` with
/// the setting's name. `visit.record` adds a detail to the audit line.
pub(crate) async fn change(visit: &Visit, subject: Option<&str>) -> Result<String> {
    let registry = Registry::of(visit, AclOperation::Alter).await?;
    let fields = &visit.fields;
    let call =
        async |method, setting, body| registry.call(method, &at(setting, subject), "", body).await;

    match (fields.get("save"), fields.get("inherit"), subject) {
        ("config", ..) => {
            let level = chosen(visit, "level", &LEVELS)?;
            let normalizes = fields.has("normalize");
            visit.record("normalize", normalizes);
            call(
                "PUT",
                "config",
                json!({"compatibility": level, "normalize": normalizes}),
            )
            .await?
        }
        ("mode", ..) => {
            call(
                "PUT",
                "mode",
                json!({"mode": chosen(visit, "mode", &MODES)?}),
            )
            .await?
        }
        (_, setting @ ("config" | "mode"), Some(_)) => {
            visit.record("inherit", setting);
            call("DELETE", setting, Value::Null).await?
        }
        (.., Some(name)) if fields.has("delete") => {
            visit.record("delete", name);
            if fields.get("name").trim() != name.trim() {
                return Err(Problem::invalid(format!(
                    "Nothing was deleted. Type “{name}” to confirm."
                )));
            }
            return call("DELETE", "subjects", Value::Null)
                .await
                .map(|_| done(&["schemas"], "deleted"));
        }
        _ => return Err(Problem::invalid("The form does not specify a change.")),
    };
    Ok(done(&visit.segments(), "saved"))
}

/// Returns the setting in force, and whether it is the subject's own.
async fn read(registry: &Registry, setting: &str, subject: Option<&str>) -> Result<(Value, bool)> {
    match registry.find(&at(setting, subject), "").await? {
        Some(own) => Ok((own, true)),
        None => Ok((
            registry
                .get(&at(setting, subject), "defaultToGlobal=true")
                .await?,
            false,
        )),
    }
}

fn at<'a>(setting: &'a str, subject: Option<&'a str>) -> Vec<&'a str> {
    [setting].into_iter().chain(subject).collect()
}

fn chosen<'v>(visit: &'v Visit, field: &'static str, choices: &[(&str, &str)]) -> Result<&'v str> {
    let value = visit.fields.get(field);
    visit.record(field, value);
    let known = choices
        .iter()
        .any(|(name, _)| *name == value)
        .then_some(value);
    known.ok_or_else(|| Problem::invalid(format!("Choose a {field}.")))
}

fn choices(field: &str, choices: &[(&str, &str)], current: &str) -> Html {
    html! {
        div.choices role="radiogroup" aria-label=(field) {
            @if choices.iter().all(|(name, _)| *name != current) { p { "It is " strong { (current) } " now." } }
            @for (name, meaning) in choices {
                label {
                    input type="radio" name=(field) value=(name) checked[*name == current];
                    strong { (name) } span { (meaning) }
                }
            }
        }
    }
}
