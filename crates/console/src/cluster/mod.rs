//! The cluster as one user sees it: connections, the latest sample, and an hour of history.
//!
//! A user's first visit starts a sampler task, which owns the [`View`]. The task ends an hour after the last
//! visit or with the user's last session, and the view's connections and memory go with it.

mod groups;
mod history;
mod nodes;
mod offsets;
mod past;
mod sample;
mod slow;

use std::sync::{Arc, Weak};

use klamm_client::{Admin, AdminConfig, ClientConfig, Topic};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

pub(crate) use self::groups::GroupFault;
pub(crate) use self::history::{History, Series};
pub(crate) use self::offsets::{Offsets, led_partitions, list_offsets};
pub(crate) use self::sample::{Sample, TopicSample, stored_lag};
use self::slow::Slow;
use crate::limits::{HISTORY, UNWATCHED_PAUSE_FACTOR, topic_list_life};
use crate::problem::{Result, only};

type Topics = Arc<[Arc<Topic>]>;

pub(crate) struct User {
    /// `None` on a console without a login.
    pub(crate) name: Option<String>,
    pub(crate) client: ClientConfig,
    /// The password as a value of `Authorization`.
    basic: Option<String>,
    sampler: Mutex<Sampler>,
}

#[derive(Default)]
struct Sampler {
    view: Weak<View>,
    task: JoinSet<()>,
    /// The end of the user's token.
    expires: Option<Instant>,
}

pub(crate) struct View {
    pub(crate) client: ClientConfig,
    pub(crate) admin: Admin,
    pub(crate) history: Arc<Mutex<History>>,
    pub(crate) slow: Slow,
    /// The first segments of the pages that the user may not use, as far as that is known.
    pub(crate) closed_sections: Mutex<Arc<Vec<&'static str>>>,
    /// The connections of slow facts.
    pub(crate) background: Admin,
    /// Calls about all partitions have their own connections, so that pages do not queue behind them.
    pub(crate) bulk: Admin,
    /// The connections for reads that brokers forward to the controller. Without a quorum leader such a request
    /// blocks its connection until it times out, and all requests behind it fail with it.
    pub(crate) forwarded: Admin,
    /// The connections for changes to metadata. Brokers forward these too, and a slow one must not make the quorum
    /// look unresponsive.
    pub(crate) changes: Admin,
    /// The list of all topics, and when it expires.
    topics: tokio::sync::Mutex<Option<(Topics, Instant)>>,
    latest: watch::Sender<Arc<Sample>>,
    wanted: Notify,
    visited: Mutex<Instant>,
}

impl User {
    pub(crate) fn new(
        name: Option<String>,
        client: ClientConfig,
        basic: Option<String>,
    ) -> Arc<Self> {
        Arc::new(Self {
            name,
            client,
            basic,
            sampler: Mutex::default(),
        })
    }

    /// Returns the user's token, or the password if that may be passed on, as a value of `Authorization`.
    pub(crate) fn authorization(&self, passes_password: bool) -> Option<String> {
        let token = self
            .client
            .security
            .held_token()
            .map(|token| format!("Bearer {}", token.get()));
        if passes_password {
            token.or_else(|| self.basic.clone())
        } else {
            token
        }
    }

    /// Notes a visit, and starts sampling unless it runs.
    pub(crate) fn view(&self) -> Arc<View> {
        let Sampler {
            view: known,
            task,
            expires,
        } = &mut *self.sampler.lock();
        let view = known
            .upgrade()
            .unwrap_or_else(|| Arc::new(View::new(&self.client)));
        *known = Arc::downgrade(&view);
        *view.visited.lock() = Instant::now();

        if task.try_join_next().is_some() || task.is_empty() {
            task.spawn(view.clone().keep_sampling(*expires));
        }
        view
    }

    /// Gives the user new connections for a new token, and keeps the history. A connection has the groups of
    /// the token with which it logged in, so an old one would keep rights that the user has lost.
    pub(crate) fn reconnect(&self, expires: Instant) {
        let mut sampler = self.sampler.lock();
        let old = std::mem::replace(
            &mut *sampler,
            Sampler {
                expires: Some(expires),
                ..Sampler::default()
            },
        );

        if let Some(old) = old.view.upgrade() {
            let view = Arc::new(View {
                history: old.history.clone(),
                ..View::new(&self.client)
            });
            old.slow.forget();
            view.latest.send_replace(old.latest.borrow().clone());
            sampler.view = Arc::downgrade(&view);
            sampler.task.spawn(view.keep_sampling(Some(expires)));
        }
    }
}

impl View {
    fn new(client: &ClientConfig) -> Self {
        let admin = || {
            Admin::new(AdminConfig {
                client: client.clone(),
            })
        };
        Self {
            client: client.clone(),
            admin: admin(),
            history: Arc::default(),
            slow: Slow::default(),
            closed_sections: Mutex::default(),
            background: admin(),
            bulk: admin(),
            forwarded: admin(),
            changes: admin(),
            topics: tokio::sync::Mutex::default(),
            latest: watch::Sender::default(),
            wanted: Notify::new(),
            visited: Mutex::new(Instant::now()),
        }
    }

    pub(crate) async fn topic(&self, name: &str) -> Result<Arc<Topic>> {
        only(self.admin.describe_topics([name]).await?)
    }

    /// Returns all topics by name. A large cluster's list is reused for some seconds.
    pub(crate) async fn topics(&self) -> Result<Topics> {
        let mut cached = self.topics.lock().await;
        if let Some((topics, _)) = cached
            .as_ref()
            .filter(|(_, expires)| Instant::now() < *expires)
        {
            return Ok(topics.clone());
        }

        let topics: Topics = self.bulk.list_topics(true).await?.into();
        let life = topic_list_life(topics.iter().map(|topic| topic.partitions.len()).sum());
        *cached = Some((topics.clone(), Instant::now() + life));
        Ok(topics)
    }

    pub(crate) async fn forget_topics(&self) {
        self.slow.forget();
        *self.topics.lock().await = None;
    }

    /// Returns the latest sample, which is empty before the first one and while the cluster is down.
    pub(crate) async fn sample(&self) -> Arc<Sample> {
        let last = self.latest.borrow().clone();
        if last.is_due() {
            let _ = timeout(last.patience(), self.next_sample()).await;
        }
        self.latest.borrow().clone()
    }

    /// Waits for the next sample. The wait is bounded, because a logout ends the sampler.
    pub(crate) async fn next_sample(&self) {
        let mut latest = self.latest.subscribe();
        let pause = latest.borrow().pause();
        self.wanted.notify_one();
        let _ = timeout(2 * pause, latest.changed()).await;
    }

    /// Takes samples until an hour after the last visit. `expires` is the end of the user's token, if there is one.
    async fn keep_sampling(self: Arc<Self>, expires: Option<Instant>) {
        // Only a visit refreshes an expired token, and it then replaces this task. Until then the task keeps the
        // history, leaves the cluster alone, and checks once a minute whether its hour is over.
        while self.visited.lock().elapsed() < HISTORY {
            if expires.is_some_and(|expires| Instant::now() >= expires) {
                sleep(HISTORY / 60).await;
                continue;
            }

            let before = self.latest.borrow().clone();
            let sample = Sample::take(&self, &before).await;
            // The pause grows with the size of the cluster, which after a failure only the previous sample knows.
            let pause = sample.as_ref().unwrap_or(&before).pause();
            match &sample {
                Ok(sample) => self.history.lock().add(sample),
                Err(problem) => {
                    tracing::debug!("the console could not sample the cluster: {}", problem.text)
                }
            }
            // The old sample must not stay in memory during the pause. A failure publishes an empty one.
            drop(before);
            let sample = Arc::new(sample.unwrap_or_default());
            self.latest.send_replace(sample.clone());

            // `past::fill` works out the charts before the first sample from the records' timestamps. Pages wait
            // for the sample, so that is published first.
            if sample.exists() {
                past::fill(&self, &sample).await;
            }

            // One pause always passes. The further ones end as soon as a page wants a sample.
            sleep(pause).await;
            let _ = timeout(pause * (UNWATCHED_PAUSE_FACTOR - 1), self.wanted.notified()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn sampling_ends_after_the_last_visit_and_with_the_user() {
        let client = ClientConfig {
            bootstrap_servers: Vec::new(),
            ..ClientConfig::default()
        };
        let user = User::new(None, client, None);
        let view = Arc::downgrade(&user.view());
        sleep(HISTORY / 2).await;
        assert_eq!(view.strong_count(), 1);
        sleep(HISTORY).await;
        assert_eq!(view.strong_count(), 0);

        let view = Arc::downgrade(&user.view());
        drop(user);
        tokio::task::yield_now().await;
        assert_eq!(view.strong_count(), 0);
    }
}
