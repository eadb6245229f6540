//! Remembers what was derived from a schema, since most records have the schema of the one before.

use std::collections::VecDeque;

use parking_lot::Mutex;

use super::Schema;
use crate::Error;

/// A bounded cache by schema; the oldest entry is evicted first.
pub struct SchemaCache<T = Schema> {
    entries: Mutex<VecDeque<(Schema, T)>>,
    capacity: usize,
}

impl<T: Clone> SchemaCache<T> {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            entries: Mutex::default(),
            capacity,
        }
    }

    /// Returns the entry of this schema, and derives it if there is none.
    pub fn get(
        &self,
        schema: &Schema,
        derive: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut entries = self.entries.lock();
        let same = entries.iter().position(|(known, _)| known.is_same(schema));
        if let Some(index) = same.or_else(|| entries.iter().position(|(known, _)| known == schema))
        {
            // The next look-up then compares pointers only.
            entries[index].0 = schema.clone();
            return Ok(entries[index].1.clone());
        }

        let derived = derive()?;
        entries.push_front((schema.clone(), derived.clone()));
        entries.truncate(self.capacity);
        Ok(derived)
    }
}

impl<T: Clone> Default for SchemaCache<T> {
    fn default() -> Self {
        Self::new(64)
    }
}
