//! Remembers the registry's answers by topic, within a bound on their size.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::limits::{CACHED_BYTES_MAX, CACHED_FOR_TOPIC_MAX, CACHED_SCHEMA_BYTES_MIN};

pub(crate) struct Cache<K, V> {
    /// `None` if entries never expire.
    lifetime: Option<Duration>,
    state: Mutex<Contents<K, V>>,
}

struct Contents<K, V> {
    /// The newest entry of a topic is the last.
    topics: HashMap<String, Vec<Answer<K, V>>>,
    bytes: usize,
}

struct Answer<K, V> {
    key: K,
    value: Arc<V>,
    bytes: usize,
    added: Instant,
}

impl<K: PartialEq, V> Cache<K, V> {
    pub(crate) fn new(lifetime: Option<Duration>) -> Self {
        Self {
            lifetime,
            state: Mutex::new(Contents {
                topics: HashMap::new(),
                bytes: 0,
            }),
        }
    }

    /// Also returns an expired entry, since it may expire between the preparation of a record and its use.
    pub(crate) fn get(&self, topic: &str, key: &K) -> Option<Arc<V>> {
        self.state
            .lock()
            .find(topic, key)
            .map(|entry| Arc::clone(&entry.value))
    }

    pub(crate) fn has_topic(&self, topic: &str) -> bool {
        self.state.lock().topics.contains_key(topic)
    }

    pub(crate) fn is_fresh(&self, topic: &str, key: &K) -> bool {
        let is_young = |entry: &Answer<K, V>| {
            self.lifetime
                .is_none_or(|lifetime| entry.added.elapsed() < lifetime)
        };
        self.state.lock().find(topic, key).is_some_and(is_young)
    }

    pub(crate) fn insert(&self, topic: &str, key: K, value: V, bytes: usize) {
        let state = &mut *self.state.lock();
        if state.bytes > CACHED_BYTES_MAX {
            state.topics.clear();
            state.bytes = 0;
        }

        let entries = state.topics.entry(topic.to_owned()).or_default();
        let oldest = (entries.len() >= CACHED_FOR_TOPIC_MAX).then_some(0);
        if let Some(index) = entries.iter().position(|entry| entry.key == key).or(oldest) {
            state.bytes -= entries.remove(index).bytes;
        }

        let bytes = bytes.max(CACHED_SCHEMA_BYTES_MIN);
        state.bytes += bytes;
        entries.push(Answer {
            key,
            value: Arc::new(value),
            bytes,
            added: Instant::now(),
        });
    }
}

impl<K: PartialEq, V> Contents<K, V> {
    fn find(&self, topic: &str, key: &K) -> Option<&Answer<K, V>> {
        self.topics
            .get(topic)?
            .iter()
            .rfind(|entry| entry.key == *key)
    }
}
