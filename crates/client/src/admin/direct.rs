//! Requests of `klamm-protocol` to a broker of the caller's choice, without retries.

use std::sync::Arc;

use klamm_net::Network;
use klamm_protocol::Request;

use super::Admin;
use crate::cluster::Cluster;
use crate::config::AdminConfig;
use crate::connection::traffic::ClientKind;
use crate::connection::{Buffers, Connection, InFlightRequest, Response};
use crate::erased::erased;
use crate::error::RequestError;

/// A connection to one broker. Clones share it.
#[derive(Debug, Clone)]
pub struct BrokerConnection(pub(crate) Connection);

/// A request that is in flight.
#[derive(Debug)]
pub struct SentRequest(InFlightRequest);

/// A response that is not decoded yet.
#[derive(Debug)]
pub struct ResponseFrame(Response);

impl Admin {
    /// Returns a client that connects through `network`, as a simulation needs it.
    pub fn with_network(config: AdminConfig, network: Arc<dyn Network>) -> Self {
        Self::over(Cluster::with_network(
            config.client,
            network,
            ClientKind::Admin,
        ))
    }
}

erased!(
    /// Connections for requests of the caller's own.
    impl Admin {
        /// Returns this client's connection to a broker, or to any broker.
        pub async fn connection(
            &self,
            broker: Option<i32>,
        ) -> Result<BrokerConnection, RequestError> {
            Ok(BrokerConnection(match broker {
                Some(id) => self.cluster.broker(id).await?,
                None => self.cluster.any_broker().await?,
            }))
        }

        /// Opens a connection for the caller alone, for requests that would hold up others.
        pub async fn dedicated_connection(
            &self,
            broker: i32,
        ) -> Result<BrokerConnection, RequestError> {
            Ok(BrokerConnection(self.cluster.dedicated(broker).await?))
        }
    }
);

impl BrokerConnection {
    /// Sends a request in the newest version that both sides speak, and waits for its response.
    pub async fn call<R: Request>(
        &self,
        request: &R,
    ) -> Result<R::Response<'static>, RequestError> {
        self.0.call(request).await
    }

    /// Sends a request in a version up to `version_max`, behind all that were sent before.
    pub async fn send<R: Request>(
        &self,
        request: &R,
        version_max: i16,
    ) -> Result<SentRequest, RequestError> {
        let version = self.0.version_of(R::KEY)?.min(version_max);
        self.0
            .enqueue(request, version, self.0.timeout())
            .await
            .map(SentRequest)
    }

    /// Sends a request like [`send`](Self::send), with the caller's memory. `external` holds the batches that
    /// the request names as `Records::External`, in their order. A large response is read into `response`.
    #[doc(hidden)]
    pub async fn send_with<R: Request>(
        &self,
        request: &R,
        external: Vec<Arc<Vec<u8>>>,
        response: Vec<u8>,
    ) -> Result<SentRequest, RequestError> {
        let version = self.0.version_of(R::KEY)?;
        let buffers = Buffers {
            capacity: 0,
            external,
            response,
        };
        self.0
            .enqueue_with(request, version, Some(self.0.timeout()), buffers)
            .await
            .map(SentRequest)
    }

    /// Returns whether the connection has ended.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

impl SentRequest {
    /// Waits for the response, up to `request.timeout.ms`.
    pub async fn response(self) -> Result<ResponseFrame, RequestError> {
        self.0.response().await.map(ResponseFrame)
    }
}

impl ResponseFrame {
    /// Reads the response to an `R`. Records are borrowed from the frame.
    pub fn decode<R: Request>(&self) -> Result<R::Response<'_>, RequestError> {
        self.0.decode::<R>()
    }

    /// Returns the bytes that decoded records are borrowed from.
    #[doc(hidden)]
    pub fn bytes(&self) -> &[u8] {
        self.0.bytes()
    }

    /// Returns the frame's memory, for [`BrokerConnection::send_with`].
    #[doc(hidden)]
    pub fn into_bytes(self) -> Vec<u8> {
        self.0.into_bytes()
    }
}
