//! Config and mode. A subject takes them whole from the first that has any: itself, its context, the global
//! context, the defaults.
//!
//! A path without a subject stands for its context, and the default context has the empty name. A handler adds its
//! changes to `records`, which the caller appends to the topic of schemas.

use klamm_client::AclOperation;
use klamm_serdes::Metadata;
use serde_json::{Value, json};

use super::call::{Call, check_name, member};
use super::error::{Refusal, Result};
use crate::config::LEVELS;
use crate::store::Index;
use crate::store::record::{Record, Setting, picked};
use crate::store::subject::{self, GLOBAL};

const MODES: [&str; 5] = [
    "READWRITE",
    "READONLY",
    "READONLY_OVERRIDE",
    "IMPORT",
    "FORWARD",
];
const LEVEL: &str = "compatibilityLevel";
/// In the order of the topic's records.
const CONFIG_FIELDS: [&str; 13] = [
    "alias",
    "aliasForDeks",
    "normalize",
    "validateFields",
    "validateNewSchemas",
    "validateRules",
    LEVEL,
    "compatibilityPolicy",
    "compatibilityGroup",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];

pub(super) fn config(call: &Call<'_>) -> Result<Value> {
    get(call, Setting::Config, 40408, "compatibility")
}

pub(super) fn mode(call: &Call<'_>) -> Result<Value> {
    get(call, Setting::Mode, 40409, "mode")
}

fn get(call: &Call<'_>, setting: Setting, code: u32, what: &str) -> Result<Value> {
    let subject = call.named_subject();
    if call.flag("defaultToGlobal") {
        return Ok(call.effective(setting, &subject));
    }
    let unset = || {
        Refusal::new(
            code,
            format!("Subject '{subject}' does not have subject-level {what} configured"),
        )
    };
    call.own(setting, &subject).ok_or_else(unset)
}

/// Merges the request into the stored config; null removes a field.
pub(super) fn set_config(call: &Call<'_>, records: &mut Vec<Record>) -> Result<Value> {
    let subject = call.named_subject();
    let operation_in_errors = if subject.is_empty() {
        "updateTopLevelConfig"
    } else {
        "updateSubjectLevelConfig"
    };
    let body = call.body(operation_in_errors)?;

    let mut config = call
        .store
        .setting(Setting::Config, &subject)
        .cloned()
        .unwrap_or(json!({}));
    let mut answer = json!({});
    for field in CONFIG_FIELDS {
        // Confluent's API calls the level `compatibility` in a PUT, and `compatibilityLevel` in a GET and in the topic.
        let name = if field == LEVEL {
            "compatibility"
        } else {
            field
        };
        if body.get(name).is_some() {
            config[field] = config_value(&body, name)?;
        }
        if !config[field].is_null() {
            answer[name] = config[field].clone();
        }
    }

    check_name(&subject, /* is_for_schema */ false)?;
    call.check_writable(&subject)?;
    // `picked` drops the null fields, and puts the others in order.
    records.push(Record::setting(
        Setting::Config,
        &subject,
        Some(picked(&config, &CONFIG_FIELDS)),
    ));
    Ok(answer)
}

fn config_value(body: &Value, name: &str) -> Result<Value> {
    let word = || member::<String>(body, name).map(|word| word.map(|word| word.to_uppercase()));
    Ok(match name {
        "compatibility" if word()?.is_none_or(|level| LEVELS.contains(&level.as_str())) => {
            word()?.into()
        }
        "compatibility" => {
            let valid = "none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive";
            return Err(Refusal::new(
                42203,
                format!("Invalid compatibility level. Valid values are {valid}"),
            ));
        }
        "compatibilityPolicy" => word()?
            .filter(|policy| policy == "STRICT" || policy == "LENIENT")
            .into(),
        "alias" | "aliasForDeks" | "compatibilityGroup" => member::<String>(body, name)?.into(),
        "defaultMetadata" | "overrideMetadata" => json!(member::<Metadata>(body, name)?),
        "defaultRuleSet" | "overrideRuleSet" => Value::Null,
        _ => member::<bool>(body, name)?.into(),
    })
}

pub(super) fn delete_config(call: &Call<'_>, records: &mut Vec<Record>) -> Result<Value> {
    let subject = call.named_subject();
    let deleted = call
        .own(Setting::Config, &subject)
        .ok_or(Refusal::no_subject(&subject))?;
    call.check_writable(&subject)?;
    records.push(Record::setting(Setting::Config, &subject, None));
    Ok(deleted)
}

/// Sets the mode. A `mode` of null removes it, and a body without that member is refused.
pub(super) fn set_mode(call: &Call<'_>, records: &mut Vec<Record>) -> Result<Value> {
    let subject = call.named_subject();
    let operation_in_errors = if subject.is_empty() {
        "updateTopLevelMode"
    } else {
        "updateMode"
    };
    let body = call.body(operation_in_errors)?;
    check_name(&subject, /* is_for_schema */ false)?;
    let mode = member::<String>(&body, "mode")?.map(|mode| mode.to_uppercase());
    if body.get("mode").is_none() || mode.as_deref().is_some_and(|mode| !MODES.contains(&mode)) {
        return Err(Refusal::new(
            42204,
            "Invalid mode. Valid values are READWRITE, READONLY, IMPORT and FORWARD.",
        ));
    }

    if mode.as_deref() == Some("FORWARD") && subject != GLOBAL {
        return Err(Refusal::new(
            42204,
            "Forward mode only supported on global level",
        ));
    }

    check_mutable(call)?;
    // With `force`, or if the import has begun already, the existing versions stay.
    if mode.as_deref() == Some("IMPORT")
        && call.mode_of(&subject) != "IMPORT"
        && !call.flag("force")
    {
        clear_for_import(call, &subject, records)?;
    }
    records.push(Record::setting(
        Setting::Mode,
        &subject,
        mode.map(|mode| json!({"mode": mode})),
    ));
    Ok(json!({"mode": body["mode"]}))
}

/// An import begins empty, so that its ids collide with no others. Soft-deleted versions are
/// removed permanently.
fn clear_for_import(call: &Call<'_>, scope: &str, records: &mut Vec<Record>) -> Result<()> {
    let versions = || {
        call.store
            .find(Index::Subject)
            .filter(|version| subject::is_within(&version.subject, scope))
    };
    if versions().any(|version| !version.is_deleted) {
        return Err(Refusal::not_permitted(
            "Cannot import since found existing subjects",
        ));
    }

    call.rights.require_on_all(
        AclOperation::Delete,
        versions().map(|version| version.subject.as_str()),
    )?;
    if let Some(version) =
        versions().find(|version| !call.store.referrers(version, true).is_empty())
    {
        return Err(Refusal::referenced(version));
    }

    records.extend(versions().map(|version| Record::no_version(&version.subject, version.number)));
    records.push(Record::clear_subject(scope));
    Ok(())
}

pub(super) fn delete_mode(call: &Call<'_>, records: &mut Vec<Record>) -> Result<Value> {
    let scope = call.named_subject();
    let is_recursive = call.flag("recursive");
    let deleted = call
        .own(Setting::Mode, &scope)
        .or(is_recursive.then(|| json!({})));
    let deleted = deleted.ok_or(Refusal::no_subject(&scope))?;
    check_mutable(call)?;

    let all = call.store.settings(Setting::Mode).map(|(name, _)| name);
    let below: Vec<_> = all
        .filter(|name| is_recursive && *name != scope && subject::scope(name) == scope)
        .collect();
    call.rights
        .require_on_all(AclOperation::AlterConfigs, below.iter().copied())?;

    records.extend(
        [scope.as_str()]
            .into_iter()
            .chain(below)
            .map(|name| Record::setting(Setting::Mode, name, None)),
    );
    Ok(deleted)
}

fn check_mutable(call: &Call<'_>) -> Result<()> {
    if !call.registry.config.is_mode_mutable {
        return Err(Refusal::not_permitted("Mode changes are not allowed"));
    }
    Ok(())
}

impl Call<'_> {
    pub(super) fn config_of(&self, subject: &str) -> Value {
        self.effective(Setting::Config, subject)
    }

    pub(super) fn validates_fields(&self, subject: &str) -> bool {
        self.config_of(subject)["validateFields"]
            .as_bool()
            .unwrap_or(self.registry.config.validates_fields)
    }

    pub(super) fn is_importing(&self, subject: &str) -> bool {
        matches!(self.mode_of(subject).as_str(), Some("IMPORT" | "FORWARD"))
    }

    pub(super) fn check_writable(&self, subject: &str) -> Result<()> {
        match self.mode_of(subject).as_str() {
            Some("READONLY" | "READONLY_OVERRIDE") => {
                Err(Refusal::wrong_mode(subject, "in read-only"))
            }
            _ => Ok(()),
        }
    }

    fn mode_of(&self, subject: &str) -> Value {
        self.effective(Setting::Mode, subject)["mode"].take()
    }

    fn effective(&self, setting: Setting, subject: &str) -> Value {
        let stored = [subject, &subject::scope(subject), GLOBAL]
            .iter()
            .find_map(|name| self.store.setting(setting, name));
        self.with_defaults(setting, stored)
    }

    /// The default and the global context always have a setting of their own.
    fn own(&self, setting: Setting, subject: &str) -> Option<Value> {
        let stored = self.store.setting(setting, subject);
        (stored.is_some() || matches!(subject, "" | GLOBAL))
            .then(|| self.with_defaults(setting, stored))
    }

    fn with_defaults(&self, setting: Setting, stored: Option<&Value>) -> Value {
        let stored = stored.unwrap_or(&Value::Null);
        if setting == Setting::Mode {
            return json!({"mode": stored["mode"].as_str().unwrap_or("READWRITE")});
        }
        let mut config = picked(stored, &CONFIG_FIELDS);
        config[LEVEL] = stored[LEVEL]
            .as_str()
            .unwrap_or(&self.registry.config.compatibility)
            .into();
        config
    }
}
