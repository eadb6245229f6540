//! Calls to a Connect worker's REST API, and the hiding of the secrets in its answers.

use std::collections::BTreeMap;

use reqwest::{Method, Url};
use serde_json::Value;

use crate::limits::{CALL_TIMEOUT, CONNECT_ANSWER_BYTES_MAX};
use crate::problem::{Problem, Result};

pub(crate) const HIDDEN: &str = "[hidden]";
/// Parts of the names of secret settings. Many plug-ins declare their secrets as plain strings.
const SECRET_WORDS: &[&str] = &[
    "pass",
    "pwd",
    "secret",
    "token",
    "credential",
    "jaas",
    "auth",
    "private",
    "headers",
    "apikey",
    "keyfile",
];

pub(crate) struct Connect {
    http: reqwest::Client,
    url: Url,
}

/// A connector's settings without their secrets.
pub(crate) struct Settings {
    pub(crate) shown: BTreeMap<String, String>,
    secrets: Vec<String>,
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

    pub(crate) async fn settings(&self, connector: &str) -> Result<Settings> {
        let config = self.call(Method::GET, &["connectors", connector, "config"], None).await?;
        let path = ["connector-plugins", text(&config["connector.class"]), "config"];
        let definitions = match self.call(Method::GET, &path, None).await {
            // Workers before Kafka 3.2 lack this call, and a plug-in may have been removed.
            Err(problem) if problem.status.is_client_error() => Value::Null,
            answer => answer?,
        };
        Ok(Settings::new(&config, &definitions))
    }

    fn failure(&self, what: &str) -> Problem {
        Problem::unavailable(format!(
            "The Connect worker at {} {what}.",
            self.url.origin().ascii_serialization()
        ))
    }
}

impl Settings {
    fn new(config: &Value, definitions: &Value) -> Self {
        let mut settings = Self { shown: BTreeMap::new(), secrets: Vec::new() };
        for (name, value) in config.as_object().into_iter().flatten() {
            let mut value = text(value);
            let is_declared =
                items(definitions).iter().any(|it| it["name"] == *name && it["type"] == "PASSWORD");
            if !value.is_empty() && (is_declared || looks_secret(name, value)) {
                settings.secrets.push(value.to_owned());
                value = HIDDEN;
            }
            settings.shown.insert(name.clone(), value.to_owned());
        }
        // A short secret may be a part of a long one.
        settings.secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        settings
    }

    /// Returns a stack trace without the secrets that it quotes.
    pub(crate) fn redact(&self, trace: &str) -> String {
        let secrets = self.secrets.iter().filter(|secret| !HIDDEN.contains(secret.as_str()));
        secrets.fold(trace.to_owned(), |trace, secret| trace.replace(secret, HIDDEN))
    }
}

fn looks_secret(name: &str, value: &str) -> bool {
    let (name, value) = (name.to_lowercase(), value.to_lowercase());
    SECRET_WORDS.iter().any(|word| name.contains(word))
        || name.ends_with("key")
        || ["password=", "pwd=", "key=", "secret=", "token="].iter().any(|part| value.contains(part))
        || (value.contains("://") || value.starts_with("jdbc:")) && value.contains(['@', '?', ';'])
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
        let settings = Settings::new(&config, &json!([{"name": "pin", "type": "PASSWORD"}]));
        let shown = settings.shown.iter().filter(|(_, value)| *value != HIDDEN).map(|(name, _)| name);
        assert_eq!(shown.collect::<Vec<_>>(), ["key.converter", "site"]);
        assert_eq!(
            settings.redact("postgres://scott:tiger@db/shop refused 4711"),
            "[hidden] refused [hidden]"
        );
    }
}
