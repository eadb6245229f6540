//! The driver of relay replication. [`klamm_replica::relay`] has the idea and the decisions.
//!
//! A leader's broker makes beats (`sending`) and removes their objects (`cleanup`). A follower's broker has an
//! [`Inbox`] for each leader, from which a fetcher of its own appends.

mod cleanup;
mod inbox;
mod objects;
mod requests;
mod sending;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use klamm_layout::store::RemoteStore;
use klamm_replica::relay::{Beats, News};
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell};
use tokio::time::{Instant, timeout_at};

pub(crate) use cleanup::start_sweeps;
pub(super) use inbox::Inbox;
pub(crate) use requests::StoreRequest;

use self::cleanup::Slots;
use self::requests::Requests;
use crate::environment::TaskThread;
use crate::limits::RELAY_PATIENCE_MS;
use crate::node::Node;
use crate::replicas::Replicas;
use crate::replicas::partition::Partition;
use crate::replicas::replication::key_of;

/// A broker's part in relay replication. Only a broker with a rack and a store has one.
pub(crate) struct Relay {
    node: Arc<Node>,
    /// The tier's client, which is good enough for the clean-up.
    store: Arc<dyn RemoteStore>,
    /// It has threads of its own, so it is opened only when a topic is relayed.
    prompt_store: OnceCell<Arc<dyn RemoteStore>>,
    beats: Mutex<Beats>,
    /// Notified when followers may have news.
    news: Notify,
    /// Whether the task that makes beats runs. It begins with the first request for pointers.
    is_sending: AtomicBool,
    /// Notified by each request for pointers.
    asked: Notify,
    slots: Mutex<Slots>,
    requests: Requests,
}

impl Relay {
    pub(crate) fn new(node: Arc<Node>, store: Arc<dyn RemoteStore>) -> Self {
        Self {
            requests: Requests::new(node.clone()),
            node,
            store,
            prompt_store: OnceCell::new(),
            beats: Mutex::new(Beats::new(RELAY_PATIENCE_MS as i64)),
            news: Notify::new(),
            is_sending: AtomicBool::new(false),
            asked: Notify::new(),
            slots: Mutex::default(),
        }
    }

    pub(crate) fn requests(&self) -> &Requests {
        &self.requests
    }

    /// Waits for a beat after `after`, and returns `None` if there is none by the deadline.
    pub(crate) async fn news_for(
        self: &Arc<Self>,
        replicas: &Arc<Replicas>,
        follower_id: i32,
        after: i64,
        deadline: Instant,
    ) -> Option<News> {
        self.beats.lock().listen(follower_id, self.now_ms());
        self.asked.notify_one();
        if !self.is_sending.swap(true, Relaxed) {
            let relay = self.clone();
            let replicas = replicas.clone();
            let cleaning = self.clone();
            self.node
                .environment()
                .spawn(TaskThread::Control, move || sending::run(relay, replicas));
            self.node.environment().spawn(TaskThread::Control, move || {
                cleanup::remove_old_slots(cleaning)
            });
        }

        loop {
            // It is created before the look, so that it sees a beat in between.
            let woken = self.news.notified();
            if let Some(news) = self.beats.lock().news(follower_id, after) {
                return Some(news);
            }
            timeout_at(deadline, woken).await.ok()?;
        }
    }

    /// Returns the offset from which a follower's Fetch gets no records, because the store brings them.
    pub(crate) fn offered_end(
        &self,
        partition: &Partition,
        follower_id: i32,
        finished_beat: i64,
    ) -> Option<i64> {
        // A hand-over waits for the followers, and one outside the ISR has to reach the log end to join.
        let is_in_sync = partition
            .leader()
            .inspect(|leader| leader.isr().contains(&follower_id))?;
        if !is_in_sync
            || partition
                .early_acks()
                .is_handed_over(self.node.condition().hand_over())
        {
            return None;
        }
        let leader_epoch = partition.leadership().leader_epoch;
        self.beats.lock().offered_end(
            key_of(partition),
            leader_epoch,
            finished_beat,
            self.now_ms(),
        )
    }

    /// Has all followers fetch at once what is on its way through the store.
    pub(crate) fn hurry(&self) {
        self.change_beats(Beats::hurry);
    }

    fn change_beats(&self, change: impl FnOnce(&mut Beats)) {
        change(&mut self.beats.lock());
        self.news.notify_waiters();
    }

    async fn prompt_store(&self) -> Arc<dyn RemoteStore> {
        let open = async || {
            let store = self.store.clone();
            let opened = self
                .node
                .environment()
                .blocking(move || store.prompt())
                .await;
            opened.ok().flatten().unwrap_or_else(|| self.store.clone())
        };
        self.prompt_store.get_or_init(open).await.clone()
    }

    fn now_ms(&self) -> i64 {
        self.node.environment().clock.monotonic_ms()
    }
}
