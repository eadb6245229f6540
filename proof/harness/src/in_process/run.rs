//! One life of a node: its threads, and the task that starts, watches and stops its server.

use std::net::SocketAddr;
use std::sync::{Arc, mpsc};

use klamm_broker::environment::{Environment, Executors, TaskThread};
use klamm_broker::{StartError, WorkerThreads};
use klamm_config::load::LoadedConfig;
use klamm_layout::store::RemoteStore;
use tokio::sync::{oneshot, watch};

use crate::waiting::until;

/// The bound addresses, by the names of their listeners.
type Addresses = Vec<(String, SocketAddr)>;

/// What has happened to the server so far. Each field is set once.
#[derive(Default)]
pub(super) struct History {
    /// How the start has ended.
    pub(super) start: Option<Result<Addresses, Arc<StartError>>>,
    /// Why the server cannot go on.
    pub(super) failure: Option<String>,
    has_stopped: bool,
}

/// Threads that end, in the middle of whatever they do, when this is dropped.
pub(super) struct Threads(pub(super) Arc<WorkerThreads>);

impl Drop for Threads {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// A server from the beginning of its start until this is dropped.
pub(super) struct Run {
    // The threads end first, or the server would take the dropped sender for a request to stop.
    threads: Threads,
    stop: Option<oneshot::Sender<()>>,
    history: watch::Receiver<History>,
}

impl Run {
    /// Begins the start of a server on the threads of `environment`.
    pub(super) fn begin(
        loaded: LoadedConfig,
        environment: Environment,
        threads: Threads,
        store: Option<Arc<dyn RemoteStore>>,
    ) -> Self {
        let (stop, stop_asked) = oneshot::channel();
        let (notes, history) = watch::channel(History::default());
        environment.clone().spawn(TaskThread::Control, move || {
            serve(loaded, environment, store, notes, stop_asked)
        });

        Self {
            threads,
            stop: Some(stop),
            history,
        }
    }

    /// Blocks a thread until the sender is dropped. Returns once it is blocked.
    pub(super) fn block(&self, thread: TaskThread) -> mpsc::Sender<()> {
        let (release, released) = mpsc::channel();
        let (began, has_begun) = mpsc::channel();
        let task = async move {
            let _ = began.send(());
            let _ = released.recv();
        };
        self.threads
            .0
            .spawn(thread, Box::new(move || Box::pin(task)));
        has_begun.recv().expect("the thread runs");
        release
    }

    /// Returns what has happened so far.
    pub(super) fn history(&self) -> watch::Ref<'_, History> {
        self.history.borrow()
    }

    /// Waits until `look` finds something in the history.
    #[track_caller]
    pub(super) fn until<T>(&self, what: &str, look: impl Fn(&History) -> Option<T>) -> T {
        until(what, || {
            // This is read first, since the task writes the history before it ends.
            let has_ended = self.history.has_changed().is_err();
            let found = look(&self.history());
            assert!(
                found.is_some() || !has_ended,
                "the node has ended, so it is no use to wait until {what}"
            );
            found
        })
    }

    /// Stops the server in order.
    #[track_caller]
    pub(super) fn stop(&mut self) {
        drop(self.stop.take());
        self.until("the node has stopped", |history| {
            history.has_stopped.then_some(())
        });
    }
}

async fn serve(
    loaded: LoadedConfig,
    environment: Environment,
    store: Option<Arc<dyn RemoteStore>>,
    notes: watch::Sender<History>,
    mut stop_asked: oneshot::Receiver<()>,
) {
    let mut server = match klamm_broker::start_with_store(loaded, environment, store).await {
        Ok(server) => server,
        Err(error) => return notes.send_modify(|history| history.start = Some(Err(error.into()))),
    };
    notes.send_modify(|history| history.start = Some(Ok(server.addresses().to_vec())));

    // A server that has failed stays up, so that a test can see what it answers then.
    tokio::select! {
        reason = server.failed() => {
            notes.send_modify(|history| history.failure = Some(reason));
            let _ = stop_asked.await;
        }
        _ = &mut stop_asked => {}
    }

    server.stop().await.expect("the node closes its logs");
    notes.send_modify(|history| history.has_stopped = true);
}
