//! Looking connectors up, and storing their settings.

use tokio::time::timeout;

use super::{Herder, Refusal};
use crate::config::{Config, Settings};
use crate::job::Job;
use crate::store::config_state::{ConnectorState, TargetState, connector_record, target_record};
use crate::store::statuses::JobState;
use crate::validation::{self, BAD_REQUEST, Findings, SubmittedSettings, definitions};
use crate::{Error, Plugin};

impl Herder {
    pub(crate) fn connector(&self, name: &str) -> Result<ConnectorState, Refusal> {
        let found = self.configs.state().connectors.get(name).cloned();
        found.ok_or_else(|| Refusal::new(404, format!("Connector {name} not found")))
    }

    /// Returns the plug-in that stored settings name, and those settings resolved and with Connect's
    /// defaults.
    pub(crate) fn configure(&self, stored: &Settings) -> Result<(&Plugin, Config), Error> {
        let settings = self.settings.resolve(stored);
        if let Some(opened) = self.settings.opened_by_variable(stored, &settings) {
            return Err(Error::config(opened.message()));
        }

        let class = settings
            .get("connector.class")
            .map_or("", |class| class.trim());
        let plugin = validation::find_connector(&self.plugins, class)?;
        Ok((
            plugin,
            Config::new(definitions::for_connector(plugin), settings)?,
        ))
    }

    /// Returns the settings to store, or a refusal with all their errors, which `filter` may reword.
    pub(crate) async fn accept(
        &self,
        submitted: &SubmittedSettings,
        filter: impl FnOnce(&mut Findings),
    ) -> Result<Settings, Refusal> {
        let refusal = |error: Error| {
            Refusal::new(
                if error.class() == BAD_REQUEST {
                    400
                } else {
                    500
                },
                error.message(),
            )
        };

        // An error here means that the settings cannot be examined at all. Rights are the caller's to check.
        let missing_rights = &[];
        let mut findings =
            validation::validate(&self.settings, &self.plugins, submitted, missing_rights)
                .await
                .map_err(refusal)?;
        filter(&mut findings);
        let errors = findings.errors();
        if errors.is_empty() {
            return Ok(validation::without_nulls(submitted));
        }

        let message = format!(
            "Connector configuration is invalid and contains the following {} error(s):\n{}\nYou can also find the above list of \
         errors at the endpoint `/connector-plugins/{{connectorType}}/config/validate`",
            errors.len(),
            errors.join("\n")
        );
        Err(Refusal::new(400, message))
    }

    /// Validates and stores a connector's settings. Returns the connector as it was before.
    pub(crate) async fn put_connector(
        &self,
        name: &str,
        submitted: &SubmittedSettings,
        initial: Option<TargetState>,
        may_replace: bool,
    ) -> Result<Option<ConnectorState>, Refusal> {
        self.check_leader()?;
        let settings = self.accept(submitted, |_| ()).await?;

        let mut lead = self.lead().await?;
        let before = self.connector(name).ok();
        if before.is_some() && !may_replace {
            return Err(Refusal::new(
                409,
                format!("Connector {name} already exists"),
            ));
        }

        // The target state comes first, so that a stopped connector never runs.
        let mut records = Vec::from_iter(initial.map(|target| target_record(name, target)));
        records.push(connector_record(name, &settings));
        lead.write(&records).await?;
        Ok(before)
    }

    /// Waits a while for a started connector to have tasks for its settings, or to fail.
    pub(crate) async fn wait_for_tasks(&self, name: &str) {
        let mut configs = self.configs.subscribe();
        let mut statuses = self.statuses.subscribe();
        let job = Job::connector(name);
        let committed = configs.wait_for(|state| {
            state.target(name) != TargetState::Started
                || state
                    .find(&job)
                    .is_none_or(|connector| connector.applied == connector.settings)
        });

        tokio::select! {
            _ = timeout(self.settings.shutdown_timeout, committed) => {}
            _ = statuses.wait_for(|state| state.jobs.get(&job).is_some_and(|status| status.state == JobState::Failed)) => {}
        }
    }
}
