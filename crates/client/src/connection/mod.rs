//! A connection to one broker: negotiated versions, pipelined requests, each with its time limit.
//!
//! Invariants:
//! - Requests leave in the order in which [`Connection::enqueue`] took them.
//! - After a timeout the connection is closed: its answers could no longer be told apart from late ones.
//! - Every request gets an answer or an error; none waits for ever.

mod frames;
pub(crate) mod own_broker;
mod request_frame;
mod security;
mod silence;
mod task;
mod throttle;
pub(crate) mod traffic;
mod trouble;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

pub(crate) use klamm_net::peer::decode;
use klamm_net::peer::{self, Link, PeerError, Unreadable};
pub(crate) use klamm_net::peer::{Features, Versions};
use klamm_net::{FrameError, Network};
use klamm_protocol::{ApiKey, IntoStatic, Request, Writer, frame};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

pub(crate) use self::request_frame::Buffers;
use self::request_frame::RequestFrame;
pub(crate) use self::security::SecurityCache;
pub(crate) use self::silence::Membership;
use self::silence::{SILENCE_MAX, until_fenced};
use self::task::QueuedRequest;
use self::throttle::Throttle;
use self::traffic::{ClientKind, Meter};
pub(crate) use self::trouble::Troubles;
use crate::config::ClientConfig;
use crate::error::{BrokerName, ConnectError, RequestError};

/// Requests that may wait for the task to take them.
pub(crate) const QUEUE_MAX: usize = 64;

/// A handle; clones share the connection, which ends with the last of them.
#[derive(Debug, Clone)]
pub(crate) struct Connection {
    inner: Arc<ConnectionShared>,
}

/// The parts that all handles of a connection share.
#[derive(Debug)]
struct ConnectionShared {
    broker: BrokerName,
    versions: Versions,
    client_id: String,
    timeout: Duration,
    requests: mpsc::Sender<QueuedRequest>,
    /// Until when the broker has muted the connection for exceeding a quota (KIP-219).
    throttle: Throttle,
    /// The client's failing addresses. A failure that lasts is logged, and an answer ends it.
    troubles: Arc<Troubles>,
    membership: Weak<dyn Membership>,
    is_given_up: AtomicBool,
    task: Arc<TaskGuard>,
}

/// Ends the connection's task with the last handle, since no caller is left to take an answer.
#[derive(Debug)]
struct TaskGuard(tokio::task::AbortHandle);

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A request that has been queued, and what its response is read with.
#[derive(Debug)]
pub(crate) struct InFlightRequest {
    connection: Connection,
    api: ApiKey,
    version: i16,
    timeout: Duration,
    deadline: Instant,
    answer: oneshot::Receiver<Vec<u8>>,
}

/// A response's bytes, not decoded yet.
#[derive(Debug, Clone)]
pub(crate) struct Response {
    bytes: Vec<u8>,
    version: i16,
    broker: BrokerName,
}

impl Connection {
    /// Dials the broker, agrees with it on versions, and logs in.
    pub(crate) async fn open(
        network: &dyn Network,
        broker: BrokerName,
        config: &ClientConfig,
        security: &SecurityCache,
        troubles: &Arc<Troubles>,
        membership: Weak<dyn Membership>,
        kind: ClientKind,
    ) -> Result<Self, ConnectError> {
        let began = Instant::now();
        let failed = |error: ConnectError| {
            troubles.failed(&broker, began, error.clone().into());
            error
        };

        let timeout = Duration::from_millis(config.connection_setup_timeout_ms);
        // Unusable TLS or SASL settings count as a failed login, which is not retriable.
        let security = security.get(&config.security).await;
        let security = security.map_err(|error| {
            failed(ConnectError::Authentication {
                broker: broker.clone(),
                reason: error.to_string(),
                sasl_message: None,
            })
        })?;

        // Inside a broker's process, the wrapper reaches that broker even if its advertised address does not.
        let network = own_broker::WithOwnBroker(network);
        let dial = Link::dial(
            &network,
            &broker.host,
            broker.port,
            &config.client_id,
            &security,
            timeout,
        );
        // The kernel accepts connections for a frozen process, and the handshake then hangs.
        let fenced = async {
            tokio::time::sleep(SILENCE_MAX).await;
            until_fenced(&membership, &broker).await;
        };
        let dialled = tokio::select! {
            biased;
            dialled = dial => dialled.map_err(|error| not_opened(&broker, error)),
            () = fenced => Err(ConnectError::TimedOut {
                broker: broker.clone(),
                after_ms: began.elapsed().as_millis() as u64,
            }),
        };
        let link = dialled.map_err(failed)?;

        let versions = link.versions().clone();
        let (requests, receiver) = mpsc::channel(QUEUE_MAX);
        let idle_max = Duration::from_millis(config.connections_max_idle_ms);
        let task = tokio::spawn(task::run(
            link,
            Meter::new(kind),
            receiver,
            idle_max,
            timeout,
        ))
        .abort_handle();
        let task = Arc::new(TaskGuard(task));
        let inner = ConnectionShared {
            broker,
            versions,
            client_id: config.client_id.clone(),
            timeout: Duration::from_millis(config.request_timeout_ms),
            requests,
            throttle: Throttle::default(),
            troubles: Arc::clone(troubles),
            membership,
            is_given_up: AtomicBool::new(false),
            task,
        };
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// Returns the broker at the other end.
    pub(crate) fn broker(&self) -> &BrokerName {
        &self.inner.broker
    }

    /// Asks again for the features that the broker supports and the cluster has.
    pub(crate) async fn features(&self) -> Result<Features, RequestError> {
        let response = self.call(&peer::api_versions_request()).await?;
        Ok(Versions::from_response(&response).features().clone())
    }

    /// Returns whether the connection has ended or was given up.
    pub(crate) fn is_closed(&self) -> bool {
        self.inner.is_given_up.load(Ordering::Relaxed) || self.inner.requests.is_closed()
    }

    /// Returns the newest version of a request that both sides speak.
    pub(crate) fn version_of(&self, api: ApiKey) -> Result<i16, RequestError> {
        let broker = || self.broker().clone();
        self.inner
            .versions
            .newest(api)
            .ok_or_else(|| RequestError::Unsupported {
                broker: broker(),
                api,
            })
    }

    /// Sends a request and waits for its response, detached from the bytes it came in.
    pub(crate) async fn call<R: Request>(
        &self,
        request: &R,
    ) -> Result<R::Response<'static>, RequestError> {
        let version = self.version_of(R::KEY)?;
        self.call_version(request, version).await
    }

    /// Sends a request in a given version, and waits for its response.
    pub(crate) async fn call_version<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<R::Response<'static>, RequestError> {
        let response = self
            .enqueue(request, version, self.inner.timeout)
            .await?
            .response()
            .await?;
        Ok(response.decode::<R>()?.into_static())
    }

    /// Queues a request. When this returns, it is in line behind all that were queued before.
    pub(crate) async fn enqueue<R: Request>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<InFlightRequest, RequestError> {
        self.enqueue_with(request, version, Some(timeout), Buffers::default())
            .await
    }

    /// `request.timeout.ms`.
    pub(crate) fn timeout(&self) -> Duration {
        self.inner.timeout
    }

    /// Queues a request with the caller's buffers. Without `response_within` the broker does not answer, and
    /// the request is done when it is written.
    pub(crate) async fn enqueue_with<R: Request>(
        &self,
        request: &R,
        version: i16,
        response_within: Option<Duration>,
        buffers: Buffers,
    ) -> Result<InFlightRequest, RequestError> {
        let mut writer = Writer::appending_to(Vec::with_capacity(buffers.capacity));
        frame::encode_request(
            &mut writer,
            request,
            version,
            0,
            Some(&self.inner.client_id),
        )
        .map_err(|source| RequestError::Encode {
            broker: self.broker().clone(),
            api: R::KEY,
            source,
        })?;
        self.enqueue_frame(R::KEY, version, writer, response_within, buffers)
            .await
    }

    /// Hands an encoded request to the connection's task.
    async fn enqueue_frame(
        &self,
        api: ApiKey,
        version: i16,
        writer: Writer,
        response_within: Option<Duration>,
        buffers: Buffers,
    ) -> Result<InFlightRequest, RequestError> {
        let (reply, answer) = oneshot::channel();
        let timeout = response_within.unwrap_or(self.inner.timeout);
        let deadline = Instant::now() + timeout;
        let outgoing = QueuedRequest {
            // The external buffers are large batches, which are written into the frame's gaps without a copy.
            frame: RequestFrame::new(writer, buffers.external),
            response_buffer: buffers.response,
            reply,
            expects_response: response_within.is_some(),
        };

        let sent = self.inner.requests.send(outgoing).await;
        sent.map_err(|_| RequestError::Disconnected {
            broker: self.broker().clone(),
            api,
        })?;
        Ok(InFlightRequest {
            connection: self.clone(),
            api,
            version,
            timeout,
            deadline,
            answer,
        })
    }

    /// Waits for an answer that is late, and closes the connection if its broker is fenced meanwhile.
    async fn wait_while_unfenced(
        &self,
        answer: &mut oneshot::Receiver<Vec<u8>>,
    ) -> Result<Vec<u8>, oneshot::error::RecvError> {
        tokio::select! {
            biased;
            answered = &mut *answer => return answered,
            () = until_fenced(&self.inner.membership, self.broker()) => self.close(),
        }
        answer.await
    }

    /// Closes the connection. All that wait for an answer get an error.
    pub(crate) fn close(&self) {
        if !self.inner.is_given_up.swap(true, Ordering::Relaxed) {
            self.inner.task.0.abort();
        }
    }
}

impl InFlightRequest {
    /// Waits for the response.
    pub(crate) async fn response(self) -> Result<Response, RequestError> {
        let Self {
            connection,
            api,
            version,
            timeout,
            mut deadline,
            mut answer,
        } = self;
        let broker = connection.broker().clone();
        let ConnectionShared {
            throttle, troubles, ..
        } = &*connection.inner;

        let silent_at = deadline - timeout + SILENCE_MAX;
        let mut answered = tokio::time::timeout_at(deadline.min(silent_at), &mut answer).await;
        if answered.is_err() {
            let waiting = connection.wait_while_unfenced(&mut answer);
            answered = tokio::time::timeout_at(deadline, waiting).await;
        }
        // The time limit starts again at the end of a throttle, since the broker reads no request before that.
        while answered.is_err()
            && let Some(later) = throttle.postpone(deadline, timeout)
        {
            deadline = later;
            answered = tokio::time::timeout_at(deadline, &mut answer).await;
        }

        let (error, began) = match answered {
            Ok(Ok(bytes)) => {
                throttle.note(api, version, &bytes, Instant::now());
                troubles.answered(&broker);
                return Ok(Response {
                    bytes,
                    version,
                    broker,
                });
            }
            // The connection's task has ended, and has dropped the sender of the answer.
            Ok(Err(_)) => {
                connection.inner.is_given_up.store(true, Ordering::Relaxed);
                // The failure dates from now, since a long poll was healthy while it waited.
                (RequestError::Disconnected { broker, api }, Instant::now())
            }
            Err(_) => {
                connection.close();
                let after_ms = timeout.as_millis() as u64;
                (
                    RequestError::TimedOut {
                        broker,
                        api,
                        after_ms,
                    },
                    deadline - timeout,
                )
            }
        };
        troubles.failed(connection.broker(), began, error.clone());
        Err(error)
    }
}

impl Response {
    /// Returns the version of the request.
    pub(crate) fn version(&self) -> i16 {
        self.version
    }

    /// Returns the broker that has answered.
    pub(crate) fn broker(&self) -> &BrokerName {
        &self.broker
    }

    /// Returns the bytes, header included.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the buffer of those bytes.
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Reads the response to an `R`.
    pub(crate) fn decode<R: Request>(&self) -> Result<R::Response<'_>, RequestError> {
        decode::<R>(&self.bytes, self.version).map_err(|source| RequestError::Decode {
            broker: self.broker.clone(),
            api: R::KEY,
            source,
        })
    }
}

/// Converts an error of the dialler into the client's.
fn not_opened(broker: &BrokerName, error: PeerError) -> ConnectError {
    let broker = broker.clone();
    match error {
        PeerError::Refused { source, .. } | PeerError::Unreachable { source, .. } => {
            ConnectError::Dial {
                broker,
                source: Arc::new(source),
            }
        }
        PeerError::Authentication {
            reason,
            sasl_message,
            ..
        } => ConnectError::Authentication { broker, reason, sasl_message },
        // A token or ticket cannot be fetched at the moment. Unlike a refused login, that is retriable.
        PeerError::NoCredentials { reason, .. } => ConnectError::Dial {
            broker,
            source: Arc::new(std::io::Error::other(reason)),
        },
        PeerError::Disconnected { .. } => ConnectError::Closed { broker },
        PeerError::TimedOut { after_ms, .. } => ConnectError::TimedOut { broker, after_ms },
        // The broker has answered the handshake with an error code.
        PeerError::Unreadable {
            reason: Unreadable::Refusal(code),
            ..
        } => ConnectError::Negotiation {
            broker,
            reason: code.to_string(),
        },
        // The first four letters of such a response read as the size of a frame.
        PeerError::Unreadable {
            reason: Unreadable::Frame(FrameError::TooLarge { size, .. }),
            ..
        } if size == u32::from_be_bytes(*b"HTTP") as usize => ConnectError::Negotiation {
            broker,
            reason: "it answers in HTTP, like a console, a registry or a Connect worker; a broker's port is usually 9092"
                .to_owned(),
        },
        PeerError::Unreadable { reason, .. } => ConnectError::Negotiation {
            broker,
            reason: reason.to_string(),
        },
        error => ConnectError::Negotiation {
            broker,
            reason: error.to_string(),
        },
    }
}
