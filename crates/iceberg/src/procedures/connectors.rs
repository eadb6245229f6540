//! Creates, stops and deletes the connectors of tables, through Connect's REST API.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use klamm_client::Admin;
use klamm_connect_api::config::Settings;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::Error;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
pub(super) const STOP_WAIT: Duration = Duration::from_secs(120);

/// The body of a worker's answer, or null if it has none.
pub type Answer<'a> = LocalBoxFuture<'a, Result<Value, Box<dyn std::error::Error + Send + Sync>>>;

/// The REST API of a Connect worker. This crate does not depend on Connect's runtime, so the caller
/// supplies the client.
pub trait ConnectApi {
    /// Sends a request to the path of these segments, and retries it during a rebalance.
    fn request<'a>(
        &'a self,
        method: &'a str,
        path: &'a [&'a str],
        query: &'a str,
        body: Option<&'a Value>,
    ) -> Answer<'a>;
}

/// Creates the connector that the setting `name` names.
pub async fn create_connector(
    api: &dyn ConnectApi,
    admin: &Admin,
    settings: &Settings,
) -> Result<(), Error> {
    let name = &settings["name"];

    // The group of an earlier connector with this name remembers a table that may be gone, which would stop the
    // task. A table has its offsets itself. If the group stays, the task's error says what to do.
    let names = call(api, "GET", &["connectors"], None).await?;
    let exists = names
        .as_array()
        .is_some_and(|all| all.contains(&json!(name)));
    if !exists {
        let _ = admin.delete_groups([format!("connect-{name}")]).await;
    }

    let body = json!({ "name": name, "config": settings });
    call(api, "POST", &["connectors"], Some(&body)).await?;
    Ok(())
}

/// Deletes a connector. Its table stays.
pub async fn delete_connector(api: &dyn ConnectApi, connector: &str) -> Result<(), Error> {
    call(api, "DELETE", &["connectors", connector], None).await?;
    Ok(())
}

/// Returns once the connector has no tasks.
pub(super) async fn stop(api: &dyn ConnectApi, connector: &str) -> Result<(), Error> {
    call(api, "PUT", &["connectors", connector, "stop"], None).await?;

    let deadline = Instant::now() + STOP_WAIT;
    loop {
        let status = call(api, "GET", &["connectors", connector, "status"], None).await?;
        if status["connector"]["state"] == "STOPPED" && status["tasks"][0].is_null() {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(Error::NotStopped(connector.to_owned()));
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn resume(api: &dyn ConnectApi, connector: &str) -> Result<(), Error> {
    call(api, "PUT", &["connectors", connector, "resume"], None).await?;
    Ok(())
}

pub(super) async fn configure(
    api: &dyn ConnectApi,
    connector: &str,
    settings: &Settings,
) -> Result<(), Error> {
    let body = json!(settings);
    call(
        api,
        "PUT",
        &["connectors", connector, "config"],
        Some(&body),
    )
    .await?;
    Ok(())
}

async fn call(
    api: &dyn ConnectApi,
    method: &str,
    path: &[&str],
    body: Option<&Value>,
) -> Result<Value, Error> {
    api.request(method, path, "", body)
        .await
        .map_err(Error::Worker)
}
