//! The file `quorum-state`: a voter's election state, as one line of JSON.
//!
//! The names are those of [`QuorumStateData`] with a small first letter, ids are base64 text, and
//! `data_version` says the version: 1 where the quorum runs kraft.version 1, else 0.

use std::{borrow::Cow, fmt::Display};

use serde_json::{Value, json};

pub use crate::messages::quorum_state_data::{QuorumStateData, Voter};
use crate::{Encode, EncodeError, Message, Uuid, Writer};

const DATA_VERSION: &str = "data_version";

/// Why a text is no quorum state.
#[derive(Debug, thiserror::Error)]
pub enum QuorumStateError {
    /// The text is no JSON.
    #[error("quorum-state is not valid JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// A field is missing, or holds something else than it should.
    #[error("quorum-state: no valid {0}")]
    Field(&'static str),
    /// A newer version than is known here.
    #[error("quorum-state: unknown data_version {0}")]
    UnknownVersion(i64),
}

/// Reads the file's text; gives the state and the version it is written in.
pub fn from_json(text: &str) -> Result<(QuorumStateData<'static>, i16), QuorumStateError> {
    let object: Value = serde_json::from_str(text)?;
    let data_version = object[DATA_VERSION]
        .as_i64()
        .ok_or(QuorumStateError::Field(DATA_VERSION))?;
    let version = i16::try_from(data_version)
        .ok()
        .filter(|version| QuorumStateData::VERSIONS.contains(*version));
    let version = version.ok_or(QuorumStateError::UnknownVersion(data_version))?;

    let mut state = QuorumStateData {
        leader_id: number(&object, "leaderId")?,
        leader_epoch: number(&object, "leaderEpoch")?,
        voted_id: number(&object, "votedId")?,
        ..QuorumStateData::default()
    };
    if version == 0 {
        state.cluster_id = Cow::Owned(text_of(&object, "clusterId")?.to_owned());
        state.applied_offset = number(&object, "appliedOffset")?;
        state.current_voters = voters(&object)?;
    } else {
        state.voted_directory_id = id(&object, "votedDirectoryId")?;
    }
    Ok((state, version))
}

fn number<T: TryFrom<i64>>(object: &Value, name: &'static str) -> Result<T, QuorumStateError> {
    let number = object[name]
        .as_i64()
        .and_then(|number| T::try_from(number).ok());
    number.ok_or(QuorumStateError::Field(name))
}

fn text_of<'v>(object: &'v Value, name: &'static str) -> Result<&'v str, QuorumStateError> {
    object[name].as_str().ok_or(QuorumStateError::Field(name))
}

fn id(object: &Value, name: &'static str) -> Result<Uuid, QuorumStateError> {
    text_of(object, name)?
        .parse()
        .map_err(|_| QuorumStateError::Field(name))
}

fn voters(object: &Value) -> Result<Option<Vec<Voter>>, QuorumStateError> {
    let voters = &object["currentVoters"];
    if voters.is_null() {
        return Ok(None);
    }
    let voters = voters
        .as_array()
        .ok_or(QuorumStateError::Field("currentVoters"))?;
    voters
        .iter()
        .map(|voter| {
            Ok(Voter {
                voter_id: number(voter, "voterId")?,
            })
        })
        .collect::<Result<_, _>>()
        .map(Some)
}

/// Returns the file's text in `version`.
///
/// # Errors
/// The version is unknown, or cannot carry what the state holds.
pub fn to_json(state: &QuorumStateData<'_>, version: i16) -> Result<String, EncodeError> {
    // Encoding the binary form checks that the version can carry the state.
    state.encode(&mut Writer::new(), version)?;

    // The fields are written in Kafka's order, so that the file is the same byte for byte.
    let mut fields = Vec::new();
    let mut field = |name: &str, value: &dyn Display| fields.push(format!("\"{name}\":{value}"));
    if version == 0 {
        field("clusterId", &json!(state.cluster_id));
    }
    field("leaderId", &state.leader_id);
    field("leaderEpoch", &state.leader_epoch);
    field("votedId", &state.voted_id);
    if version == 0 {
        field("appliedOffset", &state.applied_offset);
        let ids = state
            .current_voters
            .iter()
            .flatten()
            .map(|voter| json!({ "voterId": voter.voter_id }));
        // Absent voters are written as `null`, and not as an empty list.
        let voters = state
            .current_voters
            .as_ref()
            .map(|_| ids.collect::<Vec<_>>());
        field("currentVoters", &json!(voters));
    } else {
        field(
            "votedDirectoryId",
            &json!(state.voted_directory_id.to_string()),
        );
    }
    field(DATA_VERSION, &version);
    Ok(format!("{{{}}}", fields.join(",")))
}
