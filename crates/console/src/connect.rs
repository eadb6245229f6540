//! Calls to a Connect worker's REST API, and the hiding of the secrets in its answers.
//!
//! A worker that asks for a login can get the visitor's own, unless the console's URL of it holds credentials.
//! If the worker also checks rights, it decides what the visitor may do. Otherwise the console does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) use klamm_connect_api::config::{HIDDEN, Secrets};
use parking_lot::Mutex;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use reqwest::{Method, StatusCode, Url};
use ring::digest::{SHA256, digest};
use serde_json::Value;

use crate::limits::{CALL_TIMEOUT, CONNECT_ANSWER_BYTES_MAX, CONNECT_CHANGE_TIMEOUT};
use crate::problem::{Problem, Result};
use crate::text::hex;

pub(crate) const DEAD_LETTERS: &str = "errors.deadletterqueue.topic.name";
/// Stands before a connector's name in ACLs.
pub(crate) const RESOURCE_PREFIX: &str = "/connectors/";
/// The header that all answers of a worker have if it checks rights.
const RIGHTS_HEADER: &str = "klamm-authorization";
const NEEDS_LOGIN: &str = " Use single sign-on, or start the console with --pass-password.";

/// For each topic of dead letters, the topics that they come from; `None` stands for any topic.
pub(crate) type Feeds = BTreeMap<String, BTreeSet<Option<String>>>;

#[derive(Clone)]
pub(crate) struct Connect {
    http: reqwest::Client,
    url: Url,
    /// The visitor's login, as a value of `Authorization`.
    caller: Option<HeaderValue>,
    /// Dead letters outlive their connector, so nothing is forgotten. It only ever masks more.
    feeds: Arc<Mutex<KnownFeeds>>,
}

#[derive(Default)]
struct KnownFeeds {
    all: Feeds,
    /// Whether the last answer listed every sink. A worker that checks rights lists only a part for most callers.
    are_complete: bool,
}

impl Connect {
    /// `None` if the address is not an HTTP URL.
    pub(crate) fn new(url: &str, http: reqwest::ClientBuilder) -> Option<Self> {
        let url = Url::parse(url)
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"))?;
        let http = http.redirect(reqwest::redirect::Policy::none());
        Some(Self {
            http: http.timeout(CALL_TIMEOUT).build().ok()?,
            url,
            caller: None,
            feeds: Arc::default(),
        })
    }

    pub(crate) fn with_authorization(&self, header: Option<String>) -> Self {
        let header = if self.url.username().is_empty() {
            header
        } else {
            None
        };
        let mut caller = header.and_then(|header| HeaderValue::try_from(header).ok());
        if let Some(header) = &mut caller {
            header.set_sensitive(true);
        }
        Self {
            caller,
            ..self.clone()
        }
    }

    pub(crate) async fn call(
        &self,
        method: Method,
        path: &[&str],
        query: Option<&str>,
    ) -> Result<Value> {
        self.answer(self.request(method, path, query)?).await
    }

    /// Sends JSON, and waits longer, since the worker may have to ask a connector's database first.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &[&str],
        query: Option<&str>,
        json: String,
    ) -> Result<Value> {
        self.answer(
            self.request(method, path, query)?
                .timeout(CONNECT_CHANGE_TIMEOUT)
                .body(json),
        )
        .await
    }

    /// Returns whether the worker checks the visitor's own rights.
    pub(crate) async fn decides(&self) -> Result<bool> {
        Ok(self.caller.is_some() && self.checks_rights().await?)
    }

    /// Returns the refusal of a worker that checks rights and gets no login, so that no right can help the visitor.
    pub(crate) async fn lack_of_login(&self) -> Option<Problem> {
        if self.caller.is_some() {
            return None;
        }
        let request = self.request(Method::GET, &[], None).ok()?;
        let response = request.timeout(CALL_TIMEOUT / 4).send().await.ok()?;
        let is_refused = response.status() == StatusCode::UNAUTHORIZED;
        (is_refused && response.headers().contains_key(RIGHTS_HEADER)).then(|| {
            Problem::forbidden(format!(
                "Connect checks each user's permissions, but the console does not forward your \
                 credentials.{NEEDS_LOGIN}"
            ))
        })
    }

    /// Returns all that Connect has ever said about dead letters; `None` if that may lack a topic which the visitor
    /// can read.
    pub(crate) async fn dead_letter_feeds(&self) -> Option<Feeds> {
        let answer = tokio::time::timeout(CALL_TIMEOUT / 2, self.sinks()).await;
        let mut known = self.feeds.lock();
        let Ok(Ok((sinks, are_complete))) = answer else {
            return known.are_complete.then(|| known.all.clone());
        };

        for config in &sinks {
            let target = text(&config[DEAD_LETTERS]).trim();
            let topics = named_topics(config, "topics");
            if !target.is_empty() {
                let is_known = !topics.is_empty() && !text(&config["topics"]).contains("${");
                let sources = if is_known {
                    topics.into_iter().map(Some).collect()
                } else {
                    vec![None]
                };
                known
                    .all
                    .entry(target.to_owned())
                    .or_default()
                    .extend(sources);
            }
        }

        known.are_complete = are_complete;
        // A part is enough only if the worker has chosen it for this visitor.
        (are_complete || self.caller.is_some()).then(|| known.all.clone())
    }

    /// Returns the settings of the sinks, and whether those are all.
    async fn sinks(&self) -> Result<(Vec<Value>, bool)> {
        if self.checks_rights().await? {
            let answer = self
                .call(Method::GET, &["klamm", "dead-letters"], None)
                .await?;
            return Ok((items(&answer["sinks"]).to_vec(), answer["complete"] == true));
        }

        match self
            .call(Method::GET, &["connectors"], Some("expand=info"))
            .await?
        {
            Value::Object(all) => Ok((
                all.values()
                    .map(|connector| connector["info"]["config"].clone())
                    .collect(),
                true,
            )),
            _ => Err(self.failure("did not return its list of connectors")),
        }
    }

    async fn checks_rights(&self) -> Result<bool> {
        let response = self
            .request(Method::GET, &[], None)?
            .send()
            .await
            .map_err(|_| self.failure("is not responding"))?;
        Ok(response.headers().contains_key(RIGHTS_HEADER))
    }

    fn request(
        &self,
        method: Method,
        path: &[&str],
        query: Option<&str>,
    ) -> Result<reqwest::RequestBuilder> {
        if path
            .iter()
            .any(|segment| matches!(*segment, "" | "." | ".."))
        {
            return Err(Problem::invalid(
                "This name cannot be used in a URL of Connect's REST API, because it is empty, “.” or “..”.",
            ));
        }

        let mut url = self.url.clone();
        url.path_segments_mut()
            .expect("HTTP URLs have a path")
            .pop_if_empty()
            .extend(path);
        url.set_query(query);
        Ok(self
            .http
            .request(method, url)
            .header(CONTENT_TYPE, "application/json"))
    }

    /// Sends a request, and returns the JSON of a successful answer. An empty body counts as null.
    async fn answer(&self, request: reqwest::RequestBuilder) -> Result<Value> {
        let silent = |_| self.failure("is not responding");
        // The visitor's login is sent only after the worker has asked for one.
        let again = self
            .caller
            .as_ref()
            .and_then(|caller| Some(request.try_clone()?.header(AUTHORIZATION, caller)));
        let mut response = request.send().await.map_err(silent)?;
        if let Some(again) = again
            && response.status() == StatusCode::UNAUTHORIZED
        {
            response = again.send().await.map_err(silent)?;
        }

        if response.status() == StatusCode::UNAUTHORIZED {
            let whose = if self.caller.is_some() {
                "your credentials"
            } else {
                "the console's credentials"
            };
            let lacks_login =
                self.caller.is_none() && response.headers().contains_key(RIGHTS_HEADER);
            let advice = if lacks_login { NEEDS_LOGIN } else { "" };
            return Err(Problem::forbidden(format!(
                "Connect rejected {whose}.{advice}"
            )));
        }

        let mut body = Vec::new();
        while let Some(chunk) = response
            .chunk()
            .await
            .map_err(|_| self.failure("sent an incomplete response"))?
        {
            body.extend_from_slice(&chunk);
            if body.len() > CONNECT_ANSWER_BYTES_MAX {
                return Err(self.failure("sent a response that is too large"));
            }
        }

        let status = response.status();
        match serde_json::from_slice::<Value>(if body.is_empty() { b"null" } else { &body }) {
            Ok(json) if status.is_success() => Ok(json),
            Ok(json) => Err(Problem::new(
                status,
                format!("Connect returned {status}: {}", text(&json["message"])),
            )),
            Err(_) => Err(self.failure(&format!("returned {status} without a JSON body"))),
        }
    }

    /// Returns a connector's settings as they are stored, and as they may be shown.
    pub(crate) async fn settings(&self, connector: &str) -> Result<(Value, Secrets)> {
        let config = self
            .call(Method::GET, &["connectors", connector, "config"], None)
            .await?;
        let path = [
            "connector-plugins",
            text(&config["connector.class"]),
            "config",
        ];
        let definitions = match self.call(Method::GET, &path, None).await {
            // Workers before Kafka 3.2 lack this call, and a plug-in may have been removed.
            Err(problem) if problem.status.is_client_error() => Value::Null,
            answer => answer?,
        };
        let secrets = secrets(&config, &definitions);
        Ok((config, secrets))
    }

    fn failure(&self, what: &str) -> Problem {
        Problem::unavailable(format!(
            "The Connect worker at {} {what}.",
            self.url.origin().ascii_serialization()
        ))
    }
}

fn secrets(config: &Value, definitions: &Value) -> Secrets {
    let settings = config
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, value)| (name.clone(), text(value).into()));
    Secrets::of(&settings.collect(), |name| {
        items(definitions)
            .iter()
            .any(|definition| definition["name"] == name && definition["type"] == "PASSWORD")
    })
}

/// Returns the topics in a setting that lists them.
pub(crate) fn named_topics(config: &Value, setting: &str) -> Vec<String> {
    text(&config[setting])
        .split(',')
        .map(str::trim)
        .filter(|topic| !topic.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Returns a short name for a piece of JSON.
pub(crate) fn fingerprint(json: &Value) -> String {
    hex(&digest(&SHA256, json.to_string().as_bytes()).as_ref()[..12]).replace(' ', "")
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
        let shown = settings
            .shown()
            .iter()
            .filter(|(_, value)| *value != HIDDEN)
            .map(|(name, _)| name);
        assert_eq!(shown.collect::<Vec<_>>(), ["key.converter", "site"]);
        assert_eq!(
            settings.redact("postgres://scott:tiger@db/shop refused 4711"),
            "[hidden] refused [hidden]"
        );
    }
}
