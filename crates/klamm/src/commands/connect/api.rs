//! How commands reach a worker's REST API.

use std::time::Duration;

use clap::Args;
use klamm_connect::RestClient;
use serde_json::Value;

use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

const ATTEMPTS_MAX: usize = 30;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(500);

#[derive(Args, Debug)]
pub(crate) struct Api {
    /// Any worker of the cluster, with user:password@ if it asks for them
    #[arg(
        long,
        env = "KLAMM_CONNECT_URL",
        hide_env_values = true,
        default_value = "http://127.0.0.1:8083"
    )]
    url: String,

    /// An OAuth token, for a worker that checks rights
    #[arg(long, env = "KLAMM_CONNECT_TOKEN", hide_env_values = true)]
    token: Option<String>,
}

impl Api {
    pub(crate) fn at(url: String, token: Option<String>) -> Self {
        Self { url, token }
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

        let mut client = RestClient::new(&self.url)?;
        if let Some(token) = &self.token {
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
}

/// Refuses names that the REST API accepts for a new connector, but not in a path.
pub(super) fn check_name(name: &str) -> Result<(), Failure> {
    if ["", ".", ".."].contains(&name) || name.contains(['/', '%', '\\']) {
        return Err(Failure::usage(format!(
            "'{name}' cannot be a name in a URL: it needs more than dots, and no /, % or \\"
        )));
    }
    Ok(())
}

#[derive(Args, Debug)]
pub(super) struct Named {
    /// Names of connectors
    #[arg(value_name = "CONNECTOR", required = true)]
    pub(super) names: Vec<String>,

    #[command(flatten)]
    api: Api,
}

impl Named {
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
