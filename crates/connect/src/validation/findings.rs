//! The result of a validation, and its JSON: Kafka's `ConfigInfos`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::SubmittedSettings;
use crate::config::{ConfigDef, ConfigValue, HIDDEN, Kind, Setting};
use crate::unstable::INVALID_VALUE;

/// Each setting's definition, if it has one, with its value and errors.
#[derive(Default)]
pub(crate) struct Findings {
    entries: Vec<(Option<Setting>, ConfigValue)>,
    /// By name. They are no part of Kafka's format, so they are left out where there are none.
    warnings: BTreeMap<String, String>,
}

impl Findings {
    /// Validates settings against a definition. They replace earlier ones of the same name.
    pub(super) fn validate(
        &mut self,
        prefix: &str,
        definition: &ConfigDef,
        settings: &SubmittedSettings,
    ) {
        for (setting, value) in definition
            .settings()
            .iter()
            .zip(definition.validate(settings).values())
        {
            let name = format!("{prefix}{}", setting.name);
            let mut setting = setting.clone();
            setting.name.clone_from(&name);
            *self.entry(&name) = (
                Some(setting),
                ConfigValue {
                    name: name.clone(),
                    ..value.clone()
                },
            );
        }
    }

    pub(crate) fn value(&mut self, name: &str) -> &mut ConfigValue {
        &mut self.entry(name).1
    }

    pub(super) fn error(&mut self, name: &str, message: impl Into<String>) {
        self.value(name).errors.push(message.into());
    }

    pub(super) fn warning(&mut self, name: &str, message: String) {
        self.entry(name);
        self.warnings.insert(name.to_owned(), message);
    }

    pub(crate) fn errors(&self) -> Vec<&str> {
        self.entries
            .iter()
            .flat_map(|(_, value)| &value.errors)
            .map(String::as_str)
            .collect()
    }

    /// Shows a variable instead of the secret that it resolved to.
    pub(super) fn hide(&mut self, name: &str, variable: &str, secret: &str) {
        for (_, found) in &mut self.entries {
            if found.name == name {
                found.value = Some(variable.to_owned());
                if found
                    .errors
                    .iter()
                    .any(|error| error.starts_with(INVALID_VALUE))
                {
                    let problem =
                        "the value resolved from the config provider reference failed validation";
                    found.errors = vec![format!(
                        "{INVALID_VALUE} for configuration '{name}': {problem}"
                    )];
                }
            }
            if !secret.is_empty() {
                for error in &mut found.errors {
                    *error = error.replace(secret, variable);
                }
            }
        }
    }

    /// Removes all that could quote a stored secret which the author may not see. `kept` has the
    /// name to show for each of them. Only the `changed` settings keep their messages, since
    /// replacing a secret inside a message would confirm a guess of it.
    pub(crate) fn withhold(&mut self, kept: &BTreeMap<String, String>, changed: &BTreeSet<String>) {
        if kept.is_empty() {
            return;
        }

        self.warnings.retain(|name, _| changed.contains(name));
        for (setting, found) in &mut self.entries {
            if let Some(shown) = kept.get(&found.name) {
                found.value = Some(HIDDEN.to_owned());
                found.name.clone_from(shown);
                if let Some(setting) = setting {
                    setting.name.clone_from(shown);
                }
            }
            if !found.errors.is_empty() && !changed.contains(&found.name) {
                found.errors = vec![format!(
                    "{} is not valid; the reason is hidden, because it may contain a stored secret",
                    found.name
                )];
            }
        }
    }

    pub(crate) fn to_json(&self, class: &str) -> Value {
        let mut groups = Vec::new();
        for group in self
            .entries
            .iter()
            .filter_map(|(setting, _)| setting.as_ref()?.group.as_ref())
        {
            if !groups.contains(&group) {
                groups.push(group);
            }
        }

        let config = |(setting, found): &(Option<Setting>, ConfigValue)| {
            let mut value = json!({
                "name": found.name,
                "value": shown(setting.as_ref(), found.value.as_deref()),
                "recommended_values": found.recommended,
                "errors": found.errors,
                "visible": true,
            });
            if let Some(warning) = self.warnings.get(&found.name) {
                value["warnings"] = json!([warning]);
            }
            json!({ "definition": setting.as_ref().map(definition_json), "value": value })
        };

        let configs: Value = self.entries.iter().map(config).collect();
        json!({ "name": class, "error_count": self.errors().len(), "groups": groups, "configs": configs })
    }

    fn entry(&mut self, name: &str) -> &mut (Option<Setting>, ConfigValue) {
        let index = self
            .entries
            .iter()
            .position(|(_, value)| value.name == name)
            .unwrap_or(self.entries.len());
        if index == self.entries.len() {
            self.entries.push((
                None,
                ConfigValue {
                    name: name.to_owned(),
                    ..ConfigValue::default()
                },
            ));
        }
        &mut self.entries[index]
    }
}

pub(crate) fn definition_json(setting: &Setting) -> Value {
    json!({
        "name": setting.name,
        "type": setting.kind.name(),
        "required": setting.is_required,
        "default_value": shown(Some(setting), setting.default_text()),
        "importance": setting.importance.name(),
        "documentation": setting.doc,
        "group": setting.group,
        "order_in_group": setting.order,
        "width": setting.width.name(),
        "display_name": setting.display_name,
        "dependents": [],
    })
}

fn shown<'a>(setting: Option<&Setting>, text: Option<&'a str>) -> Option<&'a str> {
    text.map(|text| {
        if setting.is_some_and(|setting| setting.kind == Kind::Password) {
            HIDDEN
        } else {
            text
        }
    })
}
