//! The HTTP sink: one request for each batch.

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Context, Error, SinkRecord, Writer};
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;

use super::endpoint::Endpoint;
use crate::text_format::{TextFormat, values};

pub(crate) struct HttpSink {
    endpoint: Endpoint,
    method: Method,
    format: TextFormat,
    is_array: bool,
    content_type: &'static str,
}

impl Writer for HttpSink {
    fn config() -> ConfigDef {
        let format =
            Setting::string("format")
                .default("json-array")
                .one_of(&["json-array", "json", "text"]);
        Endpoint::config("URL that the records are sent to.")
            .define(
                Setting::string("http.method")
                    .default("POST")
                    .one_of(&["POST", "PUT", "PATCH"])
                    .doc("POST, PUT or PATCH."),
            )
            .define(
                format.doc("The request body format: a JSON array (json-array), or one line per record (json or \
                    text)."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let format: String = config.get("format")?;
        Ok(Self {
            endpoint: Endpoint::new(config)?,
            method: config
                .get::<String>("http.method")?
                .parse()
                .context("http.method is unknown")?,
            format: TextFormat::new(config)?,
            is_array: format == "json-array",
            content_type: match (format.as_str(), config.get::<usize>("batch.size")?) {
                ("text", _) => "text/plain; charset=utf-8",
                ("json", 2..) => "application/x-ndjson",
                _ => "application/json",
            },
        })
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        if values(records).next().is_none() {
            return Ok(());
        }

        let body = if self.is_array {
            let items: Vec<_> = values(records)
                .map(|value| self.format.print(value))
                .collect();
            [b"[", items.join(&b',').as_slice(), b"]"].concat()
        } else {
            self.format.lines(records)
        };

        let request = self
            .endpoint
            .request(self.method.clone(), &self.endpoint.url);
        self.endpoint
            .send(request.header(CONTENT_TYPE, self.content_type).body(body))
            .await
            .map(drop)
    }
}
