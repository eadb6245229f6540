//! Files that describe a connector, in the three forms that Kafka's standalone worker reads.

use std::fs;
use std::path::Path;

use klamm_text::{encoding, properties};
use serde_json::{Map, Value};

use crate::config::Settings;
use crate::{Context, Error, TargetState};

/// A connector to be created.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewConnector {
    /// Its name.
    pub name: String,
    /// Its settings.
    pub settings: Settings,
    /// The state to begin in; `None` runs it.
    pub initial_state: Option<TargetState>,
}

impl NewConnector {
    /// Reads properties, a JSON object of settings, or the body of `POST /connectors`. Without a name, the
    /// connector is named after the file.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let failed = || format!("Cannot read {}", path.display());
        let bytes = fs::read(path).context(failed())?;
        // The reader obeys a byte order mark. Its error counts only for JSON, since properties may be ISO 8859-1.
        let text = std::io::read_to_string(encoding::TextReader::new(&bytes[..]));
        let is_json = path
            .extension()
            .is_some_and(|extension| extension == "json")
            || text
                .as_ref()
                .is_ok_and(|text| text.trim_start().starts_with('{'));
        let read = if is_json {
            from_json(&text.context(failed())?)
        } else {
            from_properties(&marked_if_utf_8(&bytes)).map(|settings| (settings, None))
        };
        let (mut settings, initial_state) = read.context(failed())?;

        if !settings.contains_key("connector.class") {
            return Err(Error::config(format!(
                "{} does not describe a connector: it has no connector.class",
                path.display()
            )));
        }

        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let name = settings
            .get("name")
            .map_or(&*stem, |name| name.trim())
            .to_owned();
        settings.insert("name".to_owned(), name.clone());
        Ok(Self {
            name,
            settings,
            initial_state,
        })
    }
}

/// Reads a Java properties file, such as a worker's.
pub fn read_properties(path: &Path) -> Result<Settings, Error> {
    fs::read(path)
        .map_err(Error::from)
        .and_then(|bytes| from_properties(&bytes))
        .context(format!("Cannot read {}", path.display()))
}

/// Java reads properties as ISO 8859-1, but editors save UTF-8, and a misread name in a filter
/// matches nothing. The parser reads other characters only from UTF-16 with a byte order mark, so
/// UTF-8 is converted to that.
fn marked_if_utf_8(bytes: &[u8]) -> Vec<u8> {
    let Ok(text) = str::from_utf8(bytes) else {
        return bytes.to_vec();
    };
    format!("\u{feff}{}", text.trim_start_matches('\u{feff}'))
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect()
}

fn from_properties(bytes: &[u8]) -> Result<Settings, Error> {
    Ok(properties::parse(bytes)
        .context("it is not a properties file")?
        .into_iter()
        .map(|property| (property.key, property.value))
        .collect())
}

/// Returns the settings, and the initial state if the file names one.
fn from_json(text: &str) -> Result<(Settings, Option<TargetState>), Error> {
    let mut members: Map<String, Value> =
        serde_json::from_str(text).context("it is not a JSON object")?;
    let mut initial_state = None;
    // The body of `POST /connectors` has its settings under `config`, and its outer `name` overrides an inner one.
    if let Some(Value::Object(mut config)) = members.get("config").cloned() {
        if let Some(state) = members
            .get("initial_state")
            .filter(|state| !state.is_null())
        {
            let wrong = || {
                Error::config(format!(
                    "initial_state is {state}; it can be RUNNING, PAUSED or STOPPED"
                ))
            };
            initial_state = Some(
                state
                    .as_str()
                    .and_then(TargetState::from_initial_state)
                    .ok_or_else(wrong)?,
            );
        }
        config.extend(members.remove_entry("name"));
        members = config;
    }

    let setting = |(name, value)| match value {
        Value::String(text) => Ok((name, text)),
        Value::Bool(_) | Value::Number(_) => Ok((name, value.to_string())),
        _ => Err(Error::config(format!(
            "the value of {name} must be a string, a number or a boolean"
        ))),
    };
    Ok((
        members.into_iter().map(setting).collect::<Result<_, _>>()?,
        initial_state,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_utf_8_if_they_can_be() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [
            "connector.class=gehälter".as_bytes(),
            b"connector.class=geh\xe4lter",
            br"connector.class=geh\u00e4lter",
        ] {
            fs::write(file.path(), bytes).unwrap();
            assert_eq!(
                NewConnector::read(file.path()).unwrap().settings["connector.class"],
                "gehälter"
            );
        }
    }

    #[test]
    fn every_form_and_encoding_gives_the_same_connector() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ü.txt");
        let forms = [
            "\r\nconnector.class = file\r\ntasks.max=2\r\n",
            r#"{"connector.class": "file", "tasks.max": 2}"#,
            r#" {"name": "ü", "config": {"connector.class": "file", "tasks.max": "2"}}"#,
        ];
        for form in forms {
            let marked = format!("\u{feff}{form}");
            for bytes in [
                form.into(),
                marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                marked.into_bytes(),
            ] {
                fs::write(&path, bytes).unwrap();
                assert_eq!(
                    Vec::from_iter(NewConnector::read(&path).unwrap().settings.into_values()),
                    ["file", "ü", "2"]
                );
            }
        }
    }
}
