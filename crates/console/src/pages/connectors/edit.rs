//! Creates and edits connectors. Connect validates the form while it is filled in, and once more on saving.
//!
//! A draft is the form's content: the posted fields, or else the stored settings. `visit.record` adds a detail to
//! the audit line of a change.

use klamm_client::AclOperation;
use maud::{Html, html};
use reqwest::Method;
use serde_json::{Value, json};

use super::descriptions::description;
use super::draft::{CLASS, Draft, PREFIX, Settings};
use super::fields::{Field, fields, groups};
use super::systems;
use crate::address::path;
use crate::connect::{Connect, Secrets, items, text};
use crate::pages::done;
use crate::problem::{Problem, Result};
use crate::text::{cut, list, plural};
use crate::view::{Page, form};
use crate::visit::Visit;

/// Without a name this is the form for a new connector, or before that the choice of its plug-in.
pub(crate) async fn show(visit: &Visit, name: Option<&str>) -> Result<Page> {
    let (connect, draft) = open(visit, name).await?;
    if draft.class().is_empty() {
        return plugins(&connect).await;
    }

    let settings = draft.settings();
    // The button Test posts this field. The address must not set it, or a link could make the worker dial a host.
    let is_thorough = draft.is_posted && visit.fields.posted().any(|(name, _)| name == "thorough");
    let (validation, problem) = match validate(&connect, &draft, settings, is_thorough).await {
        Ok(validation) => (validation, None),
        // The form is built from the definitions in a validation. So after a failure the class alone is validated,
        // which keeps the form and all that was typed. The findings of that call are not about the visitor's
        // settings.
        Err(problem) => match validate(
            &connect,
            &draft,
            Draft::new(draft.class()).settings(),
            false,
        )
        .await
        {
            Ok((definitions, secrets)) => ((without_findings(definitions), secrets), Some(problem)),
            // Even without definitions, typed or stored settings get their fields. A new, empty form has nothing to
            // show.
            Err(_) if draft.is_posted || name.is_some() => (
                (Value::Null, secrets(&Settings::new(), &Value::Null)),
                Some(problem),
            ),
            Err(_) => return Err(problem),
        },
    };
    let (validation, secrets) = validation;

    let fields = fields(&draft, &validation, &secrets);
    let verdict = match &problem {
        Some(problem) => html! { p.bad { (problem.text) } },
        None if draft.is_posted || name.is_some() => {
            verdict(&fields, &validation, is_thorough, &secrets)
        }
        None => html! { p.muted { "Connect checks the settings while you type." } },
    };

    let title = name.map_or_else(
        || format!("New {}", short_name(draft.class())),
        |name| format!("Edit {name}"),
    );
    let head = html! { @if let Some(text) = description(draft.class()) { p.summary { (text) } } };
    Ok(Page {
        head,
        ..Page::new(&title, settings_form(&draft, &fields, verdict))
    })
}

/// Changes the connector `name`, or creates one. Returns the address of the next page.
pub(crate) async fn save(visit: &Visit, name: Option<&str>) -> Result<String> {
    let (connect, draft) = open(visit, name).await?;
    // A form says which stored settings it began with. A request without the form cannot show that they are
    // current.
    if !draft.is_posted || draft.is_outdated() {
        let advice = "Reopen the form, because saving now would overwrite the newer settings.";
        return Err(Problem::invalid(format!(
            "The settings have changed since you opened this form. {advice}"
        )));
    }

    let is_thorough = false;
    let (validation, secrets) = validate(&connect, &draft, draft.settings(), is_thorough).await?;
    let settings = draft.settings()?;
    let new_name = settings.get("name").map_or("", |name| name.trim());
    visit.record("connector", new_name);
    visit.record("settings", draft.changed(&settings).join(","));
    if validation["error_count"].as_i64() != Some(0) {
        return Err(Problem::invalid(
            "Nothing was saved. Correct the highlighted settings.",
        ));
    }

    let no_query = None;
    let saved = match name {
        Some(name) => {
            connect
                .send(
                    Method::PUT,
                    &["connectors", name, "config"],
                    no_query,
                    json!(settings).to_string(),
                )
                .await
        }
        // Unlike PUT, this refuses a name that is taken.
        None => {
            let body = json!({"name": new_name, "config": settings}).to_string();
            connect
                .send(Method::POST, &["connectors"], no_query, body)
                .await
        }
    };
    saved.map_err(|problem| Problem::new(problem.status, secrets.redact(&problem.text)))?;
    Ok(done(&["connectors", name.unwrap_or(new_name)], "saved"))
}

/// Returns the worker and the form's draft. A validation can make the worker dial any host with
/// stored secrets, so this needs the right to change.
async fn open(visit: &Visit, name: Option<&str>) -> Result<(Connect, Draft)> {
    if visit.console.config.is_read_only {
        return Err(Problem::forbidden("This console is read-only."));
    }

    let connect = match name {
        Some(name) => visit.connector(AclOperation::AlterConfigs, name).await?,
        None => visit.connect(AclOperation::Alter).await?,
    };
    let draft = match name {
        Some(name) => connect
            .settings(name)
            .await
            .map(|(config, secrets)| Draft::of_stored(name, &config, &secrets))?,
        None => Draft::new(visit.fields.get("class")),
    };
    Ok((connect, draft.with(&visit.fields)))
}

/// A thorough validation also lets the connector look at its database or service.
async fn validate(
    connect: &Connect,
    draft: &Draft,
    settings: Result<Settings>,
    is_thorough: bool,
) -> Result<(Value, Secrets)> {
    let settings = settings?;
    let path = ["connector-plugins", draft.class(), "config", "validate"];
    let call = connect.send(
        Method::PUT,
        &path,
        is_thorough.then_some("check=true"),
        json!(settings).to_string(),
    );
    // A failed call has no definitions, so the settings that were hidden in the form count as secret.
    let answer = call.await.map_err(|problem| {
        let secrets = Secrets::of(&settings, |name| draft.hides(name));
        Problem::new(problem.status, secrets.redact(&problem.text))
    })?;
    let secrets = secrets(&settings, &answer);
    Ok((answer, secrets))
}

fn secrets(settings: &Settings, validation: &Value) -> Secrets {
    let definitions = || {
        items(&validation["configs"])
            .iter()
            .map(|config| &config["definition"])
    };
    Secrets::of(settings, |name| {
        definitions()
            .any(|definition| definition["name"] == name && definition["type"] == "PASSWORD")
    })
}

fn without_findings(mut validation: Value) -> Value {
    let configs = validation
        .get_mut("configs")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten();
    for value in configs.filter_map(|config| config.get_mut("value")?.as_object_mut()) {
        value.retain(|name, _| name != "errors" && name != "warnings");
    }
    validation
}

async fn plugins(connect: &Connect) -> Result<Page> {
    let plugins = connect
        .call(Method::GET, &["connector-plugins"], None)
        .await?;
    Ok(Page::new("New connector", systems::cards(items(&plugins))))
}

pub(super) fn short_name(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class)
}

fn verdict(fields: &[Field<'_>], validation: &Value, is_thorough: bool, secrets: &Secrets) -> Html {
    let wrong: Vec<_> = fields
        .iter()
        .filter(|field| !field.errors.is_empty())
        .collect();
    let problems = items(&validation["problems"]);
    html! {
        @if !wrong.is_empty() {
            p.bad { strong { (plural(wrong.len(), "setting")) " to fix: " } (list(wrong.iter().map(|field| field.name))) }
        } @else if is_thorough && validation["problems"].is_null() {
            p.good { "The settings are valid. This worker cannot test the connection." }
        } @else if is_thorough && problems.is_empty() {
            p.good { "The settings are valid, and the worker found no problem. Not every connector tests its connection." }
        } @else if problems.is_empty() {
            p.good { "The settings are valid." }
        }
        @for field in wrong.iter().filter(|field| !field.is_shown) { p.bad { (field.name) ": " (field.errors.join(" ")) } }
        @for problem in problems {
            p.(if problem["severity"] == "error" { "bad" } else { "warning" }) {
                (cut(&secrets.redact(text(&problem["message"])), 2000))
                @for remedy in items(&problem["remedies"]) { code.remedy { (secrets.redact(text(remedy))) } }
            }
        }
    }
}

fn settings_form(draft: &Draft, fields: &[Field<'_>], verdict: Html) -> Html {
    let (own, back) = match &draft.name {
        Some(name) => (
            path(&["connectors", name, "edit"]),
            path(&["connectors", name]),
        ),
        None => ("/new-connector".to_owned(), "/connectors".to_owned()),
    };
    html! {
        form #connector-form.stack method="post" action=(own) data-href={ (own) "/check" } {
            (form::hidden(&format!("{PREFIX}{CLASS}"), draft.class()))
            (form::hidden("base", &draft.base))
            div #groups.stack { (groups(fields)) }
            label.card.padded {
                "Additional settings, one per line"
                textarea name="further" rows="2" placeholder="name=value" spellcheck="false" { "\n" (draft.further) }
            }
            div.card.bar {
                div #verdict role="status" { (verdict) }
                // The Enter key presses the first button, which changes nothing.
                div.actions {
                    button formaction={ (own) "/check" } name="thorough" value="on" { "Test" }
                    button.primary { (if draft.name.is_some() { "Save" } else { "Create" }) }
                    a.button href=(back) { "Cancel" }
                }
            }
        }
    }
}
