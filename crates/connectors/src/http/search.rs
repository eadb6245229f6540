//! The sink for OpenSearch and Elasticsearch.
//!
//! Every document has an id, and a failed bulk request is repeated whole and in order, so repeats of an answered
//! request leave no trace. One that timed out is not fenced, and may still arrive after newer ones.

use std::collections::BTreeMap;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Value, json};
use klamm_connect_api::{Context, Error, SinkRecord, Writer};
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use serde::Deserialize;

use super::endpoint::{Endpoint, refusal};
use crate::change::{Change, key_text, unsupported_truncate};
use crate::names::expand;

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
    "version_conflict_engine_exception",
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

pub(crate) struct SearchSink {
    endpoint: Endpoint,
    index: String,
    ignores_keys: bool,
}

#[derive(Deserialize)]
struct BulkResponse {
    /// Each has one entry, under the name of its action.
    items: Vec<BTreeMap<String, Outcome>>,
}

#[derive(Deserialize)]
struct Outcome {
    status: u16,
    error: Option<serde_json::Value>,
}

impl Writer for SearchSink {
    fn config() -> ConfigDef {
        Endpoint::config("URL of OpenSearch or Elasticsearch.")
            .define(
                Setting::string("index")
                    .default("${topic}")
                    .non_empty()
                    .doc("Name of the index; it is put in lower case."),
            )
            .define(
                Setting::boolean("key.ignore")
                    .default("false")
                    .doc("Ids are topic+partition+offset even if there is a key."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            endpoint: Endpoint::new(config)?,
            index: config.get("index")?,
            ignores_keys: config.get("key.ignore")?,
        })
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        let body = records.iter().map(|record| self.action(record)).collect::<Result<String, _>>()?;
        if body.is_empty() {
            return Ok(());
        }
        let url = format!(
            "{}/_bulk?filter_path=items.*.status,items.*.error",
            self.endpoint.url.trim_end_matches('/')
        );
        let request =
            self.endpoint.request(Method::POST, &url).header(CONTENT_TYPE, "application/x-ndjson").body(body);
        let response: BulkResponse = serde_json::from_slice(&self.endpoint.send(request).await?)
            .context("connection.url gave no bulk response")?;
        response.items.into_iter().flatten().try_for_each(|(action, outcome)| outcome.check(&action))
    }
}

impl SearchSink {
    /// Returns the lines of the bulk request.
    fn action(&self, record: &SinkRecord) -> Result<String, Error> {
        let index = expand(&self.index, &record.topic).to_lowercase();
        let head = |action: &str, id: String| serde_json::json!({ action: { "_index": index, "_id": id } });
        match (Change::of(record), key_text(record).filter(|_| !self.ignores_keys)) {
            (Change::Put(row), key) => {
                let id = key.unwrap_or_else(|| {
                    format!("{}+{}+{}", record.original_topic, record.original_partition, record.offset)
                });
                let (unchanged, fields): (Vec<_>, Vec<_>) =
                    row.fields_or("value").into_iter().partition(|(_, field)| field.is_unchanged());
                let fields = fields.into_iter().map(|(name, field)| (name.into(), field.readable()));
                let document = json::to_string(&Value::Map(fields.collect()));
                Ok(match unchanged.is_empty() {
                    true => format!("{}\n{document}\n", head("index", id)),
                    false => {
                        format!("{}\n{{\"doc\":{document},\"doc_as_upsert\":true}}\n", head("update", id))
                    }
                })
            }
            (Change::Delete, key) => {
                Ok(key.map(|id| format!("{}\n", head("delete", id))).unwrap_or_default())
            }
            (Change::Truncate, _) => Err(unsupported_truncate()),
        }
    }
}

impl Outcome {
    fn check(self, action: &str) -> Result<(), Error> {
        let Some(error) = self.error.filter(|_| (action, self.status) != ("delete", 404)) else {
            return Ok(());
        };
        let kind = error["type"].as_str().unwrap_or_default();
        let reason = error["reason"].as_str().unwrap_or_default();
        let is_of_document = DOCUMENT_ERRORS.contains(&kind)
            || (kind == "illegal_argument_exception"
                && DOCUMENT_REASONS.iter().any(|part| reason.contains(part)));
        let error = refusal(self.status, format!("could not {action} a document: {kind}: {reason}"));
        Err(if error.is_data() && !is_of_document { Error::new(error.message()) } else { error })
    }
}
