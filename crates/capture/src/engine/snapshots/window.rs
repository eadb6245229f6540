//! A chunk of a snapshot that waits for the stream, so that no row overwrites a newer change.
//!
//! Between two transactions of the stream, the connector reads a chunk with a query that sees every transaction
//! which was streamed so far. Then it asks for the end of the log. Until the stream gets there, it
//! [touches](Window::touch) the key of each change of the table: the change has the whole row, and the chunk's copy
//! may be older. The remaining rows did not change in between, so they are the table's at that very position. None
//! of this writes to the database.

use std::collections::HashMap;
use std::hash::Hash;

/// Rows `R` by their primary keys `K`.
pub(crate) struct Window<K, R> {
    /// In the order of the query. `None` for a row that the stream has changed.
    rows: Vec<Option<R>>,
    /// The index in `rows` of each row that is still there.
    places: HashMap<K, usize>,
}

impl<K: Hash + Eq, R> Window<K, R> {
    pub(crate) fn new(rows: impl IntoIterator<Item = (K, R)>) -> Self {
        let (places, rows) = rows
            .into_iter()
            .enumerate()
            .map(|(place, (key, row))| ((key, place), Some(row)))
            .unzip();
        Self { rows, places }
    }

    /// Takes out the row of this key.
    pub(crate) fn touch(&mut self, key: &K) -> Option<R> {
        self.rows[self.places.remove(key)?].take()
    }

    /// Returns the rows that were not touched, in their order.
    pub(crate) fn close(self) -> impl Iterator<Item = R> {
        self.rows.into_iter().flatten()
    }
}
