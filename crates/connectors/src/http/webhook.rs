//! The webhook source: the body of each POST becomes a record. The caller gets 200 only once the record is in
//! its topic.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use klamm_connect_api::config::{Config, ConfigDef, Setting, Settings};
use klamm_connect_api::{Context, Error, Header, Outbox, Reader, SourceRecord, SourceTaskContext};
use klamm_http::guard::Guard;
use klamm_http::server::{Handler, serve};
use subtle::ConstantTimeEq;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, Semaphore};

use crate::text_format::TextFormat;

/// The time to receive a body and deliver its record.
const PATIENCE: Duration = Duration::from_secs(30);
/// Bodies that are in memory at the same time.
const IN_FLIGHT_MAX: usize = 256;

type Refusal = (StatusCode, String);

pub(crate) struct Webhook {
    listen: String,
    topic: String,
    format: TextFormat,
    token: Option<String>,
    headers: Vec<String>,
    body_bytes_max: usize,
    in_flight: Semaphore,
    guard: Guard,
}

impl Reader for Webhook {
    fn config() -> ConfigDef {
        let default_format = "json";
        ConfigDef::new()
            .define(
                Setting::string("listen")
                    .non_empty()
                    .doc("HOST:PORT to accept requests on."),
            )
            .define(
                Setting::string("topic")
                    .non_empty()
                    .doc("Topic for the bodies."),
            )
            .define(TextFormat::setting(default_format))
            .define(
                Setting::password("token")
                    .optional()
                    .non_empty()
                    .doc("Secret that HTTP clients must send as a bearer token or as ?token=."),
            )
            .define(
                Setting::list("headers")
                    .default("")
                    .doc("Request headers that become record headers."),
            )
            .define(
                Setting::int("max.body.bytes")
                    .default("524288")
                    .at_least(1)
                    .doc("Larger bodies are rejected."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            listen: config.get("listen")?,
            topic: config.get("topic")?,
            format: TextFormat::new(config)?,
            token: config.get("token")?,
            headers: config.get("headers")?,
            body_bytes_max: config.get("max.body.bytes")?,
            in_flight: Semaphore::new(IN_FLIGHT_MAX),
            // Nothing can be read here, so the host name does not matter.
            guard: Guard::new(&["*".to_owned()], &[]),
        })
    }

    fn is_resumable(_: &Settings) -> bool {
        false
    }

    async fn run(self, _: SourceTaskContext, outbox: Outbox) -> Result<(), Error> {
        let listener = TcpListener::bind(&self.listen)
            .await
            .context(format!("could not listen on {}", self.listen))?;

        let webhook = Arc::new(self);
        let outbox = Arc::new(Mutex::new(outbox));
        let handler: Handler = Arc::new(move |request| {
            let webhook = webhook.clone();
            let outbox = outbox.clone();
            Box::pin(async move {
                let received =
                    tokio::time::timeout(PATIENCE, webhook.receive(request, &outbox)).await;
                received
                    .unwrap_or_else(|late| Err(unavailable(late)))
                    .into_response()
            })
        });
        match serve(listener, None, handler).await {}
    }
}

impl Webhook {
    async fn receive(&self, request: Request, outbox: &Mutex<Outbox>) -> Result<(), Refusal> {
        let (head, body) = request.into_parts();
        self.admit(&head)?;
        let _permit = self.in_flight.acquire().await.map_err(unavailable)?;

        let too_large = |_| {
            (
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("the body must not exceed {} bytes\n", self.body_bytes_max),
            )
        };
        let body = axum::body::to_bytes(body, self.body_bytes_max)
            .await
            .map_err(too_large)?;

        let value = self
            .format
            .parse(&body)
            .map_err(|error| (StatusCode::BAD_REQUEST, format!("{error}\n")))?;
        let mut record = SourceRecord::new(self.topic.as_str(), value);
        record.headers = self.copied_headers(&head);

        let mut outbox = outbox.lock().await;
        outbox.send(vec![record]).await.map_err(unavailable)?;
        let delivery = outbox.delivery();
        drop(outbox);
        delivery.await.map_err(unavailable)
    }

    /// Checks a request's method and token, before its body is read.
    fn admit(&self, head: &Parts) -> Result<(), Refusal> {
        if head.method != Method::POST && head.method != Method::PUT {
            return Err((
                StatusCode::METHOD_NOT_ALLOWED,
                "use POST or PUT\n".to_owned(),
            ));
        }

        let Some(token) = &self.token else {
            // Without a token any web page could post here through a browser, so the guard refuses requests that
            // come from such pages.
            let refuse = |foreign| {
                (
                    StatusCode::FORBIDDEN,
                    format!("{foreign}; set a token, and send it\n"),
                )
            };
            return self.guard.check_head(head).map_err(refuse);
        };

        // The comparison takes constant time, so that its duration does not reveal the token's bytes.
        let is_token = |given: &[u8]| bool::from(given.ct_eq(token.as_bytes()));
        let bearer = head
            .headers
            .get(AUTHORIZATION)
            .and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        let mut query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        if bearer.is_some_and(is_token)
            || query.any(|(name, value)| name == "token" && is_token(value.as_bytes()))
        {
            return Ok(());
        }
        Err((
            StatusCode::UNAUTHORIZED,
            "the token is missing or wrong\n".to_owned(),
        ))
    }

    fn copied_headers(&self, head: &Parts) -> Vec<Header> {
        let copy = |name: &String| {
            Some(Header {
                key: name.clone(),
                value: (*String::from_utf8_lossy(head.headers.get(name)?.as_bytes())).into(),
            })
        };
        self.headers.iter().filter_map(copy).collect()
    }
}

fn unavailable<E>(_: E) -> Refusal {
    (
        StatusCode::SERVICE_UNAVAILABLE,
        "the record may not have been written to its topic; send it again\n".to_owned(),
    )
}
