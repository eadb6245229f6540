//! The byte formats of subscriptions and responses.
//!
//! The first byte is the version, with its highest bit set if there is no hash, that is: if the
//! left row is deleted.

use crate::error::SerdeError;
use crate::serde::{Serde, SharedSerde};

/// Hash of a left value; `None` if it is deleted.
pub(crate) type Hash = Option<[u8; 16]>;

const NO_HASH: u8 = 0x80;
const SUBSCRIPTION_VERSION: u8 = 1;
const RESPONSE_VERSION: u8 = 0;

/// What the right table shall do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Instruction {
    /// Forget the subscription.
    DeleteQuietly = 0,
    /// Forget it and answer with null.
    DeleteAndAnswer = 1,
    /// Subscribe, and answer in any case.
    AnswerAlways = 2,
    /// Subscribe, and answer if there is a value.
    AnswerIfFound = 3,
}

impl Instruction {
    fn from_byte(byte: u8) -> Option<Self> {
        [
            Self::DeleteQuietly,
            Self::DeleteAndAnswer,
            Self::AnswerAlways,
            Self::AnswerIfFound,
        ]
        .into_iter()
        .find(|instruction| *instruction as u8 == byte)
    }

    pub(crate) fn deletes(self) -> bool {
        matches!(self, Self::DeleteQuietly | Self::DeleteAndAnswer)
    }
}

/// A left row's request for a right value and its later changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Subscription<K> {
    pub hash: Hash,
    pub instruction: Instruction,
    pub key: K,
    /// Partition of the left row, where the answer goes; version 0 does not have it.
    pub partition: Option<i32>,
}

pub(crate) struct SubscriptionSerde<K>(pub SharedSerde<K>);

fn damaged() -> SerdeError {
    SerdeError::Unreadable(
        "a foreign-key join message is corrupt, or was written by a newer version".to_owned(),
    )
}

fn write_head(version: u8, hash: &Hash, bytes: &mut Vec<u8>) {
    bytes.push(if hash.is_none() {
        version | NO_HASH
    } else {
        version
    });
}

fn read_hash(head: u8, bytes: &[u8]) -> Option<(Hash, &[u8])> {
    if head & NO_HASH != 0 {
        return Some((None, bytes));
    }
    bytes
        .split_first_chunk()
        .map(|(hash, rest)| (Some(*hash), rest))
}

impl<K> SubscriptionSerde<K> {
    fn read(&self, bytes: &[u8]) -> Option<Result<Subscription<K>, SerdeError>> {
        let (head, rest) = bytes.split_first()?;
        let (instruction, rest) = rest.split_first()?;
        let instruction = Instruction::from_byte(*instruction)?;
        let (hash, rest) = read_hash(*head, rest)?;

        let (key, partition) = match head & !NO_HASH {
            0 => (rest, None),
            SUBSCRIPTION_VERSION => {
                let (key, partition) = rest.split_last_chunk()?;
                (key, Some(i32::from_be_bytes(*partition)))
            }
            _ => return None,
        };
        Some(self.0.deserialize(key).map(|key| Subscription {
            hash,
            instruction,
            key,
            partition,
        }))
    }
}

impl<K> Serde<Subscription<K>> for SubscriptionSerde<K> {
    fn serialize(
        &self,
        subscription: &Subscription<K>,
        bytes: &mut Vec<u8>,
    ) -> Result<(), SerdeError> {
        let version = if subscription.partition.is_some() {
            SUBSCRIPTION_VERSION
        } else {
            0
        };
        write_head(version, &subscription.hash, bytes);
        bytes.push(subscription.instruction as u8);
        bytes.extend(subscription.hash.iter().flatten());
        self.0.serialize(&subscription.key, bytes)?;
        bytes.extend(
            subscription
                .partition
                .iter()
                .flat_map(|partition| partition.to_be_bytes()),
        );
        Ok(())
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<Subscription<K>, SerdeError> {
        self.read(bytes).unwrap_or_else(|| Err(damaged()))
    }
}

/// A right value for a left row that had this hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Response<V> {
    pub hash: Hash,
    pub value: Option<V>,
    /// Partition of the left row. It is not serialized.
    pub partition: Option<i32>,
}

pub(crate) struct ResponseSerde<V>(pub SharedSerde<V>);

impl<V> Serde<Response<V>> for ResponseSerde<V> {
    fn serialize(&self, response: &Response<V>, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        write_head(RESPONSE_VERSION, &response.hash, bytes);
        bytes.extend(response.hash.iter().flatten());
        if let Some(value) = &response.value {
            self.0.serialize(value, bytes)?;
        }
        Ok(())
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<Response<V>, SerdeError> {
        let (head, rest) = bytes.split_first().ok_or_else(damaged)?;
        let (hash, value) = read_hash(*head, rest).ok_or_else(damaged)?;
        if head & !NO_HASH != RESPONSE_VERSION {
            return Err(damaged());
        }

        let value = if value.is_empty() {
            None
        } else {
            Some(self.0.deserialize(value)?)
        };
        Ok(Response {
            hash,
            value,
            partition: None,
        })
    }
}
