//! A store's content as bytes: for tests, and for tools that look into any store.

use std::ops::Bound;

use super::builder::{StoreKind, WindowSettings};
use super::slot::{Contents, StoreSlot, storage};
use super::{session, versions, window};
use crate::error::OperatorError;
use crate::record::Headers;
use crate::windows::Window;

/// An entry of a store, in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreEntry {
    /// The key.
    pub key: Vec<u8>,
    /// The window or session.
    pub window: Option<Window>,
    /// The value.
    pub value: Vec<u8>,
    /// The value's timestamp, if the store keeps it; for a version, the time from which it is
    /// valid.
    pub timestamp: Option<i64>,
    /// For a version, the time from which it is not valid any more.
    pub valid_to: Option<i64>,
    /// The value's headers; empty unless the store keeps them.
    pub headers: Headers,
}

impl StoreSlot {
    /// All entries; none for the buffers of `suppress` and of joins.
    pub(crate) fn entries(&self) -> Result<Vec<StoreEntry>, OperatorError> {
        match self.spec.kind {
            StoreKind::KeyValue { .. } => self.rows(),
            StoreKind::Versioned { .. } => {
                let versions = versions::all(self)?.into_iter();
                Ok(versions
                    .map(|(key, version)| of_version(key, version))
                    .collect())
            }
            StoreKind::Window(WindowSettings { size_ms, .. }) => {
                let rows = window::fetch_all(self, (0, i64::MAX))?.into_iter();
                rows.map(|found| {
                    let window = Window {
                        start: found.start,
                        end: found.start.saturating_add(size_ms),
                    };
                    self.entry(found.key.to_vec(), Some(window), &found.row)
                })
                .collect()
            }
            StoreKind::Session { .. } => {
                let rows = session::all(self)?.into_iter();
                rows.map(|found| self.entry(found.key.to_vec(), Some(found.window), &found.row))
                    .collect()
            }
            StoreKind::Changes | StoreKind::Joins => Ok(Vec::new()),
        }
    }

    fn rows(&self) -> Result<Vec<StoreEntry>, OperatorError> {
        let mut rows = Vec::new();
        if let Contents::Rows(table, _) = &*self.contents.borrow() {
            let mut visit = |key: &[u8], row: &[u8]| {
                rows.push(self.entry(key.to_vec(), None, row));
                true
            };
            table
                .scan(
                    Bound::Unbounded,
                    Bound::Unbounded,
                    /* backwards */ false,
                    &mut visit,
                )
                .map_err(storage)?;
        }
        rows.into_iter().collect()
    }

    fn entry(
        &self,
        key: Vec<u8>,
        window: Option<Window>,
        row: &[u8],
    ) -> Result<StoreEntry, OperatorError> {
        let parts = self.spec.values.read(row);
        let parts = parts.ok_or_else(|| {
            OperatorError::Corrupt(format!("damaged row in store {}", self.spec.name))
        })?;
        Ok(StoreEntry {
            key,
            window,
            value: parts.value.to_vec(),
            timestamp: parts.timestamp,
            valid_to: None,
            headers: parts.headers.unwrap_or_default(),
        })
    }
}

fn of_version(key: Vec<u8>, version: versions::Version<Vec<u8>>) -> StoreEntry {
    StoreEntry {
        key,
        window: None,
        value: version.value,
        timestamp: Some(version.valid_from),
        valid_to: version.valid_to,
        headers: Headers::default(),
    }
}
