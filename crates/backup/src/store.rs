//! Requests to a backup location. Each is idempotent, and is retried while a bucket fails.
//!
//! With a key, manifests, catalogs and batches are encrypted here. Callers see only their content and its size.

use std::fs::File;
use std::mem::replace;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt;
use klamm_client::unstable::Backoff;
use klamm_remote::StoreLocation;
use object_store::path::Path;
use object_store::{
    GetResultPayload, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutPayload,
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::encryption::{Key, OVERHEAD_BYTES};
use crate::format::{self, Catalog, CatalogRef, Manifest};
use crate::limits::{RETRY_PAUSE_MAX, RETRY_PAUSE_MIN, STORE_PATIENCE};

const WRITE: &str = "write";
/// The option with which an S3 client sends checksums. Not every compatible store takes them, so it is not the default.
const CHECKSUMS: (&str, &str) = ("aws_checksum_algorithm", "sha256");

/// The location of a backup: a folder or a bucket, and its key if it is encrypted.
#[derive(Clone)]
pub struct Store {
    pub(crate) location: StoreLocation,
    encryption: Option<Key>,
    /// The client that makes the requests. It is replaced if the store refuses it.
    client: Arc<Mutex<Client>>,
    reopen: Option<Arc<Reopen>>,
}

/// Opens the location again, with the credentials as they are now and these further options of its client.
type Reopen = dyn Fn(&[(&str, &str)]) -> Option<StoreLocation> + Send + Sync;

#[derive(Clone)]
struct Client {
    objects: Arc<dyn ObjectStore>,
    sends_checksums: bool,
}

impl Store {
    /// Returns a location. It is contacted when it is first used.
    pub fn new(location: StoreLocation, encryption: Option<Key>) -> Self {
        let client = Client {
            objects: location.objects().clone(),
            sends_checksums: false,
        };
        Self {
            location,
            encryption,
            client: Arc::new(Mutex::new(client)),
            reopen: None,
        }
    }

    /// Has a request that the store refuses made once more with the location that `reopen` returns. It gets further
    /// options for [`StoreLocation::open`], and should read the credentials again, since they may have been rotated.
    #[must_use]
    pub fn reopening(
        self,
        reopen: impl Fn(&[(&str, &str)]) -> Option<StoreLocation> + Send + Sync + 'static,
    ) -> Self {
        Self {
            reopen: Some(Arc::new(reopen)),
            ..self
        }
    }

    fn objects(&self) -> Arc<dyn ObjectStore> {
        self.client.lock().objects.clone()
    }

    /// Replaces the client, and returns whether it could. The new one sends checksums if the old one did.
    fn open_again(&self) -> bool {
        // The lock is held throughout, so that this cannot undo another request's change to checksums.
        let mut client = self.client.lock();
        let Some(new) = self.new_client(client.sends_checksums) else {
            return false;
        };
        *client = new;
        true
    }

    /// Returns a client with the present credentials; `None` if the location cannot be opened again.
    fn new_client(&self, sends_checksums: bool) -> Option<Client> {
        let options: &[_] = if sends_checksums { &[CHECKSUMS] } else { &[] };
        let location = self.reopen.as_ref().and_then(|reopen| reopen(options))?;
        Some(Client {
            objects: location.objects().clone(),
            sends_checksums,
        })
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.encryption.is_some()
    }

    /// Returns the key of an object that is encrypted.
    fn encryption_of(&self, key: &str) -> Option<Key> {
        let folder = key.split_once('/').map(|(folder, _)| folder);
        match folder {
            Some(format::DATA | format::MANIFESTS) => self.encryption.clone(),
            _ => None,
        }
    }

    async fn sealed(&self, key: &str, content: PutPayload) -> Result<PutPayload, Error> {
        let Some(encryption) = self.encryption_of(key) else {
            return Ok(content);
        };
        let name = key.to_owned();
        beside(move || encryption.seal(&name, content.as_ref().iter().map(|part| &part[..])))
            .await
            .map(PutPayload::from)
    }

    pub(crate) async fn put(&self, key: &str, content: PutPayload) -> Result<(), Error> {
        let path = &path(key)?;
        let content = &self.sealed(key, content).await?;
        let put = self
            .request_with(WRITE, key, |client: Client| async move {
                client.objects.put(path, content.clone()).await
            })
            .await?;
        put.map(drop).ok_or_else(|| self.no_bucket())
    }

    /// Writes an object unless it exists. `false` may also mean that an attempt's answer was lost.
    pub(crate) async fn create(&self, key: &str, content: Bytes) -> Result<bool, Error> {
        let path = &path(key)?;
        let content = &self.sealed(key, content.into()).await?;
        let create = |client: Client| async move {
            let objects = client.objects;
            match objects
                .put_opts(path, content.clone(), PutMode::Create.into())
                .await
            {
                Err(object_store::Error::AlreadyExists { .. })
                    if self.location.folder().is_some() =>
                {
                    Ok(false)
                }
                // S3 also answers 409 to a write that has met another one and has stored nothing, and the client takes
                // that for an object that exists.
                Err(object_store::Error::AlreadyExists { source, .. }) => {
                    match objects.head(path).await {
                        Err(object_store::Error::NotFound { .. }) => {
                            // `request_with` retries this kind of error.
                            Err(object_store::Error::Generic {
                                store: "the store",
                                source,
                            })
                        }
                        found => found.map(|_| false),
                    }
                }
                outcome => outcome.map(|_| true),
            }
        };
        self.request_with(WRITE, key, create)
            .await?
            .ok_or_else(|| self.no_bucket())
    }

    /// `None` if the object does not exist.
    pub(crate) async fn get(&self, key: &str) -> Result<Option<Bytes>, Error> {
        let path = path(key)?;
        let object = self
            .request("read", key, || async {
                self.objects().get(&path).await?.bytes().await
            })
            .await?;
        match (object, self.encryption_of(key)) {
            (Some(object), Some(encryption)) => {
                let name = key.to_owned();
                beside(move || encryption.open(&name, object.into()))
                    .await
                    .map(Some)
            }
            (object, _) => Ok(object),
        }
    }

    pub(crate) async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let path = path(key)?;
        // An extent has no bytes if compaction has removed all its offsets, and stores refuse an empty range.
        if range.is_empty() {
            return Ok(Bytes::new());
        }

        let short = |size| {
            Error::damaged(
                key,
                format!(
                    "has only {size} bytes, but should have at least {}",
                    range.end
                ),
            )
        };

        if self.encryption_of(key).is_some() {
            // Only the whole object can be checked against its tag.
            let content = self.get(key).await?.ok_or_else(|| Error::missing(key))?;
            return if range.end <= content.len() as u64 {
                Ok(content.slice(range.start as usize..range.end as usize))
            } else {
                Err(short(content.len() as u64))
            };
        }

        match self
            .request("read", key, || async {
                self.objects().get_range(&path, range.clone()).await
            })
            .await
        {
            Ok(Some(bytes)) if bytes.len() as u64 == range.end - range.start => Ok(bytes),
            Ok(Some(bytes)) => Err(short(range.start + bytes.len() as u64)),
            Ok(None) => Err(Error::missing(key)),
            // A store refuses a range that begins beyond the object's end. The size tells that from other failures.
            Err(error) => Err(self
                .size(key)
                .await?
                .filter(|size| *size < range.end)
                .map_or(error, short)),
        }
    }

    /// Opens an object of a folder; `None` in a bucket, and if it is encrypted.
    pub(crate) async fn file(&self, key: &str) -> Result<Option<File>, Error> {
        if self.location.folder().is_none() || self.encryption_of(key).is_some() {
            return Ok(None);
        }
        let path = path(key)?;
        let object = self
            .request("read", key, || async { self.objects().get(&path).await })
            .await?;
        match object.ok_or_else(|| Error::missing(key))?.payload {
            GetResultPayload::File(file, _) => Ok(Some(file)),
            GetResultPayload::Stream(_) => Ok(None),
        }
    }

    pub(crate) async fn size(&self, key: &str) -> Result<Option<u64>, Error> {
        let path = path(key)?;
        let overhead = self.encryption_of(key).map_or(0, |_| OVERHEAD_BYTES);
        let found = self
            .request("read", key, || async { self.objects().head(&path).await })
            .await?;
        Ok(found.map(|meta| meta.size.saturating_sub(overhead)))
    }

    pub(crate) async fn check_size(&self, key: &str, bytes: u64) -> Result<(), Error> {
        match self.size(key).await? {
            Some(size) if size == bytes => Ok(()),
            Some(size) => Err(Error::damaged(
                key,
                format!("has {size} bytes instead of {bytes}"),
            )),
            None => Err(Error::missing(key)),
        }
    }

    /// Returns the objects below a folder, in no order.
    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<ObjectMeta>, Error> {
        let path = path(folder)?;
        let listed = self
            .request("list", folder, || {
                self.objects().list(Some(&path)).try_collect()
            })
            .await?;
        listed.ok_or_else(|| self.no_bucket())
    }

    /// Returns the names of the folders in a folder.
    pub(crate) async fn folders(&self, folder: &str) -> Result<Vec<String>, Error> {
        let path = path(folder)?;
        let listed = self
            .request("list", folder, || async {
                self.objects().list_with_delimiter(Some(&path)).await
            })
            .await?;
        let folders = listed.ok_or_else(|| self.no_bucket())?.common_prefixes;
        Ok(folders
            .iter()
            .filter_map(|folder| Some(folder.filename()?.to_owned()))
            .collect())
    }

    pub(crate) async fn delete(&self, key: &str) -> Result<(), Error> {
        let path = path(key)?;
        self.request("delete", key, || async {
            self.objects().delete(&path).await
        })
        .await?;
        if let Some(root) = self.location.folder()
            && key.starts_with(format::DATA)
        {
            // These fail unless the folders are empty.
            for folder in root.join(key).ancestors().skip(1).take(2) {
                let _ = std::fs::remove_dir(folder);
            }
        }
        Ok(())
    }

    /// Also removes the half-written files of a killed writer, which a folder's listing hides.
    pub(crate) async fn delete_folder(&self, folder: &str) -> Result<(), Error> {
        let Some(root) = self.location.folder() else {
            for object in self.list(folder).await? {
                self.delete(object.location.as_ref()).await?;
            }
            return Ok(());
        };

        let files: PathBuf = root.join(path(folder)?.as_ref());
        match std::fs::remove_dir_all(&files) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(Error::Store(
                format!("cannot delete {}: {error}", files.display()),
            )),
            _ => {
                if let Some(parent) = files.parent() {
                    let _ = std::fs::remove_dir(parent);
                }
                Ok(())
            }
        }
    }

    /// Returns the content of the marker for a cluster's backup.
    pub(crate) fn marker(&self, cluster_id: &str) -> Bytes {
        match &self.encryption {
            Some(key) => {
                format!("{}\n{cluster_id}\n{}\n", format::ENCRYPTED_FORMAT, key.id()).into()
            }
            None => format!("{}\n{cluster_id}\n", format::FORMAT).into(),
        }
    }

    /// Returns the id of the cluster whose backup is here; `None` if there is none. It fails if the
    /// key is wrong.
    pub(crate) async fn cluster_id(&self) -> Result<Option<String>, Error> {
        // The marker is an object with a line each for the format, the cluster's id and the id of the key, if any.
        let Some(marker) = self.get(format::MARKER).await? else {
            return Ok(None);
        };
        let text = String::from_utf8_lossy(&marker);
        let refused = |reason: &str| {
            Err(Error::Refused(format!(
                "the backup in {} {reason}",
                self.location
            )))
        };

        let is_known = |first: &str| [format::FORMAT, format::ENCRYPTED_FORMAT].contains(&first);
        match text.lines().collect::<Vec<_>>()[..] {
            [format::FORMAT, _] if self.is_encrypted() => refused(
                "is not encrypted; leave out --key-file, or begin an encrypted backup in another location",
            ),
            [format::FORMAT, cluster_id] => Ok(Some(cluster_id.to_owned())),
            [format::ENCRYPTED_FORMAT, cluster_id, key_id] => match &self.encryption {
                Some(key) if key.id() == key_id => Ok(Some(cluster_id.to_owned())),
                Some(_) => refused("is encrypted with a different key"),
                None => refused("is encrypted; add --key-file"),
            },
            [first, ..] if !is_known(first) && first.starts_with("klamm-backup ") => {
                Err(Error::Refused(format!(
                    "{} has the format `{first:.30}`, which needs a newer Klamm",
                    self.location
                )))
            }
            _ => Err(Error::damaged(
                format::MARKER,
                "is not a valid backup marker file",
            )),
        }
    }

    /// Returns the numbers of the manifests in order.
    pub(crate) async fn numbers(&self) -> Result<Vec<u64>, Error> {
        let objects = self.list(format::MANIFESTS).await?;
        let mut numbers: Vec<_> = objects
            .iter()
            .filter_map(|object| format::manifest_number(object.location.as_ref()))
            .collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// Returns the numbers of the manifests in order, and fails if the newest manifest was lost.
    pub(crate) async fn checked_numbers(&self) -> Result<Vec<u64>, Error> {
        // A running backup writes the hint after its manifest, so it is read first.
        let hint = self.get(format::NEWEST).await?;
        let hint = hint.and_then(|bytes| str::from_utf8(&bytes).ok()?.trim().parse::<u64>().ok());
        let numbers = self.numbers().await?;
        match hint.filter(|hint| Some(hint) > numbers.last()) {
            Some(lost) => Err(Error::damaged(
                &format::manifest_key(lost),
                "is missing; use --point to restore an earlier restore point, or `klamm backup --anew` to continue the \
                 backup without it",
            )),
            None => Ok(numbers),
        }
    }

    pub(crate) async fn manifest(&self, number: u64) -> Result<Manifest, Error> {
        let key = format::manifest_key(number);
        let bytes = self.get(&key).await?.ok_or_else(|| Error::missing(&key))?;
        let manifest: Manifest = format::decode(&key, &bytes)?;
        if manifest.number == number {
            Ok(manifest)
        } else {
            Err(Error::damaged(
                &key,
                format!("holds manifest {}", manifest.number),
            ))
        }
    }

    pub(crate) async fn catalog(&self, catalog: &CatalogRef) -> Result<Catalog, Error> {
        let bytes = self
            .get(&catalog.key)
            .await?
            .ok_or_else(|| Error::missing(&catalog.key))?;
        if crc32c::crc32c(&bytes) != catalog.crc {
            return Err(Error::damaged(
                &catalog.key,
                "does not match the checksum in its manifest",
            ));
        }
        format::decode(&catalog.key, &bytes)
    }

    /// Retries a request while its failure may be temporary. `None` if the store does not find the
    /// object.
    async fn request<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        verb: &str,
        key: &str,
        attempt: impl Fn() -> F,
    ) -> Result<Option<T>, Error> {
        self.request_with(verb, key, move |_: Client| attempt())
            .await
    }

    /// Like [`Self::request`], and passes the client for each attempt. A write must use that client.
    async fn request_with<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        verb: &str,
        key: &str,
        attempt: impl Fn(Client) -> F,
    ) -> Result<Option<T>, Error> {
        let mut first_failure = None;
        let mut backoff = Backoff::new(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
        let mut has_reopened = false;
        // A client with checksums. Other requests get it only once the store has accepted its write.
        let mut on_trial: Option<Client> = None;
        loop {
            let client = on_trial
                .clone()
                .unwrap_or_else(|| self.client.lock().clone());
            let error = match attempt(client).await {
                Ok(answer) => {
                    if let Some(accepted) = on_trial {
                        *self.client.lock() = accepted;
                    }
                    return Ok(Some(answer));
                }
                Err(object_store::Error::NotFound { .. }) => return Ok(None),
                Err(error) => error,
            };

            // Keys that have expired are a 400 in S3, and so is a write without the checksum that Object Lock needs.
            let status = klamm_remote::http_status(&error);
            if matches!(status, Some(400 | 401 | 403))
                && !replace(&mut has_reopened, true)
                && self.open_again()
            {
                continue;
            }
            if status == Some(400)
                && verb == WRITE
                && on_trial.is_none()
                && let Some(client) = self.new_client(/* sends_checksums */ true)
            {
                on_trial = Some(client);
                continue;
            }

            let text = format!(
                "cannot {verb} {}/{key}: {}",
                self.location,
                klamm_remote::describe(&error)
            );
            // The client has no error kind for a listing whose credentials are refused, so the
            // status decides.
            let is_refusal = matches!(status, Some(400 | 401 | 403 | 404 | 416));
            // `Generic` includes the failures of the network and the server. A local folder is never retried.
            let may_pass = matches!(error, object_store::Error::Generic { .. })
                && self.location.folder().is_none()
                && !is_refusal;
            if !may_pass
                || first_failure.get_or_insert_with(Instant::now).elapsed() > STORE_PATIENCE
            {
                return Err(Error::Store(text));
            }

            // Only the first retry is logged.
            let pause = backoff.next_pause();
            if pause == RETRY_PAUSE_MIN {
                tracing::warn!("{text}; trying again");
            }
            sleep(pause).await;
        }
    }

    fn no_bucket(&self) -> Error {
        Error::Store(format!(
            "{} was not found in the object store; create its bucket first",
            self.location
        ))
    }
}

/// Refuses `..` and the like, so that no name in a manifest leads out of the backup location.
fn path(key: &str) -> Result<Path, Error> {
    Path::parse(key).map_err(|_| Error::damaged(key, "is not a valid object name"))
}

/// Runs a check of bytes on a helper thread, beside the requests of this one.
pub(crate) async fn beside<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    joined(tokio::task::spawn_blocking(work).await)
}

pub(crate) fn joined<T>(
    outcome: Result<Result<T, Error>, tokio::task::JoinError>,
) -> Result<T, Error> {
    outcome.unwrap_or_else(|error| Err(Error::Refused(format!("a task has failed: {error}"))))
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test]
    async fn checksums_stay_on_only_if_they_have_helped() {
        for do_help in [false, true] {
            let location = StoreLocation::open_folder(&std::env::temp_dir()).unwrap();
            let store =
                Store::new(location.clone(), None).reopening(move |_| Some(location.clone()));
            let write = |client: Client| async move {
                if do_help && client.sends_checksums {
                    return Ok(());
                }
                Err(object_store::Error::Generic {
                    store: "S3",
                    source: "Server returned non-2xx status code: 400 Bad Request".into(),
                })
            };

            let written = store.request_with(WRITE, "pack", write).await;
            assert_eq!(written.is_ok(), do_help);
            assert!(store.open_again());
            assert_eq!(store.client.lock().sends_checksums, do_help);
        }
    }

    #[tokio::test]
    async fn an_empty_range_has_no_bytes() {
        let location = StoreLocation::open_folder(&std::env::temp_dir()).unwrap();
        let store = Store::new(location, None);
        store.client.lock().objects = Arc::new(InMemory::new());

        for content in ["", "batches"] {
            store
                .put("pack", Bytes::from(content).into())
                .await
                .unwrap();
            let end = content.len() as u64;
            assert_eq!(store.get_range("pack", 0..end).await.unwrap(), content);
            let empty = Range { start: end, end };
            assert!(store.get_range("pack", empty).await.unwrap().is_empty());
        }
    }
}
