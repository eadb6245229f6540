//! The left table's part: sending subscriptions, and joining what comes back.
//!
//! A subscription has the hash of the left value, and its responses repeat that. A response also names the
//! foreign key that it is about in a header, its `Origin`. Responses from Java's library have none.

use std::sync::Arc;

use super::super::table_join::TableJoinFn;
use super::super::view::Getter;
use super::murmur3::hash128;
use super::origin::Origin;
use super::wrappers::{Hash, Instruction, Response, Subscription};
use crate::error::{OperatorError, ProcessResult, SerdeError};
use crate::operators::Switch;
use crate::serde::{SharedSerde, to_bytes};
use crate::task::{Context, Flow, Node};

/// Finds a left row's foreign key.
pub(crate) type ForeignKeyFn<K, V, F> =
    Arc<dyn Fn(&K, &V) -> ProcessResult<Option<F>> + Send + Sync>;

/// Sends a subscription for each change of the left table.
pub(crate) struct Subscribe<K, V, F> {
    pub extract: ForeignKeyFn<K, V, F>,
    pub foreign_key: SharedSerde<F>,
    pub value: SharedSerde<V>,
    pub is_left: bool,
    /// On if the left table is versioned.
    pub versioned_semantics: Switch,
}

impl<K, V, F> Clone for Subscribe<K, V, F> {
    fn clone(&self) -> Self {
        Self {
            extract: self.extract.clone(),
            foreign_key: self.foreign_key.clone(),
            value: self.value.clone(),
            is_left: self.is_left,
            versioned_semantics: self.versioned_semantics.clone(),
        }
    }
}

impl<K: Clone + 'static, V: 'static, F: 'static> Subscribe<K, V, F> {
    fn send(
        &self,
        context: &Context<'_>,
        flow: Flow<'_>,
        (key, hash): (&K, &Hash),
        (foreign_key, instruction): (Option<&F>, Instruction),
    ) -> ProcessResult {
        // The row is in this task's partition. A row from a punctuation has no input record to name one.
        let partition = Some(context.graph.id.partition);
        let subscription = Subscription {
            hash: *hash,
            instruction,
            key: key.clone(),
            partition,
        };
        context.forward(flow.with_key(foreign_key).with_value(Some(&subscription)))
    }

    fn foreign_key(&self, key: &K, value: Option<&V>) -> ProcessResult<Option<F>> {
        Ok(value
            .map(|value| (self.extract)(key, value))
            .transpose()?
            .flatten())
    }

    fn hash(&self, value: Option<&V>) -> Result<Hash, SerdeError> {
        value
            .map(|value| Ok(hash128(&to_bytes(&*self.value, value)?)))
            .transpose()
    }

    fn is_same(&self, old: &F, new: Option<&F>) -> Result<bool, SerdeError> {
        match new {
            Some(new) => {
                Ok(to_bytes(&*self.foreign_key, old)? == to_bytes(&*self.foreign_key, new)?)
            }
            None => Ok(false),
        }
    }
}

impl<K: Clone + 'static, V: 'static, F: 'static> Node for Subscribe<K, V, F> {
    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        if self.versioned_semantics.is_on() && !flow.is_latest {
            context.drop_record("the record is older than the key's latest update");
            return Ok(());
        }
        let Some(key) = flow.key::<K>() else {
            return Err(OperatorError::NullKey(context.node_name().to_owned()).into());
        };

        let value = flow.value::<V>();
        let old = self.foreign_key(key, flow.old())?;
        let new = self.foreign_key(key, value)?;
        let hash = self.hash(value)?;
        let row = (key, &hash);
        // This ends the subscription to the old foreign key without a response. The new key's response
        // replaces the result.
        let quietly = Instruction::DeleteQuietly;

        // A left join has a result even without a right row, so it always needs an answer.
        if self.is_left {
            // A delete of a row that did not exist has no result to take back.
            if value.is_none() && flow.old::<V>().is_none() {
                return Ok(());
            }
            if let Some(old) = &old
                && !self.is_same(old, new.as_ref())?
            {
                self.send(context, flow, row, (Some(old), quietly))?;
            }
            return self.send(
                context,
                flow,
                row,
                (new.as_ref(), Instruction::AnswerAlways),
            );
        }

        // This only counts and logs the record. Its old subscription still has to end below.
        if value.is_some() && new.is_none() {
            context.drop_record("the record's value has no foreign key");
        }
        // An inner join needs an answer without a right row only to delete the result of an old
        // foreign key.
        match (&old, &new) {
            (Some(old), None) => self.send(
                context,
                flow,
                row,
                (Some(old), Instruction::DeleteAndAnswer),
            ),
            (Some(old), Some(new)) if !self.is_same(old, Some(new))? => {
                self.send(context, flow, row, (Some(old), quietly))?;
                self.send(context, flow, row, (Some(new), Instruction::AnswerAlways))
            }
            (_, Some(new)) => {
                self.send(context, flow, row, (Some(new), Instruction::AnswerIfFound))
            }
            (None, None) => Ok(()),
        }
    }
}

/// Joins a right value with the left row, if that still refers to it.
pub(crate) struct Respond<K, V, F, U, R> {
    pub table: Box<dyn Getter<K, V>>,
    pub join: TableJoinFn<V, U, R>,
    /// The operator that sends this task's subscriptions, and its name.
    pub subscribe: Subscribe<K, V, F>,
    pub subscribe_name: String,
}

impl<K: Clone + 'static, V: 'static, F: 'static, U: 'static, R: 'static> Node
    for Respond<K, V, F, U, R>
{
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        self.table.open(context)
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        // The right side sends no response with a null key or value.
        let (Some(key), Some(response)) = (flow.key::<K>(), flow.value::<Response<U>>()) else {
            return Ok(());
        };
        let (origin, headers) = Origin::split_off(flow.headers);
        let flow = Flow {
            headers: &headers,
            ..flow
        };

        // The row is read without changes that a cache holds back. Those send their own subscriptions later.
        let current = self
            .table
            .get_forwarded(context, key)?
            .value
            .map(|(value, _timestamp)| value);

        // A response is superseded only if neither its hash nor its foreign key fits the row as it
        // is now. The hash alone does not suffice, since equal values may serialize to different bytes.
        let hash = self.subscribe.hash(current.as_ref())?;
        if hash != response.hash {
            let foreign_key = self.subscribe.foreign_key(key, current.as_ref())?;
            let current_origin = Origin::of(&self.subscribe.foreign_key, foreign_key.as_ref())?;
            if origin != Some(current_origin) {
                context.skip_superseded();
                if origin == Some(Origin::NoForeignKey) && !self.subscribe.is_left {
                    // This response was to delete the joined row. The row's new subscription is answered
                    // only if it has a match, so the row subscribes again, through the node that sends subscriptions.
                    let request = (foreign_key.as_ref(), Instruction::AnswerAlways);
                    self.subscribe.send(
                        &context.of(&self.subscribe_name)?,
                        flow,
                        (key, &hash),
                        request,
                    )?;
                }
                return Ok(());
            }
        }

        // Without a right value, only a left join whose left row still exists has a result.
        let is_deleted = response.value.is_none() && !(self.subscribe.is_left && current.is_some());
        let joined = if is_deleted {
            None
        } else {
            (self.join)(current.as_ref(), response.value.as_ref())?
        };
        context.forward(flow.with_value(joined.as_ref()))
    }
}
