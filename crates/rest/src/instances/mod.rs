//! The consumers of a proxy. Each belongs to the user that made it, and does not exist for others.

mod instance;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use klamm_http::budget::{Budget, Share};
use parking_lot::Mutex;
use tokio::sync::{OwnedMappedMutexGuard, OwnedMutexGuard};
use tokio::time::Instant;

pub(crate) use self::instance::{Instance, Source};
use crate::config::CONSUMERS;
use crate::problem::{Problem, Result};
use crate::users::User;

#[derive(PartialEq, Eq, Hash)]
struct Key {
    owner: String,
    group: String,
    name: String,
}

/// Empty once the consumer is closed. Its requests take turns.
type Slot = Arc<tokio::sync::Mutex<Option<Instance>>>;
/// A consumer during the turn of one request.
pub(crate) type InstanceGuard = OwnedMappedMutexGuard<Option<Instance>, Instance>;

struct KeptInstance {
    slot: Slot,
    used: Instant,
    _share: Share,
}

pub(crate) struct Instances {
    all: Mutex<HashMap<Key, KeptInstance>>,
    budget: Budget,
}

impl Instances {
    pub(crate) fn new(consumers_max: usize) -> Self {
        Self {
            all: Mutex::default(),
            budget: Budget::new("consumers", consumers_max),
        }
    }

    pub(crate) fn add(
        &self,
        user: &User,
        group: &str,
        name: &str,
        make: impl FnOnce() -> Result<Instance>,
    ) -> Result<()> {
        let mut all = self.all.lock();
        let key = key(user, group, name);
        if all.contains_key(&key) {
            let problem = "Consumer with specified consumer ID already exists in the specified consumer group.";
            return Err(Problem::new(40902, problem));
        }

        let _share = user.take(&self.budget, CONSUMERS)?;
        all.insert(
            key,
            KeptInstance {
                slot: Arc::new(Some(make()?).into()),
                used: Instant::now(),
                _share,
            },
        );
        Ok(())
    }

    /// Waits for the turn of a request with the consumer that it names.
    pub(crate) async fn get(&self, user: &User, group: &str, name: &str) -> Result<InstanceGuard> {
        let slot = self.all.lock().get_mut(&key(user, group, name)).map(
            |KeptInstance { slot, used, .. }| {
                *used = Instant::now();
                slot.clone()
            },
        );
        let turn = slot.ok_or_else(missing)?.lock_owned().await;
        let instance = OwnedMutexGuard::try_map(turn, Option::as_mut).map_err(|_| missing())?;

        // A consumer outlives the token with which it was made.
        if let (Some(own), Some(latest)) =
            (&instance.token, user.caller.client.security.held_token())
        {
            own.renew(&latest.get());
        }
        Ok(instance)
    }

    pub(crate) async fn remove(&self, user: &User, group: &str, name: &str) -> Result<Instance> {
        drop(self.get(user, group, name).await?);
        let KeptInstance { slot, .. } = self
            .all
            .lock()
            .remove(&key(user, group, name))
            .ok_or_else(missing)?;
        slot.lock().await.take().ok_or_else(missing)
    }

    pub(crate) fn close_idle(&self, idle_max: Duration) {
        self.all
            .lock()
            .retain(|Key { group, name, .. }, KeptInstance { slot, used, .. }| {
                if slot.try_lock().is_err() {
                    *used = Instant::now();
                }
                let is_idle = used.elapsed() >= idle_max;
                if is_idle {
                    tracing::info!("closing the idle REST consumer {name:?} of group {group:?}");
                    tokio::spawn(close(slot.clone()));
                }
                !is_idle
            });
    }

    pub(crate) async fn close_all(&self) {
        let all = std::mem::take(&mut *self.all.lock());
        join_all(all.into_values().map(|entry| close(entry.slot))).await;
    }
}

/// The caller has not come back after its last records, so they are not committed.
async fn close(slot: Slot) {
    let instance = slot.lock().await.take();
    if let Some(instance) = instance
        && let Err(error) = instance.consumer.close().await
    {
        tracing::warn!("a REST consumer could not commit as it closed: {error}");
    }
}

fn key(user: &User, group: &str, name: &str) -> Key {
    Key {
        owner: user.owner.clone(),
        group: group.to_owned(),
        name: name.to_owned(),
    }
}

fn missing() -> Problem {
    Problem::new(40403, "Consumer instance not found.")
}
