//! Runs the work on records off the thread that serves all visitors.
//!
//! A scan is a future that is polled on tokio's blocking threads, one poll at a time. So it holds no thread while
//! it waits for records, and its connections and timers stay on the serving runtime. It has to yield regularly, as
//! [`Reader::read`](crate::records::Reader::read) does, so that other scans get their turn.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use axum::http::StatusCode;
use klamm_net::BoxFuture;
use tokio::sync::Notify;

use super::{Budgets, Visit};
use crate::problem::{Problem, Result};

/// Ends all scans when it is dropped, and waits for those that are on a thread. They must not touch the timers of
/// a runtime that is shutting down.
pub(crate) struct ScansAllowed(pub(crate) Arc<Budgets>);

#[derive(Default)]
struct Wakeup(Notify);

impl Visit {
    /// Runs a scan to its end. Cancelling this drops the scan at its next pause.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        scan: impl Future<Output = T> + Send + 'static,
    ) -> Result<T> {
        run(
            &self.console.budgets,
            self.user.name.as_deref(),
            Box::pin(scan),
        )
        .await
    }
}

async fn run<T: Send + 'static>(
    budgets: &Arc<Budgets>,
    user: Option<&str>,
    mut scan: BoxFuture<'static, T>,
) -> Result<T> {
    let wakeup = Arc::new(Wakeup::default());
    loop {
        // The turn limits the threads that scans take. It moves into the closure, so that it lasts for the whole
        // poll even if this future is dropped.
        let turn = budgets.scan_threads.turn(user).await;
        let budgets = budgets.clone();
        let waker = Waker::from(wakeup.clone());
        let step = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            // The lock is held during the poll, which makes the drop of `ScansAllowed` wait for it.
            let is_stopped = budgets.is_stopped.read();
            (!*is_stopped)
                .then(move || (scan.as_mut().poll(&mut Context::from_waker(&waker)), scan))
        });

        let failed = |error| {
            Problem::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                format!("The search failed: {error}."),
            )
        };
        match step
            .await
            .map_err(failed)?
            .ok_or_else(|| Problem::unavailable("The console is stopping."))?
        {
            (Poll::Ready(output), _) => return Ok(output),
            (Poll::Pending, unfinished) => scan = unfinished,
        }
        // `Notify` keeps a wake-up that came during the poll.
        wakeup.0.notified().await;
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl Drop for ScansAllowed {
    fn drop(&mut self) {
        *self.0.is_stopped.write() = true;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn busy_scans_of_one_user_hold_up_neither_the_serving_thread_nor_another_user() {
        let budgets = Arc::new(Budgets::default());
        let (releases, held): (Vec<_>, Vec<_>) = (0..4).map(|_| mpsc::channel::<()>()).unzip();
        let busy = |held: mpsc::Receiver<()>| {
            run(
                &budgets,
                Some("bob"),
                Box::pin(async move { held.recv_timeout(PATIENCE) }),
            )
        };
        let other = async {
            run(&budgets, Some("ann"), Box::pin(tokio::task::yield_now()))
                .await
                .unwrap();
            releases
                .iter()
                .for_each(|release| release.send(()).unwrap());
        };
        let (outcomes, ()) = tokio::join!(
            futures_util::future::join_all(held.into_iter().map(busy)),
            other
        );
        assert!(outcomes.into_iter().all(|outcome| outcome.unwrap().is_ok()));
    }

    #[tokio::test]
    async fn a_time_limit_and_a_stop_end_a_scan_that_never_waits() {
        let budgets = Arc::new(Budgets::default());
        let endless = || async {
            loop {
                tokio::task::yield_now().await;
            }
        };
        let limited = tokio::time::timeout(Duration::from_millis(1), endless());
        assert!(
            run(&budgets, None, Box::pin(limited))
                .await
                .unwrap()
                .is_err()
        );
        let (stopped, ()) = tokio::join!(run::<()>(&budgets, None, Box::pin(endless())), async {
            drop(ScansAllowed(budgets.clone()))
        });
        assert!(stopped.is_err());
    }
}
