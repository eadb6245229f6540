//! Lets blocking code wait for the network.
//!
//! Work on a table mixes long computations with requests. It runs as a [`Job`] on a thread of its own, and its
//! requests run on the worker's runtime. A job whose task has ended fails at its next request.

#[cfg(test)]
pub(crate) mod fuse;

use std::time::Duration;

use klamm_connect_api::{Context, Error};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

#[derive(Clone)]
pub(crate) struct Waiter {
    runtime: Handle,
    owner: watch::Receiver<()>,
    #[cfg(test)]
    pub(crate) fuse: fuse::Fuse,
}

/// Dropping it cancels all waits.
pub(crate) struct Owner {
    _alive: watch::Sender<()>,
}

impl Waiter {
    pub(crate) fn new() -> (Self, Owner) {
        let (alive, owner) = watch::channel(());
        (
            Self {
                runtime: Handle::current(),
                owner,
                #[cfg(test)]
                fuse: Default::default(),
            },
            Owner { _alive: alive },
        )
    }

    /// Blocks the thread. Only a job may call it.
    pub(crate) fn wait<T>(&self, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        #[cfg(test)]
        self.fuse.step()?;
        let mut owner = self.owner.clone();
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                _ = owner.changed() => Err(Error::retriable("the task has ended")),
                outcome = work => outcome,
            }
        })
    }

    pub(crate) fn sleep(&self, time: Duration) -> Result<(), Error> {
        self.wait(async {
            tokio::time::sleep(time).await;
            Ok(())
        })
    }
}

pub(crate) struct Job<T>(JoinHandle<T>);

impl<T: Send + 'static> Job<T> {
    pub(crate) fn start(work: impl FnOnce() -> T + Send + 'static) -> Self {
        Self(tokio::task::spawn_blocking(work))
    }

    pub(crate) fn is_done(&self) -> bool {
        self.0.is_finished()
    }

    /// Cancelling is safe. After it has returned, it must not be called again.
    pub(crate) async fn outcome(&mut self) -> Result<T, Error> {
        (&mut self.0)
            .await
            .context("a background job on the table ended unexpectedly")
    }
}
