//! Copies the partitions that one broker is asked for, for the length of a slice.
//!
//! Each fetch becomes one object, which is uploaded straight from the received frame while the next is fetched.
//!
//! A slice is the time between two manifests of a round. An object is called a pack, and has an extent for each
//! partition with new batches. A task whose log gets a `problem` is given up for this round.

use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_client::unstable::{
    Fetch, Fetched, FetchedPartition, Replica, ReplicaChoice, nearby_replica,
};
use klamm_client::{Admin, BrokerConnection, ErrorCode};
use klamm_exact::Bandwidth;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::cursor::{Cursor, FetchOutcome, Ids};
use crate::format::{Extent, Pack};
use crate::limits::{
    CATALOG_EXTENTS_MAX, FETCH_BYTES, FETCH_OFFSETS_MAX, FETCH_PARTITIONS_MAX, FETCH_WAIT_MS,
    FETCHES_IN_MEMORY_MAX, FOLLOWER_PATIENCE, LEADER_PATIENCE, RECORDS_PATIENCE, RETRY_PAUSE_MIN,
};
use crate::store::{Store, joined};
use crate::{ClusterError, Error};

/// Room in a frame for the answer's own fields.
const FRAME_HEAD_BYTES: usize = 256 << 10;

/// A partition's cursor, with its failures.
pub(super) struct Task {
    pub(super) cursor: Cursor,
    /// Partitions share objects only within a class, so that long-lived records do not hold others back.
    pub(super) class: usize,
    /// The time since which its fetches have brought nothing.
    stalled_since: Option<Instant>,
    /// Whether it waits for fresh metadata.
    pub(super) has_failed: bool,
    replicas: ReplicaChoice,
}

/// The state that the lanes of a slice share.
pub(super) struct Slice<'a> {
    pub(super) admin: &'a Admin,
    pub(super) store: &'a Store,
    pub(super) ids: &'a Ids,
    pub(super) buffers: &'a Buffers,
    pub(super) bandwidth: &'a Bandwidth,
    pub(super) next_key: &'a dyn Fn(&str) -> String,
    pub(super) ends: Instant,
    /// The number of extents so far. One catalog lists them all, so the slice ends when that is full.
    pub(super) extents: Cell<usize>,
}

/// The memory of fetches. It is reused, because new memory would have to be mapped and zeroed.
pub(super) struct Buffers {
    room: Arc<Semaphore>,
    free: Arc<Mutex<Vec<Vec<u8>>>>,
}

/// A frame that returns to the [`Buffers`] when its last slice is dropped.
struct Lent {
    frame: Vec<u8>,
    free: Arc<Mutex<Vec<Vec<u8>>>>,
    _room: OwnedSemaphorePermit,
}

impl Task {
    pub(super) fn new(cursor: Cursor, class: usize) -> Self {
        Self {
            cursor,
            class,
            stalled_since: None,
            has_failed: false,
            // A task lasts for one round, so the next round tries the nearby replica again.
            replicas: ReplicaChoice::new(Duration::MAX),
        }
    }

    /// Returns the replica in the backup's rack, or else the leader; `None` if there is no leader.
    pub(super) fn source(&mut self, admin: &Admin) -> Option<Replica> {
        let led = &self.cursor.led;
        Some(
            self.replicas
                .choose(led.leader?, nearby_replica(admin, &led.name)),
        )
    }

    /// Notes a failure, and gives up on the partition for this round once it has failed for
    /// [`LEADER_PATIENCE`].
    pub(super) fn fail(&mut self, reason: String) {
        self.has_failed = true;
        self.replicas.failed();
        if self
            .stalled_since
            .get_or_insert_with(Instant::now)
            .elapsed()
            > LEADER_PATIENCE
        {
            self.cursor.log.problem = Some(reason);
        }
    }

    fn is_due(&self) -> bool {
        self.cursor.has_work() && !self.has_failed
    }
}

impl Slice<'_> {
    /// Returns the objects that were written, once all of them are stored. Only the store's failure is an error.
    pub(super) async fn copy(
        &self,
        source: Replica,
        mut tasks: VecDeque<&mut Task>,
    ) -> Result<Vec<Pack>, Error> {
        let mut packs = Vec::new();
        let mut uploads = JoinSet::new();
        let connection = self.admin.dedicated_connection(source.broker_id).await;

        // The first fetch is made in any case, so that every slice makes progress.
        let mut has_time = true;
        while has_time && !tasks.is_empty() {
            let mut listed = list(&mut tasks);
            let fetched = match &connection {
                Ok(connection) => self.fetch(connection, &source, &mut listed).await,
                Err(error) => Err(error.clone().into()),
            };

            match fetched {
                Ok((extents, _)) if extents.is_empty() => {}
                Ok((extents, parts)) => {
                    let store = self.store.clone();
                    let key = (self.next_key)(".batches");
                    self.extents.set(self.extents.get() + extents.len());
                    packs.push(Pack {
                        key: key.clone(),
                        extents,
                        outdated_ms: None,
                    });
                    uploads
                        .spawn(async move { store.put(&key, parts.into_iter().collect()).await });
                }
                Err(error) => {
                    // The whole request has failed, so all partitions of this broker wait for fresh metadata.
                    for task in listed.iter_mut().chain(&mut tasks) {
                        task.fail(error.to_string());
                    }
                    break;
                }
            }

            // Unfinished partitions return to the front, in their order.
            for task in listed.into_iter().rev() {
                if task.is_due() {
                    tasks.push_front(task);
                }
            }

            while let Some(outcome) = uploads.try_join_next() {
                joined(outcome)?;
            }
            has_time = Instant::now() < self.ends && self.extents.get() < CATALOG_EXTENTS_MAX;
        }

        while let Some(outcome) = uploads.join_next().await {
            joined(outcome)?;
        }
        Ok(packs)
    }

    /// Fetches once, and returns the new extents with their bytes.
    async fn fetch(
        &self,
        connection: &BrokerConnection,
        source: &Replica,
        tasks: &mut [&mut Task],
    ) -> Result<(Vec<Extent>, Vec<Bytes>), Error> {
        self.bandwidth.ready().await;
        // The permit limits the fetches in memory. It stays with the frame until that is uploaded.
        let room = self.buffers.room.clone().acquire_owned().await;
        let room = room.map_err(|error| Error::Refused(error.to_string()))?;
        let buffer = self.buffers.free.lock().pop();
        let buffer = buffer.unwrap_or_else(|| Vec::with_capacity(FETCH_BYTES + FRAME_HEAD_BYTES));

        // A throttled fetch takes at most a second's worth, so that it is no burst.
        let bytes_max = self
            .bandwidth
            .bytes_per_second()
            .map_or(FETCH_BYTES, |rate| rate as usize);
        let positions = tasks
            .iter()
            .map(|task| task.cursor.led.fetch_from(task.cursor.fetch_offset()));
        let fetch = Fetch {
            rack: &source.rack,
            ..Fetch::new(
                positions.collect(),
                bytes_max.min(FETCH_BYTES) as i32,
                FETCH_WAIT_MS,
            )
        };
        let fetched = fetch
            .read(connection, buffer)
            .await
            .map_err(ClusterError::from)?;

        self.bandwidth.spend(
            fetched
                .partitions
                .iter()
                .map(|partition| partition.batches.len())
                .sum(),
        );

        let answers = fetched.in_order_of(&fetch);
        let (taken, has_moved) = self.take(&fetched, answers, tasks);
        if !has_moved {
            // A broker fills its answer in the order of the request, so only the first partition is sure to be
            // stalled.
            let first = &mut tasks[0];
            let stalled = first
                .stalled_since
                .get_or_insert_with(Instant::now)
                .elapsed();
            if first.cursor.led.leader != Some(source.broker_id) && stalled > FOLLOWER_PATIENCE {
                first.fail("the replica in this rack returns no records".to_owned());
            } else if stalled > RECORDS_PATIENCE {
                first.cursor.log.problem =
                    Some("the partition's leader returns no records".to_owned());
            }
            sleep(RETRY_PAUSE_MIN).await;
        }

        let frame = Bytes::from_owner(Lent {
            frame: fetched.into_frame(),
            free: self.buffers.free.clone(),
            _room: room,
        });
        Ok(taken
            .into_iter()
            .map(|(extent, at)| (extent, frame.slice(at)))
            .unzip())
    }

    /// Returns the new extents with their positions in the frame, and whether any partition got an
    /// answer.
    fn take(
        &self,
        fetched: &Fetched,
        answers: Vec<Option<&FetchedPartition>>,
        tasks: &mut [&mut Task],
    ) -> (Vec<PlacedExtent>, bool) {
        let mut taken = Vec::new();
        let mut has_moved = false;
        for (task, answer) in tasks.iter_mut().zip(answers) {
            // A partition that the broker has left out stays due for the next fetch.
            let Some(data) = answer else { continue };
            let records = fetched.batches(data);
            // The cursor checks the batches, skips those that the backup has, and advances past the new ones.
            match data
                .error_code
                .check()
                .map(|()| task.cursor.take(records, self.ids))
            {
                Ok(Ok(FetchOutcome::Nothing)) => continue,
                // The cursor has only compared its last batch with the partition's.
                Ok(Ok(FetchOutcome::Moved)) => task.stalled_since = None,
                Ok(Ok(FetchOutcome::Extent(extent, new))) => {
                    let at = data.batches.start;
                    taken.push((extent, at + new.start..at + new.end));
                    task.stalled_since = None;
                }
                Ok(Err(error)) => {
                    task.cursor.log.problem = Some(format!(
                        "the partition's leader returned a damaged batch: {error}"
                    ))
                }
                Err(code @ ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
                    task.cursor.log.problem = Some(ClusterError::of_leader(code).to_string())
                }
                Err(code) => task.fail(ClusterError::of_leader(code).to_string()),
            }
            has_moved = true;
        }
        (taken, has_moved)
    }
}

type PlacedExtent = (Extent, Range<usize>);

/// Takes the partitions of the next fetch from the front. The broker fills its answer in their order.
fn list<'t>(tasks: &mut VecDeque<&'t mut Task>) -> Vec<&'t mut Task> {
    let mut listed: Vec<&mut Task> = Vec::new();
    let mut offsets: i64 = 0;
    while listed.len() < FETCH_PARTITIONS_MAX && offsets < FETCH_OFFSETS_MAX {
        let class = listed.first().map(|first| first.class);
        let Some(task) = tasks.pop_front_if(|task| class.is_none_or(|class| class == task.class))
        else {
            break;
        };
        offsets = offsets.saturating_add(task.cursor.log.target - task.cursor.log.end);
        listed.push(task);
    }
    listed
}

impl Buffers {
    pub(super) fn new() -> Self {
        Self {
            room: Arc::new(Semaphore::new(FETCHES_IN_MEMORY_MAX)),
            free: Arc::default(),
        }
    }
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.frame
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        if (FETCH_BYTES..=2 * FETCH_BYTES).contains(&self.frame.capacity()) {
            self.free.lock().push(std::mem::take(&mut self.frame));
        }
    }
}
