//! `--command-config`: a file of client settings. One file may serve all clients and tools of a project, so
//! most of what it holds may be for others.

use std::path::Path;

use klamm_client::{AdminConfig, ClientConfig, ConsumerConfig, ProducerConfig};
use klamm_text::providers::Providers;
use klamm_text::{encoding, properties, spelling};

use crate::connection::property::{Origin, Properties, Property};
use crate::terminal::failure::{Context, Failure};

/// Returns those of the file's settings that are in `known`. Settings of other clients and programs
/// are skipped, with a warning if no Kafka client has them. A name that is similar to a known one
/// is an error.
pub(super) fn read(path: &Path, known: &[&str]) -> Result<Properties, Failure> {
    let shown = path.display().to_string();
    let bytes = std::fs::read(path).context(|| format!("cannot read --command-config {shown}"))?;
    let file = properties::parse(&bytes).context(|| format!("{shown} is no properties file"))?;
    let providers = Providers::new(|name| {
        file.iter()
            .rev()
            .find(|property| property.key == name)
            .map(|property| property.value.as_str())
    });

    let mut found = Properties::new();
    for property in &file {
        let place = || format!("{shown}:{}", property.line);
        if !known.contains(&property.key.as_str()) {
            pass_over(&property.key, &place())?;
            continue;
        }
        if encoding::is_misread_utf_8(&property.value) {
            let name = &property.key;
            tracing::warn!(
                "{}: {name} holds UTF-8, which is read as ISO 8859-1, as Kafka reads it",
                place()
            );
        }

        let resolved = providers
            .resolve(&property.value)
            .context(|| format!("{}: {}", place(), property.key))?;
        let value = resolved.unwrap_or_else(|| property.value.clone());
        found.push(Property::new(
            &property.key,
            value,
            Origin::File(shown.clone(), property.line),
        ));
    }
    Ok(found)
}

fn pass_over(name: &str, place: &str) -> Result<(), Failure> {
    let names = [
        AdminConfig::names(),
        ProducerConfig::names(),
        ConsumerConfig::names(),
    ]
    .concat();
    if names.contains(&name) || is_without_effect(name) {
        return Ok(());
    }

    // Settings of TLS and SASL differ in few letters, and a file may hold those of brokers or of librdkafka.
    if name.starts_with("ssl.") || name.starts_with("sasl.") || name.starts_with("security.inter.")
    {
        let hint =
            spelling::nearest(name, names, 2).map(|nearest| format!("; did you mean {nearest}?"));
        tracing::warn!("{place}: {name} has no effect{}", hint.unwrap_or_default());
        return Ok(());
    }

    let distance_max = 2.max(name.len() / 5);
    if let Some(nearest) = spelling::nearest(name, names, distance_max) {
        return Err(Failure::new(format!(
            "{place}: there is no setting {name}; did you mean {nearest}?"
        )));
    }
    tracing::warn!("{place}: {name} is not a setting of a Kafka client and has no effect");
    Ok(())
}

/// Whether Kafka's own clients or the console have the setting, while Klamm's clients ignore it.
fn is_without_effect(name: &str) -> bool {
    let groups = ["config.providers", "klamm.console.", "transaction"];
    groups.iter().any(|prefix| name.starts_with(prefix))
        || ClientConfig::names_without_effect().contains(&name)
}
