//! Calls to a Connect worker's REST API, and the hiding of the secrets in its answers.

pub(crate) use klamm_connect_api::config::{HIDDEN, Secrets};
use reqwest::{Method, Url};
use serde_json::Value;

use crate::limits::{CALL_TIMEOUT, CONNECT_ANSWER_BYTES_MAX};
use crate::problem::{Problem, Result};

pub(crate) struct Connect {
    http: reqwest::Client,
    url: Url,
}

impl Connect {
    /// `None` if the address is no HTTP URL.
    pub(crate) fn new(url: &str) -> Option<Self> {
        let url = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
        let http = klamm_http::client_builder().redirect(reqwest::redirect::Policy::none());
        Some(Self { http: http.timeout(CALL_TIMEOUT).build().ok()?, url })
    }

    pub(crate) async fn call(&self, method: Method, path: &[&str], query: Option<&str>) -> Result<Value> {
        if path.iter().any(|segment| matches!(*segment, "" | "." | "..")) {
            return Err(Problem::invalid("Connect's REST API has no address for this name."));
        }
        let mut url = self.url.clone();
        url.path_segments_mut().expect("HTTP URLs have a path").pop_if_empty().extend(path);
        url.set_query(query);
        let request = self.http.request(method, url).header("Content-Type", "application/json");
        let mut response = request.send().await.map_err(|_| self.failure("does not answer"))?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|_| self.failure("broke its answer off"))? {
            body.extend_from_slice(&chunk);
            if body.len() > CONNECT_ANSWER_BYTES_MAX {
                return Err(self.failure("sends too large an answer"));
            }
        }
        let status = response.status();
        match serde_json::from_slice::<Value>(if body.is_empty() { b"null" } else { &body }) {
            Ok(json) if status.is_success() => Ok(json),
            Ok(json) => {
                Err(Problem::new(status, format!("Connect answered {status}: {}", text(&json["message"]))))
            }
            Err(_) => Err(self.failure(&format!("answered {status} without JSON"))),
        }
    }

    pub(crate) async fn settings(&self, connector: &str) -> Result<Secrets> {
        let config = self.call(Method::GET, &["connectors", connector, "config"], None).await?;
        let path = ["connector-plugins", text(&config["connector.class"]), "config"];
        let definitions = match self.call(Method::GET, &path, None).await {
            // Workers before Kafka 3.2 lack this call, and a plug-in may have been removed.
            Err(problem) if problem.status.is_client_error() => Value::Null,
            answer => answer?,
        };
        Ok(secrets(&config, &definitions))
    }

    fn failure(&self, what: &str) -> Problem {
        Problem::unavailable(format!(
            "The Connect worker at {} {what}.",
            self.url.origin().ascii_serialization()
        ))
    }
}

fn secrets(config: &Value, definitions: &Value) -> Secrets {
    let settings =
        config.as_object().into_iter().flatten().map(|(name, value)| (name.clone(), text(value).into()));
    Secrets::of(&settings.collect(), |name| {
        items(definitions).iter().any(|it| it["name"] == name && it["type"] == "PASSWORD")
    })
}

pub(crate) fn text(json: &Value) -> &str {
    json.as_str().unwrap_or_default()
}

pub(crate) fn items(json: &Value) -> &[Value] {
    json.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_are_found_by_type_name_and_value() {
        let config = json!({
            "pin": "4711", "db.Password": "tiger", "api.key": "k-1", "url": "postgres://scott:tiger@db/shop",
            "azure": "AccountName=a;AccountKey=b", "odbc": "Server=h;Pwd=x",
            "dsn": "host=db password=x", "key.converter": "Json", "site": "https://example.org/a",
        });
        let settings = secrets(&config, &json!([{"name": "pin", "type": "PASSWORD"}]));
        let shown = settings.shown().iter().filter(|(_, value)| *value != HIDDEN).map(|(name, _)| name);
        assert_eq!(shown.collect::<Vec<_>>(), ["key.converter", "site"]);
        assert_eq!(
            settings.redact("postgres://scott:tiger@db/shop refused 4711"),
            "[hidden] refused [hidden]"
        );
    }
}
