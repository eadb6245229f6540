//! How commands reach a worker's REST API.

use std::sync::OnceLock;
use std::time::Duration;

use clap::Args;
use klamm_client::SecuritySettings;
use klamm_connect::RestClient;
use serde_json::Value;

use crate::connection::service::{Address, Service};
use crate::connection::{Connection, choice, variable};
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question;

const ATTEMPTS_MAX: usize = 30;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(500);

#[derive(Args, Debug)]
pub(crate) struct Api {
    /// The URL of any Connect worker in the cluster, with user:password@ if it requires authentication [env:
    /// KLAMM_CONNECT_URL] [default: the profile's, or http://127.0.0.1:8083]
    #[arg(long)]
    #[allow(rustdoc::bare_urls, reason = "a help text")]
    url: Option<String>,

    /// An OAuth token, for a worker that enforces ACLs [env: KLAMM_CONNECT_TOKEN]
    #[arg(long)]
    token: Option<String>,

    #[arg(skip)]
    found: OnceLock<Endpoint>,
}

/// The worker that the options mean.
#[derive(Debug)]
struct Endpoint {
    url: String,
    token: Option<String>,
    cluster_security: SecuritySettings,
}

impl Api {
    pub(crate) fn at(url: String, token: Option<String>) -> Self {
        Self::of_flags(Some(url), token)
    }

    pub(crate) fn of_flags(url: Option<String>, token: Option<String>) -> Self {
        Self {
            url,
            token,
            found: OnceLock::new(),
        }
    }

    /// Returns why the cluster's worker does not respond. `None` if it does, or if nothing names one.
    pub(crate) async fn outage(cluster: &Connection) -> Option<String> {
        let client =
            |address: Address| RestClient::of_cluster(&address.url, &address.cluster_security);
        match Service::Worker
            .named(None, cluster)
            .map(|named| named.map(client))
        {
            Ok(None) => None,
            Ok(Some(Ok(client))) => client.outage().await,
            Ok(Some(Err(error))) => Some(error.to_string()),
            Err(failure) => Some(failure.to_string()),
        }
    }

    pub(crate) async fn get(&self, path: &[&str]) -> Result<Value, Failure> {
        self.call("GET", path, "", None).await
    }

    /// Sends a request, and retries it while a rebalance is in its way.
    pub(crate) async fn call(
        &self,
        method: &str,
        path: &[&str],
        query: &str,
        body: Option<&Value>,
    ) -> Result<Value, Failure> {
        for segment in path {
            check_name(segment)?;
        }

        let endpoint = self.endpoint()?;
        let mut client = RestClient::of_cluster(&endpoint.url, &endpoint.cluster_security)?;
        if let Some(token) = &endpoint.token {
            client = client.with_token(token);
        }

        for _ in 1..ATTEMPTS_MAX {
            match client.call(method, path, query, body).await {
                Err(error) if error.is_retriable() => tokio::time::sleep(ATTEMPT_PAUSE).await,
                answer => return Ok(answer?),
            }
        }
        Ok(client.call(method, path, query, body).await?)
    }

    /// Whether the worker runs on this machine.
    #[cfg(feature = "iceberg")]
    pub(crate) fn is_local(&self) -> Result<bool, Failure> {
        let url = crate::connection::service::without_login(&self.endpoint()?.url);
        let address = url
            .rsplit("://")
            .next()
            .and_then(|rest| rest.split('/').next());
        Ok(address.is_some_and(crate::connection::is_loopback))
    }

    fn endpoint(&self) -> Result<&Endpoint, Failure> {
        if let Some(endpoint) = self.found.get() {
            return Ok(endpoint);
        }

        let cluster = choice::chosen();
        let address = match Service::Worker.named(self.url.as_deref(), &cluster)? {
            Some(address) => address,
            None => Address::at(Service::Worker.own_default("--url", &cluster)?),
        };
        question::concerns("Connect worker", &address.shown());

        // The variable's token was issued for the variable's worker, and not for a profile's.
        let of_variable = if cluster.ignores_variables() {
            None
        } else {
            variable("KLAMM_CONNECT_TOKEN")
        };
        let token = self.token.clone().or(address.token()).or(of_variable);
        let cluster_security = address.cluster_security.clone();
        let url = match token {
            Some(_) => address.url,
            None => address.url_with_login(),
        };
        Ok(self.found.get_or_init(|| Endpoint {
            url,
            token,
            cluster_security,
        }))
    }
}

/// Refuses names that the REST API accepts for a new connector, but not in a path.
pub(super) fn check_name(name: &str) -> Result<(), Failure> {
    if ["", ".", ".."].contains(&name) || name.contains(['/', '%', '\\']) {
        return Err(Failure::usage(format!(
            "'{name}' cannot be used as a name in a URL: it must not consist only of dots, or contain /, \
             % or \\"
        )));
    }
    Ok(())
}

#[derive(Args, Debug)]
pub(super) struct NamedConnectors {
    /// Names of connectors
    #[arg(value_name = "CONNECTOR", required = true)]
    pub(super) names: Vec<String>,

    #[command(flatten)]
    pub(super) api: Api,
}

impl NamedConnectors {
    /// Sends a request to a path below each connector, and prints what is `done`.
    pub(super) async fn each(
        &self,
        method: &str,
        below: &[&str],
        query: &str,
        done: &str,
        output: &mut Output,
    ) -> Result<(), Failure> {
        for name in &self.names {
            self.api
                .call(
                    method,
                    &[&["connectors", name], below].concat(),
                    query,
                    None,
                )
                .await?;
            output.line(format!("{done} connector {name}"))?;
        }
        Ok(())
    }
}

/// Returns a value for a table's cell: text without quotes, and nothing for null.
pub(super) fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}
