//! The seam for stores of an application's own: an engine keeps a store's committed rows in a folder.

use std::ops::Bound;
use std::path::Path;

use crate::error::BoxError;

/// Keeps the rows of stores on disk, in place of the built-in LSM tree.
///
/// Streams still does the rest: serdes, windows, caches, the changelog and its restoration. It holds changes in
/// memory and writes only committed ones, so exactly-once needs no transactions of the engine.
///
/// ```
/// # use klamm_streams::{Materialized, StoreEngine, StreamsBuilder};
/// # fn example(engine: std::sync::Arc<dyn StoreEngine>) {
/// let builder = StreamsBuilder::new();
/// builder.stream::<String, String>("words").group_by_key().count(Materialized::named("counts").engine(engine));
/// # }
/// ```
pub trait StoreEngine: Send + Sync + 'static {
    /// Names the engine and its format. A store that another name has written is restored from its changelog.
    fn name(&self) -> &str;

    /// Opens the rows in this folder, or begins with none.
    ///
    /// Each task has a folder for each store, and for each segment of a window or session store. All data has to
    /// stay in it, because Streams empties a store by deleting the folder.
    fn open(&self, folder: &Path) -> Result<Box<dyn StoredRows>, BoxError>;
}

/// Keys with their values, one after the other.
pub type RowIter<'r> = Box<dyn Iterator<Item = Result<(Vec<u8>, Vec<u8>), BoxError>> + 'r>;

/// The rows in one folder of a [`StoreEngine`]. One thread uses them, and any error fails its task.
pub trait StoredRows {
    /// Returns the value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, BoxError>;

    /// Returns the rows within the bounds, in the order of their keys' bytes or backwards.
    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, backwards: bool) -> RowIter<'_>;

    /// Applies changes, which come in the order of their keys; `None` deletes a row.
    ///
    /// They must be durable when this returns. A crash may leave a part of them, which a restore writes again.
    fn write(
        &mut self,
        changes: &mut dyn Iterator<Item = (Vec<u8>, Option<Vec<u8>>)>,
    ) -> Result<(), BoxError>;

    /// Returns the number of rows or more, and never 0 while there is one.
    fn approximate_len(&self) -> usize;
}
