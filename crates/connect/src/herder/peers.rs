//! Requests between workers. Internal ones are signed with the session key from the config topic (KIP-507).

use base64::prelude::{BASE64_STANDARD, Engine};
use reqwest::Method;
use ring::hmac;
use serde_json::{Value, json};

use super::{Herder, NO_URL, Refusal};
use crate::config::Settings;
use crate::limits::REQUEST_TIMEOUT;
use crate::rest_client::RestClient;
use crate::store::config_state::task_records;
use crate::worker_settings::ExactlyOnce;
use crate::{Context, Error, https};

pub(crate) const SIGNATURE_HEADER: &str = "x-connect-authorization";
pub(crate) const ALGORITHM_HEADER: &str = "x-connect-request-signature-algorithm";
/// The offset of the config topic at which task configs were made. Java's workers ignore it.
pub(crate) const MADE_AT_PARAMETER: &str = "klamm.made.at";

impl Herder {
    /// Returns the HTTP client, which is built on first use: a lone worker never needs its root certificates.
    pub(crate) fn http(&self) -> Result<reqwest::Client, Error> {
        let build = || {
            let builder = https::peer_client(&self.settings.config)?
                .no_proxy()
                .timeout(REQUEST_TIMEOUT);
            builder
                .build()
                .context("Cannot create the client for other workers")
        };
        self.http.get_or_init(build).clone()
    }

    /// Has the leader commit a connector's task configs, which fit its settings at the offset `made_at`.
    pub(crate) async fn publish_tasks(
        &self,
        name: &str,
        tasks: &[Settings],
        made_at: i64,
    ) -> Result<(), Error> {
        match self.lead().await {
            // This leader takes no requests. Only the fencing of exactly-once depends on a single writer.
            Err(Refusal::Forward(Some(url)))
                if url.starts_with(NO_URL)
                    && self.settings.exactly_once == ExactlyOnce::Disabled =>
            {
                self.configs.write(None, &task_records(name, tasks)).await
            }
            Err(Refusal::Forward(Some(url))) => {
                self.call(
                    &url,
                    Method::POST,
                    &["connectors", name, "tasks"],
                    &format!("{MADE_AT_PARAMETER}={made_at}"),
                    Some(json!(tasks)),
                )
                .await
            }
            lead => Ok(lead?.put_tasks(name, tasks, Some(made_at)).await?),
        }
    }

    /// Has the leader fence a source connector's earlier tasks.
    pub(crate) async fn request_fencing(&self, name: &str) -> Result<(), Error> {
        match self.lead().await {
            Err(Refusal::Forward(Some(url))) => {
                self.call(&url, Method::PUT, &["connectors", name, "fence"], "", None)
                    .await
            }
            lead => Ok(lead?.fence(name).await?),
        }
    }

    /// Sends a signed request to another worker.
    pub(crate) async fn call(
        &self,
        url: &str,
        method: Method,
        path: &[&str],
        query: &str,
        body: Option<Value>,
    ) -> Result<(), Error> {
        // A dedicated MirrorMaker node advertises this if it takes no requests from other nodes.
        if url.starts_with(NO_URL) {
            return Err(Error::config(
                "exactly-once on several nodes needs dedicated.mode.enable.internal.rest=true on all of them",
            ));
        }

        // The workers of such a node share a listener, so their paths begin with `SOURCE/TARGET`. Other workers
        // have an empty namespace.
        let path: Vec<_> = self
            .namespace
            .iter()
            .map(String::as_str)
            .chain(path.iter().copied())
            .collect();
        let client = RestClient::over(self.http()?, url)?;
        let mut request = client.request(method, &path, query, body.as_ref());

        let algorithm: String = self
            .settings
            .config
            .get("inter.worker.signature.algorithm")?;
        // Without a session key, as with `connect.protocol=compatible`, the request goes unsigned.
        if let Some(key) = self.signing_key(&algorithm) {
            let signature = hmac::sign(
                &key,
                body.map(|body| body.to_string())
                    .unwrap_or_default()
                    .as_bytes(),
            );
            request = request
                .header(SIGNATURE_HEADER, BASE64_STANDARD.encode(signature))
                .header(ALGORITHM_HEADER, algorithm);
        }

        client.send(request).await.map(drop)
    }

    /// Checks an internal request's algorithm and signature.
    pub(crate) fn verify(&self, signed: Option<(&str, &str)>, body: &[u8]) -> Result<(), Refusal> {
        // Only the `sessioned` protocol demands signatures. A worker that checks its callers' ACLs always does,
        // because internal requests need no login and nothing else protects a connector's tasks.
        if !self.role.borrow().is_sessioned && !self.settings.checks_rights {
            return Ok(());
        }

        let (algorithm, signature) = signed
            .ok_or_else(|| Refusal::new(400, "Internal request missing required signature"))?;
        let allowed: Vec<String> = self
            .settings
            .config
            .get("inter.worker.verification.algorithms")?;
        if !allowed.iter().any(|known| known == algorithm) {
            let message = format!(
                "This worker does not support the '{algorithm}' key signing algorithm used by other workers. This worker is \
                 currently configured to use: [{}]. Check that all workers' configuration files permit the same set of \
                 signature algorithms, and correct any misconfigured worker and restart it.",
                allowed.join(", ")
            );
            return Err(Refusal::new(400, message));
        }

        let starting = "This worker is still starting up and has not been able to read a session key from the config topic yet";
        let key = self
            .signing_key(algorithm)
            .ok_or_else(|| Refusal::new(503, starting))?;
        // Invalid Base64 becomes an empty signature, which never matches.
        hmac::verify(
            &key,
            body,
            &BASE64_STANDARD.decode(signature).unwrap_or_default(),
        )
        .map_err(|_| Refusal::new(403, "Internal request contained invalid signature."))
    }

    fn signing_key(&self, algorithm: &str) -> Option<hmac::Key> {
        let algorithm = match algorithm {
            "HmacSHA256" => hmac::HMAC_SHA256,
            "HmacSHA384" => hmac::HMAC_SHA384,
            "HmacSHA512" => hmac::HMAC_SHA512,
            _ => return None,
        };
        Some(hmac::Key::new(
            algorithm,
            &self.configs.state().session_key.as_ref()?.bytes,
        ))
    }
}
