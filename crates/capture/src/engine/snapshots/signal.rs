//! The rows of Debezium's signal table: an id, a type, and data in JSON.

use klamm_connect_api::{Context, Error};
use serde::Deserialize;

use crate::engine::Patterns;

pub(crate) enum Signal {
    /// `filters` are conditions in SQL for the tables that their patterns match.
    Execute {
        tables: Patterns,
        filters: Vec<(Patterns, String)>,
    },
    /// Without patterns, it stops all.
    Stop(Patterns),
    Pause,
    Resume,
    Log(String),
    /// A mark that Debezium wrote for its own snapshot.
    Watermark,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
struct Data {
    data_collections: Vec<String>,
    additional_conditions: Vec<Condition>,
    /// Blocking snapshots are read in chunks too.
    #[serde(rename = "type")]
    kind: Option<String>,
    /// Chunks always follow the table's own key.
    surrogate_key: Option<String>,
    message: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Condition {
    data_collection: String,
    filter: String,
}

impl Signal {
    /// Parses a signal. The caller should only warn of an error, since a bad signal stays in the
    /// log.
    pub(crate) fn parse(kind: &str, data: &str) -> Result<Self, Error> {
        let read = || match data.trim() {
            "" => Ok(Data::default()),
            json => {
                serde_json::from_str::<Data>(json).context("the signal's data field is not valid")
            }
        };
        Ok(match kind.trim() {
            "execute-snapshot" => Self::execute(read()?)?,
            "stop-snapshot" => Self::Stop(patterns(&read()?.data_collections)?),
            "pause-snapshot" => Self::Pause,
            "resume-snapshot" => Self::Resume,
            "log" => Self::Log(read()?.message),
            "snapshot-window-open" | "snapshot-window-close" => Self::Watermark,
            other => return Err(Error::data(format!("its type {other:.40} is unknown"))),
        })
    }

    fn execute(data: Data) -> Result<Self, Error> {
        let kind = data.kind.unwrap_or_default().to_ascii_lowercase();
        if !["", "incremental", "blocking"].contains(&kind.as_str()) {
            return Err(Error::data(
                "the snapshot type in the signal's data must be incremental or blocking",
            ));
        }

        let filter = |Condition {
                          data_collection,
                          filter,
                      }| {
            // In Debezium the filter of a blocking snapshot is a whole query, which cannot be used as a condition.
            if kind == "blocking" {
                return Err(Error::data(
                    "a blocking snapshot cannot have conditions; use an incremental one",
                ));
            }
            Ok((patterns(&[data_collection])?, filter))
        };
        let filters = data
            .additional_conditions
            .into_iter()
            .map(filter)
            .collect::<Result<_, _>>()?;

        Ok(Self::Execute {
            tables: patterns(&data.data_collections)?,
            filters,
        })
    }
}

/// A name may have quotes around its parts.
fn patterns(names: &[String]) -> Result<Patterns, Error> {
    let bare: Vec<_> = names
        .iter()
        .map(|name| name.trim().replace(['"', '`'], ""))
        .collect();
    Patterns::new("data-collections", &bare)
}
