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

use super::cursor::Cursor;
use super::endpoint::{Endpoint, url_encoded};
use crate::text_format::without_mark;

const MAY_BE_STUCK: &str = "the largest response so far did not advance the cursor; if it is a full page, later items \
    are never read. Set page.size to detect this";

pub(crate) struct Poller {
    endpoint: Endpoint,
    topic: String,
    interval: Duration,
    records_pointer: String,
    cursor: Option<Cursor>,
    /// The hash of the last response's items, if there is no cursor.
    hash: String,
}

impl Reader for Poller {
    fn config() -> ConfigDef {
        let pointer = |name| {
            Setting::string(name).check(|text| {
                if text.is_empty() || text.starts_with('/') {
                    Ok(())
                } else {
                    Err("a JSON pointer must begin with a slash".to_owned())
                }
            })
        };
        Endpoint::config("URL to poll; ${offset} stands for the cursor.")
            .define(
                Setting::string("topic")
                    .non_empty()
                    .doc("Topic for the items."),
            )
            .define(
                Setting::long("poll.interval.ms")
                    .default("60000")
                    .at_least(1)
                    .doc("Polling interval when there are no new items."),
            )
            .define(
                pointer("records.pointer")
                    .default("")
                    .doc("JSON pointer to the items in a response."),
            )
            .define(
                pointer("offset.pointer")
                    .optional()
                    .doc("JSON pointer to the cursor in an item."),
            )
            .define(
                Setting::string("offset.initial")
                    .default("")
                    .doc("The cursor of the first request."),
            )
            .define(
                // With pages of one item, a server that repeats the last item would always look stuck.
                Setting::int("page.size")
                    .optional()
                    .at_least(2)
                    .doc("Number of items in a full response, used to detect a stuck cursor."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let initial = config.get("offset.initial")?;
        let page_size = config.get("page.size")?;
        let poller = Self {
            endpoint: Endpoint::new(config)?,
            topic: config.get("topic")?,
            interval: config.get("poll.interval.ms")?,
            records_pointer: config.get("records.pointer")?,
            cursor: config
                .get::<Option<String>>("offset.pointer")?
                .map(|pointer| Cursor::new(pointer, initial, page_size)),
            hash: String::new(),
        };

        if poller.cursor.is_some() != poller.endpoint.url.contains("${offset}") {
            return Err(Error::config(
                "offset.pointer and ${offset} in connection.url must be set together",
            ));
        }
        Ok(poller)
    }

    fn is_resumable(settings: &Settings) -> bool {
        settings.contains_key("offset.pointer")
    }

    async fn run(mut self, context: SourceTaskContext, mut outbox: Outbox) -> Result<(), Error> {
        // The connector has a single source partition. Its offset is the cursor, or else the last response's hash.
        let partition = Map::from([("source", "http".into())]);
        let stored = context.offset(&partition).await?.unwrap_or_default();
        self.hash = stored
            .get("hash")
            .map(json::to_unquoted)
            .unwrap_or_default();
        if let Some(cursor) = &mut self.cursor {
            cursor.load(&stored);
        }

        loop {
            let (items, offset) = self.fetch().await?;
            if self
                .cursor
                .as_ref()
                .is_some_and(|cursor| cursor.may_be_stuck)
            {
                context.warnings().set("cursor", MAY_BE_STUCK)
            } else {
                context.warnings().clear("cursor")
            }

            let record = |item| {
                SourceRecord::new(
                    self.topic.as_str(),
                    SchemaAndValue::schemaless(json::from_json(item)),
                )
            };
            let mut records: Vec<_> = items.into_iter().map(record).collect();
            // Several items may share a cursor, so the task can resume only at the end of a
            // response.
            let last = records.pop().map(|last| last.at(partition.clone(), offset));
            // With a cursor, new items may be one page of many, so the next request follows at once.
            let may_have_more = last.is_some() && self.cursor.is_some();
            records.extend(last);

            outbox.send(records).await?;
            if !may_have_more {
                tokio::time::sleep(self.interval).await;
            }
        }
    }
}

impl Poller {
    /// Returns the new items, and the offset after them.
    async fn fetch(&mut self) -> Result<(Vec<Json>, Map), Error> {
        let after = self.cursor.as_ref().map_or("", |cursor| &cursor.value);
        let url = self.endpoint.url.replace("${offset}", &url_encoded(after));
        let items = self.items(
            &self
                .endpoint
                .send(self.endpoint.request(Method::GET, &url))
                .await?,
        )?;
        if let Some(cursor) = &mut self.cursor {
            return Ok((cursor.advance(items)?, cursor.offset()));
        }

        let lines: String = items.iter().map(|item| format!("{item}\n")).collect();
        let hash = format!("{:016x}", XxHash3_64::oneshot(lines.as_bytes()));
        let is_new = hash != self.hash;
        self.hash = hash;
        Ok((
            if is_new { items } else { Vec::new() },
            Map::from([("hash", self.hash.as_str().into())]),
        ))
    }

    fn items(&self, body: &[u8]) -> Result<Vec<Json>, Error> {
        if body.is_empty() {
            return Ok(Vec::new());
        }

        let mut document: Json =
            serde_json::from_slice(&json::with_long_numbers_quoted(without_mark(body)))
                .context("the response is not valid JSON")?;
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
