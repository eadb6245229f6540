//! The HTTP source: polls a URL for JSON.
//!
//! With a cursor, each request asks for the items after the last one. Without, a response counts only if it
//! changed.

use std::time::Duration;

use klamm_connect_api::config::{Config, ConfigDef, Setting, Settings};
use klamm_connect_api::data::{Map, SchemaAndValue, json};
use klamm_connect_api::{Context, Error, Outbox, Reader, SourceRecord, SourceTaskContext};
use reqwest::Method;
use serde_json::Value as Json;
use twox_hash::XxHash3_64;

use super::endpoint::{Endpoint, url_encoded};
use crate::text_format::without_mark;

pub(crate) struct Poller {
    endpoint: Endpoint,
    topic: String,
    interval: Duration,
    records_pointer: String,
    offset_pointer: Option<String>,
    /// The last item's value at `offset_pointer`, or else a hash of the last items.
    cursor: String,
}

impl Reader for Poller {
    fn config() -> ConfigDef {
        let pointer = |name| {
            Setting::string(name).check(|text| match text.is_empty() || text.starts_with('/') {
                true => Ok(()),
                false => Err("a JSON pointer begins with a slash".to_owned()),
            })
        };
        Endpoint::config("URL to poll; ${offset} stands for the cursor.")
            .define(Setting::string("topic").non_empty().doc("Topic for the items."))
            .define(
                Setting::long("poll.interval.ms")
                    .default("60000")
                    .at_least(1)
                    .doc("Pause when there is nothing new."),
            )
            .define(pointer("records.pointer").default("").doc("JSON pointer to the items in a response."))
            .define(pointer("offset.pointer").optional().doc("JSON pointer to the cursor in an item."))
            .define(Setting::string("offset.initial").default("").doc("The cursor of the first request."))
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let poller = Self {
            endpoint: Endpoint::new(config)?,
            topic: config.get("topic")?,
            interval: config.get("poll.interval.ms")?,
            records_pointer: config.get("records.pointer")?,
            offset_pointer: config.get("offset.pointer")?,
            cursor: config.get("offset.initial")?,
        };
        if poller.offset_pointer.is_some() != poller.endpoint.url.contains("${offset}") {
            return Err(Error::config("offset.pointer and ${offset} in connection.url work only together"));
        }
        Ok(poller)
    }

    fn is_resumable(settings: &Settings) -> bool {
        settings.contains_key("offset.pointer")
    }

    async fn run(mut self, context: SourceTaskContext, mut outbox: Outbox) -> Result<(), Error> {
        let partition = Map::from([("source", "http".into())]);
        let name = if self.offset_pointer.is_some() { "cursor" } else { "hash" };
        if let Some(stored) = context.offset(&partition).await?.unwrap_or_default().get(name) {
            self.cursor = json::to_unquoted(stored);
        }
        loop {
            let items = self.fetch().await?;
            let record = |item| {
                SourceRecord::new(self.topic.as_str(), SchemaAndValue::schemaless(json::from_json(item)))
            };
            let mut records: Vec<_> = items.into_iter().map(record).collect();
            // Several items may share a cursor, so only the end of a response is a place to resume at.
            let last = records
                .pop()
                .map(|last| last.at(partition.clone(), Map::from([(name, self.cursor.as_str().into())])));
            let may_have_more = last.is_some() && self.offset_pointer.is_some();
            records.extend(last);
            outbox.send(records).await?;
            if !may_have_more {
                tokio::time::sleep(self.interval).await;
            }
        }
    }
}

impl Poller {
    /// Returns the new items and moves the cursor behind them.
    async fn fetch(&mut self) -> Result<Vec<Json>, Error> {
        let url = self.endpoint.url.replace("${offset}", &url_encoded(&self.cursor));
        let items = self.items(&self.endpoint.send(self.endpoint.request(Method::GET, &url)).await?)?;
        let cursor = match (&self.offset_pointer, items.last()) {
            (None, _) => format!(
                "{:016x}",
                XxHash3_64::oneshot(
                    items.iter().map(|item| format!("{item}\n")).collect::<String>().as_bytes()
                )
            ),
            (Some(_), None) => return Ok(items),
            (Some(pointer), Some(last)) => match last.pointer(pointer) {
                None | Some(Json::Null) => {
                    return Err(Error::data(format!("an item has nothing at offset.pointer {pointer}")));
                }
                Some(cursor) => cursor.as_str().map_or_else(|| cursor.to_string(), str::to_owned),
            },
        };
        let is_new = cursor != self.cursor;
        self.cursor = cursor;
        Ok(if is_new { items } else { Vec::new() })
    }

    fn items(&self, body: &[u8]) -> Result<Vec<Json>, Error> {
        if body.is_empty() {
            return Ok(Vec::new());
        }
        let mut document: Json = serde_json::from_slice(&json::with_long_numbers_quoted(without_mark(body)))
            .context("the response is no JSON")?;
        match document.pointer_mut(&self.records_pointer).map(Json::take) {
            None => Err(Error::data(format!(
                "the response has nothing at records.pointer {}",
                self.records_pointer
            ))),
            Some(Json::Null) => Ok(Vec::new()),
            Some(Json::Array(items)) => Ok(items),
            Some(item) => Ok(vec![item]),
        }
    }
}
