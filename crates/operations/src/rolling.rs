//! A rolling restart from start to end: each node is restarted only while the cluster is healthy, and only after the
//! one before has been seen to stop.
//!
//! An [`Operator`] restarts the processes. The single waits are in [`restart`].

use std::time::Duration;

use futures_util::future::BoxFuture;
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, BrokerConnection, RequestError, TopicPartition};
use tokio::time::timeout;

use crate::health::{self, Findings, Node, Picture};
use crate::restart;
use crate::stopping::{Harm, Others};

/// The failure of an [`Operator`], which comes back as [`RestartError::Operator`].
pub type OperatorError = Box<dyn std::error::Error + Send + Sync>;

/// Restarts processes, which a client of the cluster cannot do, and receives the progress.
pub trait Operator: Send {
    /// Has a node restarted. It may return before the node has stopped.
    fn restart<'a>(&'a mut self, node: &'a Node) -> BoxFuture<'a, Result<(), OperatorError>>;

    /// Returns a client that asks the controller at this address instead of brokers.
    fn controller_admin(&mut self, address: &str) -> Result<Admin, OperatorError>;

    /// Receives a step of the progress. An error ends the restart.
    fn tell(&mut self, progress: Progress<'_>) -> Result<(), OperatorError>;

    /// Receives the cluster's problems, twice a second while the restart waits for it.
    fn waiting(&mut self, problems: &str);
}

/// How far a rolling restart is.
#[derive(Debug)]
#[non_exhaustive]
pub enum Progress<'a> {
    /// The cluster is healthy. The findings of one more look say which disks were not checked.
    Healthy(Result<&'a Findings, &'a Error>),
    /// This controller cannot be reached, so nothing shows that it has stopped.
    StopUnchecked(i32),
    /// This node is back, and the cluster is healthy.
    Back(i32),
}

/// The failure of a rolling restart.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestartError {
    /// A request to the cluster failed.
    #[error(transparent)]
    Cluster(#[from] Error),
    /// The operator failed.
    #[error(transparent)]
    Operator(OperatorError),
    /// No order can be planned.
    #[error("the metadata quorum has no leader, so the controllers are not known")]
    NoLeader,
    /// The cluster has no broker or voter with this id.
    #[error("there is no node {0}")]
    NoSuchNode(i32),
    /// A broker cannot be reached before its restart.
    #[error("node {node}: {source}")]
    #[non_exhaustive]
    Unreachable {
        /// The broker's id.
        node: i32,
        /// The failure.
        source: RequestError,
    },
    /// The operator has succeeded, but this node's process still runs.
    #[error("node {0} has not stopped")]
    NotStopped(i32),
    /// The time is up, and the cluster still has these problems.
    #[error("the cluster has not become healthy: {0}")]
    NotHealthy(String),
    /// The turn of one node has failed.
    #[error("not all nodes were restarted: {source}")]
    #[non_exhaustive]
    Unfinished {
        /// That node, and those that were to follow it.
        left: Vec<i32>,
        /// The failure.
        source: Box<RestartError>,
    },
}

/// The plan of a rolling restart.
pub struct RollingRestart<'a> {
    admin: &'a Admin,
    picture: Picture,
    nodes: Vec<Node>,
    patience: Duration,
}

impl<'a> RollingRestart<'a> {
    /// Plans the restart of these nodes, or of all if `ids` is empty. `patience` is the longest wait for a node to
    /// stop, and for the cluster to be healthy.
    #[inline(never)]
    pub fn plan(
        admin: &'a Admin,
        ids: &'a [i32],
        patience: Duration,
    ) -> BoxFuture<'a, Result<Self, RestartError>> {
        Box::pin(async move {
            let picture = Picture::take(admin).await?;
            if picture.quorum.leader < 0 {
                return Err(RestartError::NoLeader);
            }

            let mut nodes = restart::order(&picture);
            for &id in ids {
                if nodes.iter().all(|node| node.id != id) {
                    return Err(RestartError::NoSuchNode(id));
                }
            }
            nodes.retain(|node| ids.is_empty() || ids.contains(&node.id));

            Ok(Self {
                admin,
                picture,
                nodes,
                patience,
            })
        })
    }

    /// Returns the ids of the nodes, in the order of their restarts.
    pub fn order(&self) -> Vec<i32> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    /// Returns the number of voters if they are so few that the restart leaves the cluster without a controller.
    pub fn too_few_voters(&self) -> Option<usize> {
        // The restart begins only when all voters keep up.
        let quorum = &self.picture.quorum;
        let is_needed = |node: &Node| {
            Harm::to_quorum(quorum, node.id, Others::CaughtUp)
                .quorum
                .is_some()
        };
        self.nodes
            .iter()
            .any(is_needed)
            .then_some(quorum.voters.len())
    }

    /// Returns the partitions that cannot be written with `acks=all` during the restart.
    #[inline(never)]
    pub fn interrupted(&self) -> Operation<'_, Vec<TopicPartition>> {
        Box::pin(
            async move { restart::interrupted(self.admin, &self.picture, &self.order()).await },
        )
    }

    /// Restarts the nodes, and then elects the preferred leaders. Returns how many partitions went back to theirs.
    #[inline(never)]
    pub fn carry_out<'b>(
        &'b self,
        operator: &'b mut dyn Operator,
    ) -> BoxFuture<'b, Result<usize, RestartError>> {
        Box::pin(async move {
            self.until_healthy(operator).await?;

            for (turn, node) in self.nodes.iter().enumerate() {
                if let Err(error) = self.restart(node, operator).await {
                    return Err(RestartError::Unfinished {
                        left: self.order().split_off(turn),
                        source: Box::new(error),
                    });
                }
            }

            Ok(restart::restore_leaders(self.admin).await?)
        })
    }

    async fn restart(&self, node: &Node, operator: &mut dyn Operator) -> Result<(), RestartError> {
        self.until_spared(node, operator).await?;

        // The connection is opened first, so that it is one to the old process.
        let witness = self.connect(node, operator).await?;
        operator
            .restart(node)
            .await
            .map_err(RestartError::Operator)?;

        match witness {
            Some(connection) => {
                let closed = timeout(self.patience, restart::until_closed(&connection)).await;
                closed.map_err(|_| RestartError::NotStopped(node.id))??;
            }
            None => tell(operator, Progress::StopUnchecked(node.id))?,
        }

        self.until_healthy(operator).await?;
        tell(operator, Progress::Back(node.id))
    }

    /// Waits while a stop would do more harm than the plan has named, since another node has just fallen behind.
    async fn until_spared(
        &self,
        node: &Node,
        operator: &mut dyn Operator,
    ) -> Result<(), RestartError> {
        let describe =
            |harm: &Harm| format!("node {} is needed: {}", node.id, harm.reasons().join("; "));
        let mut waiting = |harm: &Harm| operator.waiting(&describe(harm));

        let harm = Harm::after_waiting(self.admin, node.id, self.patience, &mut waiting).await?;
        if harm.is_temporary {
            return Err(RestartError::NotHealthy(describe(&harm)));
        }
        Ok(())
    }

    /// Opens a connection that ends with the node's process. A controller's port may be closed to clients.
    async fn connect(
        &self,
        node: &Node,
        operator: &mut dyn Operator,
    ) -> Result<Option<BrokerConnection>, RestartError> {
        if node.is_broker {
            return match self.admin.dedicated_connection(node.id).await {
                Ok(connection) => Ok(Some(connection)),
                Err(source) => Err(RestartError::Unreachable {
                    node: node.id,
                    source,
                }),
            };
        }

        let Some(address) = &node.address else {
            return Ok(None);
        };
        let controllers = operator
            .controller_admin(address)
            .map_err(RestartError::Operator)?;
        // The answer tells the client the ids of the controllers.
        let _ = controllers.describe_quorum().await;
        Ok(controllers.dedicated_connection(node.id).await.ok())
    }

    async fn until_healthy(&self, operator: &mut dyn Operator) -> Result<(), RestartError> {
        let brokers = self.picture.cluster.brokers.len();

        let mut last_problems = "it did not answer".to_owned();
        let mut waiting = |problems: String| {
            operator.waiting(&problems);
            last_problems = problems;
        };
        let healthy = timeout(
            self.patience,
            restart::until_healthy(self.admin, brokers, &mut waiting),
        )
        .await;
        healthy.map_err(|_| RestartError::NotHealthy(last_problems))??;

        // The cluster was healthy, so a failure of this last look must not end the restart.
        let findings = health::check(self.admin, brokers).await;
        tell(operator, Progress::Healthy(findings.as_ref()))
    }
}

fn tell(operator: &mut dyn Operator, progress: Progress<'_>) -> Result<(), RestartError> {
    operator.tell(progress).map_err(RestartError::Operator)
}
