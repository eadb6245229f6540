//! An instance that tests can freeze and kill.

use std::sync::{Arc, mpsc};

use klamm_harness::waiting::becomes;
use klamm_streams::{Environment, State, Streams, StreamsConfig, Topology};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::embedded::Outcome;

struct Real;

impl Environment for Real {}

/// An instance that can vanish as a killed process does: without a commit, an abort or leaving its group.
pub(crate) struct Mortal {
    pub streams: Streams,
    runtime: Handle,
    kill: oneshot::Sender<()>,
    /// The instance stands still while this exists.
    frozen: Option<mpsc::Sender<()>>,
    thread: std::thread::JoinHandle<()>,
}

impl Mortal {
    pub(crate) async fn start(topology: Topology, config: StreamsConfig) -> Outcome<Self> {
        let mortal = Self::spawn(topology, config).await?;
        becomes(State::Running, async || mortal.streams.state()).await;
        Ok(mortal)
    }

    /// Does not wait until the instance runs.
    pub(crate) async fn spawn(topology: Topology, config: StreamsConfig) -> Outcome<Self> {
        let ((kill, killed), (started, start)) = (oneshot::channel(), oneshot::channel());
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap();
            runtime.block_on(async {
                let (streams, work) =
                    Streams::on_this_thread(topology, config, Arc::new(Real)).unwrap();
                started.send((streams, Handle::current())).unwrap();
                tokio::select! {
                    biased;
                    _ = killed => {}
                    () = work => {}
                }
            });
        });
        let (streams, runtime) = start.await?;
        Ok(Self {
            streams,
            runtime,
            kill,
            frozen: None,
            thread,
        })
    }

    /// Blocks the instance's only thread until it is thawed or killed.
    pub(crate) async fn freeze(&mut self) {
        let (frozen, thawed) = mpsc::channel();
        let (report, is_frozen) = oneshot::channel();
        self.runtime.spawn(async move {
            report.send(()).unwrap();
            let _ = thawed.recv();
        });
        is_frozen.await.unwrap();
        self.frozen = Some(frozen);
    }

    pub(crate) fn thaw(&mut self) {
        self.frozen = None;
    }

    pub(crate) fn kill(self) {
        self.kill.send(()).unwrap();
        drop(self.frozen);
        self.thread.join().unwrap();
        // The last handle holds the lock on the state directory.
        drop(self.streams);
    }
}
