//! A client of the REST API, for the command line and for other workers.

use std::time::Duration;

use klamm_net::SecuritySettings;
use reqwest::{Client, Method, RequestBuilder, StatusCode, Url};
use serde_json::Value;

use crate::limits::REQUEST_TIMEOUT;
use crate::validation::BAD_REQUEST;
use crate::{Context, Error};

pub(crate) const JSON: &str = "application/json";

/// The start of each 409 that a rebalance or a concurrent change causes. A connector that exists
/// already has the same status. The answers of Kafka's workers and of earlier releases have no
/// other code, so only this text tells the cases apart.
pub(crate) const CANNOT_COMPLETE: &str = "Cannot complete request";
/// The start of the 500 with which Kafka's workers answer before a rebalance.
const REBALANCE_EXPECTED: &str = "Request cannot be completed because a rebalance";

const OUTAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Calls the REST API of a Klamm or Kafka Connect worker.
#[derive(Clone)]
pub struct RestClient {
    http: Client,
    url: Url,
    token: Option<String>,
}

impl RestClient {
    /// Returns a client for `[http[s]://][user:password@]host:port`.
    pub fn new(url: &str) -> Result<Self, Error> {
        Self::of_cluster(url, &SecuritySettings::default())
    }

    /// Like [`Self::new`], but also trusts the trust store of a cluster's client settings.
    pub fn of_cluster(url: &str, cluster: &SecuritySettings) -> Result<Self, Error> {
        let builder = klamm_http::client_builder_for_service(url, cluster);
        let http = builder
            .context("Cannot use the trust store")?
            .no_proxy()
            .timeout(REQUEST_TIMEOUT)
            .build();
        Self::over(http.context("Cannot create an HTTP client")?, url)
    }

    /// Logs in with an OAuth token, at a worker that checks rights.
    #[must_use]
    pub fn with_token(self, token: &str) -> Self {
        Self {
            token: Some(token.trim().to_owned()),
            ..self
        }
    }

    /// Sends a request to the path of these segments. Returns the body, or null if there is none.
    ///
    /// The error holds the worker's message. It is retriable if a rebalance was in the way.
    pub async fn call(
        &self,
        method: &str,
        path: &[&str],
        query: &str,
        body: Option<&Value>,
    ) -> Result<Value, Error> {
        self.send(self.request(method.parse().context(method)?, path, query, body))
            .await
    }

    /// Returns why the worker does not respond. A rejected login shows that it is running.
    pub async fn outage(&self) -> Option<String> {
        let request = self
            .request(Method::GET, &[], "", None)
            .timeout(OUTAGE_TIMEOUT);
        let error = request.send().await.err()?.without_url();
        let worker = self.url.origin().ascii_serialization();
        Some(format!("{worker}: {error}"))
    }

    pub(crate) fn over(http: Client, url: &str) -> Result<Self, Error> {
        let scheme = if url.contains("://") { "" } else { "http://" };
        Ok(Self {
            http,
            token: None,
            url: Url::parse(&format!("{scheme}{url}")).context("The worker's URL is malformed")?,
        })
    }

    pub(crate) fn request(
        &self,
        method: Method,
        path: &[&str],
        query: &str,
        body: Option<&Value>,
    ) -> RequestBuilder {
        let mut url = self.url.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        url.set_query((!query.is_empty()).then_some(query));

        let mut request = self.http.request(method, url);
        if let Some(token) = &self.token {
            request = request.bearer_auth(token);
        }
        request
            .header("content-type", JSON)
            .body(body.map(Value::to_string).unwrap_or_default())
    }

    pub(crate) async fn send(&self, request: RequestBuilder) -> Result<Value, Error> {
        let worker = self.url.origin().ascii_serialization();
        let failed = format!("No Connect worker is responding at {worker}");
        let response = request
            .send()
            .await
            .map_err(reqwest::Error::without_url)
            .context(&failed)?;
        let status = response.status();
        let bytes = response.bytes().await.context(failed)?;

        let body = if bytes.is_empty() {
            Some(Value::Null)
        } else {
            serde_json::from_slice(&bytes).ok()
        };
        let message = match body {
            Some(body) if status.is_success() => return Ok(body),
            Some(ref body) if let Some(message) = body["message"].as_str() => message
                .trim_start_matches(&format!("{BAD_REQUEST}: "))
                .to_owned(),
            _ => format!("{worker} returned {status} without a Connect JSON body"),
        };
        Err(if is_transient(status, &message) {
            Error::retriable(message)
        } else {
            Error::new(message)
        })
    }
}

/// Only the start of a message counts, since the rest may quote a connector's name or its settings.
fn is_transient(status: StatusCode, message: &str) -> bool {
    match status {
        StatusCode::CONFLICT => message.starts_with(CANNOT_COMPLETE),
        StatusCode::INTERNAL_SERVER_ERROR => message.starts_with(REBALANCE_EXPECTED),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rebalance_passes_and_a_connector_of_that_name_does_not() {
        let of_earlier_releases = [
            "Cannot complete request because of a conflicting operation (e.g. worker rebalance)",
            "Cannot complete request momentarily due to no known leader URL, likely because a rebalance was underway.",
        ];
        for message in of_earlier_releases {
            assert!(is_transient(StatusCode::CONFLICT, message));
        }

        assert!(!is_transient(
            StatusCode::CONFLICT,
            "Connector rebalance-events already exists"
        ));
        assert!(!is_transient(
            StatusCode::INTERNAL_SERVER_ERROR,
            "table rebalance does not exist"
        ));
    }
}
