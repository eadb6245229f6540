//! The seam to an object store, behind which stand the real stores and the simulation's.

use std::fmt::Display;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;

pub use bytes::Bytes;

/// The store's answer to a request. It comes within a bounded time. The request is under way before this is polled.
pub type StoreReply<T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send>>;

/// An object store. Keys are paths with `/` between their parts. It is displayed as its address, without
/// credentials.
pub trait RemoteStore: Display + Send + Sync {
    /// Stores an object, whole and durably. After an error the object may still appear, even later.
    fn put(&self, key: &str, content: Bytes) -> StoreReply<()>;

    /// Reads a range of an object; fewer bytes if the object ends before it does.
    fn get(&self, key: &str, range: Range<u64>) -> StoreReply<Bytes>;

    /// Returns the names of the folders right within a folder.
    fn folders(&self, folder: &str) -> StoreReply<Vec<String>>;

    /// Removes all objects below a folder. A folder that does not exist is no error.
    fn remove_folder(&self, folder: &str) -> StoreReply<()>;

    /// Returns the same store for requests that producers wait for; `None` if this one suits them. The caller checks
    /// the bytes itself, and gives a request up by dropping its reply. This may wait for the disk.
    fn prompt(&self) -> Option<Arc<dyn RemoteStore>> {
        None
    }
}

/// Why the store did not give or take something.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// There is no object with this key.
    #[error("{0} is missing from the remote store")]
    Missing(String),
    /// An object's content cannot be what was stored.
    #[error("{key} in the remote store is damaged: {what}")]
    Damaged {
        /// The object.
        key: String,
        /// The fault in it.
        what: String,
    },
    /// The store refused the request or did not answer.
    #[error("{0}")]
    Failed(String),
}
