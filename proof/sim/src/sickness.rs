//! The ways in which a node is sick. If nothing else fails, it must give way within six seconds, where sessions last nine.
//!
//! A disk operation cannot block here. So a frozen disk stops every task of the node but those of its watch and its
//! spare thread, as it stops every other thread of a real one.

use std::future::poll_fn;
use std::path::Path;
use std::sync::Arc;
use std::task::{Poll, Waker};

use klamm_broker::environment::TaskMaker;
use klamm_log::disk::Space;
use klamm_metadata::MetadataImage;
use parking_lot::Mutex;

use crate::shape::{MIN_ISR, node_id};

/// A disk that nothing is wrong with has this much room.
pub(crate) const CAPACITY_BYTES: u64 = 1 << 30;

/// The time that a sick node has to give way.
pub(crate) const GIVING_WAY_MS: u64 = 6000;

/// Settings under which only giving way moves leaders in time, and the reserve lasts for a run.
pub(crate) const SETTINGS: [&str; 3] = [
    "broker.session.timeout.ms=9000",
    "replica.lag.time.max.ms=30000",
    "klamm.metadata.reserve.bytes=262144",
];

/// The ways to be sick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sickness {
    NearlyFull,
    Full,
    /// It shows free bytes and refuses the writes and the new files of partitions, as when a quota has run out.
    Refusing,
    Slow,
    Frozen,
    CutOff,
    /// It can send, and receives nothing from other nodes.
    Deaf,
    /// Its own connections work, and those of other nodes to it do not.
    OneWay,
}

impl Sickness {
    pub(crate) const ALL: [Self; 8] = [
        Self::NearlyFull,
        Self::Full,
        Self::Refusing,
        Self::Slow,
        Self::Frozen,
        Self::CutOff,
        Self::Deaf,
        Self::OneWay,
    ];

    pub(crate) fn is_of_network(self) -> bool {
        matches!(self, Self::CutOff | Self::Deaf | Self::OneWay)
    }

    /// Whether writes fail.
    pub(crate) fn refuses_writes(self) -> bool {
        matches!(self, Self::Full | Self::Refusing)
    }

    /// Whether the node can neither serve followers nor follow.
    pub(crate) fn is_disabling(self) -> bool {
        matches!(self, Self::Frozen | Self::CutOff | Self::Deaf)
    }
}

/// The sickness of one machine, and the tasks that wait for its end. Clones are the same.
#[derive(Clone, Default)]
pub(crate) struct Health(Arc<Mutex<(Option<Sickness>, Vec<Waker>)>>);

impl Health {
    pub(crate) fn set(&self, sickness: Option<Sickness>) {
        let (_, waiting) = std::mem::replace(&mut *self.0.lock(), (sickness, Vec::new()));
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Returns how much longer each piece of work on the disk takes.
    pub(crate) fn delay_ms(&self) -> u64 {
        if self.0.lock().0 == Some(Sickness::Slow) {
            900
        } else {
            0
        }
    }

    /// Whether the disk refuses a write to this file.
    pub(crate) fn refuses(&self, path: &Path) -> bool {
        let is_growing =
            path.extension().is_some_and(|it| it == "log") || path.ends_with(".klamm-probe-new");
        self.0.lock().0.is_some_and(Sickness::refuses_writes) && is_growing && !is_metadata(path)
    }

    /// Whether the disk refuses to create this file.
    pub(crate) fn refuses_new(&self, path: &Path) -> bool {
        let is_of_partition = path
            .parent()
            .and_then(Path::parent)
            .is_some_and(|above| above != Path::new("/"));
        self.0.lock().0 == Some(Sickness::Refusing) && is_of_partition && !is_metadata(path)
    }

    /// Returns the room that the disk claims to have, as if another program had filled it.
    pub(crate) fn space(&self, real: Space) -> Space {
        match self.0.lock().0 {
            Some(Sickness::NearlyFull) => Space {
                usable_bytes: 10 << 20,
                ..real
            },
            Some(Sickness::Full) => Space {
                total_bytes: CAPACITY_BYTES,
                ..real
            },
            _ => real,
        }
    }

    /// Returns a task that stands still while the disk is frozen.
    pub(crate) fn gate(&self, task: TaskMaker) -> TaskMaker {
        let health = self.clone();
        Box::new(move || {
            let mut task = task();
            Box::pin(poll_fn(move |cx| {
                if let (Some(Sickness::Frozen), waiting) = &mut *health.0.lock() {
                    waiting.push(cx.waker().clone());
                    return Poll::Pending;
                }
                task.as_mut().poll(cx)
            }))
        })
    }
}

fn is_metadata(path: &Path) -> bool {
    path.parent()
        .is_some_and(|folder| folder.ends_with("__cluster_metadata-0"))
}

/// Checks the partitions that existed `before` the sickness, with the metadata of a node that is well. Only a node
/// that cannot follow at all must have left the ISRs: an idle replica on a full disk lacks nothing.
pub(crate) fn check_given_way(
    before: &MetadataImage,
    image: &MetadataImage,
    node: usize,
    sickness: Sickness,
) -> Result<(), String> {
    let id = node_id(node);
    for topic in image.topics.iter() {
        let old = topic.partitions().take(
            before
                .topics
                .by_id(topic.id)
                .map_or(0, |it| it.partition_count()),
        );
        for (index, state) in old.filter(|(_, state)| state.replicas.contains(&id)) {
            let is_kept = state.leader == id || sickness.is_disabling() && state.isr.contains(&id);
            // Nothing shows that a disk refuses writes before one is tried, so only the clients' progress judges that.
            let is_known = sickness != Sickness::Refusing;
            if !state.has_leader() || is_kept && is_known && state.isr.len() > MIN_ISR {
                let (name, leader, isr) = (&topic.name, state.leader, &state.isr);
                return Err(format!(
                    "node {node} is {sickness:?}, and {name}-{index} has leader {leader} and ISR {isr:?}"
                ));
            }
        }
    }
    Ok(())
}
