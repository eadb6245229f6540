//! The left table's part: sending subscriptions, and joining what comes back.

use std::marker::PhantomData;
use std::sync::Arc;

use super::super::table_join::TableJoinFn;
use super::super::view::{Getter, TableView};
use super::murmur3::hash128;
use super::wrappers::{Hash, Instruction, Response, Subscription};
use crate::error::{OperatorError, ProcessResult, SerdeError};
use crate::operators::Switch;
use crate::serde::{SharedSerde, to_bytes};
use crate::task::{Context, Flow, Node};

/// Finds a left row's foreign key.
pub(crate) type ForeignKeyFn<K, V, F> = Arc<dyn Fn(&K, &V) -> ProcessResult<Option<F>> + Send + Sync>;

/// Sends a subscription for each change of the left table.
pub(crate) struct Subscribe<K, V, F> {
    pub extract: ForeignKeyFn<K, V, F>,
    pub foreign_key: SharedSerde<F>,
    pub value: SharedSerde<V>,
    pub is_left: bool,
    pub versioned_semantics: Switch,
}

impl<K: Clone + 'static, V: 'static, F: 'static> Subscribe<K, V, F> {
    fn send(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        (key, hash): (&K, &Hash),
        (foreign_key, instruction): (Option<&F>, Instruction),
    ) -> ProcessResult {
        let partition = Some(context.graph.source.borrow().partition);
        let subscription = Subscription { hash: *hash, instruction, key: key.clone(), partition };
        context.forward(flow.with_key(foreign_key).with_value(Some(&subscription)))
    }

    fn is_same(&self, old: &F, new: Option<&F>) -> Result<bool, SerdeError> {
        match new {
            Some(new) => Ok(to_bytes(&*self.foreign_key, old)? == to_bytes(&*self.foreign_key, new)?),
            None => Ok(false),
        }
    }
}

impl<K: Clone + 'static, V: 'static, F: 'static> Node for Subscribe<K, V, F> {
    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        if self.versioned_semantics.is_on() && !flow.is_latest {
            context.drop_record("it is older than the key's latest update");
            return Ok(());
        }
        let Some(key) = flow.key::<K>() else {
            return Err(OperatorError::NullKey(context.node_name().to_owned()).into());
        };
        let extract = |value: Option<&V>| {
            let foreign_key = value.map(|value| (self.extract)(key, value)).transpose()?;
            ProcessResult::Ok(foreign_key.flatten())
        };
        let value = flow.value::<V>();
        let (old, new) = (extract(flow.old())?, extract(value)?);
        let hash = value.map(|value| to_bytes(&*self.value, value)).transpose()?.map(|value| hash128(&value));
        let row = (key, &hash);
        let quietly = Instruction::DeleteQuietly;
        if self.is_left {
            if value.is_none() && flow.old::<V>().is_none() {
                return Ok(());
            }
            if let Some(old) = &old
                && !self.is_same(old, new.as_ref())?
            {
                self.send(context, flow, row, (Some(old), quietly))?;
            }
            return self.send(context, flow, row, (new.as_ref(), Instruction::AnswerAlways));
        }
        if value.is_some() && new.is_none() {
            context.drop_record("its value has no foreign key");
        }
        match (&old, &new) {
            (Some(old), None) => self.send(context, flow, row, (Some(old), Instruction::DeleteAndAnswer)),
            (Some(old), Some(new)) if !self.is_same(old, Some(new))? => {
                self.send(context, flow, row, (Some(old), quietly))?;
                self.send(context, flow, row, (Some(new), Instruction::AnswerAlways))
            }
            (_, Some(new)) => self.send(context, flow, row, (Some(new), Instruction::AnswerIfFound)),
            (None, None) => Ok(()),
        }
    }
}

/// Joins a right value with the left row, if that is still the one that asked.
pub(crate) struct Respond<K, V, U, R> {
    table: Box<dyn Getter<K, V>>,
    value: SharedSerde<V>,
    join: TableJoinFn<V, U, R>,
    is_left: bool,
    takes: PhantomData<fn(U) -> R>,
}

impl<K: 'static, V: 'static, U: 'static, R: 'static> Respond<K, V, U, R> {
    pub(crate) fn new(
        table: &dyn TableView<K, V>,
        value: SharedSerde<V>,
        join: TableJoinFn<V, U, R>,
        is_left: bool,
    ) -> Self {
        Self { table: table.getter(), value, join, is_left, takes: PhantomData }
    }
}

impl<K: 'static, V: 'static, U: 'static, R: 'static> Node for Respond<K, V, U, R> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        self.table.open(context)
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let (Some(key), Some(response)) = (flow.key::<K>(), flow.value::<Response<U>>()) else {
            return Ok(());
        };
        let current = self.table.get(context, key)?.map(|(value, _)| value);
        let bytes = current.as_ref().map(|value| to_bytes(&*self.value, value)).transpose()?;
        if bytes.map(|bytes| hash128(&bytes)) != response.hash {
            context.drop_record("the left row has changed since it asked");
            return Ok(());
        }
        let is_deleted = response.value.is_none() && !(self.is_left && current.is_some());
        let joined = if is_deleted { None } else { (self.join)(current.as_ref(), response.value.as_ref())? };
        context.forward(flow.with_value(joined.as_ref()))
    }
}
