//! Tokio tasks that end with their owner.

use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;

/// A spawned future that is aborted when this is dropped.
pub struct Background(JoinHandle<()>);

impl Background {
    /// Runs the future on the caller's runtime.
    pub fn spawn(future: BoxFuture<'static, ()>) -> Self {
        Self(tokio::spawn(future))
    }

    /// Waits for the future to end by itself.
    pub async fn join(mut self) {
        // The panic hook has already logged a panic.
        let _ = (&mut self.0).await;
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.0.abort();
    }
}
