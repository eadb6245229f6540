//! Removing expired delegation tokens from the metadata. Logins check the expiry themselves, so this only
//! keeps the metadata from growing.

use std::sync::Arc;
use std::time::Duration;

use super::Security;
use crate::controller::ControllerHandle;
use crate::environment::TaskThread;

impl Security {
    /// Returns the key that signs delegation tokens; `None` if they are disabled.
    pub(crate) fn token_secret(&self) -> Option<&str> {
        self.config
            .delegation_token_secret_key
            .as_deref()
            .filter(|secret| !secret.is_empty())
    }
}

/// Sweeps every `delegation.token.expiry.check.interval.ms`, whenever this node is the active controller.
pub(crate) fn start(security: &Arc<Security>, controller: ControllerHandle) {
    if security.node().roles().controller && security.token_secret().is_some() {
        let sweeping = security.clone();
        security
            .node()
            .environment()
            .spawn(TaskThread::Control, move || {
                sweep_until_stopped(sweeping, controller)
            });
    }
}

async fn sweep_until_stopped(security: Arc<Security>, controller: ControllerHandle) {
    let interval_ms = security.config.delegation_token_expiry_check_interval_ms;
    let interval = Duration::from_millis(interval_ms.max(1) as u64);
    let mut stopping = security.node().stopping();
    while tokio::time::timeout(interval, stopping.wait_for(|stopping| *stopping))
        .await
        .is_err()
    {
        let now_ms = security.node().environment().clock.now_ms();
        let sweep =
            || controller.decide(move |active, _| active.remove_expired_delegation_tokens(now_ms));
        while let Ok(count @ 1..) = sweep().await {
            tracing::info!("removed {count} expired delegation tokens");
        }
    }
}
