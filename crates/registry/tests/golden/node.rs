//! A registry without a broker: its records are applied as soon as it has decided on them.

use std::sync::{Arc, Mutex};

use axum::http::StatusCode;
use axum::response::IntoResponse;
use klamm_http::server::{Handler, serve};
use klamm_registry::{Client, Config, Registry, Request, Response, UnknownRecord};
use serde_json::Value;

pub(crate) struct Node {
    registry: Registry,
    now_ms: i64,
}

impl Node {
    pub(crate) fn new(config: Config) -> Self {
        Self {
            registry: Registry::new(config, "cluster".to_owned()),
            now_ms: 0,
        }
    }

    pub(crate) fn empty() -> Self {
        Self::new(Config::default())
    }

    pub(crate) fn apply(&mut self, key: &str, value: Option<&str>) -> Result<(), UnknownRecord> {
        self.now_ms += 1;
        self.registry
            .apply(key.as_bytes(), value.map(str::as_bytes), self.now_ms)
    }

    pub(crate) fn handle(&mut self, request: &Request) -> Response {
        let response = self.registry.handle(request);
        response
            .records
            .iter()
            .for_each(|record| self.apply(&record.key, record.value.as_deref()).unwrap());
        response
    }

    pub(crate) fn call(&mut self, method: &str, target: &str, body: &Value) -> Value {
        self.handle(&request(method, target, body.to_string()))
            .body
            .parse()
            .unwrap()
    }

    /// Serves HTTP until the runtime ends.
    pub(crate) async fn serve(self) -> Client {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = Client::new(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let node = Arc::new(Mutex::new(self));
        let handler: Handler = Arc::new(move |asked| {
            let (node, (head, body)) = (node.clone(), asked.into_parts());
            Box::pin(async move {
                let body =
                    String::from_utf8(axum::body::to_bytes(body, usize::MAX).await.unwrap().into());
                let asked = request(head.method.as_str(), &head.uri.to_string(), body.unwrap());
                let response = node.lock().unwrap().handle(&asked);
                (
                    StatusCode::from_u16(response.status).unwrap(),
                    response.body,
                )
                    .into_response()
            })
        });
        tokio::spawn(serve(listener, None, handler));
        client
    }
}

pub(crate) fn request(method: &str, target: &str, body: String) -> Request {
    Request {
        method: method.to_owned(),
        target: target.to_owned(),
        body: body.into(),
        ..Request::default()
    }
}
