//! The right table's part: keeping subscriptions, and answering them.
//!
//! Key of the subscription store: length of the foreign key, the foreign key, the left key.

use std::marker::PhantomData;

use super::super::view::Getter;
use super::origin::Origin;
use super::wrappers::{Instruction, Response, Subscription};
use crate::error::{ProcessResult, SerdeError};
use crate::operators::Switch;
use crate::serde::{SharedSerde, to_bytes};
use crate::task::state::{Handle, KeyValueStore, StoreKind, TableStore};
use crate::task::{Context, Flow, Node};

fn prefix<F>(serde: &SharedSerde<F>, foreign_key: &F) -> Result<Vec<u8>, SerdeError> {
    let bytes = to_bytes(&**serde, foreign_key)?;
    Ok([&(bytes.len() as i32).to_be_bytes(), &bytes[..]].concat())
}

/// Stores or deletes a subscription, and passes it on.
pub(crate) struct Receive<K, F> {
    pub store: String,
    pub foreign_key: SharedSerde<F>,
    pub key: SharedSerde<K>,
    pub open: Option<TableStore<Vec<u8>, Subscription<K>>>,
}

impl<K: 'static, F: 'static> Node for Receive<K, F> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        self.open = Some(TableStore::open(context, &self.store)?);
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        // Neither is missing: the left side sends no null values, and `init` has opened the store.
        let (Some(subscription), Some(store)) = (flow.value::<Subscription<K>>(), &self.open)
        else {
            return Ok(());
        };

        match flow.key::<F>() {
            Some(foreign_key) => {
                let mut row = prefix(&self.foreign_key, foreign_key)?;
                self.key.serialize(&subscription.key, &mut row)?;
                let kept =
                    Some(subscription).filter(|subscription| !subscription.instruction.deletes());
                store.put(context, &row, kept, flow.timestamp)?;
            }
            // A left row without a foreign key has nothing to subscribe to, but still needs its null answer.
            None if subscription.instruction == Instruction::AnswerAlways => {}
            None => {
                context.drop_record("the record's foreign key is null");
                return Ok(());
            }
        }
        context.forward(flow)
    }
}

/// Answers a subscription with the right table's value.
pub(crate) struct Answer<K, F, U> {
    pub table: Box<dyn Getter<F, U>>,
    pub foreign_key: SharedSerde<F>,
    pub takes: PhantomData<fn(K)>,
}

impl<K: 'static, F: 'static, U: 'static> Node for Answer<K, F, U> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        self.table.open(context)
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        // `Receive` forwards no null values.
        let Some(subscription) = flow.value::<Subscription<K>>() else {
            return Ok(());
        };

        // The row is read without changes that a cache holds back. `Announce` sends those when they are flushed.
        let found = flow
            .key::<F>()
            .map(|key| self.table.get_forwarded(context, key))
            .transpose()?;
        let found = found.and_then(|row| row.value);
        let timestamp = found.as_ref().map_or(flow.timestamp, |(_, timestamp)| {
            flow.timestamp.max(*timestamp)
        });

        let value = match subscription.instruction {
            Instruction::DeleteQuietly => return Ok(()),
            Instruction::AnswerIfFound if found.is_none() => return Ok(()),
            Instruction::DeleteAndAnswer => None,
            Instruction::AnswerAlways | Instruction::AnswerIfFound => found.map(|(value, _)| value),
        };
        let response = Response {
            // The left side compares this with its value's hash to recognize an outdated response.
            hash: subscription.hash,
            value,
            partition: subscription.partition,
        };

        // A header names the foreign key that the row is subscribed to. The left side goes by it if the hash differs.
        let subscribed = if subscription.instruction.deletes() {
            None
        } else {
            flow.key::<F>()
        };
        let headers = Origin::of(&self.foreign_key, subscribed)?.added_to(flow.headers);
        let flow = Flow {
            headers: &headers,
            ..flow
        };
        context.forward(
            flow.at(timestamp)
                .with_key(Some(&subscription.key))
                .with_value(Some(&response)),
        )
    }
}

/// Sends each change of the right table to all subscribers of its key.
pub(crate) struct Announce<K, F, U> {
    pub store: String,
    pub foreign_key: SharedSerde<F>,
    /// On if the right table is versioned.
    pub versioned_semantics: Switch,
    pub takes: PhantomData<fn(K, U)>,
}

impl<K: 'static, F: 'static, U: Clone + 'static> Node for Announce<K, F, U> {
    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let Some(foreign_key) = flow.key::<F>() else {
            context.drop_record("a foreign-key join needs a key");
            return Ok(());
        };
        if self.versioned_semantics.is_on() && !flow.is_latest {
            context.drop_record("the record is older than the key's latest update");
            return Ok(());
        }

        // Opening checks the store's kind. The text names the expected kind in the error.
        let fits = |kind| matches!(kind, StoreKind::KeyValue { .. });
        let store = Handle::open(*context, &self.store, "subscription store", fits)?;
        let store = KeyValueStore::<Vec<u8>, Subscription<K>>(store);
        // The responses get the same header as those of `Answer`.
        let headers = Origin::of(&self.foreign_key, Some(foreign_key))?.added_to(flow.headers);
        let flow = Flow {
            headers: &headers,
            ..flow
        };

        for entry in store.prefix_scan(&prefix(&self.foreign_key, foreign_key)?) {
            let (_, subscription) = entry?;
            let Subscription {
                hash,
                partition,
                key,
                ..
            } = subscription;
            let response = Response {
                hash,
                value: flow.value::<U>().cloned(),
                partition,
            };
            context.forward(flow.with_key(Some(&key)).with_value(Some(&response)))?;
        }
        Ok(())
    }
}
