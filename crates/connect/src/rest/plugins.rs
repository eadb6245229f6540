//! Routes below `/connector-plugins`.
//!
//! `Java` is an optional worker of Apache Kafka, which answers for the classes that Klamm lacks.

use klamm_client::AclOperation::AlterConfigs;
use serde_json::{Value, json};

use super::connectors::catch_up;
use super::java::Java;
use super::{Answer, Request, reply};
use crate::config::Settings;
use crate::herder::Refusal;
use crate::rights::{Edit, RedactedSettings, has_placeholder};
use crate::unstable::PluginRole;
use crate::validation::versions::VersionRange;
use crate::validation::{self, definition_json, definitions};

pub(super) async fn list(request: &Request) -> Answer {
    let connectors_only = request.flag("connectorsOnly") != Some(false);
    let roles = if connectors_only {
        &PluginRole::ALL[..2]
    } else {
        &PluginRole::ALL
    };
    let listed = roles.iter().flat_map(|role| {
        request
            .herder
            .plugins
            .listed(*role)
            .map(move |plugin| (plugin, role))
    });

    let mut entries: Vec<Value> = listed
        .map(|(plugin, role)| json!({ "class": plugin.class(), "type": role, "version": plugin.plugin_version() }))
        .collect();

    if let Some(java) = Java::of(request)? {
        let mut of_java = java.plugins(connectors_only).await?;
        of_java.retain(|plugin| entries.iter().all(|own| own["class"] != plugin["class"]));
        entries.extend(of_java);
    }
    reply(200, entries.into())
}

pub(super) async fn definition(request: &Request) -> Answer {
    let name = request.name();
    let version = request.parameter("version");
    let range = VersionRange::parse(version.as_deref()).map_err(|_| {
        Refusal::new(
            400,
            format!(
                "Invalid version specification: {}",
                version.unwrap_or_default()
            ),
        )
    })?;

    let plugins = &request.herder.plugins;
    // A class may be named without its package, unless it is a nested one such as `Cast$Key`.
    let by_simple_name = || {
        plugins
            .iter()
            .find(|plugin| !name.contains('$') && plugin.class().rsplit('.').next() == Some(name))
    };
    // Kafka does not list its converters for numbers, so those are found only by their full names.
    let found = plugins
        .any(name)
        .or_else(by_simple_name)
        .filter(|plugin| plugin.is_listed() || plugin.class() == name);
    if found.is_none()
        && let Some(java) = Java::of(request)?
        && let Some(response) = java.definition().await?
    {
        return Ok(response);
    }

    let plugin = found.ok_or_else(|| no_plugin(name))?;
    range
        .check(plugin)
        .map_err(|problem| Refusal::new(400, problem))?;

    let mut definition = plugin.config();
    if plugin.is_connector() {
        // The connector's own settings come first, and override Connect's of the same name.
        // A setting that is defined again keeps its position, which is why they are added twice.
        definition = definition
            .and(definitions::for_connector(plugin))
            .and(plugin.config());
    }
    reply(
        200,
        definition.settings().iter().map(definition_json).collect(),
    )
}

fn no_plugin(name: &str) -> Refusal {
    if name.starts_with("org.apache.kafka.common.config.provider.") {
        let valid = "sink, source, converter, header_converter, transformation, predicate";
        Refusal::new(
            400,
            format!("Invalid plugin class {name}. Valid types are {valid}."),
        )
    } else if name.starts_with("java.") {
        Refusal::new(500, "Instantiation error")
    } else {
        Refusal::new(404, format!("Unknown plugin {name}."))
    }
}

pub(super) async fn validate(request: &Request) -> Answer {
    let name = request.name();
    let submitted = request.json()?.settings("connectorConfig")?;
    let class = submitted
        .get("connector.class")
        .and_then(Option::as_deref)
        .unwrap_or(name);
    if let Some(java) = Java::of(request)?
        && let Some(response) = java.validate(class, &submitted).await?
    {
        return Ok(response);
    }

    // The classes in the body and in the path must agree. Aliases are resolved first, and the path may leave out
    // the package and the ending `Connector`.
    let [included, asked] = [class, name].map(|name| {
        request
            .herder
            .plugins
            .connector(name)
            .map_or(name, |plugin| plugin.class())
    });
    if !included
        .trim_end_matches("Connector")
        .ends_with(asked.trim_end_matches("Connector"))
    {
        return Err(Refusal::new(
            400,
            format!("Included connector type {class} does not match request type {name}"),
        ));
    }

    let herder = &request.herder;
    let written = validation::without_nulls(&submitted);
    let connector = written.get("name").map_or("", |name| name.trim_ascii());

    // A form needs the definitions before it has a name, so missing rights are findings and no refusal.
    let mut lacks = Vec::new();
    let mut edit = Edit::open(submitted.clone());
    // A caller who may not see the secrets sends placeholders. `edit` then has the stored secrets in their place,
    // and `edit.kept` maps the stored name of each to the name that the caller sees.
    if let Some(hidden) = hidden_for(request, connector, &written).await? {
        match hidden.edit(connector, &written) {
            Ok(with_secrets) => edit = with_secrets,
            Err(lack) => lacks.push(lack),
        }
    }
    if let Some(rights) = &request.rights {
        let settings = validation::without_nulls(&edit.settings);
        lacks.extend(rights.lacks(herder, connector, &settings).await?);
    }

    let findings =
        validation::validate(&herder.settings, &herder.plugins, &edit.settings, &lacks).await;
    let mut findings = findings.map_err(|error| Refusal::new(500, error.trace()))?;
    // The errors of unchanged settings could quote a kept secret, so `withhold` replaces them. Those about missing
    // rights are then put back.
    if !edit.kept.is_empty() {
        findings.withhold(&edit.kept, &edit.changed);
        for lack in lacks
            .iter()
            .filter(|lack| !edit.changed.contains(&lack.setting))
        {
            let shown = edit.kept.get(&lack.setting).unwrap_or(&lack.setting);
            findings.value(shown).errors = vec![lack.message.clone()];
        }
    }

    let mut answer = findings.to_json(class);
    // With `?check=true`, which is Klamm's own, valid settings are also tried against the external system.
    let is_checked = request.flag("check") == Some(true) && findings.errors().is_empty();
    if is_checked && !edit.kept.is_empty() {
        let message = "the connection is not tested with secrets that are hidden from you";
        answer["problems"] = json!([{ "severity": "warning", "message": message, "remedies": [] }]);
    } else if is_checked {
        answer["problems"] = validation::other_side::check(
            &request.herder.settings,
            &request.herder.plugins,
            class,
            &submitted,
        )
        .await;
    }
    reply(200, answer)
}

/// Returns the stored settings that the placeholders in a form stand for. `None` unless the caller
/// may edit the connector without seeing its secrets.
async fn hidden_for(
    request: &Request,
    connector: &str,
    written: &Settings,
) -> Result<Option<RedactedSettings>, Refusal> {
    let Some(rights) = &request.rights else {
        return Ok(None);
    };
    if !has_placeholder(written) {
        return Ok(None);
    }
    if !rights.allows(AlterConfigs, connector).await? || request.sight(connector).await?.has_secrets
    {
        return Ok(None);
    }

    let herder = &request.herder;
    catch_up(herder).await;
    let stored = herder.connector(connector).unwrap_or_default();
    Ok(Some(RedactedSettings::of(
        &herder.plugins,
        &stored.settings,
    )))
}
