//! Carries out actions on documents in their order, so that a request that arrives late changes nothing.
//!
//! A whole document and a delete carry an external version, which the server accepts only if it is
//! not lower than the stored one. Unless the record brings a version, it is the time of the attempt
//! in microseconds. Unlike offsets, that time grows across partitions, resets of offsets and
//! recreated topics. A clock that is behind shows as a conflict, and is then set past the stored
//! version.
//!
//! A merge cannot carry a version. It names the sequence number that was read before it instead.
//!
//! The task confirms its partitions after it has chosen the versions and sequence numbers. So those of a worker
//! that is paused and replaced are older than its successor's.

use std::collections::{BTreeMap, HashMap, HashSet};

use klamm_connect_api::data::Schema;
use klamm_connect_api::{Context, Error, Problem, SinkTaskContext};
use reqwest::Method;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};

use super::mapping::{Dates, Mappings};
use super::nodes::Nodes;
use crate::http::endpoint::{Endpoint, refusal};
use crate::limits::CONFLICT_TRIES;

const ID_BYTES_MAX: usize = 512;
/// A version from here on is a time in microseconds, which no offset reaches.
const TIME_VERSION_MIN: i64 = 1_000_000_000_000_000;
/// The errors for which a document is to blame. An index that takes no writes answers with status 400 too.
const DOCUMENT_ERRORS: &[&str] = &[
    "mapper_parsing_exception",
    "document_parsing_exception",
    "strict_dynamic_mapping_exception",
    "mapper_exception",
    "parse_exception",
    "x_content_parse_exception",
    "not_x_content_exception",
    "json_parse_exception",
];
/// Parts of the reasons of an `illegal_argument_exception` that is about a document's fields.
const DOCUMENT_REASONS: &[&str] = &[
    "mapper [",
    "merge a non object",
    "merge an object",
    "immense term",
    "DocValuesField",
    "field name",
    "Limit of",
];

pub(super) struct Action {
    pub(super) index: String,
    pub(super) id: String,
    pub(super) operation: Operation,
    /// The record's own version. It is not written if the index has a higher one.
    pub(super) version: Option<i64>,
    /// The schema that the index's mapping is made from.
    pub(super) schema: Option<Schema>,
}

pub(super) enum Operation {
    /// The `kept` fields are taken from the stored document.
    Replace {
        document: String,
        kept: Vec<String>,
    },
    Merge {
        document: String,
    },
    Delete,
}

/// The versions of the documents that have refused an offset as too low, by index, id and that offset.
pub(super) type ConflictVersions = HashMap<(String, String, i64), i64>;

pub(super) struct Bulk {
    nodes: Nodes,
    mappings: Mappings,
    last_version: i64,
    /// The records' own versions are their offsets.
    pub(super) has_offset_versions: bool,
    /// The records that the last write found outdated.
    pub(super) outdated: ConflictVersions,
    pub(super) context: SinkTaskContext,
}

/// A document as it was read.
#[derive(Deserialize)]
struct StoredDocument {
    #[serde(default)]
    found: bool,
    #[serde(rename = "_seq_no")]
    sequence: Option<i64>,
    #[serde(rename = "_primary_term")]
    term: Option<i64>,
    #[serde(rename = "_source")]
    source: Option<BTreeMap<String, Box<RawValue>>>,
    error: Option<Json>,
}

#[derive(Deserialize)]
struct Outcome {
    status: u16,
    error: Option<Json>,
}

impl Bulk {
    pub(super) fn new(endpoints: Vec<Endpoint>, dates: Dates) -> Self {
        Self {
            nodes: Nodes::new(endpoints),
            mappings: Mappings::new(dates),
            last_version: 0,
            has_offset_versions: false,
            outdated: ConflictVersions::new(),
            context: SinkTaskContext::detached(),
        }
    }

    /// Asks for the server's name. A user who may only write documents is refused with 403, but is logged in.
    pub(super) async fn check(&mut self) -> Result<Vec<Problem>, Error> {
        match self.nodes.ask(Method::GET, "", String::new()).await? {
            (403, _) => Ok(Vec::new()),
            (_, answer) => {
                let is_server = serde_json::from_slice::<Json>(&answer?)
                    .is_ok_and(|root| root["version"].is_object());
                Ok(Vec::from_iter((!is_server).then(|| {
                    Problem::error("connection.url is not an OpenSearch or Elasticsearch server")
                })))
            }
        }
    }

    /// Adds the actions' new fields to the mappings of their indexes, and then carries the actions out.
    pub(super) async fn write(&mut self, mut actions: &[Action]) -> Result<(), Error> {
        self.outdated.clear();
        for action in actions {
            if !(1..=ID_BYTES_MAX).contains(&action.id.len()) {
                return Err(Error::data(format!(
                    "the id of a document must have 1 to {ID_BYTES_MAX} bytes"
                )));
            }
            if let Some(schema) = &action.schema {
                self.mappings
                    .ensure(
                        &mut self.nodes,
                        &action.index,
                        schema,
                        self.context.warnings(),
                    )
                    .await?;
            }
        }

        while !actions.is_empty() {
            // An action that reads its document has to wait for the earlier ones on that document.
            let mut named = HashSet::new();
            let mut count = actions.len();
            for (index, action) in actions.iter().enumerate() {
                // A request reads all its documents before it writes any, so it ends before such an action.
                let is_first = named.insert((&action.index, &action.id));
                if !is_first && action.reads() {
                    count = index;
                    break;
                }
            }

            self.settle(&actions[..count]).await?;
            actions = &actions[count..];
        }
        Ok(())
    }

    async fn settle(&mut self, actions: &[Action]) -> Result<(), Error> {
        for _ in 0..CONFLICT_TRIES {
            if self.attempt(actions).await? {
                return Ok(());
            }
        }
        Err(Error::retriable(
            "another client keeps changing the documents that this task writes",
        ))
    }

    /// Sends the actions once. Returns `false` if one has met a conflict that a retry resolves.
    async fn attempt(&mut self, actions: &[Action]) -> Result<bool, Error> {
        #[derive(Deserialize)]
        struct Response {
            /// Each has one entry, under the name of its action.
            items: Vec<BTreeMap<String, Outcome>>,
        }

        let mut stored = self.read(actions).await?.into_iter();
        let mut body = String::new();
        // Each action gets a higher version than the one before it, even if the clock goes back.
        self.last_version = self
            .last_version
            .max(jiff::Timestamp::now().as_microsecond());
        for action in actions {
            self.last_version = self.last_version.saturating_add(1);
            let document = if action.reads() { stored.next() } else { None };
            body += &action.lines(self.last_version, document)?;
        }

        self.context.confirm_assignment().await?;
        let (_, answer) = self
            .nodes
            .ask(
                Method::POST,
                "_bulk?filter_path=items.*.status,items.*.error",
                body,
            )
            .await?;
        let response: Response =
            serde_json::from_slice(&answer?).context("connection.url returned no bulk response")?;
        if response.items.len() != actions.len() {
            return Err(Error::new(
                "connection.url did not return a result for each document",
            ));
        }

        let mut is_settled = true;
        for (action, (name, outcome)) in actions.iter().zip(response.items.into_iter().flatten()) {
            is_settled &= self.judge(action, &name, outcome)?;
        }
        Ok(is_settled)
    }

    /// Returns the documents of the actions that read theirs.
    async fn read(&mut self, actions: &[Action]) -> Result<Vec<StoredDocument>, Error> {
        #[derive(Deserialize)]
        struct Response {
            docs: Vec<StoredDocument>,
        }

        let question = |action: &Action| {
            let has_source = matches!(action.operation, Operation::Replace { .. });
            json!({ "_index": action.index, "_id": action.id, "_source": has_source })
        };
        let questions: Vec<_> = actions
            .iter()
            .filter(|action| action.reads())
            .map(question)
            .collect();
        if questions.is_empty() {
            return Ok(Vec::new());
        }

        let (_, answer) = self
            .nodes
            .ask(
                Method::POST,
                "_mget",
                json!({ "docs": questions }).to_string(),
            )
            .await?;
        let Response { docs } =
            serde_json::from_slice(&answer?).context("connection.url returned no documents")?;

        // A missing index is no failure: its documents count as not found.
        match docs
            .iter()
            .filter_map(|stored| stored.error.as_ref())
            .find(|error| error["type"] != "index_not_found_exception")
        {
            Some(error) => Err(Error::retriable(format!(
                "could not read a document: {}",
                error["reason"]
            ))),
            None if docs.len() != questions.len() => Err(Error::new(
                "connection.url did not return a result for each document",
            )),
            None => Ok(docs),
        }
    }

    /// Handles the server's outcome of an action. Returns `false` if the action has to be retried.
    /// `name` is the action's name in the bulk API, such as `index` or `delete`.
    fn judge(
        &mut self,
        action: &Action,
        name: &str,
        Outcome { status, error }: Outcome,
    ) -> Result<bool, Error> {
        // A delete has reached its goal if the document or its index is missing.
        if name == "delete" && status == 404 {
            return Ok(true);
        }
        let Some(error) = error else {
            return Ok(true);
        };
        let kind = error["type"].as_str().unwrap_or_default();
        let reason = error["reason"].as_str().unwrap_or_default();
        // The server reports the stored version of a conflict only in the text of its reason.
        let stored: Option<i64> = reason
            .rsplit_once("current version [")
            .and_then(|(_, rest)| rest.split(']').next()?.parse().ok());

        // A record's own version is the same in a retry, so the record stays unwritten.
        if status == 409 && action.version.is_some() {
            if self.has_offset_versions && stored >= Some(TIME_VERSION_MIN) {
                return Err(Error::halt(format!(
                    "the documents of {} use timestamps as versions, as written by opensearch-sink, so no record could \
                     update them; use that connector class, or write to a new index",
                    action.index
                )));
            }
            if self.has_offset_versions
                && let Some(own) = action.version
                && let Some(stored) = stored
            {
                // The caller finds out whether this record was a repeat or is lost.
                self.outdated
                    .insert((action.index.clone(), action.id.clone(), own), stored);
            } else {
                let message = format!(
                    "records were not written to {}, whose documents have higher versions",
                    action.index
                );
                self.context
                    .warnings()
                    .set(&format!("versions {}", action.index), &message);
            }
            return Ok(true);
        }

        // The clock is behind the stored version, or a merge's document has changed since it was read.
        if status == 409 || kind == "document_missing_exception" {
            self.last_version = self.last_version.max(stored.unwrap_or(0));
            return Ok(false);
        }

        // `refusal` classifies by the status alone. A data error lets the record be skipped, so it remains one only
        // if the document is to blame.
        let is_of_document = DOCUMENT_ERRORS.contains(&kind)
            || (kind == "illegal_argument_exception"
                && DOCUMENT_REASONS.iter().any(|part| reason.contains(part)));
        let error = refusal(
            status,
            format!("could not {name} a document: {kind}: {reason}"),
        );
        Err(if error.is_data() && !is_of_document {
            Error::new(error.message())
        } else {
            error
        })
    }
}

impl Action {
    fn reads(&self) -> bool {
        match &self.operation {
            Operation::Replace { kept, .. } => !kept.is_empty(),
            Operation::Merge { .. } => true,
            Operation::Delete => false,
        }
    }

    /// Returns the action's lines of a bulk request. `time` is the version, unless the record has its own.
    fn lines(&self, time: i64, stored: Option<StoredDocument>) -> Result<String, Error> {
        let head = |name: &str, mut fields: Json| {
            fields["_index"] = self.index.as_str().into();
            fields["_id"] = self.id.as_str().into();
            json!({ name: fields })
        };
        let versioned = |name| {
            head(
                name,
                json!({ "version": self.version.unwrap_or(time), "version_type": "external_gte" }),
            )
        };

        Ok(
            match (&self.operation, stored.filter(|stored| stored.found)) {
                (Operation::Delete, _) => format!("{}\n", versioned("delete")),
                (Operation::Replace { document, .. }, None) => {
                    format!("{}\n{document}\n", versioned("index"))
                }
                (Operation::Replace { document, kept }, Some(stored)) => {
                    format!(
                        "{}\n{}\n",
                        versioned("index"),
                        completed(document, kept, stored)?
                    )
                }
                // Unlike `index`, `create` meets a conflict if the document was written after the read.
                (Operation::Merge { document }, None) => {
                    format!("{}\n{document}\n", head("create", json!({})))
                }
                (Operation::Merge { document }, Some(stored)) => {
                    let condition =
                        json!({ "if_seq_no": stored.sequence, "if_primary_term": stored.term });
                    format!("{}\n{{\"doc\":{document}}}\n", head("update", condition))
                }
            },
        )
    }
}

/// Adds the stored fields as their text, so that their numbers keep all digits.
fn completed(document: &str, kept: &[String], stored: StoredDocument) -> Result<String, Error> {
    const FAILED: &str = "could not keep the unchanged fields of a document";
    let mut source = stored
        .source
        .ok_or("its index stores no _source")
        .context(FAILED)?;
    let mut fields: BTreeMap<String, Box<RawValue>> =
        serde_json::from_str(document).context(FAILED)?;
    fields.extend(kept.iter().filter_map(|name| source.remove_entry(name)));
    // Another client may have stored the document with line breaks, which would end it in a bulk request.
    Ok(serde_json::to_string(&fields)
        .context(FAILED)?
        .replace(['\n', '\r'], " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_gives_way_to_a_higher_one_but_not_to_a_time() {
        let mut bulk = Bulk::new(Vec::new(), Dates::Numbers);
        bulk.has_offset_versions = true;
        let action = Action {
            index: "i".into(),
            id: "a".into(),
            operation: Operation::Delete,
            version: Some(3),
            schema: None,
        };
        let mut judge = |stored: i64| {
            let reason = format!(
                "[a]: version conflict, current version [{stored}] is higher than the one provided [3]"
            );
            bulk.judge(
                &action,
                "delete",
                Outcome {
                    status: 409,
                    error: Some(json!({ "reason": reason })),
                },
            )
        };
        assert!(judge(4).unwrap());
        assert!(judge(1_700_000_000_000_000).unwrap_err().is_halt());
    }
}
