//! A record between two operators, its types erased without a copy.
//!
//! Operators are typed, the graph that connects them is not. A record crosses an edge as references
//! of unknown type; the next operator checks the type and goes on with the reference: nothing is
//! boxed or cloned.

use std::any::Any;

use crate::record::{Headers, Record};

/// References to a record's parts. Tables fill `old` and `is_latest` too.
#[derive(Clone, Copy)]
pub(crate) struct Flow<'r> {
    pub key: Option<&'r dyn Any>,
    pub value: Option<&'r dyn Any>,
    /// The value that a table had before, if an operator below asked for it.
    pub old: Option<&'r dyn Any>,
    /// Whether this is the key's newest update; false for late updates of versioned tables.
    pub is_latest: bool,
    pub timestamp: i64,
    pub headers: &'r Headers,
}

impl Flow<'_> {
    pub(crate) fn of<'n, K: 'static, V: 'static>(record: Record<'n, K, V>) -> Flow<'n> {
        let Record {
            key,
            value,
            timestamp,
            headers,
        } = record;
        Flow {
            key: erase(key),
            value: erase(value),
            old: None,
            is_latest: true,
            timestamp,
            headers,
        }
    }
}

impl<'r> Flow<'r> {
    /// A record of which only time and headers are known yet.
    pub(crate) fn nothing(timestamp: i64, headers: &'r Headers) -> Self {
        Self {
            key: None,
            value: None,
            old: None,
            is_latest: true,
            timestamp,
            headers,
        }
    }

    pub(crate) fn key<K: 'static>(&self) -> Option<&'r K> {
        self.key.map(restore)
    }

    pub(crate) fn value<V: 'static>(&self) -> Option<&'r V> {
        self.value.map(restore)
    }

    pub(crate) fn old<V: 'static>(&self) -> Option<&'r V> {
        self.old.map(restore)
    }

    pub(crate) fn record<K: 'static, V: 'static>(&self) -> Record<'r, K, V> {
        Record {
            key: self.key(),
            value: self.value(),
            timestamp: self.timestamp,
            headers: self.headers,
        }
    }

    pub(crate) fn with_key<'n, K: 'static>(self, key: Option<&'n K>) -> Flow<'n>
    where
        'r: 'n,
    {
        Flow {
            key: erase(key),
            ..self
        }
    }

    pub(crate) fn with_value<'n, V: 'static>(self, value: Option<&'n V>) -> Flow<'n>
    where
        'r: 'n,
    {
        Flow {
            value: erase(value),
            old: None,
            ..self
        }
    }

    /// Returns the flow with a table's change: its new and its old value.
    pub(crate) fn with_change<'n, V: 'static>(
        self,
        new: Option<&'n V>,
        old: Option<&'n V>,
    ) -> Flow<'n>
    where
        'r: 'n,
    {
        Flow {
            value: erase(new),
            old: erase(old),
            ..self
        }
    }

    pub(crate) fn at(self, timestamp: i64) -> Self {
        Self { timestamp, ..self }
    }

    pub(crate) fn latest(self, is_latest: bool) -> Self {
        Self { is_latest, ..self }
    }
}

fn erase<T: 'static>(part: Option<&T>) -> Option<&dyn Any> {
    part.map(|part| part as &dyn Any)
}

/// `Topology` compares the types of the operators that it connects, so a wrong type here is a fault of Klamm.
fn restore<T: 'static>(part: &dyn Any) -> &T {
    part.downcast_ref().unwrap_or_else(|| {
        panic!(
            "an operator for {} received a record of a different type: check the topology",
            std::any::type_name::<T>()
        )
    })
}
