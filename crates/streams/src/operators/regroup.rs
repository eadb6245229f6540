//! Tables grouped by another key: each change takes the old row from its group and adds the new one
//! to its own.

use std::marker::PhantomData;
use std::sync::Arc;

use super::aggregate::Fold;
use super::view::TableOutput;
use crate::error::{OperatorError, ProcessResult, SerdeError};
use crate::operators::Switch;
use crate::record::Record;
use crate::serde::{Serde, SerdeContext, SharedSerde};
use crate::task::{Context, Flow, FlowWriter, Node};

/// Last byte of a change: only an old value, only a new one, or both.
const OLD: u8 = 0;
const NEW: u8 = 1;
const BOTH: u8 = 2;
/// Added to these, it means that one more byte comes before the last. That byte says whether the
/// update is the key's latest.
const WITH_LATEST: u8 = 3;

/// A change of a table as a repartition topic holds it.
pub(crate) struct Change<V> {
    new: Option<V>,
    old: Option<V>,
    is_latest: bool,
}

/// Writes a change: the new value's length if there are two values, the values, and a byte that
/// says which values are present.
pub(crate) struct ChangeWriter<V>(pub SharedSerde<V>);

impl<V: 'static> FlowWriter for ChangeWriter<V> {
    fn write(
        &self,
        _: &mut SerdeContext<'_>,
        flow: &Flow<'_>,
        bytes: &mut Vec<u8>,
    ) -> Result<bool, SerdeError> {
        match (flow.value::<V>(), flow.old::<V>()) {
            (Some(new), Some(old)) => {
                let mut value = Vec::new();
                self.0.serialize(new, &mut value)?;
                write_varint(value.len(), bytes);
                bytes.append(&mut value);
                self.0.serialize(old, bytes)?;
                bytes.push(BOTH);
            }
            (Some(new), None) => {
                self.0.serialize(new, bytes)?;
                bytes.push(NEW);
            }
            (None, Some(old)) => {
                self.0.serialize(old, bytes)?;
                bytes.push(OLD);
            }
            (None, None) => {
                return Err(SerdeError::Unwritable("a change needs a value".to_owned()));
            }
        }
        Ok(true)
    }
}

/// Reads what `ChangeWriter` writes.
pub(crate) struct ChangeReader<V>(pub SharedSerde<V>);

impl<V> ChangeReader<V> {
    fn read(&self, bytes: &[u8]) -> Option<Result<Change<V>, SerdeError>> {
        let (kind, rest) = bytes.split_last()?;
        let (kind, is_latest, rest) = match kind.checked_sub(WITH_LATEST) {
            None => (*kind, true, rest),
            Some(kind) => {
                let (is_latest, rest) = rest.split_last()?;
                (kind, *is_latest == 1, rest)
            }
        };

        let (new, old) = match kind {
            OLD => (None, Some(rest)),
            NEW => (Some(rest), None),
            BOTH => {
                let (length, rest) = read_varint(rest)?;
                let (new, old) = rest.split_at_checked(length)?;
                (Some(new), Some(old))
            }
            _ => return None,
        };

        let read = |value: Option<&[u8]>| value.map(|value| self.0.deserialize(value)).transpose();
        Some(read(new).and_then(|new| {
            Ok(Change {
                new,
                old: read(old)?,
                is_latest,
            })
        }))
    }
}

impl<V: 'static> Serde<Change<V>> for ChangeReader<V> {
    fn serialize(&self, _: &Change<V>, _: &mut Vec<u8>) -> Result<(), SerdeError> {
        Err(SerdeError::Unwritable(
            "this serde only reads table changes, and cannot serialize them".to_owned(),
        ))
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<Change<V>, SerdeError> {
        self.read(bytes).unwrap_or_else(|| {
            Err(SerdeError::Unreadable(
                "corrupt table change record".to_owned(),
            ))
        })
    }
}

/// Takes a change apart for the operators below.
pub(crate) fn change_flow<K: 'static, V: 'static>(record: Record<'_, K, Change<V>>) -> Flow<'_> {
    let change = record.value;
    let (new, old) = change.map_or((None, None), |change| {
        (change.new.as_ref(), change.old.as_ref())
    });
    Flow::of(record)
        .with_change(new, old)
        .latest(change.is_none_or(|change| change.is_latest))
}

/// Writes a zigzag varint, with 7 bits in each byte.
fn write_varint(number: usize, bytes: &mut Vec<u8>) {
    let mut rest = (number as u64) << 1;
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
}

fn read_varint(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let mut number = 0_u64;
    for (i, byte) in bytes.iter().enumerate().take(5) {
        number |= u64::from(byte & 0x7f) << (7 * i);
        if byte & 0x80 == 0 {
            return Some(((number >> 1) as usize, &bytes[i + 1..]));
        }
    }
    None
}

/// Gives each row its new key and value, before the repartition topic.
pub(crate) struct Regroup<F> {
    pub select: F,
    /// On if the table is versioned.
    pub versioned_semantics: Switch,
}

/// Forwards what a table's change means for the groups: one record if the row stays in its group,
/// otherwise a removal and an addition.
pub(crate) fn regroup<K, V, K1, V1, F>(
    regroup: &Regroup<F>,
    context: &Context<'_>,
    flow: Flow<'_>,
) -> ProcessResult
where
    K: 'static,
    V: 'static,
    K1: PartialEq + 'static,
    V1: 'static,
    F: Fn(&K, &V) -> ProcessResult<(Option<K1>, Option<V1>)>,
{
    let Some(key) = flow.key::<K>() else {
        return Err(OperatorError::NullKey(context.node_name().to_owned()).into());
    };
    // An out-of-order update changes only the key's history, and the groups hold the latest rows.
    if regroup.versioned_semantics.is_on() && !flow.is_latest {
        return Ok(());
    }

    let select = |value: Option<&V>| {
        let selected = value
            .map(|value| (regroup.select)(key, value))
            .transpose()?;
        // A row that gets a null key or value belongs to no group.
        let pair = selected.and_then(|(key, value)| Some((key?, value?)));
        ProcessResult::Ok(pair)
    };
    let new = select(flow.value())?;
    let old = select(flow.old())?;

    // `with_change` takes the value to add, and then the value to subtract.
    match (&new, &old) {
        (Some((new_key, new)), Some((old_key, old))) if new_key == old_key => context.forward(
            flow.with_key(Some(old_key))
                .with_change(Some(new), Some(old)),
        ),
        _ => {
            if let Some((key, old)) = &old {
                context.forward(flow.with_key(Some(key)).with_change(None, Some(old)))?;
            }
            match &new {
                Some((key, new)) => {
                    context.forward(flow.with_key(Some(key)).with_change(Some(new), None))
                }
                None => Ok(()),
            }
        }
    }
}

/// Aggregates changes. The subtractor runs before the adder, and both give one result together.
pub(crate) struct TableAggregate<K, V, A, F, R> {
    pub store: String,
    pub add: Arc<F>,
    pub remove: Arc<R>,
    pub sends_old: Switch,
    pub output: Option<TableOutput<K, A>>,
    pub takes: PhantomData<fn(V)>,
}

impl<K, V, A, F, R> Node for TableAggregate<K, V, A, F, R>
where
    K: 'static,
    V: 'static,
    A: Clone + 'static,
    F: Fold<K, V, A>,
    R: Fn(&K, &V, A) -> ProcessResult<Option<A>> + 'static,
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
        let (Some(key), Some(output)) = (flow.key::<K>(), &self.output) else {
            return Err(OperatorError::NullKey(context.node_name().to_owned()).into());
        };

        let stored = output.get(key)?;
        let timestamp = stored.as_ref().map_or(flow.timestamp, |(_, timestamp)| {
            flow.timestamp.max(*timestamp)
        });
        let before = stored.map(|(aggregate, _)| aggregate);
        let sent_old = if self.sends_old.is_on() {
            before.clone()
        } else {
            None
        };

        let rest = match (before, flow.old::<V>()) {
            (Some(aggregate), Some(old)) => (self.remove)(key, old, aggregate)?,
            (aggregate, _) => aggregate,
        };
        let new = match flow.value::<V>() {
            Some(value) => self
                .add
                .fold(key, Some(value), rest.or_else(|| self.add.start()))?,
            None => rest,
        };

        output.put(
            context,
            flow.at(timestamp),
            key,
            (new.as_ref(), sent_old.as_ref()),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::serde::Own;

    #[test]
    fn a_change_of_an_unknown_kind_is_refused() {
        let reader = ChangeReader::<String>(Arc::new(Own));
        let read = |kind: u8| reader.deserialize(&[b'a', 0, kind]);

        let known = read(WITH_LATEST + NEW).unwrap();
        assert_eq!(known.new.as_deref(), Some("a"));
        assert!(known.old.is_none() && !known.is_latest);
        for kind in WITH_LATEST + BOTH + 1..=u8::MAX {
            assert!(read(kind).is_err(), "{kind}");
        }
    }
}
