//! The client of the Kafka Connect worker that `klamm.java.worker.url` names, which runs the classes that Klamm lacks.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Client, Method, StatusCode, Url};
use serde_json::Value;

use crate::config::Config;
use crate::{Context, Error};

pub(crate) const JAVA_WORKER: &str = "klamm.java.worker.url";
/// Marks the requests of this client, so that a URL which leads back to Klamm causes no endless circle.
pub(crate) const RELAY_HEADER: &str = "klamm-relayed";

/// Kafka's web server drops a `;` and all that follows it from a segment. It would then act on another connector than
/// the one whose rights were checked, so all punctuation is escaped.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

pub(crate) struct JavaWorker {
    /// It may hold a user and a password, so only its origin is shown.
    url: Url,
    /// The names of the connectors that are being created, in either worker.
    claimed: Mutex<BTreeSet<String>>,
}

/// An answer of the Java worker.
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    /// Null if the answer has no body.
    pub(crate) body: Value,
}

/// Keeps other requests from creating a connector of this name, until it is dropped.
pub(crate) struct Claim {
    worker: Arc<JavaWorker>,
    name: String,
}

impl JavaWorker {
    /// `None` if the settings name no Java worker.
    pub(crate) fn of(config: &Config) -> Result<Option<Arc<Self>>, Error> {
        let text: String = config.get(JAVA_WORKER)?;
        if text.trim().is_empty() {
            return Ok(None);
        }

        let url = Url::parse(text.trim())
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"))
            .ok_or_else(|| {
                Error::config(format!(
                    "{JAVA_WORKER} must have the form http[s]://[USER:PASSWORD@]HOST:PORT"
                ))
            })?;
        Ok(Some(Arc::new(Self {
            url,
            claimed: Mutex::default(),
        })))
    }

    /// `None` if another request holds the name.
    pub(crate) fn claim(self: &Arc<Self>, name: &str) -> Option<Claim> {
        let is_free = self.claimed.lock().insert(name.to_owned());
        is_free.then(|| Claim {
            worker: Arc::clone(self),
            name: name.to_owned(),
        })
    }

    /// Sends a request with the login of the URL. The credentials of Klamm's caller never leave Klamm.
    pub(crate) async fn call(
        &self,
        http: &Client,
        method: Method,
        path: &[&str],
        query: &str,
        body: Vec<u8>,
    ) -> Result<Reply, Error> {
        let origin = self.url.origin().ascii_serialization();
        let worker = format!("The Java worker at {origin} ({JAVA_WORKER})");
        let silent = format!("{worker} does not answer");

        let request = http
            .request(method, self.url_of(path, query))
            .header("content-type", "application/json")
            .header(RELAY_HEADER, "true");
        let sent = request.body(body).send().await;
        // The URL may hold a password, so errors leave it out.
        let response = sent.map_err(reqwest::Error::without_url).context(&silent)?;
        let status = response.status();
        let bytes = response.bytes().await;
        let bytes = bytes.map_err(reqwest::Error::without_url).context(silent)?;

        // Passed on, this status would tell the caller that the caller's own password is wrong.
        if status == StatusCode::UNAUTHORIZED {
            return Err(Error::new(format!(
                "{worker} rejected the credentials; put its user and password into that URL"
            )));
        }
        let body = if bytes.is_empty() {
            Value::Null
        } else {
            serde_json::from_slice(&bytes).map_err(|_| {
                Error::new(format!(
                    "{worker} returned {status} without a Connect JSON body"
                ))
            })?
        };
        Ok(Reply { status, body })
    }

    fn url_of(&self, path: &[&str], query: &str) -> Url {
        let mut whole = self.url.path().trim_end_matches('/').to_owned();
        for segment in path {
            whole.push('/');
            whole.extend(utf8_percent_encode(segment, ESCAPED));
        }

        let mut url = self.url.clone();
        url.set_path(&whole);
        url.set_query((!query.is_empty()).then_some(query));
        url
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.worker.claimed.lock().remove(&self.name);
    }
}
