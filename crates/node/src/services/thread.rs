//! The thread of a service, which keeps it from delaying the broker.

use std::fmt::Display;
use std::pin::{Pin, pin};

use klamm_broker::Observer;
use tokio::sync::watch;

use crate::error::{Context, Error};

/// A service's way to tell the node's health checks and metrics whether it works.
#[derive(Clone)]
pub(super) struct Reporter {
    /// The service's name in metrics and findings.
    service: &'static str,
    /// `None` beside a development cluster.
    node: Option<Observer>,
}

impl Reporter {
    pub(super) fn new(service: &'static str, node: Option<Observer>) -> Self {
        Self { service, node }
    }

    pub(super) fn works(&self) {
        self.report(None);
    }

    pub(super) fn fails(&self, error: &dyn Display) {
        self.report(Some(error.to_string()));
    }

    fn report(&self, failure: Option<String>) {
        if let Some(node) = &self.node {
            node.report_service(self.service, failure);
        }
    }
}

/// A running service. Dropping it asks the service to stop, and does not wait.
#[derive(Debug)]
pub struct ServiceHandle(watch::Sender<()>);

impl ServiceHandle {
    /// `serve` has to return once its receiver changes. Its failure ends nothing else.
    pub(super) fn spawn<F: Future<Output = Result<(), Error>>>(
        name: &'static str,
        reporter: Reporter,
        serve: impl FnOnce(watch::Receiver<()>) -> F + Send + 'static,
    ) -> Self {
        let (stop, stopped) = watch::channel(());
        reporter.works();
        std::thread::spawn(move || {
            if let Err(error) = block_on(pin!(serve(stopped))) {
                tracing::error!("{error}; the broker continues without {name}");
                reporter.fails(&error);
            }
        });
        Self(stop)
    }

    /// Waits until the service has left its groups, for which it needs the broker.
    pub(super) async fn stop(self) {
        self.0.send_replace(());
        self.0.closed().await;
    }
}

/// Runs a future on a new runtime of this thread. It is erased, so that the runtime's loop is compiled once.
pub(super) fn block_on(
    service: Pin<&mut dyn Future<Output = Result<(), Error>>>,
) -> Result<(), Error> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime
        .context(|| "cannot begin".to_owned())?
        .block_on(service)
}
