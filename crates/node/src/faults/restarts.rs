//! A node that the API of faults can stop and start, while its process goes on.

use std::pin::Pin;
use std::sync::Arc;

use klamm_broker::schemas::SchemasSlot;
use klamm_broker::{LogLevel, Server};
use klamm_config::load::LoadedConfig;
use klamm_faults::{Faults, Nodes};
use tokio::sync::{mpsc, oneshot, watch};

use super::Port;
use crate::error::{Context, Error};
use crate::process;

/// The state that the node should be in, and the one that it is in.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NodeState {
    Serving,
    Stopped,
}

/// Asks for a state. `reached` is dropped without a word if the process ends first.
struct Order {
    state: NodeState,
    reached: oneshot::Sender<()>,
}

struct OnlyNode {
    id: i32,
    orders: mpsc::UnboundedSender<Order>,
}

type ReadyCallback = Box<dyn FnOnce(&Server) + Send>;

/// What a run of the node leaves to the next one.
struct Heritage {
    loaded: LoadedConfig,
    /// The broker's link to the schema registry that validates its records. `None` before the first run.
    schemas: Option<SchemasSlot>,
}

/// Runs a node as [`process::run`] does, with faults turned on and their API on `port`.
pub fn run_with_faults(
    loaded: LoadedConfig,
    log_level: Arc<LogLevel>,
    stop: Pin<Box<dyn Future<Output = ()> + Send>>,
    ready: ReadyCallback,
    port: Port,
) -> Result<(), Error> {
    let (sender, orders) = mpsc::unbounded_channel();
    let faults = Faults::new(Box::new(OnlyNode {
        id: loaded.node.node_id,
        orders: sender,
    }));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context(|| "cannot start the runtime".to_owned())?;

    let (end, ending) = watch::channel(false);
    let runs = Runs {
        faults: faults.clone(),
        log_level,
        orders,
        ending,
    };
    runtime.block_on(async {
        let serving = async {
            tokio::select! {
                Err(error) = port.serve(faults) => tracing::error!("{error}"),
                () = stop => {}
            }
            end.send_replace(true);
            // The node now stops in order, which ends `runs`.
            std::future::pending().await
        };
        tokio::select! {
            result = runs.go_on(loaded, ready) => result,
            never = serving => never,
        }
    })
}

struct Runs {
    faults: Faults,
    log_level: Arc<LogLevel>,
    orders: mpsc::UnboundedReceiver<Order>,
    /// Becomes true when the process is asked to stop.
    ending: watch::Receiver<bool>,
}

impl Runs {
    /// Starts the node again after each stop that a test has ordered.
    async fn go_on(mut self, loaded: LoadedConfig, mut ready: ReadyCallback) -> Result<(), Error> {
        let mut heritage = Heritage {
            loaded,
            schemas: None,
        };
        loop {
            let Some(stopped) = self.run(&mut heritage, ready).await? else {
                return Ok(());
            };
            let _ = stopped.send(());

            let Some(started) = self.next_change(NodeState::Stopped).await else {
                return Ok(());
            };
            ready = Box::new(move |_| _ = started.send(()));
        }
    }

    /// Runs the node once. Returns the test that waits for its stop, or `None` if the process should end.
    async fn run(
        &mut self,
        heritage: &mut Heritage,
        ready: ReadyCallback,
    ) -> Result<Option<oneshot::Sender<()>>, Error> {
        // Dropping `stop` stops the node.
        let (stop, stopped) = oneshot::channel::<()>();
        let (heritage_sender, next_heritage) = oneshot::channel();
        let faults = self.faults.clone();
        let earlier = heritage.schemas.clone();
        let mut pinned = heritage.loaded.clone();
        let when_serving = move |server: &Server| {
            faults.attach(server);
            if let Some(earlier) = &earlier {
                server.schemas().fill_from(earlier);
            }
            pin_ports(&mut pinned, server);
            let _ = heritage_sender.send(Heritage {
                loaded: pinned,
                schemas: Some(server.schemas()),
            });
            ready(server);
        };

        let loaded = heritage.loaded.clone();
        let log_level = self.log_level.clone();
        // `process::run` blocks until the node has ended, and this thread has to serve the API meanwhile.
        let mut running = tokio::task::spawn_blocking(move || {
            let stop = Box::pin(async { _ = stopped.await });
            process::run(loaded, log_level, stop, Box::new(when_serving))
        });
        let lost = || "the node exited unexpectedly".to_owned();
        let waiting = tokio::select! {
            ended = &mut running => return ended.context(lost)?.map(|()| None),
            waiting = self.next_change(NodeState::Serving) => waiting,
        };

        drop(stop);
        running.await.context(lost)??;
        // A node that was stopped before it served has sent nothing, so the old heritage stays.
        if let Ok(next) = next_heritage.await {
            *heritage = next;
        }
        Ok(waiting)
    }

    /// Waits for an order to leave a state. `None` if the process should end.
    async fn next_change(&mut self, present: NodeState) -> Option<oneshot::Sender<()>> {
        loop {
            let order = tokio::select! {
                _ = self.ending.wait_for(|is_ending| *is_ending) => return None,
                order = self.orders.recv() => order?,
            };
            if order.state != present {
                return Some(order.reached);
            }
            let _ = order.reached.send(());
        }
    }
}

/// Makes the listeners that took a free port take the same one at the next start.
fn pin_ports(loaded: &mut LoadedConfig, server: &Server) {
    for listener in &mut loaded.node.broker_listeners {
        let mut bound = server.addresses().iter();
        if let Some((_, address)) = bound.find(|(name, _)| *name == listener.name) {
            listener.port = address.port();
        }
    }
}

impl OnlyNode {
    fn order(&self, id: i32, state: NodeState) -> Result<(), klamm_faults::Error> {
        if id != self.id {
            return Err(klamm_faults::Error::Invalid(format!(
                "this process runs only node {}",
                self.id
            )));
        }

        let (reached, answer) = oneshot::channel();
        let _ = self.orders.send(Order { state, reached });
        let ended = |_| klamm_faults::Error::Failed(format!("node {id} has exited; see its log"));
        answer.blocking_recv().map_err(ended)
    }
}

impl Nodes for OnlyNode {
    fn stop(&self, id: i32) -> Result<(), klamm_faults::Error> {
        self.order(id, NodeState::Stopped)
    }

    fn start(&self, id: i32) -> Result<(), klamm_faults::Error> {
        self.order(id, NodeState::Serving)
    }
}
