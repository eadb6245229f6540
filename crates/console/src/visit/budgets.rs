//! Limits each user's share of the process: live pages, tails, exports, searches, and time on the threads.
//!
//! All clusters of a console share these. A resource that a user may hold for any time is a
//! [`Budget`], and a request beyond it is refused. A resource that is soon free again is waited for
//! in a [`Queue`], in which users take turns.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use klamm_http::budget::{Budget, Share, Spent};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Visit;
use crate::limits::{
    EXPORTS_MAX, EXPORTS_OF_USER_MAX, LIVE_PAGES_MAX, LIVE_PAGES_OF_USER_MAX, SCAN_THREADS,
    SEARCHES_MAX, SEARCHES_OF_USER_MAX, TAILS_MAX, TAILS_OF_USER_MAX, UPDATE_PAUSE_FACTOR,
    UPDATE_PAUSE_MIN,
};
use crate::problem::{Problem, Result};

pub(crate) struct Budgets {
    pub(crate) live_pages: Budget,
    pub(crate) tails: Budget,
    pub(crate) exports: Budget,
    searches: Queue,
    pub(super) scan_threads: Queue,
    /// A scan holds the lock for reading while it runs.
    pub(super) is_stopped: RwLock<bool>,
    updates: Queue,
    /// The time that updates of live pages have taken since the last pause between them.
    update_cost: Mutex<Duration>,
}

/// A number of places. A user's request waits behind that user's own requests first, and then
/// behind a few of each other user.
pub(super) struct Queue {
    all: Arc<Semaphore>,
    of_user_max: usize,
    /// The users who have a place or wait for one.
    users: Mutex<HashMap<String, Weak<Semaphore>>>,
}

/// A place in a [`Queue`], which is free again when this is dropped.
pub(crate) struct Turn {
    _of_user: Option<OwnedSemaphorePermit>,
    _of_all: Option<OwnedSemaphorePermit>,
}

impl Default for Budgets {
    fn default() -> Self {
        Self {
            live_pages: Budget::new("live pages", LIVE_PAGES_MAX)
                .with_user_max(LIVE_PAGES_OF_USER_MAX),
            tails: Budget::new("live tails", TAILS_MAX).with_user_max(TAILS_OF_USER_MAX),
            exports: Budget::new("exports", EXPORTS_MAX).with_user_max(EXPORTS_OF_USER_MAX),
            searches: Queue::new(SEARCHES_MAX, SEARCHES_OF_USER_MAX),
            scan_threads: Queue::new(SCAN_THREADS, 1),
            is_stopped: RwLock::new(false),
            updates: Queue::new(1, 1),
            update_cost: Mutex::default(),
        }
    }
}

impl Visit {
    /// Takes a share of a budget for this visitor.
    pub(crate) fn take(&self, budget: &Budget) -> Result<Share> {
        Ok(budget.take(self.user.name.as_deref())?)
    }

    /// Waits until this visitor may fetch records for a page.
    pub(crate) async fn search_turn(&self) -> Turn {
        self.console
            .budgets
            .searches
            .turn(self.user.name.as_deref())
            .await
    }

    /// Renders the update of a live page once the serving thread has time for it.
    pub(crate) async fn paced<T>(&self, update: impl Future<Output = T>) -> T {
        let budgets = &self.console.budgets;
        let turn = budgets.updates.turn(self.user.name.as_deref()).await;
        let cost = std::mem::take(&mut *budgets.update_cost.lock());
        tokio::time::sleep(UPDATE_PAUSE_MIN.max(cost * UPDATE_PAUSE_FACTOR)).await;
        // An update may wait long for the cluster, and only its work on this thread holds the next one up.
        drop(turn);

        let mut update = pin!(update);
        poll_fn(|context| {
            let began = Instant::now();
            let polled = update.as_mut().poll(context);
            *budgets.update_cost.lock() += began.elapsed();
            polled
        })
        .await
    }
}

impl Queue {
    fn new(all_max: usize, of_user_max: usize) -> Self {
        Self {
            all: Arc::new(Semaphore::new(all_max)),
            of_user_max,
            users: Mutex::default(),
        }
    }

    /// `user` is `None` on a console without a login, whose visitors cannot be told apart.
    pub(super) async fn turn(&self, user: Option<&str>) -> Turn {
        let _of_user = match user {
            Some(user) => self.places_of(user).acquire_owned().await.ok(),
            None => None,
        };
        Turn {
            _of_user,
            _of_all: self.all.clone().acquire_owned().await.ok(),
        }
    }

    fn places_of(&self, user: &str) -> Arc<Semaphore> {
        let mut users = self.users.lock();
        if let Some(places) = users.get(user).and_then(Weak::upgrade) {
            return places;
        }

        users.retain(|_, places| places.strong_count() > 0);
        let places = Arc::new(Semaphore::new(self.of_user_max));
        users.insert(user.to_owned(), Arc::downgrade(&places));
        places
    }
}

impl From<Spent> for Problem {
    fn from(spent: Spent) -> Self {
        Self::new(
            StatusCode::TOO_MANY_REQUESTS,
            format!("{spent}. Try again after one has finished."),
        )
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_user_who_waits_for_her_own_places_holds_nobody_else_up() {
        let queue = Queue::new(2, 1);
        let first = queue.turn(Some("ann")).await;
        let mut second = pin!(queue.turn(Some("ann")));
        assert!(second.as_mut().now_or_never().is_none());
        let _other = queue
            .turn(Some("bob"))
            .now_or_never()
            .expect("a place is free");
        assert!(queue.turn(None).now_or_never().is_none());
        drop(first);
        assert!(second.now_or_never().is_some());
    }
}
