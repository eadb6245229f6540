//! Routes below `/connector-plugins`.

use serde_json::{Value, json};

use super::java::Java;
use super::{Answer, Request, reply};
use crate::herder::Refusal;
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
    let by_simple_name = || {
        plugins
            .iter()
            .find(|plugin| !name.contains('$') && plugin.class().rsplit('.').next() == Some(name))
    };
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
    // A form needs the definitions before it has a name, so missing rights are findings and no refusal.
    let lacks = match &request.rights {
        Some(rights) => {
            rights
                .lacks(
                    herder,
                    written.get("name").map_or("", |name| name.trim_ascii()),
                    &written,
                )
                .await?
        }
        None => Vec::new(),
    };

    let findings =
        validation::validate(&herder.settings, &herder.plugins, &submitted, &lacks).await;
    let findings = findings.map_err(|error| Refusal::new(500, error.trace()))?;
    let mut answer = findings.to_json(class);
    if request.flag("check") == Some(true) && findings.errors().is_empty() {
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
