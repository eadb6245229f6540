//! Settings of the DSL's stores.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use crate::serde::SharedSerde;
use crate::task::state::StoreEngine;
use crate::windows::millis;

/// How an operator's table is stored.
///
/// A name is enough: `count("counts")`. [`unnamed`] leaves the name to Streams; the store then has
/// a number in its name, which changes when operators are added before it.
pub struct Materialized<V> {
    pub(crate) name: Option<String>,
    pub(crate) value: Option<SharedSerde<V>>,
    pub(crate) in_memory: bool,
    pub(crate) engine: Option<Arc<dyn StoreEngine>>,
    pub(crate) cached: bool,
    pub(crate) logged: bool,
    pub(crate) topic_settings: BTreeMap<String, String>,
    pub(crate) retention_ms: Option<i64>,
    pub(crate) history_ms: Option<i64>,
    /// Whether anything but the defaults was asked for. Kafka numbers names differently then.
    pub(crate) is_chosen: bool,
    values: PhantomData<V>,
}

/// A store whose name is generated.
pub fn unnamed<V>() -> Materialized<V> {
    Materialized {
        name: None,
        value: None,
        in_memory: false,
        engine: None,
        cached: true,
        logged: true,
        topic_settings: BTreeMap::new(),
        retention_ms: None,
        history_ms: None,
        is_chosen: false,
        values: PhantomData,
    }
}

impl<V> From<&str> for Materialized<V> {
    fn from(name: &str) -> Self {
        Self::named(name)
    }
}

impl<V> From<String> for Materialized<V> {
    fn from(name: String) -> Self {
        Self::named(name)
    }
}

impl<V> Materialized<V> {
    /// A store of this name.
    pub fn named(name: impl Into<String>) -> Self {
        Self {
            name: Some(name.into()),
            is_chosen: true,
            ..unnamed()
        }
    }

    /// Uses this serde for the values.
    pub fn value_serde(self, serde: SharedSerde<V>) -> Self {
        Self {
            value: Some(serde),
            is_chosen: true,
            ..self
        }
    }

    /// Keeps the store in memory.
    pub fn in_memory(self) -> Self {
        Self {
            in_memory: true,
            is_chosen: true,
            ..self
        }
    }

    /// Keeps the store in an engine of your own, in the application's `state.dir`.
    pub fn engine(self, engine: Arc<dyn StoreEngine>) -> Self {
        Self {
            engine: Some(engine),
            is_chosen: true,
            ..self
        }
    }

    /// Writes and forwards several changes of a key as one, within `statestore.cache.max.bytes`.
    /// This is the default.
    pub fn with_cache(self) -> Self {
        Self {
            cached: true,
            is_chosen: true,
            ..self
        }
    }

    /// Writes and forwards each change at once.
    pub fn without_cache(self) -> Self {
        Self {
            cached: false,
            is_chosen: true,
            ..self
        }
    }

    /// Keeps no changelog: the store is empty after a restart.
    pub fn without_changelog(self) -> Self {
        Self {
            logged: false,
            is_chosen: true,
            ..self
        }
    }

    /// Sets a setting of the changelog topic.
    pub fn topic_setting(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.topic_settings.insert(name.into(), value.into());
        Self {
            is_chosen: true,
            ..self
        }
    }

    /// Keeps windows for this long; at least for their size and grace period.
    pub fn retention(self, retention: Duration) -> Self {
        Self {
            retention_ms: Some(millis(retention)),
            is_chosen: true,
            ..self
        }
    }

    /// Keeps the history of each key for this long.
    pub fn versioned(self, history: Duration) -> Self {
        Self {
            history_ms: Some(millis(history)),
            is_chosen: true,
            ..self
        }
    }
}
