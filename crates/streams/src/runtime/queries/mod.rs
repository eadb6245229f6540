//! Interactive queries. The thread that owns a store answers between two rounds, so stores need no
//! locks and each partition's answer is of one moment.

mod answer;

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::sync::Arc;

use klamm_client::{TopicPartition, partition_for_key};
use tokio::sync::mpsc;

pub use self::answer::{Answer, Position, QueryError, StoreReader};
use self::answer::{Answers, Terms};
use super::application::Application;
use super::thread::Question;
use crate::error::{OperatorError, ProcessResult};
use crate::serde::{SharedSerde, to_bytes};
use crate::task::state::{Stamped, StoreBuilder, Version};
use crate::windows::Windowed;

/// An instance with an `application.server`, and its partitions of one store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Instance {
    /// Its host and port.
    pub address: (String, u16),
    /// Partitions whose tasks it runs.
    pub active: BTreeSet<i32>,
    /// Partitions that it has a standby of.
    pub standby: BTreeSet<i32>,
}

/// The instances that have a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyMetadata {
    /// The key's partition.
    pub partition: i32,
    /// The `application.server` of the instance that runs its task; `None` while the task moves.
    pub active: Option<(String, u16)>,
    /// The addresses of the instances with a standby.
    pub standbys: Vec<(String, u16)>,
}

/// Typed reads of this instance's partitions of one store. Results of several partitions come in the
/// order of the partitions, and are collected in memory.
pub struct StoreQuery<K, V> {
    application: Arc<Application>,
    terms: Terms,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> Clone for StoreQuery<K, V> {
    fn clone(&self) -> Self {
        Self {
            application: self.application.clone(),
            terms: self.terms.clone(),
            types: PhantomData,
        }
    }
}

impl<K: Send + Sync + 'static, V: Send + 'static> StoreQuery<K, V> {
    pub(super) fn new(application: Arc<Application>, store: &str) -> Self {
        Self {
            application,
            terms: Terms {
                store: store.to_owned(),
                ..Terms::default()
            },
            types: PhantomData,
        }
    }

    /// Reads only this partition. Keys are otherwise expected where Kafka's default partitioner puts them.
    #[must_use]
    pub fn partition(mut self, partition: i32) -> Self {
        self.terms.partition = Some(partition);
        self
    }

    /// Fails unless the store reflects these records. Partitions that its tasks do not read are ignored.
    #[must_use]
    pub fn at_least(mut self, bound: Position) -> Self {
        self.terms.bound = bound;
        self
    }

    /// Accepts answers of standbys and restoring tasks; these have no position.
    #[must_use]
    pub fn allow_stale(mut self) -> Self {
        self.terms.allows_stale = true;
        self
    }

    /// Sees only committed changes, which no failure takes back.
    ///
    /// A thread answers right after its next commit, and makes one within 100 ms for that. A stream of such
    /// queries therefore also shortens the time for which caches hold changes back.
    #[must_use]
    pub fn committed(mut self) -> Self {
        self.terms.needs_commit = true;
        self
    }

    /// Returns a key's value from a key-value store.
    pub async fn get(&self, key: K) -> Result<Answer<Option<V>>, QueryError> {
        self.by_key(key, Option::is_some, |stores, name, key| {
            stores.key_value_store(name)?.get(key)
        })
        .await
    }

    /// Returns the entries from one key to another, both included, from a key-value store.
    pub async fn range(
        &self,
        from: Option<K>,
        to: Option<K>,
    ) -> Result<Answer<Vec<(K, V)>>, QueryError> {
        self.read(move |stores, name| {
            stores
                .key_value_store(name)?
                .range(from.as_ref(), to.as_ref())?
                .collect()
        })
        .await
    }

    /// Returns the entries whose serialized keys start with these bytes, from a key-value store.
    pub async fn prefix(
        &self,
        prefix: impl Into<Vec<u8>>,
    ) -> Result<Answer<Vec<(K, V)>>, QueryError> {
        let prefix = prefix.into();
        self.read(move |stores, name| stores.key_value_store(name)?.prefix_scan(&prefix).collect())
            .await
    }

    /// Returns a key's windows that start within the times, by their start.
    pub async fn windows(
        &self,
        key: K,
        from: i64,
        to: i64,
    ) -> Result<Answer<Vec<(i64, Stamped<V>)>>, QueryError> {
        self.list_by_key(key, move |stores, name, key| {
            stores.window_store(name)?.fetch(key, from, to)
        })
        .await
    }

    /// Returns a key's sessions.
    pub async fn sessions(&self, key: K) -> Result<Answer<Vec<(Windowed<K>, V)>>, QueryError> {
        self.list_by_key(key, |stores, name, key| {
            stores.session_store(name)?.find(key, 0, i64::MAX)
        })
        .await
    }

    /// Returns the version of a key that was valid at a time; `i64::MAX` gives the newest.
    pub async fn version_at(
        &self,
        key: K,
        time: i64,
    ) -> Result<Answer<Option<Version<V>>>, QueryError> {
        self.by_key(key, Option::is_some, move |stores, name, key| {
            stores.versioned_store(name)?.get_as_of(key, time)
        })
        .await
    }

    /// Returns the versions of a key that were valid within the times.
    pub async fn versions(
        &self,
        key: K,
        from: i64,
        to: i64,
    ) -> Result<Answer<Vec<Version<V>>>, QueryError> {
        self.list_by_key(key, move |stores, name, key| {
            stores.versioned_store(name)?.history(key, from, to)
        })
        .await
    }

    /// Calls `read` with each partition's stores and this store's name, and joins the results. It runs on
    /// the stream threads, which process nothing meanwhile.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl Fn(&StoreReader<'_>, &str) -> ProcessResult<Vec<T>> + Send + Sync + 'static,
    ) -> Result<Answer<Vec<T>>, QueryError> {
        let mut all: Answer<Vec<T>> = Answer::default();
        for answer in self.ask(read).await?.into_values() {
            let answer = answer?;
            all.value.extend(answer.value);
            all.position.extend(answer.position);
        }
        Ok(all)
    }

    /// Returns the instances that have partitions of the store, as of this instance's last heartbeat.
    pub fn instances(&self) -> Result<Vec<Instance>, QueryError> {
        let part = self.part()?;
        let own = |partitions: &BTreeSet<TopicPartition>| -> Vec<i32> {
            let Some(part) = part else { return vec![0] };
            partitions
                .iter()
                .filter(|input| part.inputs.contains_key(&input.topic))
                .map(|input| input.partition)
                .collect()
        };

        let mut instances = BTreeMap::new();
        for thread in self.application.read(|board| board.endpoints.clone()) {
            let new = Instance {
                address: thread.address.clone(),
                ..Instance::default()
            };
            let instance = instances.entry(thread.address).or_insert(new);
            instance.active.extend(own(&thread.active));
            // A global store has no standbys.
            if part.is_some() {
                instance.standby.extend(own(&thread.standby));
            }
        }

        Ok(instances
            .into_values()
            .filter(|instance| !instance.active.is_empty() || !instance.standby.is_empty())
            .collect())
    }

    /// Returns the instances to ask for a key.
    pub fn locate(&self, key: &K) -> Result<KeyMetadata, QueryError> {
        let partition = self.partition_of(key)?;
        let instances = self.instances()?;
        let active = instances
            .iter()
            .find(|instance| instance.active.contains(&partition))
            .map(|instance| instance.address.clone());
        let standbys = instances
            .into_iter()
            .filter(|instance| instance.standby.contains(&partition));
        Ok(KeyMetadata {
            partition,
            active,
            standbys: standbys.map(|instance| instance.address).collect(),
        })
    }

    fn spec(&self) -> Result<&StoreBuilder, QueryError> {
        let spec = self
            .application
            .topology
            .store_specs()
            .find(|spec| spec.name == self.terms.store);
        spec.ok_or_else(|| QueryError::UnknownStore(self.terms.store.clone()))
    }

    /// Returns the store's sub-topology; `None` for a global store.
    fn part(&self) -> Result<Option<&super::plan::Part>, QueryError> {
        self.spec()?;
        let plan = self.application.plan.get().ok_or(QueryError::NotRunning)?;
        Ok(plan
            .0
            .values()
            .find(|part| part.stores.contains(&self.terms.store)))
    }

    fn partition_of(&self, key: &K) -> Result<i32, QueryError> {
        let Some(part) = self.part()? else {
            return Ok(0);
        };

        let count = self
            .application
            .read(|board| part.task_count(&board.counts))
            .ok_or(QueryError::NotRunning)?;
        let serde = self
            .spec()?
            .key_serde
            .downcast_ref::<SharedSerde<K>>()
            .ok_or_else(|| {
                let store = self.terms.store.clone();
                let wanted = std::any::type_name::<(K, V)>();
                QueryError::Store(OperatorError::StoreHoldsOther { store, wanted }.into())
            })?;

        let mut bytes = to_bytes(&**serde, key).map_err(|error| QueryError::Store(error.into()))?;
        bytes.truncate(serde.partition_prefix(&bytes).unwrap_or(usize::MAX));
        Ok(self
            .terms
            .partition
            .unwrap_or_else(|| partition_for_key(&bytes, count)))
    }

    async fn list_by_key<T: Send + 'static>(
        &self,
        key: K,
        read: impl Fn(&StoreReader<'_>, &str, &K) -> ProcessResult<Vec<T>> + Send + Sync + 'static,
    ) -> Result<Answer<Vec<T>>, QueryError> {
        self.by_key(key, |found: &Vec<T>| !found.is_empty(), read)
            .await
    }

    /// Asks all partitions, since the input may have been written with another partitioner. If none has
    /// the key, the answer is that of the key's usual partition.
    async fn by_key<T: Send + 'static>(
        &self,
        key: K,
        is_found: fn(&T) -> bool,
        read: impl Fn(&StoreReader<'_>, &str, &K) -> ProcessResult<T> + Send + Sync + 'static,
    ) -> Result<Answer<T>, QueryError> {
        let usual = self.partition_of(&key)?;
        let mut answers = self
            .ask(move |stores, name| read(stores, name, &key))
            .await?;
        match answers
            .remove(&usual)
            .unwrap_or(Err(QueryError::NotPresent(usual)))
        {
            Ok(answer) if is_found(&answer.value) => Ok(answer),
            answer => answers
                .into_values()
                .flatten()
                .find(|other| is_found(&other.value))
                .map_or(answer, Ok),
        }
    }

    /// Lets the stream threads run `read` on their partitions of the store, and collects the answers.
    async fn ask<T: Send + 'static>(
        &self,
        read: impl Fn(&StoreReader<'_>, &str) -> ProcessResult<T> + Send + Sync + 'static,
    ) -> Result<Answers<T>, QueryError> {
        // Every thread has all global stores, so one of them answers for those.
        let asked_max = if self.part()?.is_some() {
            usize::MAX
        } else {
            1
        };

        let query = Arc::new((self.terms.clone(), read));
        let (reply, mut replies) = mpsc::unbounded_channel();
        // The closure takes `reply` with it, so the channel closes once every question is answered or dropped.
        let asked = self.application.read(move |board| {
            for thread in board.threads.values().take(asked_max) {
                let query = query.clone();
                let reply = reply.clone();
                let needs_commit = self.terms.needs_commit;
                // A thread that has ended drops the question, and a caller that has gone drops the answer.
                let mut question: Question = Box::new(move |thread| {
                    let (terms, read) = &*query;
                    let _ = reply.send(thread.answer(terms, &|stores| read(stores, &terms.store)));
                });
                // The thread then only queues the question, and answers it after its next commit.
                if needs_commit {
                    question =
                        Box::new(move |thread| thread.after_commit.borrow_mut().push(question));
                }
                let _ = thread.questions.send(question);
            }
            board.threads.len().min(asked_max)
        });

        let mut answers = Answers::new();
        // Without any thread, one pass finds the channel closed and fails. A thread outside its group replies `None`.
        for _ in 0..asked.max(1) {
            answers.extend(
                replies
                    .recv()
                    .await
                    .flatten()
                    .ok_or(QueryError::NotRunning)?,
            );
        }

        match self.terms.partition {
            Some(partition) if answers.is_empty() => Err(QueryError::NotPresent(partition)),
            _ => Ok(answers),
        }
    }
}
