//! Runs a stream thread so that its processors may block in all of tokio's ways.
//!
//! Tokio refuses `block_on`, `block_in_place` and `blocking_recv` inside a runtime's own `block_on`. So the
//! thread's future is polled outside of it, and the runtime, which has the clients' tasks, runs whenever that
//! future waits. Both stay on one thread.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use tokio::runtime::Runtime;
use tokio::sync::Notify;

#[derive(Default)]
struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Runs a future to its end. The tasks that it spawns and its timers belong to `runtime`.
pub(super) fn run(runtime: &Runtime, future: impl Future<Output = ()>) {
    let _current = runtime.enter();
    let wakeup = Arc::new(Wakeup::default());
    let waker = Waker::from(wakeup.clone());
    let mut future = pin!(future);
    while future
        .as_mut()
        .poll(&mut Context::from_waker(&waker))
        .is_pending()
    {
        runtime.block_on(async {
            // A busy stream thread has woken itself already. The clients still get their turn.
            tokio::task::yield_now().await;
            wakeup.0.notified().await;
        });
    }
}
