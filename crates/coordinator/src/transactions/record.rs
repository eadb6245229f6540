//! Records of `__transaction_state`.

use std::sync::Arc;

use klamm_protocol::coordinator_record::{TransactionKey, TransactionValue};
use klamm_protocol::messages::{TransactionLogKey, TransactionLogValue};
use klamm_protocol::{EncodeError, Writer};

use super::transaction::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, Transaction};

/// One record to append: what is known of a transactional id, or a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub struct TransactionRecord {
    key: TransactionKey<'static>,
    value: Option<TransactionValue<'static>>,
    version: i16,
}

impl TransactionRecord {
    /// `transaction_version` is the cluster's: at 0 the record's format has no tagged fields.
    pub(super) fn new(id: &Arc<str>, next: Option<&Transaction>, transaction_version: i16) -> Self {
        let key = TransactionLogKey {
            transactional_id: id.to_string().into(),
        };
        let version = transaction_version.clamp(0, 1);
        let value = next.map(Transaction::to_value).map(|value| match version {
            0 => without_tagged_fields(value),
            _ => value,
        });
        Self {
            key: key.into(),
            value: value.map(Into::into),
            version,
        }
    }

    /// Appends the record's key as it is stored.
    ///
    /// # Errors
    /// If a name is too long for the format.
    pub fn encode_key(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        self.key.encode(writer)
    }

    /// Appends the record's value as it is stored. Returns whether it has one.
    ///
    /// # Errors
    /// If a string is too long for the format.
    pub fn encode_value(&self, writer: &mut Writer) -> Result<bool, EncodeError> {
        let Some(value) = &self.value else {
            return Ok(false);
        };
        value.encode(writer, self.version)?;
        Ok(true)
    }
}

fn without_tagged_fields(value: TransactionLogValue<'static>) -> TransactionLogValue<'static> {
    TransactionLogValue {
        previous_producer_id: NO_PRODUCER_ID,
        next_producer_id: NO_PRODUCER_ID,
        next_producer_epoch: NO_PRODUCER_EPOCH,
        client_transaction_version: 0,
        ..value
    }
}
