//! Requests for the controller: where they are sent, and how they follow a new controller.

use std::sync::Arc;

use klamm_protocol::messages::DescribeClusterRequest;
use klamm_protocol::{ApiKey, ErrorCode, Request};
use parking_lot::Mutex;

use super::any::ALONE;
use super::{Cluster, Metadata, Topics};
use crate::clock::now_ms;
use crate::connection::Connection;
use crate::error::{ConnectError, RequestError};

/// The endpoint type of controllers in DescribeCluster (KIP-919).
pub(crate) const CONTROLLER_ENDPOINTS: i8 = 2;

impl Cluster {
    /// Sends a request to the node that metadata names as controller. In a KRaft cluster that is
    /// the active controller if this client asks controllers, and otherwise a broker that forwards
    /// it. `code` extracts the error code of the response as a whole.
    pub(crate) async fn call_controller<R: Request>(
        &self,
        request: &R,
        code: impl Fn(&R::Response<'static>) -> ErrorCode,
    ) -> Result<R::Response<'static>, RequestError> {
        // After a failure the metadata is refreshed first, since the controller may have changed.
        let is_in_doubt = Mutex::new(false);
        self.retrying(self.api_deadline(), RequestError::is_retriable, || async {
            if std::mem::take(&mut *is_in_doubt.lock()) {
                self.refresh(Topics::None, /* allow_auto_topic_creation */ false)
                    .await?;
            }
            let result = self.ask_controller(request, &code).await;
            *is_in_doubt.lock() = result.is_err();
            result
        })
        .await
    }

    /// Sends a request to any broker, or to the active controller if this client asks controllers.
    pub(crate) async fn call_broker_or_controller<R: Request>(
        &self,
        request: &R,
        code: impl Fn(&R::Response<'static>) -> ErrorCode,
    ) -> Result<R::Response<'static>, RequestError> {
        if self.config().asks_controllers() {
            self.call_controller(request, code).await
        } else {
            self.call_any(request).await
        }
    }

    async fn ask_controller<R: Request>(
        &self,
        request: &R,
        code: impl Fn(&R::Response<'static>) -> ErrorCode,
    ) -> Result<R::Response<'static>, RequestError> {
        let connection = self.controller().await?;
        let response = connection.call(request).await?;
        let broker = || connection.broker().clone();
        match code(&response) {
            code @ (ErrorCode::NOT_CONTROLLER | ErrorCode::NOT_LEADER_OR_FOLLOWER) => {
                Err(RequestError::Refused {
                    broker: broker(),
                    api: R::KEY,
                    code,
                })
            }
            _ => Ok(response),
        }
    }

    async fn controller(&self) -> Result<Connection, RequestError> {
        if self.metadata().generation == 0 {
            self.refresh(Topics::None, /* allow_auto_topic_creation */ false)
                .await?;
        }

        let metadata = self.metadata();
        match metadata
            .controller
            .filter(|id| metadata.brokers.contains_key(id))
        {
            Some(id) if self.config().asks_controllers() => Ok(self.broker(id).await?),
            // Any broker forwards the request, so one that hangs need not be waited for.
            Some(id) => match tokio::time::timeout(ALONE, self.broker(id)).await {
                Ok(connected) => Ok(connected?),
                Err(_) => Ok(self.any_broker().await?),
            },
            None if self.config().asks_controllers() => Err(ConnectError::NoController.into()),
            None => Ok(self.any_broker().await?),
        }
    }

    pub(super) async fn fetch_controllers(
        &self,
        connection: &Connection,
    ) -> Result<Arc<Metadata>, RequestError> {
        let request = DescribeClusterRequest {
            endpoint_type: CONTROLLER_ENDPOINTS,
            ..DescribeClusterRequest::default()
        };
        let response = connection.call(&request).await?;
        if response.error_code.is_error() {
            let broker = connection.broker().clone();
            let code = response.error_code;
            return Err(RequestError::Refused {
                broker,
                api: ApiKey::DescribeCluster,
                code,
            });
        }

        Ok(self.change_metadata(|known| known.of_controllers(&response, now_ms())))
    }
}
