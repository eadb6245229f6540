//! The two HTTP ports of Strimzi's agent, which tell the node's state.
//!
//! | Port | Path | Asked by |
//! |---|---|---|
//! | 8080, on loopback | `/v1/ready` | the probes' scripts |
//! | 8443, for certificates of the cluster's authority | `/v1/broker-state` | the operator, before it restarts a pod that is not ready |
//!
//! The operator restarts a pod that stays unready, unless it recovers its logs. So a node stays ready once it has
//! started, whatever happens to the cluster, and a controller is ready before there is a quorum.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use klamm_broker::StartProgress;
use klamm_config::SecurityConfig;
use klamm_config::load::LoadedConfig;
use klamm_http::server::{Handler, serve};
use klamm_net::SecuritySettings;
use klamm_net::tls::TlsAcceptor;
use serde_json::json;

use crate::error::{Context, Error};

const PROBES_PORT: u16 = 8080;
const OPERATOR_PORT: u16 = 8443;

/// Kafka's states of a broker, as far as Klamm has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BrokerState {
    Starting,
    Recovery { logs_left: usize },
    Running,
    ShuttingDown,
}

/// The known state of the node. Its ports are served until the process ends.
#[derive(Default)]
pub(super) struct Agent {
    progress: Arc<StartProgress>,
    is_only_controller: AtomicBool,
    is_running: AtomicBool,
    is_stopping: AtomicBool,
}

impl Agent {
    /// Opens the port of the probes.
    pub(super) fn answer_probes() -> Result<Arc<Self>, Error> {
        let agent = Arc::new(Self::default());
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, PROBES_PORT));
        let socket =
            socket.context(|| format!("cannot open port {PROBES_PORT} for Strimzi's probes"))?;
        agent.spawn(socket, None, "/v1/ready", Self::readiness)?;
        Ok(agent)
    }

    /// Opens the port of the operator, with the certificates of the controller listener. Every node has those.
    pub(super) fn answer_operator(self: &Arc<Self>, loaded: &LoadedConfig) -> Result<(), Error> {
        let failed = || format!("cannot open port {OPERATOR_PORT} for Strimzi's operator");
        self.is_only_controller
            .store(!loaded.node.roles.broker, Ordering::SeqCst);

        let listener = loaded
            .node
            .controller_listener_names
            .first()
            .map_or("", String::as_str);
        let mut settings: SecuritySettings = SecurityConfig::texts(&loaded.layers, listener, None)
            .iter()
            .collect();
        settings.set("ssl.client.auth", "required");
        let tls = TlsAcceptor::new(&settings).context(failed)?;

        // The first address also takes IPv4, and the second is for pods without IPv6.
        let anywhere: [SocketAddr; 2] = [
            (Ipv6Addr::UNSPECIFIED, OPERATOR_PORT).into(),
            (Ipv4Addr::UNSPECIFIED, OPERATOR_PORT).into(),
        ];
        let socket = TcpListener::bind(&anywhere[..]).context(failed)?;
        self.spawn(socket, Some(tls), "/v1/broker-state", |agent| {
            (
                [(CONTENT_TYPE, "application/json")],
                agent.state().to_json().to_string(),
            )
                .into_response()
        })
    }

    pub(super) fn progress(&self) -> Arc<StartProgress> {
        self.progress.clone()
    }

    pub(super) fn note_running(&self) {
        self.is_running.store(true, Ordering::SeqCst);
    }

    pub(super) fn note_stopping(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
    }

    fn state(&self) -> BrokerState {
        if self.is_stopping.load(Ordering::SeqCst) {
            BrokerState::ShuttingDown
        } else if self.is_running.load(Ordering::SeqCst) {
            BrokerState::Running
        } else {
            self.progress
                .logs_left()
                .map_or(BrokerState::Starting, |logs_left| BrokerState::Recovery {
                    logs_left,
                })
        }
    }

    fn readiness(&self) -> Response {
        let is_voting =
            self.is_only_controller.load(Ordering::SeqCst) && self.progress.accepts_controllers();
        let problem = match self.state() {
            BrokerState::Running => return StatusCode::NO_CONTENT.into_response(),
            BrokerState::Starting if is_voting => return StatusCode::NO_CONTENT.into_response(),
            BrokerState::Starting => {
                "the node is starting; its log shows what it is waiting for".to_owned()
            }
            BrokerState::Recovery { logs_left } => {
                format!("the node is loading its logs; {logs_left} are left")
            }
            BrokerState::ShuttingDown => "the node is stopping".to_owned(),
        };
        (StatusCode::SERVICE_UNAVAILABLE, problem).into_response()
    }

    /// Serves one path on a thread of its own, so that it answers while the node's threads wait for a disk.
    fn spawn(
        self: &Arc<Self>,
        socket: TcpListener,
        tls: Option<TlsAcceptor>,
        path: &'static str,
        answer: fn(&Self) -> Response,
    ) -> Result<(), Error> {
        let failed = || format!("cannot serve {path}");
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .context(failed)?;
        socket.set_nonblocking(true).context(failed)?;
        // `from_std` has to run inside the runtime that will poll the socket.
        let socket = runtime
            .block_on(async { tokio::net::TcpListener::from_std(socket) })
            .context(failed)?;

        let agent = self.clone();
        let handler: Handler = Arc::new(move |request: Request| {
            let is_known = request.uri().path().trim_end_matches('/') == path;
            let response = if is_known {
                answer(&agent)
            } else {
                StatusCode::NOT_FOUND.into_response()
            };
            Box::pin(std::future::ready(response))
        });

        let thread = std::thread::Builder::new().name("klamm-agent".to_owned());
        let serving = move || {
            runtime.block_on(async { serve(socket, tls.as_ref(), handler).await });
        };
        thread.spawn(serving).map(drop).context(failed)
    }
}

impl BrokerState {
    /// The operator refuses fields that it does not know. Klamm does not count the segments that are left.
    fn to_json(self) -> serde_json::Value {
        match self {
            Self::Starting => json!({ "brokerState": 1 }),
            Self::Recovery { logs_left } => {
                json!({ "brokerState": 2, "recoveryState": { "remainingLogsToRecover": logs_left } })
            }
            Self::Running => json!({ "brokerState": 3 }),
            Self::ShuttingDown => json!({ "brokerState": 7 }),
        }
    }
}
