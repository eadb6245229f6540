//! A registry node: it replays the topic, takes part in the election, and serves HTTP.
//!
//! Every node answers reads from its own state. Only the leader writes, one change at a time; the others
//! forward changes to it.

mod election;
mod http;
mod node;
mod topic;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use klamm_client::{AdminConfig, AdminError, ClassicMember};
use klamm_net::{Network, TcpNetwork};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use self::election::{Election, Identity};
use self::node::Node;
use self::topic::Topic;
use crate::Config;

/// A running registry node. Dropping it ends it without leaving the group, as a crash would.
pub struct Server {
    address: SocketAddr,
    /// Each returns only if the node cannot go on, except the election after `stop`.
    tasks: JoinSet<ServerError>,
    stop: oneshot::Sender<()>,
}

/// Why a registry node cannot start or go on.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The listener cannot be opened.
    #[error("the schema registry cannot listen on {0}: {1}")]
    Listen(String, io::Error),
    /// A setting of the Kafka clients is wrong.
    #[error("a kafkastore setting of the schema registry: {0}")]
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
    /// The HTTP client for forwarding cannot be made.
    #[error("the schema registry cannot make an HTTP client: {0}")]
    Http(#[from] reqwest::Error),
    /// One of the node's tasks has ended.
    #[error("the schema registry has stopped")]
    Stopped,
}

impl Server {
    /// Starts a node on the current runtime, and returns when it has read the topic to its end.
    pub async fn start(config: Config) -> Result<Self, ServerError> {
        let refused = |error| ServerError::Listen(config.listener.to_string(), error);
        let listener = TcpListener::bind((config.listener.host.as_str(), config.listener.port))
            .await
            .map_err(refused)?;
        let address = listener.local_addr().map_err(refused)?;
        let mut tasks = JoinSet::new();
        let topic = Topic::open(&config, &mut tasks).await?;
        tokio::select! {
            biased;
            error = first_error(&mut tasks) => return Err(error),
            caught_up = topic.catch_up() => caught_up?,
        }
        let node = Arc::new(Node::new(topic)?);
        let machine = address.ip().is_unspecified().then(|| TcpNetwork.host_name()).flatten();
        let host = config.host_name.clone().or(machine).unwrap_or(config.listener.host.clone());
        let election = Election {
            member: ClassicMember::new(
                AdminConfig::from_properties(config.client())?.client,
                &config.group_id,
                "sr",
            ),
            identity: Identity::new(host, address.port(), config.is_eligible),
            session_timeout: config.session_timeout,
            node: node.clone(),
        };
        let (stop, stopped) = oneshot::channel();
        tasks.spawn(election.run(stopped));
        tasks.spawn(http::serve(listener, Arc::downgrade(&node)));
        tasks.spawn(node.keep_repairing());
        Ok(Self { address, tasks, stop })
    }

    /// Returns the address that the node listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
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

async fn first_error(tasks: &mut JoinSet<ServerError>) -> ServerError {
    tasks.join_next().await.and_then(Result::ok).unwrap_or(ServerError::Stopped)
}
