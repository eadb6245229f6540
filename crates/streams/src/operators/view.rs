//! How operators read a table by key, and how a table's changes are stored and forwarded.

use std::rc::Rc;

use crate::error::ProcessResult;
use crate::operators::Switch;
use crate::task::state::{FlushListener, NOT_PUT, TableStore, VALID_TO_UNDEFINED};
use crate::task::{Context, Flow};

/// A value and its timestamp.
pub(crate) type Value<V> = Option<(V, i64)>;

/// A row as it was last forwarded.
pub(crate) struct ForwardedRow<V> {
    pub value: Value<V>,
    /// Whether a cache holds a change of it back.
    pub is_behind: bool,
}

/// Reads a table by key, from its store or through the operators above it.
pub(crate) trait Getter<K, V> {
    fn open(&mut self, context: &Context<'_>) -> ProcessResult;

    fn get(&self, context: &Context<'_>, key: &K) -> ProcessResult<Value<V>>;

    /// Reads the row as the operators below the table know it, without changes that a cache holds back.
    ///
    /// A join of tables must read this way. A newer row may vanish before it is forwarded, and nothing would take
    /// its result back. Two sides that have both changed would each skip the deletion, or each add the result.
    fn get_forwarded(&self, context: &Context<'_>, key: &K) -> ProcessResult<ForwardedRow<V>> {
        let stores = &context.graph.stores;
        for store in stores {
            store.read_forwarded();
        }
        let value = self.get(context, key);

        // The stores must read their newest rows again even if the read has failed.
        let mut is_behind = false;
        for store in stores {
            is_behind |= store.read_newest();
        }

        Ok(ForwardedRow {
            value: value?,
            is_behind,
        })
    }

    /// Returns the value that was valid at a time; the newest one if the table has no versions.
    fn get_as_of(&self, context: &Context<'_>, key: &K, _time: i64) -> ProcessResult<Value<V>> {
        self.get(context, key)
    }

    fn is_versioned(&self) -> bool {
        false
    }
}

/// A table as later operators of the DSL see it.
pub(crate) trait TableView<K, V>: Send + Sync {
    /// Asks for old values beside new ones. Returns whether they will come. With `force`, a table
    /// without a store gets one, so that they do.
    fn send_old_values(&self, force: bool) -> bool;

    /// Returns the names of the stores that a getter reads. A source without a store gets one.
    fn store_names(&self) -> Vec<String>;

    fn getter(&self) -> Box<dyn Getter<K, V>>;
}

/// A table that has a store of its own.
pub(crate) struct StoredView {
    pub store: String,
    pub sends_old: Switch,
}

impl<K: 'static, V: 'static> TableView<K, V> for StoredView {
    fn send_old_values(&self, _: bool) -> bool {
        self.sends_old.set();
        true
    }

    fn store_names(&self) -> Vec<String> {
        vec![self.store.clone()]
    }

    fn getter(&self) -> Box<dyn Getter<K, V>> {
        Box::new(StoreGetter::new(self.store.clone()))
    }
}

/// Reads a store.
pub(crate) struct StoreGetter<K, V> {
    name: String,
    store: Option<TableStore<K, V>>,
}

impl<K, V> StoreGetter<K, V> {
    pub(crate) fn new(name: String) -> Self {
        Self { name, store: None }
    }
}

impl<K: 'static, V: 'static> Getter<K, V> for StoreGetter<K, V> {
    fn open(&mut self, context: &Context<'_>) -> ProcessResult {
        self.store = Some(TableStore::open(context, &self.name)?);
        Ok(())
    }

    fn get(&self, _: &Context<'_>, key: &K) -> ProcessResult<Value<V>> {
        self.store.as_ref().map_or(Ok(None), |store| store.get(key))
    }

    fn get_as_of(&self, _: &Context<'_>, key: &K, time: i64) -> ProcessResult<Value<V>> {
        self.store
            .as_ref()
            .map_or(Ok(None), |store| store.get_as_of(key, time))
    }

    fn is_versioned(&self) -> bool {
        self.store.as_ref().is_some_and(TableStore::is_versioned)
    }
}

/// An operator's store, which also forwards its changes: at once, or when the store's cache flushes
/// them.
pub(crate) struct TableOutput<K, V> {
    store: Rc<TableStore<K, V>>,
    sends_old: bool,
}

impl<K: 'static, V: 'static> TableOutput<K, V> {
    pub(crate) fn open(context: &Context<'_>, store: &str, sends_old: bool) -> ProcessResult<Self> {
        let store = Rc::new(TableStore::open(context, store)?);
        if store.slot.holds_back() {
            let listener = Self {
                store: store.clone(),
                sends_old,
            };
            store.slot.listen(context.node, Rc::new(listener));
        }
        Ok(Self { store, sends_old })
    }

    pub(crate) fn get(&self, key: &K) -> ProcessResult<Value<V>> {
        self.store.get(key)
    }

    /// Stores a change and forwards it, unless it came too late for the store.
    pub(crate) fn put(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        key: &K,
        (new, old): (Option<&V>, Option<&V>),
    ) -> ProcessResult {
        let valid_to = self.store.put(context, key, new, flow.timestamp)?;
        if valid_to == NOT_PUT || self.store.slot.holds_back() {
            return Ok(());
        }
        let old = if self.sends_old { old } else { None };
        context.forward(
            flow.with_change(new, old)
                .latest(valid_to == VALID_TO_UNDEFINED),
        )
    }
}

impl<K: 'static, V: 'static> FlushListener for TableOutput<K, V> {
    fn flushed(
        &self,
        context: &Context<'_>,
        key: &[u8],
        new: Option<&[u8]>,
        old: Option<&[u8]>,
    ) -> ProcessResult {
        let key = self.store.decode_key(key)?;
        let new = new.map(|row| self.store.decode(row)).transpose()?;
        let old = match old {
            Some(row) if self.sends_old => Some(self.store.decode(row)?),
            _ => None,
        };

        let timestamp = new
            .as_ref()
            .map_or(context.timestamp, |(_, timestamp)| *timestamp);
        let flow = Flow::nothing(timestamp, context.headers).with_key(Some(&key));
        let new = new.as_ref().map(|(value, _)| value);
        let old = old.as_ref().map(|(value, _)| value);
        context.forward(flow.with_change(new, old))
    }
}
