//! The fields of a connector's form, made from the definitions and findings of Connect's validation.

use klamm_connect_api::unstable::INVALID_VALUE;
use maud::{Html, html};
use serde_json::Value;

use super::draft::{CLASS, Draft, PREFIX};
use crate::connect::{HIDDEN, Secrets, items, text};
use crate::text::{cut, plural};

/// Messages and documentation from the worker are cut to this length.
const TEXT_BYTES_MAX: usize = 2000;
const MAIN: &str = "Main settings";
const UNDEFINED: &str = "Other settings";
/// Settings that have a default, and that most users still set: the login, the port and what to read.
const ALWAYS_MAIN: [&str; 6] = [
    "user",
    "username",
    "password",
    "port",
    "table.include.list",
    "collection.include.list",
];
/// Parts of the names of settings whose values have several lines.
const LONG_TEXTS: [&str; 6] = [
    "query",
    "statement",
    "certificate",
    "private.key",
    "keystore.key",
    ".json",
];

pub(super) struct Field<'a> {
    pub(super) name: &'a str,
    pub(super) errors: Vec<String>,
    warnings: Vec<String>,
    definition: &'a Value,
    recommended: Vec<&'a str>,
    typed: &'a str,
    /// Whether the form has an input for it.
    pub(super) is_shown: bool,
}

/// Returns a field for each setting that is defined, has a finding, or has a value.
/// `draft` has the form's texts, and a `name` only if the connector exists.
pub(super) fn fields<'a>(
    draft: &'a Draft,
    validation: &'a Value,
    secrets: &Secrets,
) -> Vec<Field<'a>> {
    let mut fields: Vec<Field<'a>> = Vec::new();
    let found = items(&validation["configs"])
        .iter()
        .map(|config| (text(&config["value"]["name"]), config));
    for (name, config) in found.chain(draft.typed.keys().map(|name| (&**name, &Value::Null))) {
        // A new form shows no errors, since nothing is filled in yet.
        let messages = |kind: &str| {
            if !draft.is_posted && draft.name.is_none() {
                return Vec::new();
            }
            let all = items(&config["value"][kind]).iter();
            Vec::from_iter(
                all.map(|message| cut(&secrets.redact(text(message)), TEXT_BYTES_MAX).into_owned()),
            )
        };
        // A name may come several times, from the validation and from the form, and gets one field.
        if let Some(known) = fields.iter_mut().find(|field| field.name == name) {
            known.errors.extend(messages("errors"));
            continue;
        }

        let definition = &config["definition"];
        let typed = draft.typed.get(name);
        // The form changes neither the class, nor the name of an existing connector.
        let is_fixed = name == CLASS || name == "name" && draft.name.is_some();
        // Converters require this setting, and the worker supplies it.
        let is_offered =
            config["value"]["visible"] != false && !name.ends_with(".converter.converter.type");
        // A stored setting needs its input even if it is empty, or saving would remove it.
        let has_value = typed.is_some_and(|typed| !typed.is_empty() || draft.is_stored(name));

        let mut errors = messages("errors");
        // A value that does not parse is reported once more, as a missing one.
        errors.dedup_by(|later, _| later.starts_with(&format!("{INVALID_VALUE} null for")));
        fields.push(Field {
            name,
            errors,
            warnings: messages("warnings"),
            definition,
            recommended: items(&config["value"]["recommended_values"])
                .iter()
                .map(text)
                .collect(),
            typed: typed.map_or("", String::as_str),
            is_shown: !is_fixed && (has_value || definition.is_object() && is_offered),
        });
    }
    fields
}

/// The important settings come first. Each other group is folded unless it has a value or an error.
pub(super) fn groups(fields: &[Field<'_>]) -> Html {
    let mut names = vec![MAIN];
    for field in fields.iter().filter(|field| field.is_shown) {
        if !names.contains(&field.group()) {
            names.push(field.group());
        }
    }
    html! {
        @for name in names {
            @let own: Vec<_> = fields.iter().filter(|field| field.is_shown && field.group() == name).collect();
            @let is_open = name == MAIN || own.iter().any(|field| !field.typed.is_empty() || !field.errors.is_empty());
            details.card data-group=(name) open[is_open] {
                summary { (name) " " span.muted { (plural(own.len(), "setting")) } }
                div.settings { @for field in own { (field.markup()) } }
            }
        }
    }
}

impl Field<'_> {
    fn group(&self) -> &str {
        let is_nested = ["transforms.", "predicates."]
            .iter()
            .any(|prefix| self.name.starts_with(prefix));
        let own_name = ["database.", "connection."]
            .iter()
            .find_map(|prefix| self.name.strip_prefix(prefix));
        let is_important = ALWAYS_MAIN.contains(&own_name.unwrap_or(self.name))
            || self.definition["required"] == true
            || self.definition["importance"] == "HIGH";

        match text(&self.definition["group"]) {
            _ if self.name.contains(".converter.") => "Converters",
            _ if is_important && !is_nested => MAIN,
            "" => UNDEFINED,
            group => group,
        }
    }

    fn markup(&self) -> Html {
        html! {
            div.setting data-setting=(self.name) {
                label {
                    span { code { (self.name) } @if self.definition["required"] == true { " " span.required { "required" } } }
                    (self.input())
                }
                div.messages {
                    @for error in &self.errors { p.bad { (error) } }
                    @for warning in &self.warnings { p.warning { (warning) } }
                }
                @if let Some(doc) = self.definition["documentation"].as_str() { p.doc { (cut(doc, TEXT_BYTES_MAX)) } }
            }
        }
    }

    fn input(&self) -> Html {
        let name = format!("{PREFIX}{}", self.name);
        let kind = text(&self.definition["type"]);
        // Connect reports the default of a password as `HIDDEN`, which is no useful hint.
        let default = Some(text(&self.definition["default_value"]))
            .filter(|default| !default.is_empty() && *default != HIDDEN);
        let is_long = self.typed.contains(['\n', '\r'])
            || matches!(kind, "STRING" | "PASSWORD")
                && LONG_TEXTS.iter().any(|part| self.name.ends_with(part));
        let choices = if kind == "BOOLEAN" {
            vec!["true", "false"]
        } else {
            self.recommended.clone()
        };
        let invalid = (!self.errors.is_empty()).then_some("true");
        let list = format!("choices.{}", self.name);
        // A URL counts as a password since it may hold one, but nobody can type it blindly.
        let is_obscured =
            kind == "PASSWORD" && !self.name.ends_with(".url") && !self.name.ends_with(".uri");

        html! {
            @if is_long {
                textarea name=(name) rows="3" placeholder=[default] aria-invalid=[invalid] spellcheck="false" {
                    // Browsers drop the first line break of a text area, so one is added.
                    "\n" (self.typed)
                }
            } @else {
                // The choices are only suggestions, since any value may be a variable such as ${env:NAME}.
                // `new-password` keeps the browser from filling in a saved password.
                input name=(name) value=(self.typed) placeholder=[default] aria-invalid=[invalid]
                    type=(if is_obscured { "password" } else { "text" })
                    list=[(!choices.is_empty()).then_some(&list)] autocapitalize="none" spellcheck="false"
                    autocomplete=(if is_obscured { "new-password" } else { "off" });
                @if !choices.is_empty() { datalist id=(list) { @for choice in choices { option value=(choice) {} } } }
            }
        }
    }
}
