//! Source offsets, in a topic or in a standalone worker's file.
//!
//! A key is the JSON `[connector, partition]`. Kafka Connect compares keys as bytes, so the order of a
//! partition's members matters to it. Here it doesn't, and a partition keeps the key under which it was
//! found.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use klamm_client::{NewTopic, Producer};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::StoreRecord;
use super::offsets_file::OffsetsFile;
use super::topic_log::TopicLog;
use crate::clients::Clients;
use crate::data::{self, Map};
use crate::{Context, Error, OffsetReader};

/// A source partition and its offset, as JSON. A null offset resets the partition.
pub(crate) type SourceOffset = (Value, Value);

/// Records by connector and by the partition's text with sorted members.
#[derive(Default, Clone)]
struct Table(BTreeMap<(String, String), StoreRecord>);

impl Table {
    fn apply(&mut self, key: &str, offset: Value) {
        let Ok((connector, partition)) = serde_json::from_str::<(String, Value)>(key) else {
            return tracing::warn!("skipping the source offset with the malformed key {key:?}");
        };
        let id = identity(&connector, &partition);
        if offset.is_null() {
            self.0.remove(&id)
        } else {
            self.0.insert(id, (key.to_owned(), offset))
        };
    }

    fn entry(&self, connector: &str, (partition, offset): &SourceOffset) -> StoreRecord {
        let known = self
            .0
            .get(&identity(connector, partition))
            .map(|(key, _)| key.clone());
        (
            known.unwrap_or_else(|| json!([connector, partition]).to_string()),
            offset.clone(),
        )
    }
}

fn identity(connector: &str, partition: &Value) -> (String, String) {
    let mut sorted = partition.clone();
    sorted.sort_all_objects();
    (connector.to_owned(), sorted.to_string())
}

/// Returns a partition or an offset as a Java connector's `HashMap` would be written.
pub(crate) fn map_to_json(map: Map) -> Value {
    data::json::to_json(&map.in_java_order().into())
}

pub(crate) fn json_to_map(json: Value) -> Option<Map> {
    data::json::from_json(json).as_map().cloned()
}

pub(crate) struct OffsetStore {
    table: Arc<Mutex<Table>>,
    backing: OffsetBackend,
}

enum OffsetBackend {
    Topic(TopicLog),
    File(Arc<Mutex<OffsetsFile>>),
}

impl OffsetStore {
    /// Opens the worker's own store.
    pub(crate) async fn open(clients: Clients<'_>) -> Result<Self, Error> {
        if !clients.worker.is_standalone {
            return Self::in_topic(clients, clients.worker.internal_topic("offset")?).await;
        }

        let path: String = clients.worker.config.get("offset.storage.file.filename")?;
        let (file, entries) = OffsetsFile::open(Path::new(&path))
            .context(format!("Cannot use the offsets file {path}"))?;
        let mut table = Table::default();
        for (key, offset) in entries {
            table.apply(&key, offset);
        }
        Ok(Self {
            table: Arc::new(Mutex::new(table)),
            backing: OffsetBackend::File(Arc::new(Mutex::new(file))),
        })
    }

    async fn in_topic(clients: Clients<'_>, topic: NewTopic) -> Result<Self, Error> {
        let table = Arc::<Mutex<Table>>::default();
        let replayed = Arc::clone(&table);
        let apply = move |_, key: &str, offset| replayed.lock().apply(key, offset);
        Ok(Self {
            table,
            backing: OffsetBackend::Topic(TopicLog::open(clients, topic, Box::new(apply)).await?),
        })
    }

    /// Leaves the file to the next worker.
    pub(crate) fn release(&self) {
        if let OffsetBackend::File(file) = &self.backing {
            file.lock().unlock();
        }
    }

    async fn refresh(&self) -> Result<(), Error> {
        match &self.backing {
            OffsetBackend::Topic(log) => log.read_to_end().await,
            OffsetBackend::File(_) => Ok(()),
        }
    }

    fn entries(&self, connector: &str, offsets: &[SourceOffset]) -> Vec<StoreRecord> {
        let table = self.table.lock();
        offsets
            .iter()
            .map(|offset| table.entry(connector, offset))
            .collect()
    }

    async fn write(
        &self,
        producer: Option<&Producer>,
        connector: &str,
        offsets: &[SourceOffset],
    ) -> Result<(), Error> {
        let entries = self.entries(connector, offsets);
        let (file, table) = match &self.backing {
            OffsetBackend::Topic(log) => return log.write(producer, &entries).await,
            OffsetBackend::File(file) => (Arc::clone(file), Arc::clone(&self.table)),
        };

        // The table changes only after the file is saved.
        let saving = tokio::task::spawn_blocking(move || {
            let file = file.lock();
            let mut next = table.lock().clone();
            for (key, offset) in entries {
                next.apply(&key, offset);
            }
            file.save(&next.0.values().collect::<Vec<_>>())?;
            *table.lock() = next;
            Ok(())
        });
        saving.await.context("Failed to save the offsets file")?
    }
}

/// The offsets of one connector. With a topic of its own, the worker's store is its fallback and gets a copy.
#[derive(Clone)]
pub(crate) struct ConnectorOffsets {
    connector: String,
    primary: Arc<OffsetStore>,
    fallback: Option<Arc<OffsetStore>>,
}

impl ConnectorOffsets {
    /// `is_transactional` says that the connector's producer writes the offsets, to whichever cluster it
    /// uses.
    pub(crate) async fn open(
        connector: &str,
        clients: Clients<'_>,
        global: &Arc<OffsetStore>,
        is_transactional: bool,
    ) -> Result<Self, Error> {
        let worker = clients.worker;
        let setting = |name: &str| clients.connector?.settings().get(name).cloned();
        let mut topic = worker.internal_topic("offset")?;
        let own = setting("offsets.storage.topic");
        let servers = setting("producer.override.bootstrap.servers")
            .or(worker.config.get("producer.bootstrap.servers")?);
        let is_elsewhere =
            servers.is_some() && servers != worker.config.get("bootstrap.servers")?;
        // The worker's store, `global`, serves unless the connector names a topic that is not the worker's. A
        // standalone worker has only a file. A transaction cannot span clusters, so a transactional producer for
        // another cluster needs an offsets topic there, which gets the name of the worker's.
        let is_separate = match &own {
            Some(name) => is_elsewhere || worker.is_standalone || *name != topic.name,
            None => is_elsewhere && is_transactional,
        };

        let connector = connector.to_owned();
        let global = Arc::clone(global);
        if !is_separate {
            return Ok(Self {
                connector,
                primary: global,
                fallback: None,
            });
        }

        topic.name = own.unwrap_or(topic.name);
        // The box keeps the futures of all callers small.
        let primary = Arc::new(Box::pin(OffsetStore::in_topic(clients, topic)).await?);
        Ok(Self {
            connector,
            primary,
            fallback: Some(global),
        })
    }

    pub(crate) fn reader(&self) -> OffsetReader {
        let offsets = self.clone();
        OffsetReader::of_many(Arc::new(move |partitions| {
            Box::pin(offsets.clone().get(partitions))
        }))
    }

    async fn get(self, partitions: Vec<Map>) -> Result<Vec<Option<Map>>, Error> {
        let stores = self.stores();
        for store in &stores {
            store.refresh().await?;
        }

        let find = |partition| {
            let id = identity(&self.connector, &map_to_json(partition));
            let (_, offset) = stores
                .iter()
                .find_map(|store| store.table.lock().0.get(&id).cloned())?;
            json_to_map(offset)
        };
        Ok(partitions.into_iter().map(find).collect())
    }

    pub(crate) async fn all(&self) -> Result<Vec<SourceOffset>, Error> {
        let mut all = BTreeMap::new();
        for store in self.stores() {
            store.refresh().await?;
            for ((_, partition), (_, offset)) in store
                .table
                .lock()
                .0
                .iter()
                .filter(|((connector, _), _)| *connector == self.connector)
            {
                all.entry(partition.clone())
                    .or_insert_with(|| offset.clone());
            }
        }

        Ok(all
            .into_iter()
            .filter_map(|(partition, offset)| Some((partition.parse().ok()?, offset)))
            .collect())
    }

    /// Stores offsets. With a producer they go into its open transaction, which is then committed.
    pub(crate) async fn commit(
        &self,
        transactional: Option<&Producer>,
        offsets: &[SourceOffset],
    ) -> Result<(), Error> {
        let (resets, moves): (Vec<_>, Vec<_>) = offsets
            .iter()
            .cloned()
            .partition(|(_, offset)| offset.is_null());
        let no_transaction = None;
        // Resets go to the fallback first, or its old offset could take effect again.
        if let Some(fallback) = &self.fallback
            && !resets.is_empty()
        {
            fallback
                .write(no_transaction, &self.connector, &resets)
                .await?;
        }

        self.primary
            .write(transactional, &self.connector, offsets)
            .await?;
        if let Some(producer) = transactional {
            producer
                .commit_transaction()
                .await
                .context("Failed to commit producer transaction")?;
        }

        // The copy follows the commit, so it is never ahead. It may fail, since readers prefer the primary store.
        if let Some(fallback) = &self.fallback
            && let Err(error) = fallback
                .write(no_transaction, &self.connector, &moves)
                .await
        {
            tracing::warn!(
                "the offsets of {} were stored in the connector's offsets topic, but not copied to the worker's: \
                 {error}",
                self.connector
            );
        }
        Ok(())
    }

    fn stores(&self) -> Vec<&Arc<OffsetStore>> {
        [&self.primary].into_iter().chain(&self.fallback).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_keeps_the_key_that_another_worker_gave_it() {
        let mut table = Table::default();
        table.apply(r#"["c",{"z":1,"a":2}]"#, json!({ "n": 1 }));
        let (key, _) = table.entry("c", &(json!({ "a": 2, "z": 1 }), json!({ "n": 2 })));
        assert_eq!(key, r#"["c",{"z":1,"a":2}]"#);
    }
}
