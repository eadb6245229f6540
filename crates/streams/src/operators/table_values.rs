//! Tables made from one other table: filters, mapped and transformed values.
//!
//! Without a store of its own, such a table is computed from the one above whenever a key is read.

use std::sync::Arc;

use super::view::{Getter, StoreGetter, TableOutput, TableView, Value};
use crate::error::ProcessResult;
use crate::operators::Switch;
use crate::task::{Context, Flow, Node};

/// Makes a table's value from the value above it.
pub(crate) type MapFn<K, V, R> =
    Arc<dyn Fn(&Context<'_>, &K, Option<&V>) -> ProcessResult<Option<R>> + Send + Sync>;

/// What differs between the operators of this family.
pub(crate) struct MapView<K, V, R> {
    pub parent: Arc<dyn TableView<K, V>>,
    pub map: MapFn<K, V, R>,
    /// The store, if the table has one.
    pub store: Option<String>,
    pub sends_old: Switch,
    /// Whether a change with neither an old nor a new value is dropped, as filters do.
    pub skips_empty_changes: bool,
    pub versioned_semantics: Switch,
}

impl<K, V, R> Clone for MapView<K, V, R> {
    fn clone(&self) -> Self {
        Self {
            parent: self.parent.clone(),
            map: self.map.clone(),
            store: self.store.clone(),
            sends_old: self.sends_old.clone(),
            skips_empty_changes: self.skips_empty_changes,
            versioned_semantics: self.versioned_semantics.clone(),
        }
    }
}

impl<K: 'static, V: 'static, R: 'static> TableView<K, R> for MapView<K, V, R> {
    fn send_old_values(&self, force: bool) -> bool {
        if self.store.is_some() || self.parent.send_old_values(force) {
            self.sends_old.set();
        }
        self.sends_old.is_on()
    }

    fn store_names(&self) -> Vec<String> {
        self.store
            .as_ref()
            .map_or_else(|| self.parent.store_names(), |store| vec![store.clone()])
    }

    fn getter(&self) -> Box<dyn Getter<K, R>> {
        match &self.store {
            Some(store) => Box::new(StoreGetter::new(store.clone())),
            None => Box::new(MapGetter {
                parent: self.parent.getter(),
                map: self.map.clone(),
            }),
        }
    }
}

struct MapGetter<K, V, R> {
    parent: Box<dyn Getter<K, V>>,
    map: MapFn<K, V, R>,
}

impl<K, V, R> MapGetter<K, V, R> {
    fn map(&self, context: &Context<'_>, key: &K, value: Value<V>) -> ProcessResult<Value<R>> {
        let (value, timestamp) =
            value.map_or((None, -1), |(value, timestamp)| (Some(value), timestamp));
        Ok((self.map)(context, key, value.as_ref())?.map(|mapped| (mapped, timestamp)))
    }
}

impl<K, V, R> Getter<K, R> for MapGetter<K, V, R> {
    fn open(&mut self, context: &Context<'_>) -> ProcessResult {
        self.parent.open(context)
    }

    fn get(&self, context: &Context<'_>, key: &K) -> ProcessResult<Value<R>> {
        self.map(context, key, self.parent.get(context, key)?)
    }

    fn get_as_of(&self, context: &Context<'_>, key: &K, time: i64) -> ProcessResult<Value<R>> {
        self.map(context, key, self.parent.get_as_of(context, key, time)?)
    }

    fn is_versioned(&self) -> bool {
        self.parent.is_versioned()
    }
}

pub(crate) struct TableValues<K, V, R> {
    view: MapView<K, V, R>,
    output: Option<TableOutput<K, R>>,
    sends_old: bool,
}

impl<K, V, R> TableValues<K, V, R> {
    pub(crate) fn new(view: MapView<K, V, R>) -> Self {
        Self {
            view,
            output: None,
            sends_old: false,
        }
    }
}

impl<K: 'static, V: 'static, R: 'static> Node for TableValues<K, V, R> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        self.sends_old = self.view.sends_old.is_on();
        if let Some(store) = &self.view.store {
            self.output = Some(TableOutput::open(context, store, self.sends_old)?);
        }
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let Some(key) = flow.key::<K>() else {
            return Ok(());
        };

        let new = (self.view.map)(context, key, flow.value())?;
        let old = match &self.output {
            _ if !self.sends_old => None,
            Some(output) => output.get(key)?.map(|(old, _)| old),
            None => (self.view.map)(context, key, flow.old())?,
        };

        let is_nothing = self.sends_old && new.is_none() && old.is_none();
        if self.view.skips_empty_changes && is_nothing && !self.view.versioned_semantics.is_on() {
            return Ok(());
        }

        match &self.output {
            Some(output) => output.put(context, flow, key, (new.as_ref(), old.as_ref())),
            None => context.forward(flow.with_change(new.as_ref(), old.as_ref())),
        }
    }
}
