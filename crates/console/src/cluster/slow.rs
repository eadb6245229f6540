//! Facts that can take long to find. They are found in the background, and a page waits only a moment.
//!
//! A fact is found again only when a page asks for it, and takes at most a tenth of the time.

use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_net::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::limits::{SLOW_AGE_MAX, SLOW_PATIENCE, SLOW_PAUSE_FACTOR, SLOW_TIME_MAX};
use crate::problem::{Problem, Result};

type Fact = Result<Arc<dyn Any + Send + Sync>>;

#[derive(Default)]
pub(crate) struct Slow {
    searches: Mutex<HashMap<&'static str, Search>>,
    /// Notified when a fact has arrived that a page has not waited for.
    pub(crate) news: Arc<Notify>,
}

#[derive(Default)]
struct Search {
    /// The last result, and when it is due again.
    found: watch::Sender<Option<(Fact, Instant)>>,
    task: JoinSet<()>,
}

impl Slow {
    /// Returns the fact of this name, which `find` replaces once it is older than `life`. `None` while the
    /// first search runs.
    pub(crate) async fn get<T: Any + Send + Sync>(
        &self,
        name: &'static str,
        life: Duration,
        find: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<Option<Arc<T>>> {
        let fact = self
            .erased(
                name,
                life,
                Box::pin(async { Ok(Arc::new(find.await?) as _) }),
            )
            .await;
        Ok(fact.transpose()?.and_then(|fact| fact.downcast().ok()))
    }

    pub(crate) fn forget(&self) {
        self.searches.lock().clear();
    }

    async fn erased(
        &self,
        name: &'static str,
        life: Duration,
        find: BoxFuture<'static, Fact>,
    ) -> Option<Fact> {
        let (mut found, is_due) = {
            let mut searches = self.searches.lock();
            let search = searches.entry(name).or_default();
            let is_due = search
                .found
                .borrow()
                .as_ref()
                .is_none_or(|(_, due)| Instant::now() >= *due);

            while search.task.try_join_next().is_some() {}
            if is_due && search.task.is_empty() {
                search
                    .task
                    .spawn(run(find, life, search.found.clone(), self.news.clone()));
            }
            (search.found.subscribe(), is_due)
        };

        if is_due {
            let _ = timeout(SLOW_PATIENCE, found.changed()).await;
        }
        let (fact, due) = found.borrow().clone()?;
        (due.elapsed() < SLOW_AGE_MAX).then_some(fact)
    }
}

async fn run(
    find: BoxFuture<'static, Fact>,
    life: Duration,
    found: watch::Sender<Option<(Fact, Instant)>>,
    news: Arc<Notify>,
) {
    let began = Instant::now();
    let late = |_| {
        Err(Problem::unavailable(
            "The cluster took too long to respond.",
        ))
    };
    let fact = timeout(SLOW_TIME_MAX, find).await.unwrap_or_else(late);

    let pause = if fact.is_ok() {
        life.max(began.elapsed() * SLOW_PAUSE_FACTOR)
    } else {
        SLOW_PATIENCE * SLOW_PAUSE_FACTOR
    };

    if found.receiver_count() == 0 {
        news.notify_one();
    }
    found.send_replace(Some((fact, Instant::now() + pause)));
}
