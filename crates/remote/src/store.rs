//! The broker's four requests, carried out by an `object_store` client on threads of its own.

use std::error::Error;
use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fmt, io};

use futures_util::{StreamExt, TryStreamExt};
use klamm_config::RemoteConfig;
use klamm_layout::store::{Bytes, RemoteStore, StoreError, StoreReply};
use klamm_net::Secrets;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use crate::OpenError;

/// There is one thread for this many cores.
const CORES_PER_THREAD: usize = 4;
/// Helpers of each thread that read and write a folder's files. The allocator keeps memory for each.
const FILE_THREADS_MAX: usize = 4;
/// An operation with its retries and pages ends after this many request time-outs, also on a hanging mount.
const TIMEOUTS_PER_OPERATION: u32 = 10;

/// The kind of work that waits for a store's requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// The tier: its threads give way to those that serve clients.
    Background,
    /// Producers of relayed topics: a request ends when its reply is dropped.
    Prompt,
}

/// Ends a task when it is dropped.
struct Abort(AbortHandle);

impl Drop for Abort {
    fn drop(&mut self) {
        self.0.abort();
    }
}

pub(crate) struct Store {
    config: RemoteConfig,
    sources: Vec<Secrets>,
    urgency: Urgency,
    objects: Arc<dyn ObjectStore>,
    /// The same, if it is a folder.
    files: Option<Arc<LocalFileSystem>>,
    address: String,
    patience: Duration,
    /// Each thread ends when its sender is dropped.
    threads: Vec<(Handle, oneshot::Sender<()>)>,
    turn: AtomicUsize,
}

impl Store {
    pub(crate) fn start(
        objects: Arc<dyn ObjectStore>,
        files: Option<Arc<LocalFileSystem>>,
        address: String,
        config: &RemoteConfig,
        sources: &[Secrets],
        urgency: Urgency,
    ) -> Result<Self, OpenError> {
        let count = std::thread::available_parallelism()
            .map_or(1, |cores| cores.get().div_ceil(CORES_PER_THREAD));
        let threads = (0..count)
            .map(|_| start_thread(urgency))
            .collect::<io::Result<_>>();
        let threads =
            threads.map_err(|error| OpenError(format!("cannot start a thread: {error}")))?;
        let patience =
            Duration::from_millis(config.request_timeout_ms as u64) * TIMEOUTS_PER_OPERATION;
        Ok(Self {
            config: config.clone(),
            sources: sources.to_vec(),
            urgency,
            objects,
            files,
            address,
            patience,
            threads,
            turn: AtomicUsize::new(0),
        })
    }

    /// Starts a request at once, on the threads in turn, and returns the future of its result.
    fn run<T, F>(
        &self,
        verb: &'static str,
        key: &str,
        request: impl FnOnce(Arc<dyn ObjectStore>, Path) -> F,
    ) -> StoreReply<T>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        let request = request(
            self.objects.clone(),
            Path::from(format!("{}/{key}", self.config.prefix)),
        );
        let key = key.to_owned();
        let address = self.address.clone();
        let patience = self.patience;

        let (thread, _) =
            &self.threads[self.turn.fetch_add(1, Ordering::Relaxed) % self.threads.len()];
        let running = thread.spawn(async move { tokio::time::timeout(patience, request).await });
        // A write always ends when its reply is dropped. It would otherwise use bandwidth, although it no longer counts
        // against the broker's limit on uploads.
        let ends_with_reply = self.urgency == Urgency::Prompt || verb == "write";
        let abort = ends_with_reply.then(|| Abort(running.abort_handle()));

        Box::pin(async move {
            let _abort = abort;
            // From the outside in, the results are those of the task, the time-out and the request.
            let reason = match running.await {
                Ok(Ok(Ok(answer))) => return Ok(answer),
                Ok(Ok(Err(object_store::Error::NotFound { .. }))) if verb == "read" => {
                    return Err(StoreError::Missing(key));
                }
                Ok(Ok(Err(error))) => describe(&error),
                Ok(Err(_)) => format!("no response within {} s", patience.as_secs()),
                Err(error) => error.to_string(),
            };
            Err(StoreError::Failed(format!(
                "cannot {verb} {key} in {address}: {reason}"
            )))
        })
    }
}

impl RemoteStore for Store {
    fn put(&self, key: &str, content: Bytes) -> StoreReply<()> {
        self.run("write", key, |objects, path| async move {
            objects.put(&path, content.into()).await.map(drop)
        })
    }

    fn get(&self, key: &str, range: Range<u64>) -> StoreReply<Bytes> {
        self.run("read", key, |objects, path| async move {
            objects.get_range(&path, range).await
        })
    }

    fn folders(&self, folder: &str) -> StoreReply<Vec<String>> {
        self.run("list", folder, |objects, path| async move {
            let folders = objects
                .list_with_delimiter(Some(&path))
                .await?
                .common_prefixes;
            Ok(folders
                .iter()
                .filter_map(|folder| Some(folder.filename()?.to_owned()))
                .collect())
        })
    }

    fn remove_folder(&self, folder: &str) -> StoreReply<()> {
        let files = self.files.clone();
        self.run("remove", folder, |objects, path| async move {
            if let Some(files) = files {
                let path = files.path_to_filesystem(&path)?;
                let removed = tokio::task::spawn_blocking(move || remove_files(&path)).await?;
                return removed.map_err(|error| object_store::Error::Generic {
                    store: "folder",
                    source: error.into(),
                });
            }

            let mut removed = objects.delete_stream(
                objects
                    .list(Some(&path))
                    .map_ok(|object| object.location)
                    .boxed(),
            );
            while let Some(result) = removed.next().await {
                if !matches!(result, Err(object_store::Error::NotFound { .. })) {
                    result?;
                }
            }
            Ok(())
        })
    }

    fn prompt(&self) -> Option<Arc<dyn RemoteStore>> {
        let opened = crate::open_for(&self.config, &self.sources, Urgency::Prompt);
        opened
            .inspect_err(|error| {
                tracing::warn!(
                    "cannot create a separate object store client for relay \
                replication; sharing the tiered storage client: {error}"
                )
            })
            .ok()
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

/// Removes a folder, including the half-written files of a killed broker, which the client's
/// listing hides.
fn remove_files(folder: &std::path::Path) -> io::Result<()> {
    match std::fs::remove_dir_all(folder) {
        Ok(()) => match folder.parent() {
            Some(parent) => std::fs::File::open(parent)?.sync_all(),
            None => Ok(()),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Returns one line with the error and its first cause. The queries of URLs are left out: they may hold a
/// signature.
pub fn describe(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let cause = std::iter::successors(error.source(), |&error| error.source()).last();
    if let Some(cause) = cause
        .map(ToString::to_string)
        .filter(|cause| !text.contains(cause))
    {
        text = format!("{text}: {cause}");
    }

    let words = text
        .split(|c: char| c.is_whitespace() || c.is_control())
        .filter(|word| !word.is_empty());
    let words = words.map(|word| {
        word.split_once('?')
            .filter(|(url, _)| url.contains("://"))
            .map_or(word, |(url, _)| url)
    });
    words.collect::<Vec<_>>().join(" ")
}

fn start_thread(urgency: Urgency) -> io::Result<(Handle, oneshot::Sender<()>)> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .thread_name("klamm-remote")
        .max_blocking_threads(FILE_THREADS_MAX)
        .build()?;
    let handle = runtime.handle().clone();
    let (stop, stopped) = oneshot::channel();

    std::thread::Builder::new()
        .name("klamm-remote".to_owned())
        .spawn(move || {
            if urgency == Urgency::Background {
                klamm_system::lower_thread_priority();
            }
            runtime.block_on(stopped)
        })?;
    Ok((handle, stop))
}
