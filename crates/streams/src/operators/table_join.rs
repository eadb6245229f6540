//! Joins of tables by their keys. Either side triggers; the other one is read from its store.

use std::marker::PhantomData;
use std::sync::Arc;

use super::view::{ForwardedRow, Getter, StoreGetter, TableOutput, TableView, Value};
use crate::error::ProcessResult;
use crate::operators::Switch;
use crate::task::{Context, Flow, Node};

/// Which changes of one side give a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinKind {
    /// Both sides must have a value.
    Inner,
    /// This side must have one.
    Left,
    /// The other side must have one.
    Right,
    /// Either side must have one.
    Outer,
}

/// Joins a value of this side with one of the other.
pub(crate) type TableJoinFn<T, U, R> =
    Arc<dyn Fn(Option<&T>, Option<&U>) -> ProcessResult<Option<R>> + Send + Sync>;

/// One side of a join.
pub(crate) struct JoinView<K, T, U, R> {
    pub kind: JoinKind,
    pub this: Arc<dyn TableView<K, T>>,
    pub other: Arc<dyn TableView<K, U>>,
    pub join: TableJoinFn<T, U, R>,
    /// On if an operator below needs the previous result beside the new one.
    pub sends_old: Switch,
    /// On if this side's table is versioned.
    pub versioned_semantics: Switch,
}

impl<K, T, U, R> Clone for JoinView<K, T, U, R> {
    fn clone(&self) -> Self {
        Self {
            kind: self.kind,
            this: self.this.clone(),
            other: self.other.clone(),
            join: self.join.clone(),
            sends_old: self.sends_old.clone(),
            versioned_semantics: self.versioned_semantics.clone(),
        }
    }
}

impl<K: 'static, T: 'static, U: 'static, R: 'static> TableView<K, R> for JoinView<K, T, U, R> {
    fn send_old_values(&self, _: bool) -> bool {
        self.this.send_old_values(/* force */ true);
        self.other.send_old_values(/* force */ true);
        self.sends_old.set();
        true
    }

    fn store_names(&self) -> Vec<String> {
        let mut names = self.this.store_names();
        for name in self.other.store_names() {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    fn getter(&self) -> Box<dyn Getter<K, R>> {
        let this = self.this.getter();
        let other = self.other.getter();
        Box::new(JoinGetter {
            kind: self.kind,
            this,
            other,
            join: self.join.clone(),
        })
    }
}

struct JoinGetter<K, T, U, R> {
    kind: JoinKind,
    this: Box<dyn Getter<K, T>>,
    other: Box<dyn Getter<K, U>>,
    join: TableJoinFn<T, U, R>,
}

impl<K, T, U, R> Getter<K, R> for JoinGetter<K, T, U, R> {
    fn open(&mut self, context: &Context<'_>) -> ProcessResult {
        self.this.open(context)?;
        self.other.open(context)
    }

    fn get(&self, context: &Context<'_>, key: &K) -> ProcessResult<Value<R>> {
        let this = self.this.get(context, key)?;
        let other = self.other.get(context, key)?;
        let joins = match self.kind {
            JoinKind::Inner => this.is_some() && other.is_some(),
            JoinKind::Left => this.is_some(),
            JoinKind::Right => other.is_some(),
            JoinKind::Outer => this.is_some() || other.is_some(),
        };
        if !joins {
            return Ok(None);
        }

        let (this, this_time) = this.unzip();
        let (other, other_time) = other.unzip();
        let timestamp = this_time.unwrap_or(-1).max(other_time.unwrap_or(-1));
        Ok((self.join)(this.as_ref(), other.as_ref())?.map(|joined| (joined, timestamp)))
    }
}

pub(crate) struct TableJoiner<K, T, U, R> {
    view: JoinView<K, T, U, R>,
    other: Box<dyn Getter<K, U>>,
}

impl<K, T, U, R> TableJoiner<K, T, U, R> {
    pub(crate) fn new(view: JoinView<K, T, U, R>) -> Self {
        let other = view.other.getter();
        Self { view, other }
    }

    /// Returns the row of the other side to join with.
    fn other_row(&self, context: &Context<'_>, key: &K) -> ProcessResult<Value<U>> {
        let ForwardedRow { value, is_behind } = self.other.get_forwarded(context, key)?;
        // An update that is held back will be forwarded in any case. Using it now spares a result of a new and an
        // old row, unless an aggregate below needs each result's true predecessor.
        if is_behind && value.is_some() && !self.view.sends_old.is_on() {
            return Ok(self.other.get(context, key)?.or(value));
        }
        Ok(value)
    }

    /// Joins a value of this side, which may be missing, if the kind of join gives a result for it.
    fn join(&self, this: Option<&T>, other: Option<&U>) -> ProcessResult<Option<R>> {
        let joins = match self.view.kind {
            JoinKind::Inner | JoinKind::Left => this.is_some(),
            JoinKind::Right => true,
            JoinKind::Outer => this.is_some() || other.is_some(),
        };
        if joins {
            (self.view.join)(this, other)
        } else {
            Ok(None)
        }
    }
}

impl<K: 'static, T: 'static, U: 'static, R: 'static> Node for TableJoiner<K, T, U, R> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        self.other.open(context)
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let Some(key) = flow.key::<K>() else {
            context.drop_record("a table join needs a key");
            return Ok(());
        };
        if self.view.versioned_semantics.is_on() && !flow.is_latest {
            context.drop_record("the record is older than the key's latest update");
            return Ok(());
        }

        let new = flow.value::<T>();
        let old = flow.old::<T>();
        let other = self.other_row(context, key)?;
        let needs_other = matches!(self.view.kind, JoinKind::Inner | JoinKind::Right);
        // The key had no result before this change and has none now, so there is no tombstone to send.
        if other.is_none() && (needs_other || (new.is_none() && old.is_none())) {
            return Ok(());
        }

        let timestamp = other.as_ref().map_or(flow.timestamp, |(_, timestamp)| {
            flow.timestamp.max(*timestamp)
        });
        let other = other.as_ref().map(|(other, _)| other);
        let joined = self.join(new, other)?;
        let before = if self.view.sends_old.is_on() {
            self.join(old, other)?
        } else {
            None
        };
        context.forward(
            flow.with_change(joined.as_ref(), before.as_ref())
                .at(timestamp),
        )
    }
}

/// Where both sides of a join come together.
pub(crate) struct JoinMergeView<K, R> {
    pub this: Arc<dyn TableView<K, R>>,
    pub other: Arc<dyn TableView<K, R>>,
    pub store: Option<String>,
    pub sends_old: Switch,
}

impl<K: 'static, R: 'static> TableView<K, R> for JoinMergeView<K, R> {
    fn send_old_values(&self, _: bool) -> bool {
        self.this.send_old_values(/* force */ true);
        self.other.send_old_values(/* force */ true);
        self.sends_old.set();
        true
    }

    fn store_names(&self) -> Vec<String> {
        self.store
            .as_ref()
            .map_or_else(|| self.this.store_names(), |store| vec![store.clone()])
    }

    fn getter(&self) -> Box<dyn Getter<K, R>> {
        match &self.store {
            Some(store) => Box::new(StoreGetter::new(store.clone())),
            None => self.this.getter(),
        }
    }
}

pub(crate) struct JoinMerge<K, R> {
    store: Option<String>,
    sends_old: Switch,
    output: Option<TableOutput<K, R>>,
    takes: PhantomData<fn(K, R)>,
}

impl<K, R> JoinMerge<K, R> {
    pub(crate) fn new(store: Option<String>, sends_old: Switch) -> Self {
        Self {
            store,
            sends_old,
            output: None,
            takes: PhantomData,
        }
    }
}

impl<K: 'static, R: 'static> Node for JoinMerge<K, R> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        if let Some(store) = &self.store {
            self.output = Some(TableOutput::open(context, store, self.sends_old.is_on())?);
        }
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let new = flow.value::<R>();
        let old = flow.old::<R>();
        match (&self.output, flow.key::<K>()) {
            (Some(output), Some(key)) => output.put(context, flow, key, (new, old)),
            _ => {
                let old = if self.sends_old.is_on() { old } else { None };
                context.forward(flow.with_change(new, old))
            }
        }
    }
}
