//! The requests that read and change the definitions in a schema registry, Klamm's or Confluent's.
//!
//! The empty subject name stands for the registry's own settings.

use std::collections::BTreeSet;

use futures_util::{StreamExt, TryStreamExt, stream};
use klamm_serdes::{Client, Error, Registered, Schema};
use serde_json::{Value, json};

use super::plan::differences;
use super::schema_plan::context;
use super::{Change, Difference, Schemas, Settings, Subject, Version};

/// The name of the mode among the settings of a subject.
pub const MODE: &str = "mode";
/// The name of the compatibility level among them.
pub const COMPATIBILITY: &str = "compatibility";
pub(super) const READ_WRITE: &str = "READWRITE";
/// The context whose settings apply to every context that has none.
pub(super) const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";
/// The fields of a config whose values are texts.
pub(super) const TEXT_FIELDS: [&str; 5] = [
    "alias",
    "aliasForDeks",
    COMPATIBILITY,
    "compatibilityGroup",
    "compatibilityPolicy",
];
/// The fields of a config whose values are other JSON.
pub(super) const JSON_FIELDS: [&str; 8] = [
    "defaultMetadata",
    "defaultRuleSet",
    "normalize",
    "overrideMetadata",
    "overrideRuleSet",
    "validateFields",
    "validateNewSchemas",
    "validateRules",
];
const SUBJECTS_IN_FLIGHT_MAX: usize = 8;

/// Reads all subjects. A registry lists none without versions, so those of `names` are asked for too.
pub(super) async fn read(client: &Client, mut names: BTreeSet<String>) -> Result<Schemas, Error> {
    // The prefix is `:*:`, which matches the subjects of all contexts.
    let listed = client
        .request(
            "GET",
            &["subjects"],
            "deleted=true&subjectPrefix=%3A*%3A",
            Value::Null,
        )
        .await?;
    names.extend(texts(&listed).map(str::to_owned));
    // A context has settings like a subject, under the name `:.NAME:`. Those of the default context `.` are the
    // registry's own.
    let contexts = get(client, &["contexts"], "").await?;
    names.extend(
        texts(&contexts)
            .filter(|name| *name != ".")
            .map(|name| format!(":{name}:")),
    );

    let subjects = stream::iter(names).map(|name| async move {
        let subject = Subject {
            settings: settings(client, &name).await?,
            versions: versions(client, &name).await?,
        };
        Ok::<_, Error>((name, subject))
    });
    let mut schemas = Schemas {
        settings: settings(client, "").await?,
        subjects: subjects
            .buffered(SUBJECTS_IN_FLIGHT_MAX)
            .try_collect()
            .await?,
    };

    // Definitions leave out the default mode, and the names that have neither settings nor versions.
    schemas
        .settings
        .retain(|name, value| (name.as_str(), value.as_str()) != (MODE, READ_WRITE));
    schemas
        .subjects
        .retain(|_, subject| *subject != Subject::default());
    Ok(schemas)
}

/// Returns the modes of the global context and of the contexts that the changes concern, by context. One that inherits
/// its mode is left out. `read` misses some, since a registry lists only the contexts that have had a schema.
pub(super) async fn context_modes(client: &Client, changes: &[Change]) -> Result<Settings, Error> {
    let mut contexts = BTreeSet::new();
    for change in changes {
        if let Change::SubjectSettings(name, _)
        | Change::RegisterSchema(name, _)
        | Change::DeleteSchema(name, _) = change
        {
            contexts.extend([context(name), GLOBAL_CONTEXT]);
        }
    }

    let mut modes = Settings::new();
    for name in contexts {
        // Without the flag, the default context shows `READWRITE` also while it inherits another mode.
        let query = if name.is_empty() {
            "defaultToGlobal=true"
        } else {
            ""
        };
        let answer = match get(client, &path(MODE, name), query).await {
            // A user may change a subject without the right to see its context, and a registry without contexts may
            // refuse the name. The mode is then checked only when the change is made.
            Err(Error::Refused {
                code: 400..500 | 40000..50000,
                ..
            }) => json!({ MODE: READ_WRITE }),
            answer => answer?,
        };
        if let Some(mode) = answer[MODE].as_str() {
            modes.insert(name.to_owned(), mode.to_owned());
        }
    }

    // An inherited mode follows a plan that changes the global one.
    if modes.get("") == modes.get(GLOBAL_CONTEXT) {
        modes.remove("");
    }
    Ok(modes)
}

/// Returns the config and the mode that a subject has itself.
pub async fn settings(client: &Client, subject: &str) -> Result<Settings, Error> {
    let mut settings = Settings::new();
    for kind in ["config", MODE] {
        settings.extend(settings_in(&get(client, &path(kind, subject), "").await?));
    }
    Ok(settings)
}

/// Returns the settings in a config or a mode, as a registry shows or stores it.
pub fn settings_in(object: &Value) -> Settings {
    let mut settings = Settings::new();
    for (name, value) in object.as_object().into_iter().flatten() {
        let name = if name == "compatibilityLevel" {
            COMPATIBILITY
        } else {
            name
        };
        let text = match value {
            Value::Null => continue,
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        settings.insert(name.to_owned(), text);
    }
    settings
}

/// Changes a subject's settings from `have` to `want`.
pub async fn replace_settings(
    client: &Client,
    subject: &str,
    have: &Settings,
    want: &Settings,
) -> Result<(), Error> {
    let differences = differences(have, want, |_, old, new| old == new);
    change_settings(client, subject, &differences).await
}

async fn versions(client: &Client, subject: &str) -> Result<Vec<Version>, Error> {
    let path = ["subjects", subject, "versions"];
    let mut versions = Vec::new();
    // An alias would answer with the versions of its subject.
    if subject.ends_with(':') || !get(client, &["config", subject], "").await?["alias"].is_null() {
        return Ok(versions);
    }

    let numbers = |list: Value| -> Vec<i32> { serde_json::from_value(list).unwrap_or_default() };
    let all = numbers(get(client, &path, "deleted=true").await?);
    let live = numbers(get(client, &path, "").await?);
    for number in all {
        let Registered { id, schema, .. } = client.version(subject, number).await?;
        versions.push(Version {
            version: Some(number),
            id: Some(id),
            is_deleted: !live.contains(&number),
            schema,
        });
    }
    Ok(versions)
}

/// Returns a schema as a subject has stored it. The registry rewrites a text that it registers.
pub(super) async fn stored(
    client: &Client,
    subject: &str,
    schema: &Schema,
) -> Result<Option<Schema>, Error> {
    match client
        .request(
            "POST",
            &["subjects", subject],
            "deleted=true",
            json!(schema),
        )
        .await
    {
        Ok(answer) => Ok(serde_json::from_value(answer).ok()),
        // An invalid schema is named by the check of its registration.
        Err(Error::Refused {
            code: 40400..40500 | 42201,
            ..
        }) => Ok(None),
        Err(error) => Err(error),
    }
}

pub(super) async fn change_settings(
    client: &Client,
    subject: &str,
    differences: &[Difference],
) -> Result<(), Error> {
    let (mode, fields): (Vec<_>, Vec<_>) = differences
        .iter()
        .partition(|difference| difference.name == MODE);
    // The mode has a path of its own. It goes first, since a read-only subject refuses a new config.
    if let Some(mode) = mode.first() {
        set_mode(client, subject, mode.new.as_deref()).await?;
    }
    if fields.is_empty() {
        return Ok(());
    }

    let path = path("config", subject);
    // A subject shows a level as long as it has any config. A plan removes the level only with all other fields.
    if fields
        .iter()
        .any(|difference| difference.name == COMPATIBILITY && difference.new.is_none())
    {
        return client
            .request("DELETE", &path, "", Value::Null)
            .await
            .map(drop);
    }

    // A removed field is sent as null. Text that should be JSON and is not is left for the registry to judge.
    let value = |difference: &Difference| match &difference.new {
        Some(text) if !TEXT_FIELDS.contains(&&*difference.name) => {
            text.parse().unwrap_or_else(|_| json!(text))
        }
        text => json!(text),
    };
    client
        .request(
            "PUT",
            &path,
            "",
            fields
                .into_iter()
                .map(|difference| (&difference.name, value(difference)))
                .collect(),
        )
        .await
        .map(drop)
}

/// Registers a version. One with an id is imported, for which its subject has the mode `IMPORT` for a moment.
pub(super) async fn register(
    client: &Client,
    subject: &str,
    version: &Version,
) -> Result<(), Error> {
    let path = ["subjects", subject, "versions"];
    let mut body = json!(version.schema);
    let Some(id) = version.id else {
        return client.request("POST", &path, "", body).await.map(drop);
    };

    body["id"] = json!(id);
    body["version"] = json!(version.version);

    // The earlier mode is restored even if the import fails.
    let before = get(client, &[MODE, subject], "").await?;
    set_mode(client, subject, Some("IMPORT")).await?;
    let imported = client.request("POST", &path, "", body).await;
    let restored = set_mode(client, subject, before[MODE].as_str()).await;
    imported.and(restored)
}

pub(super) async fn delete(client: &Client, subject: &str, number: i32) -> Result<(), Error> {
    client
        .request(
            "DELETE",
            &["subjects", subject, "versions", &number.to_string()],
            "",
            Value::Null,
        )
        .await
        .map(drop)
}

async fn set_mode(client: &Client, subject: &str, mode: Option<&str>) -> Result<(), Error> {
    // Without `force`, an import is refused beside other versions, and removes soft-deleted ones.
    let (method, query, body) = match mode {
        Some(mode) => ("PUT", "force=true", json!({ MODE: mode })),
        None => ("DELETE", "", Value::Null),
    };
    client
        .request(method, &path(MODE, subject), query, body)
        .await
        .map(drop)
}

/// Returns `null` for something that the registry does not have.
async fn get(client: &Client, path: &[&str], query: &str) -> Result<Value, Error> {
    match client.request("GET", path, query, Value::Null).await {
        Err(Error::Refused {
            code: 404 | 40400..40500,
            ..
        }) => Ok(Value::Null),
        answer => answer,
    }
}

fn path<'p>(kind: &'p str, subject: &'p str) -> Vec<&'p str> {
    if subject.is_empty() {
        vec![kind]
    } else {
        vec![kind, subject]
    }
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
}
