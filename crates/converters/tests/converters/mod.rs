//! A registry in this process, and converters that are driven as the worker drives them.

mod bad_input;
mod copies;
mod exact;
mod recorded;
mod registry;

use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};

use axum::http::StatusCode;
use axum::response::IntoResponse;
use klamm_connect_api::data::{SchemaAndValue, json};
use klamm_connect_api::{Converter, Error, Plugins};
use klamm_http::server::{Handler, serve};
use klamm_registry::{Client, Config, Registry, Request, Schema, SchemaType};

const FORMATS: [&str; 3] = ["AVRO", "PROTOBUF", "JSON"];

/// A registry without a broker. It serves until the runtime ends.
struct Node {
    url: String,
    client: Client,
    /// Unless this is 0, every request gets it as its status.
    refusal: Arc<AtomicU16>,
}

impl Node {
    async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let registry = Arc::new(Mutex::new(Registry::new(
            Config::default(),
            "cluster".to_owned(),
        )));
        let refusal = Arc::new(AtomicU16::new(0));
        let status = Arc::clone(&refusal);
        let handler: Handler = Arc::new(move |asked| {
            let (registry, status, (head, body)) = (
                registry.clone(),
                status.load(Ordering::SeqCst),
                asked.into_parts(),
            );
            Box::pin(async move {
                if let Ok(status) = StatusCode::from_u16(status) {
                    return (status, "{}").into_response();
                }
                let body = axum::body::to_bytes(body, usize::MAX).await.unwrap().into();
                let (method, target) = (head.method.to_string(), head.uri.to_string());
                let mut registry = registry.lock().unwrap();
                let response = registry.handle(&Request {
                    method,
                    target,
                    body,
                    ..Request::default()
                });
                for record in &response.records {
                    registry
                        .apply(
                            record.key.as_bytes(),
                            record.value.as_deref().map(str::as_bytes),
                            1,
                        )
                        .unwrap();
                }
                (
                    StatusCode::from_u16(response.status).unwrap(),
                    response.body,
                )
                    .into_response()
            })
        });
        tokio::spawn(serve(listener, None, handler));
        Self {
            client: Client::new(&url).unwrap(),
            url,
            refusal,
        }
    }

    fn converter(&self, format: &str, settings: &[(&str, &str)]) -> Driver {
        self.try_converter(format, settings).unwrap()
    }

    fn try_converter(&self, format: &str, settings: &[(&str, &str)]) -> Result<Driver, Error> {
        let class = ["AvroConverter", "ProtobufConverter", "JsonSchemaConverter"];
        let class = class[FORMATS.iter().position(|known| *known == format).unwrap()];
        let usual = [
            ("schema.registry.url", &*self.url),
            ("retries.wait.ms", "0"),
        ];
        new_converter(class, &[&usual, settings].concat()).map(Driver)
    }

    /// Registers a schema for the values of topic `t`, and returns the bytes that begin its records.
    async fn register(&self, format: &str, text: &str) -> Vec<u8> {
        let schema_type: SchemaType = serde_json::from_value(format.into()).unwrap();
        let id = self
            .client
            .register("t-value", &Schema::new(schema_type, text))
            .await
            .unwrap()
            .id;
        [&[0], &id.to_be_bytes()[..]].concat()
    }
}

struct Driver(Arc<dyn Converter>);

impl Driver {
    async fn write(&self, data: &SchemaAndValue) -> Result<Vec<u8>, Error> {
        if let Some(preparation) = self.0.prepare_encode("t", data) {
            preparation.await?;
        }
        self.0.encode("t", data).map(Option::unwrap)
    }

    async fn read(&self, bytes: &[u8]) -> Result<SchemaAndValue, Error> {
        if let Some(preparation) = self.0.prepare_decode("t", Some(bytes)) {
            preparation.await?;
        }
        self.0.decode("t", Some(bytes))
    }

    /// Returns a record's value as JSON, or the error.
    async fn show(&self, prefix: &[u8], body: &[u8]) -> String {
        self.read(&[prefix, body].concat())
            .await
            .map_or_else(|error| error.to_string(), |it| json::to_string(&it.value))
    }
}

fn new_converter(class: &str, settings: &[(&str, &str)]) -> Result<Arc<dyn Converter>, Error> {
    let settings = settings
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    Plugins::built_in()
        .with_all(klamm_converters::plugins())
        .any(class)
        .unwrap()
        .new_converter(settings, false)
}

#[track_caller]
fn assert_has(text: impl ToString, words: &str) {
    let text = text.to_string();
    assert!(text.contains(words), "{text}");
}
