//! The earlier schema ids that keys keep in stores, repartition topics and their output topics.
//!
//! A key is found by its bytes, which begin with its schema's id. So all serdes of one schema must write the
//! same prefix there, also those that are made later.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use klamm_serdes::unstable::EarlierKeys;
use klamm_serdes::{Client, Error, Schema, SchemaId, Serializer};
use klamm_streams::SerdeError;
use parking_lot::Mutex;

use crate::calls::{self, SCHEMA_NOT_FOUND, is_records_fault};

/// By the guid of the serde's own schema with its message indexes. Two texts that differ in their white
/// space have one guid in the registry.
#[derive(Default)]
pub(crate) struct KeptPrefixes(Mutex<HashMap<Vec<u8>, Arc<KeptPrefix>>>);

/// The prefix of one schema. It never changes once it is set.
#[derive(Default)]
pub(crate) struct KeptPrefix(OnceLock<Vec<u8>>);

impl KeptPrefixes {
    pub(crate) fn of(&self, serializer: &Serializer) -> Arc<KeptPrefix> {
        Arc::clone(self.0.lock().entry(serializer.header()).or_default())
    }
}

impl KeptPrefix {
    pub(crate) fn get(&self) -> Option<&[u8]> {
        self.0.get().map(Vec::as_slice)
    }

    /// Takes the prefix of an earlier key, if its schema gives equal keys the bytes that `own` gives them.
    pub(crate) fn keep(
        &self,
        client: &Client,
        serializer: &Serializer,
        own: &Schema,
        earlier: &[u8],
    ) -> Result<(), SerdeError> {
        // `wait_out` retries while the registry is unavailable. An error that the stored key itself causes is passed
        // through as the inner result.
        let compared = calls::wait_out(async || {
            match EarlierKeys::compare(client, serializer, own, earlier).await {
                Err(error) if !is_records_fault(&error) => Err(calls::outage(
                    &error,
                    "cannot fetch the schema of the stored keys",
                )),
                compared => Ok(compared),
            }
        })?;
        let keys = compared.map_err(|error| {
            SerdeError::Unwritable(format!(
                "a stored key has no schema in the registry: {error}"
            ))
        })?;

        if let Some(difference) = keys.difference {
            return Err(SerdeError::Unwritable(format!(
                "the key's schema differs from that of the stored keys: {difference}"
            )));
        }
        if *self.0.get_or_init(|| keys.prefix.clone()) != keys.prefix {
            return Err(SerdeError::Unwritable(
                "the stored keys use two different ids for this schema, but serdes that share a Registry must all \
                 write the same id; give each Streams application its own Registry"
                    .to_owned(),
            ));
        }
        Ok(())
    }
}

/// Returns whether the schema that a prefix names is a version of the subject.
pub(crate) fn is_version_of(
    client: &Client,
    mut prefix: &[u8],
    subject: &str,
) -> Result<bool, SerdeError> {
    let Some(id) = SchemaId::take(&mut prefix) else {
        return Ok(false);
    };

    let look_up = async || client.look_up(subject, &client.schema(id).await?).await;
    let is_version = calls::wait_out(async || match look_up().await {
        Ok(_) => Ok(true),
        Err(Error::Refused {
            code: SCHEMA_NOT_FOUND,
            ..
        }) => Ok(false),
        Err(error) => Err(calls::outage(
            &error,
            &format!("cannot look up the stored keys' schema in subject {subject}"),
        )),
    })?;
    Ok(is_version)
}
