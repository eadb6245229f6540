//! The object store of tiered storage. Until it is healed it has outages, fails single requests, answers
//! slowly, and carries out requests that it has reported as failed, sometimes much later. The relay's
//! objects also vanish, all at once, and come back with other bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use klamm_layout::store::{Bytes, RemoteStore, StoreError, StoreReply};
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::names::RELAY_FOLDER;
use crate::plants::{Plant, Plants};
use crate::random::Dice;
use crate::trace::Trace;

/// A request takes effect at most this long after it was made.
pub(crate) const LATE_MS_MAX: u64 = 5000;
/// Outages last a multiple of this.
const OUTAGE_MS: u64 = 1500;

type Objects = BTreeMap<String, Bytes>;

/// The store that all nodes share. Clones share it.
#[derive(Clone)]
pub(crate) struct Store {
    objects: Arc<Mutex<Objects>>,
    is_healed: Arc<AtomicBool>,
    seed: u64,
    dice: Dice,
    plants: Plants,
    trace: Trace,
}

impl Store {
    /// Returns an empty store.
    pub(crate) fn new(seed: u64, plants: Plants, trace: Trace) -> Self {
        let dice = Dice::new(seed, "store");
        Self {
            objects: Arc::default(),
            is_healed: Arc::default(),
            seed,
            dice,
            plants,
            trace,
        }
    }

    /// Returns another store, without objects, that fails and heals with this one.
    pub(crate) fn empty_twin(&self) -> Self {
        Self {
            objects: Arc::default(),
            ..self.clone()
        }
    }

    /// No request fails from now on.
    pub(crate) fn heal(&self) {
        self.is_healed.store(true, Ordering::Relaxed);
    }

    /// Stores an empty object at once.
    pub(crate) fn place(&self, key: &str) {
        self.objects.lock().insert(key.to_owned(), Bytes::new());
    }

    /// Returns the keys of all objects.
    pub(crate) fn keys(&self) -> BTreeSet<String> {
        self.objects.lock().keys().cloned().collect()
    }

    /// The effect is a task of the store, so it outlives a killed broker.
    fn request<T: Send + 'static>(
        &self,
        what: String,
        effect: impl FnOnce(&mut Objects) -> Result<T, StoreError> + Send + 'static,
    ) -> StoreReply<T> {
        let is_ill = !self.is_healed.load(Ordering::Relaxed);
        let is_down = is_ill
            && Dice::new(
                self.seed,
                &format!("outage {}", self.trace.now_ms() / OUTAGE_MS),
            )
            .percent(15);
        let (fails, is_slow) = (
            is_ill && self.dice.percent(2),
            is_ill && self.dice.percent(2),
        );
        let delay_ms = self.dice.below(if fails {
            LATE_MS_MAX
        } else if is_slow {
            900
        } else {
            10
        });
        self.trace.detail(format_args!(
            "store: {what}: down {is_down}, fails {fails}, after {delay_ms} ms"
        ));
        let objects = self.objects.clone();
        let carried_out = (!is_down).then(|| {
            tokio::spawn(async move {
                sleep(Duration::from_millis(delay_ms)).await;
                effect(&mut objects.lock())
            })
        });
        Box::pin(async move {
            let failure = Err(StoreError::Failed(format!("cannot {what}")));
            match carried_out.filter(|_| !fails) {
                Some(carried_out) => carried_out.await.unwrap_or(failure),
                None => failure,
            }
        })
    }
}

impl RemoteStore for Store {
    fn put(&self, key: &str, content: Bytes) -> StoreReply<()> {
        let object = self
            .plants
            .stored(key, content)
            .map(|content| (key.to_owned(), content));
        self.request(format!("write {key}"), move |objects| {
            objects.extend(object);
            Ok(())
        })
    }

    fn get(&self, key: &str, range: Range<u64>) -> StoreReply<Bytes> {
        let is_ill = key.contains(RELAY_FOLDER) && !self.is_healed.load(Ordering::Relaxed);
        let (is_emptied, is_mixed_up) = (
            is_ill && self.dice.percent(2),
            is_ill && self.dice.percent(3),
        );
        let (key, forged) = (key.to_owned(), self.plants.forged(key));
        self.request(format!("read {key}"), move |objects| {
            if is_emptied {
                objects.retain(|key, _| !key.contains(RELAY_FOLDER));
            }
            let before = objects
                .range(..key.clone())
                .next_back()
                .filter(|_| is_mixed_up)
                .map(|(_, content)| content);
            let content = forged
                .as_ref()
                .or(before)
                .or(objects.get(&key))
                .ok_or(StoreError::Missing(key))?;
            Ok(content.slice(
                content.len().min(range.start as usize)..content.len().min(range.end as usize),
            ))
        })
    }

    fn folders(&self, folder: &str) -> StoreReply<Vec<String>> {
        let prefix = format!("{folder}/");
        self.request(format!("list {folder}"), move |objects| {
            let names = objects
                .keys()
                .filter_map(|key| Some(key.strip_prefix(&prefix)?.split_once('/')?.0));
            Ok(names
                .collect::<BTreeSet<_>>()
                .into_iter()
                .map(str::to_owned)
                .collect())
        })
    }

    fn remove_folder(&self, folder: &str) -> StoreReply<()> {
        let prefix = self.plants.removed_prefix(folder);
        self.request(format!("remove {folder}"), move |objects| {
            objects.retain(|key, _| !key.starts_with(&prefix));
            Ok(())
        })
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the simulated store")
    }
}

impl Plants {
    /// Returns the store as a node sees it.
    pub(crate) fn store_of(&self, node: usize, shared: &Store) -> Arc<dyn RemoteStore> {
        match node == 1 && self.is(Plant::OtherStoreTrusted) {
            true => Arc::new(UncheckedStore(shared.empty_twin())),
            false => Arc::new(shared.clone()),
        }
    }
}

/// A store that confirms every marker and every segment that a broker looks for, which it does by one byte.
struct UncheckedStore(Store);

impl RemoteStore for UncheckedStore {
    fn put(&self, key: &str, content: Bytes) -> StoreReply<()> {
        self.0.put(key, content)
    }

    fn get(&self, key: &str, range: Range<u64>) -> StoreReply<Bytes> {
        match range.end - range.start {
            1 => Box::pin(async { Ok(Bytes::from_static(b"?")) }),
            _ => self.0.get(key, range),
        }
    }

    fn folders(&self, folder: &str) -> StoreReply<Vec<String>> {
        self.0.folders(folder)
    }

    fn remove_folder(&self, folder: &str) -> StoreReply<()> {
        self.0.remove_folder(folder)
    }
}

impl fmt::Display for UncheckedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
