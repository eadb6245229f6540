//! Gives the source task of a database copy a verifier, which can see the copy's other connectors.
//!
//! Every worker replays the config and status topics, so this works wherever the sinks run, and needs no REST request.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use klamm_client::ConsumerConfig;
use serde_json::{Map, Value, json};

use crate::Error;
use crate::config::{Config, Secrets, Settings};
use crate::herder::Herder;
use crate::rest::{offsets_json, status_json};
use crate::rights::Sight;
use crate::unstable::{CopyConnectors, CopyVerifier, TableVerdict, VerificationRequest};

/// Returns `None` if the worker's plug-ins include no verifier.
pub(super) fn verifier(herder: &Arc<Herder>) -> Option<CopyVerifier> {
    let verify = herder.plugins.copy_verifier()?;
    let herder = Arc::clone(herder);
    Some(CopyVerifier::new(move |request: VerificationRequest| {
        let connectors = Arc::new(LocalConnectors {
            herder: Arc::clone(&herder),
            copy: request.copy.clone(),
        });
        Box::pin(async move {
            let outcome = verify(Arc::clone(&connectors) as _, request).await;

            // The reasons appear in the source's status, and may quote the settings of a sink.
            let mut verdicts =
                outcome.map_err(|error| Error::new(connectors.redact(&error.to_string())))?;
            for verdict in &mut verdicts {
                if let TableVerdict::Inconclusive(reason) = verdict {
                    *reason = connectors.redact(reason);
                }
            }
            Ok(verdicts)
        })
    }))
}

struct LocalConnectors {
    herder: Arc<Herder>,
    copy: String,
}

impl LocalConnectors {
    /// Returns the names and the stored settings of the copy's connectors.
    fn stored(&self) -> Vec<(String, Settings)> {
        let configs = self.herder.configs.state();
        let own = configs.connectors.iter().filter(|(_, connector)| {
            connector.settings.get(klamm_columns::copy::NAME) == Some(&self.copy)
        });
        own.map(|(name, connector)| (name.clone(), connector.settings.clone()))
            .collect()
    }

    fn config(&self, connector: &str) -> Result<Config, Error> {
        let stored = self.herder.connector(connector)?.settings;
        Ok(self.herder.configure(&stored)?.1)
    }

    /// Removes passwords, and every value that a config provider has filled in.
    fn redact(&self, message: &str) -> String {
        let mut message = message.to_owned();
        for (_, stored) in self.stored() {
            let resolved = self.herder.settings.resolve(&stored);
            let is_provided = |name: &str| stored.get(name) != resolved.get(name);
            message = Secrets::of(&resolved, is_provided).redact(&message);
        }
        message
    }
}

impl CopyConnectors for LocalConnectors {
    fn describe(&self) -> BoxFuture<'_, Result<Value, Error>> {
        Box::pin(async {
            let mut described = Map::new();
            for (name, stored) in self.stored() {
                let (_, config) = self.herder.configure(&stored)?;
                let status = status_json(&self.herder, &name, None, Sight::ALL)?;
                let info = json!({ "config": config.settings() });
                described.insert(name, json!({ "info": info, "status": status }));
            }
            Ok(described.into())
        })
    }

    fn offsets<'a>(&'a self, sink: &'a str) -> BoxFuture<'a, Result<Value, Error>> {
        Box::pin(async move {
            let stored = self.herder.connector(sink)?.settings;
            let (plugin, config) = self.herder.configure(&stored)?;
            offsets_json(&self.herder, sink, plugin.kind(), config).await
        })
    }

    fn consumer_config(&self, connector: &str) -> Result<ConsumerConfig, Error> {
        let config = self.config(connector)?;
        let clients = self.herder.clients(Some(&config));
        clients.consumer_config(&format!("connector-verifier-{connector}"))
    }
}
