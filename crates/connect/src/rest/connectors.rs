//! Routes that create, show, change and delete connectors.
//!
//! A `Sight` says which parts of a connector the caller's ACLs show: its state, settings, messages and secrets. A
//! caller without the last sees placeholders, and keeps a stored secret by sending its placeholder back. `Java` is
//! an optional worker of Apache Kafka behind these routes, which runs the classes that Klamm lacks.

use serde_json::{Map, Value, json};
use tokio::time::timeout;

use super::body::{ENTITIES, Node, null_pointer};
use super::java::{self, Java, Placement};
use super::{Answer, Request, empty, lifecycle, path, reply, set_header};
use crate::config::Settings;
use crate::herder::{Herder, Refusal};
use crate::limits::RETRY_PAUSE;
use crate::rights::{Edit, RedactedSettings, Sight, has_placeholder, refuse_placeholders};
use crate::store::config_state::{ConnectorState, TargetState, connector_record, deletion_records};
use crate::validation::{self, SubmittedSettings};

pub(super) async fn list(request: &Request) -> Answer {
    let herder = &request.herder;
    catch_up(herder).await;
    let mut names: Vec<_> = herder.configs.state().connectors.keys().cloned().collect();

    let asked = request
        .query()
        .filter(|(parameter, _)| parameter == "expand");
    let asked = Vec::from_iter(asked.map(|(_, part)| part.into_owned()));
    let mut of_java = match Java::of(request)? {
        Some(java) => java.connectors(&asked).await?,
        None => Map::new(),
    };
    // If both workers have a name, only this worker's connector is listed.
    of_java.retain(|name, _| !names.contains(name));
    names.extend(of_java.keys().cloned());
    names.sort();

    // A request has no `rights` if the worker checks none, and then the caller sees everything.
    let sights = match &request.rights {
        Some(rights) => Some(rights.sights(&names).await?),
        None => None,
    };
    let sight_of = |name: &str| sights.as_ref().map_or(Sight::ALL, |sights| sights[name]);
    names.retain(|name| sight_of(name).has_state);

    if asked.is_empty() {
        return reply(200, json!(names));
    }

    // A connector is left out if it has no status yet, or was deleted meanwhile.
    let expand = |name: String| {
        let sight = sight_of(&name);
        if let Some(mut parts) = of_java.remove(&name) {
            java::filter_parts(sight, &name, &mut parts);
            return Some((name, parts));
        }

        let mut parts = Map::new();
        for part in &asked {
            let value = match part.as_str() {
                "status" => lifecycle::status_json(herder, &name, None, sight).ok()?,
                "info" if sight.has_settings => info(
                    herder,
                    &name,
                    &as_shown(herder, herder.connector(&name).ok()?, sight),
                ),
                // Unknown parts are ignored, like those that the caller may not see.
                _ => continue,
            };
            parts.insert(part.clone(), value);
        }
        Some((name, parts.into()))
    };
    reply(200, names.into_iter().filter_map(expand).collect())
}

pub(super) async fn describe(request: &Request) -> Answer {
    reply(
        200,
        info(&request.herder, request.name(), &shown(request).await?),
    )
}

pub(super) async fn config(request: &Request) -> Answer {
    reply(200, json!(shown(request).await?.settings))
}

pub(super) async fn tasks(request: &Request) -> Answer {
    let sight = request.sight(request.name()).await?;
    let mut tasks = current(request).await?.tasks;
    if !sight.has_secrets {
        // A connector may pass a secret to its tasks under any name.
        for settings in &mut tasks {
            *settings = RedactedSettings::without_definition(settings).shown;
        }
    }

    let task = |(task, config)| json!({ "id": { "connector": request.name(), "task": task }, "config": config });
    reply(200, tasks.iter().enumerate().map(task).collect())
}

pub(super) async fn create(request: &Request) -> Answer {
    let body = request.json()?;
    if body.is_null() {
        return Err(null_pointer(
            &format!("{ENTITIES}.CreateConnectorRequest.name()"),
            "createRequest",
        ));
    }

    let [config, name, initial] = body.entity(
        "CreateConnectorRequest",
        ["config", "name", "initial_state"],
    )?;
    let name = name.text()?.unwrap_or_default();
    let initial = initial_state(&initial)?;
    store(
        request,
        name.trim_ascii(),
        config.settings("connectorConfig")?,
        initial,
        false,
    )
    .await
}

pub(super) async fn put_config(request: &Request) -> Answer {
    store(
        request,
        request.name(),
        request.json()?.settings("connectorConfig")?,
        None,
        true,
    )
    .await
}

/// A null removes a setting.
pub(super) async fn patch_config(request: &Request) -> Answer {
    let patch = request.json()?;
    if patch.is_null() {
        return Err(null_pointer(
            "java.util.Map.forEach(java.util.function.BiConsumer)",
            "patch",
        ));
    }
    let patch = patch.settings("patch")?;

    edit(request, |present| {
        let mut merged = validation::submit(present.clone());
        merged.extend(patch.clone());
        validation::without_nulls(&merged)
    })
    .await
}

/// Changes the connector that the path names. `change` gets its settings as the caller sees them,
/// and is applied again if they change while the result is validated.
async fn edit(request: &Request, change: impl Fn(&Settings) -> Settings) -> Answer {
    let herder = &request.herder;
    let name = request.name();
    let sight = request.sight(name).await?;

    loop {
        let before = herder.lead().await.and_then(|_| herder.connector(name))?;
        let edit = if sight.has_secrets {
            Edit::open(validation::submit(change(&before.settings)))
        } else {
            let hidden = RedactedSettings::of(&herder.plugins, &before.settings);
            let edit = hidden.edit(name, &change(&hidden.shown));
            edit.map_err(|lack| Refusal::new(403, lack.to_string()))?
        };
        check_rights(request, name, &edit.settings).await?;
        let settings = herder
            .accept(&edit.settings, |findings| {
                findings.withhold(&edit.kept, &edit.changed)
            })
            .await?;

        let mut lead = herder.lead().await?;
        if herder.connector(name)?.configured_at == before.configured_at {
            lead.write(&[connector_record(name, &settings)]).await?;
            drop(lead);
            return stored(herder, name, settings, Some(before), sight).await;
        }
    }
}

pub(super) async fn delete(request: &Request) -> Answer {
    let herder = &request.herder;
    let name = request.name();
    let mut lead = herder.lead().await?;
    herder.connector(name)?;
    lead.write(&deletion_records(name)).await?;
    herder.statuses.reset_topics(name).await;
    Ok(empty(204))
}

pub(super) async fn topics(request: &Request) -> Answer {
    let herder = &request.herder;
    let name = request.name();
    check_tracking(herder)?;
    let topics = herder
        .connector(name)
        .ok()
        .and_then(|_| herder.statuses.state().topics.get(name).cloned());
    reply(
        200,
        json!({ name: { "topics": topics.unwrap_or_default() } }),
    )
}

pub(super) async fn reset_topics(request: &Request) -> Answer {
    check_tracking(&request.herder)?;
    if !request
        .herder
        .settings
        .config
        .get::<bool>("topic.tracking.allow.reset")?
    {
        return Err(Refusal::new(403, "Topic tracking reset is disabled."));
    }
    request.herder.statuses.reset_topics(request.name()).await;
    Ok(empty(202))
}

/// Returns the connector that the path names.
pub(super) async fn current(request: &Request) -> Result<ConnectorState, Refusal> {
    catch_up(&request.herder).await;
    request.herder.connector(request.name())
}

async fn shown(request: &Request) -> Result<ConnectorState, Refusal> {
    Ok(as_shown(
        &request.herder,
        current(request).await?,
        request.sight(request.name()).await?,
    ))
}

fn as_shown(herder: &Herder, mut connector: ConnectorState, sight: Sight) -> ConnectorState {
    if !sight.has_secrets {
        connector.settings = RedactedSettings::of(&herder.plugins, &connector.settings).shown;
    }
    connector
}

async fn check_rights(
    request: &Request,
    name: &str,
    submitted: &SubmittedSettings,
) -> Result<(), Refusal> {
    match &request.rights {
        Some(rights) => {
            rights
                .require_for(&request.herder, name, &validation::without_nulls(submitted))
                .await
        }
        None => Ok(()),
    }
}

/// Lets a client read what it has written through another worker. Without a broker, the last known state is
/// served.
pub(super) async fn catch_up(herder: &Herder) {
    let _ = timeout(RETRY_PAUSE * 3, herder.configs.refresh()).await;
}

pub(super) fn type_name(herder: &Herder, settings: &Settings) -> &'static str {
    settings
        .get("connector.class")
        .and_then(|class| herder.plugins.connector(class.trim()))
        .map_or("unknown", |plugin| plugin.type_name())
}

fn check_tracking(herder: &Herder) -> Result<(), Refusal> {
    if herder.settings.tracks_topics {
        Ok(())
    } else {
        Err(Refusal::new(403, "Topic tracking is disabled."))
    }
}

fn initial_state(node: &Node<'_>) -> Result<Option<TargetState>, Refusal> {
    let Some(name) = node.text()? else {
        return Ok(None);
    };
    let class = format!("{ENTITIES}.CreateConnectorRequest");
    let problem = format!(
        "No enum constant {class}.InitialState.{}",
        name.to_uppercase()
    );
    let refusal = || {
        node.refuse(&format!(
            "Cannot construct instance of `{class}$InitialState`, problem: {problem}"
        ))
    };
    TargetState::from_initial_state(&name)
        .map(Some)
        .ok_or_else(refusal)
}

/// Creates a connector, or replaces its settings if `may_replace`.
async fn store(
    request: &Request,
    name: &str,
    mut submitted: SubmittedSettings,
    initial: Option<TargetState>,
    may_replace: bool,
) -> Answer {
    // A `name` that is missing or null is filled in.
    let own = submitted
        .entry("name".to_owned())
        .or_default()
        .get_or_insert_with(|| name.to_owned());
    if own != name {
        let message = format!(
            "Connector name configuration ({own}) doesn't match connector name in the URL ({name})"
        );
        return Err(Refusal::new(400, message));
    }

    let herder = &request.herder;
    let sight = request.sight(name).await?;
    let written = validation::without_nulls(&submitted);
    // Only an existing connector has secrets for the placeholders. A new one would store them as its passwords.
    if !sight.has_secrets && has_placeholder(&written) {
        if may_replace && current(request).await.is_ok() {
            return edit(request, |_| written.clone()).await;
        }
        refuse_placeholders(&written)?;
    }

    check_rights(request, name, &submitted).await?;
    // `There` has the Java worker's answer to the settings. `Here` keeps other requests from creating the name in
    // the Java worker, until this function returns.
    let placement = match Java::of(request)? {
        Some(java) => java.place(name, &submitted, initial, may_replace).await?,
        None => Placement::Here { _claim: None },
    };
    if let Placement::There(response) = placement {
        return Ok(response);
    }

    let before = herder
        .put_connector(name, &submitted, initial, may_replace)
        .await?;
    stored(herder, name, written, before, sight).await
}

/// A distributed worker answers with the tasks from before the change, a standalone one waits for the new
/// ones.
async fn stored(
    herder: &Herder,
    name: &str,
    settings: Settings,
    before: Option<ConnectorState>,
    sight: Sight,
) -> Answer {
    let is_new = before.is_none();
    let mut shown = before.unwrap_or_default();
    shown.settings = settings;
    if herder.settings.is_standalone {
        herder.wait_for_tasks(name).await;
        shown = herder.connector(name)?;
    }

    let shown = as_shown(herder, shown, sight);
    let mut response = reply(if is_new { 201 } else { 200 }, info(herder, name, &shown))?;
    if is_new {
        set_header(&mut response, "location", &path::location(name));
    }
    Ok(response)
}

fn info(herder: &Herder, name: &str, connector: &ConnectorState) -> Value {
    let tasks: Value = (0..connector.tasks.len())
        .map(|task| json!({ "connector": name, "task": task }))
        .collect();
    json!({ "name": name, "config": connector.settings, "tasks": tasks, "type": type_name(herder, &connector.settings) })
}
