//! Aggregations of streams, with one row for each key.

use std::marker::PhantomData;
use std::sync::Arc;

use super::view::TableOutput;
use crate::error::ProcessResult;
use crate::operators::Switch;
use crate::task::{Context, Flow, Node};

/// Folds values into an aggregate. `None` as the result deletes it.
pub(crate) trait Fold<K, V, A>: Send + Sync + 'static {
    /// Returns the aggregate before the first value; `None` if the first value becomes the
    /// aggregate.
    fn start(&self) -> Option<A>;

    fn fold(&self, key: &K, value: Option<&V>, aggregate: Option<A>) -> ProcessResult<Option<A>>;
}

/// An initializer and an aggregator.
pub(crate) struct StreamFold<I, F> {
    pub start: I,
    pub fold: F,
}

impl<K, V, A, I, F> Fold<K, V, A> for StreamFold<I, F>
where
    I: Fn() -> Option<A> + Send + Sync + 'static,
    F: Fn(&K, Option<&V>, Option<A>) -> ProcessResult<Option<A>> + Send + Sync + 'static,
{
    fn start(&self) -> Option<A> {
        (self.start)()
    }

    fn fold(&self, key: &K, value: Option<&V>, aggregate: Option<A>) -> ProcessResult<Option<A>> {
        (self.fold)(key, value, aggregate)
    }
}

/// A reducer: the first value is the aggregate.
pub(crate) struct StreamReduce<F>(pub F);

impl<K, V, F> Fold<K, V, V> for StreamReduce<F>
where
    V: Clone,
    F: Fn(V, Option<&V>) -> ProcessResult<Option<V>> + Send + Sync + 'static,
{
    fn start(&self) -> Option<V> {
        None
    }

    fn fold(&self, _: &K, value: Option<&V>, aggregate: Option<V>) -> ProcessResult<Option<V>> {
        match aggregate {
            Some(aggregate) => (self.0)(aggregate, value),
            None => Ok(value.cloned()),
        }
    }
}

pub(crate) struct Aggregate<K, V, A, F> {
    pub store: String,
    pub fold: Arc<F>,
    pub sends_old: Switch,
    pub output: Option<TableOutput<K, A>>,
    pub takes: PhantomData<fn(V)>,
}

impl<K, V, A, F> Aggregate<K, V, A, F> {
    pub(crate) fn new(store: String, fold: Arc<F>, sends_old: Switch) -> Self {
        Self {
            store,
            fold,
            sends_old,
            output: None,
            takes: PhantomData,
        }
    }
}

impl<K, V, A, F> Node for Aggregate<K, V, A, F>
where
    K: 'static,
    V: 'static,
    A: Clone + 'static,
    F: Fold<K, V, A>,
{
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        self.output = Some(TableOutput::open(
            context,
            &self.store,
            self.sends_old.is_on(),
        )?);
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let (Some(key), Some(value)) = (flow.key::<K>(), flow.value::<V>()) else {
            context.drop_record("an aggregation needs a key and a value");
            return Ok(());
        };
        let Some(output) = &self.output else {
            return Ok(());
        };

        let (old, timestamp) = match output.get(key)? {
            Some((old, timestamp)) => (Some(old), timestamp.max(flow.timestamp)),
            None => (self.fold.start(), flow.timestamp),
        };
        let sent_old = if self.sends_old.is_on() {
            old.clone()
        } else {
            None
        };
        let new = self.fold.fold(key, Some(value), old)?;
        output.put(
            context,
            flow.at(timestamp),
            key,
            (new.as_ref(), sent_old.as_ref()),
        )
    }
}
