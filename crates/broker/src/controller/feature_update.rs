//! UpdateFeatures: the one request that both the controller and the quorum decide. `kraft.version` is the
//! quorum's, all else the controller's.

use klamm_controller::{Decision, FeatureUpdate, KRaftVersion};
use klamm_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use tokio::sync::oneshot;

use super::driver::{Driver, DriverError};

impl Driver {
    /// Answers once everything is committed. Without an active controller the request is dropped,
    /// which its caller sees as NOT_CONTROLLER.
    pub(super) async fn update_features(
        &mut self,
        request: &UpdateFeaturesRequest<'_>,
        respond: oneshot::Sender<UpdateFeaturesResponse<'static>>,
    ) -> Result<(), DriverError> {
        let Some(controller) = self.controller.ready() else {
            return Ok(());
        };

        // The controller validates the whole request, and asks the quorum about `kraft.version` through `check`.
        let quorum = &self.parts.quorum;
        let check = |level| {
            quorum
                .check_kraft_version(level)
                .map_err(|error| error.to_string())
        };
        let kraft_version = KRaftVersion {
            level: quorum.kraft_version(),
            check: &check,
        };
        let Decision { records, response } = controller.update_features(request, &kraft_version);
        let FeatureUpdate {
            response,
            kraft_version: new_level,
        } = response;

        if let Some(level) = new_level {
            // The level has just passed `check`. Should the quorum refuse it all the same, the request is dropped.
            let Ok(outputs) = self.parts.quorum.raise_kraft_version(level) else {
                return Ok(());
            };
            tracing::info!("upgraded kraft.version to {level}");
            // This appends the quorum's control records. The answer below waits for their commit too.
            self.carry_out(outputs).await?;
        }

        // The caller may be gone.
        let answer = Box::new(move || drop(respond.send(response)));
        self.append(records, answer)
    }
}
