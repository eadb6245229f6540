//! A registry node: it replays the topic, takes part in the election, and serves HTTP.
//!
//! Every node answers reads from its own state. Only the leader writes, one change at a time; the others
//! forward changes to it.

mod access;
mod election;
mod http;
mod login;
mod node;
mod socket;
mod topic;

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use klamm_client::{AdminConfig, AdminError, ClassicMember};
use klamm_net::SettingError;
use klamm_net::tls::TlsConnector;
use klamm_serdes::unstable::{LocalAnswer, LocalRequest};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use self::access::Access;
use self::election::Election;
use self::http::Api;
use self::login::Login;
use self::node::Node;
use self::socket::Socket;
use self::topic::Topic;
use crate::api::{MEDIA_TYPE, Refusal};
use crate::config::AUTHORIZATION;
use crate::{Client, Config, Request, Response};
use klamm_callers::Callers;
use klamm_callers::PermissionCache;

/// The protocol type of the group in which Confluent's registry elects its leader.
const PROTOCOL_TYPE: &str = "sr";

/// A running registry node. Dropping it ends it without leaving the group, as a crash would.
pub struct Server {
    listeners: Vec<(&'static str, SocketAddr)>,
    /// Each returns only if the node cannot go on, except the election after `stop`.
    tasks: JoinSet<ServerError>,
    stop: oneshot::Sender<()>,
    node: Weak<Node>,
}

/// Why a registry node cannot start or go on.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The listener cannot be opened.
    #[error("the schema registry cannot listen on {0}: {1}")]
    Listen(String, io::Error),
    /// A setting of HTTPS or of the login cannot be used.
    #[error(transparent)]
    Security(#[from] SettingError),
    /// A setting of the Kafka clients is wrong.
    #[error("invalid kafkastore setting for the schema registry: {0}")]
    Client(#[from] klamm_client::ConfigError),
    /// The cluster cannot be reached or cannot serve the topic yet. Trying again may help.
    #[error("the schema registry cannot open its topic: {0}")]
    Cluster(#[from] AdminError),
    /// The topic's settings or content do not allow going on.
    #[error("the schema registry cannot use the topic {topic}: {problem}")]
    Topic {
        /// The topic.
        topic: String,
        /// The problem, and its remedy.
        problem: String,
    },
    /// The HTTP client for forwarding cannot be made. It no longer occurs.
    #[error("the schema registry cannot create an HTTP client: {0}")]
    Http(#[from] reqwest::Error),
    /// One of the node's tasks has ended.
    #[error("the schema registry has stopped")]
    Stopped,
}

impl Server {
    /// Starts a node on the current runtime, and returns when it has read the topic to its end.
    pub async fn start(config: Config) -> Result<Self, ServerError> {
        // Users come either from a password file (`login`), or from the cluster, whose ACLs then apply (`callers`).
        let login = Login::load(&config.login)?;
        let callers = if config.checks_rights {
            Some(callers(&config)?)
        } else {
            None
        };
        let sockets = Socket::bind_all(&config).await?;
        let forwarding_tls = forwarding_tls(&config)?;

        let mut tasks = JoinSet::new();
        let topic = Topic::open(&config, &mut tasks).await?;
        // `open` has spawned the replay. If that fails, `catch_up` never returns, so its error ends the wait.
        tokio::select! {
            biased;
            error = first_error(&mut tasks) => return Err(error),
            caught_up = topic.catch_up() => caught_up?,
        }

        let node = Arc::new(Node::new(topic, forwarding_tls.as_ref()));
        // Other nodes forward changes to this listener, or else to the first. There is always one.
        let advertised = sockets
            .iter()
            .find(|socket| socket.scheme == config.inter_instance_scheme);
        let mut client = AdminConfig::from_properties(config.client())?.client;
        config.add_secrets(&mut client);
        let election = Election {
            member: ClassicMember::new(client, &config.group_id, PROTOCOL_TYPE),
            identity: advertised.unwrap_or(&sockets[0]).identity(&config),
            session_timeout: config.session_timeout,
            node: node.clone(),
        };
        let (stop, stopped) = oneshot::channel();
        tasks.spawn(election.run(stopped));

        let listeners = sockets
            .iter()
            .map(|socket| (socket.scheme, socket.address))
            .collect();
        let api = Arc::new(Api::new(&config, Arc::downgrade(&node), login, callers));
        // This drops the remembered logins of idle callers.
        tasks.spawn(Arc::clone(&api).keep_forgetting_callers());
        for socket in sockets {
            tasks.spawn(socket.serve(Arc::clone(&api)));
        }
        // While this node leads, this undoes the records that a deposed leader wrote too late.
        tasks.spawn(node.clone().keep_repairing());

        Ok(Self {
            listeners,
            tasks,
            stop,
            node: Arc::downgrade(&node),
        })
    }

    /// Returns a client for the same process, which has every right.
    #[doc(hidden)]
    pub fn local_client(&self) -> Result<Client, crate::Error> {
        let node = self.node.clone();
        Client::local(Arc::new(
            move |LocalRequest {
                      method,
                      target,
                      body,
                  }| {
                let request = Request {
                    method,
                    target,
                    content_type: Some(MEDIA_TYPE.to_owned()),
                    accept: None,
                    body,
                };
                let node = node
                    .upgrade()
                    .ok_or_else(|| Refusal::new(503, "The registry has stopped"));
                Box::pin(async move {
                    let is_forwarded = false;
                    let authorization = None;
                    let answer = async {
                        node?
                            .answer(
                                &Arc::new(request),
                                &Access::Unchecked,
                                is_forwarded,
                                authorization,
                            )
                            .await
                    };
                    let response = answer
                        .await
                        .map_or_else(Response::from, |(response, _is_change)| response);
                    LocalAnswer {
                        status: response.status,
                        body: response.body,
                    }
                })
            },
        ))
    }

    /// Returns the address of the first listener.
    pub fn address(&self) -> SocketAddr {
        self.listeners[0].1
    }

    /// Returns the URLs of all listeners, separated by commas.
    pub fn urls(&self) -> String {
        Vec::from_iter(
            self.listeners
                .iter()
                .map(|(scheme, address)| format!("{scheme}://{address}")),
        )
        .join(",")
    }

    /// Waits until the node cannot go on.
    pub async fn failed(&mut self) -> ServerError {
        first_error(&mut self.tasks).await
    }

    /// Leaves the group, so that another node takes the lead at once, and closes the listener.
    pub async fn stop(mut self) {
        if self.stop.send(()).is_ok() {
            first_error(&mut self.tasks).await;
        }
        self.tasks.shutdown().await;
    }
}

fn callers(config: &Config) -> Result<Callers<PermissionCache>, ServerError> {
    if config.login.is_required {
        let problem = "with this setting, clients authenticate as the Kafka cluster's users; remove \
            authentication.method=BASIC";
        return Err(SettingError::new(AUTHORIZATION, problem).into());
    }

    let client = AdminConfig::from_properties(config.client_of_callers())?.client;
    let needs = |error: SettingError| {
        SettingError::new(
            AUTHORIZATION,
            format!("{}; set klamm.callers.{}", error.reason, error.name),
        )
    };
    Ok(Callers::new(client, &config.name_claim, "registry").map_err(needs)?)
}

fn forwarding_tls(config: &Config) -> Result<Option<TlsConnector>, SettingError> {
    let has_https = config
        .listeners
        .iter()
        .any(|(scheme, _)| *scheme == "https");
    has_https
        .then(|| TlsConnector::reloading(&config.tls))
        .transpose()
}

async fn first_error(tasks: &mut JoinSet<ServerError>) -> ServerError {
    tasks
        .join_next()
        .await
        .and_then(Result::ok)
        .unwrap_or(ServerError::Stopped)
}
