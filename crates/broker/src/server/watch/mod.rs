//! The watch: a node notices that it is sick, and reports it to the controller.
//!
//! It runs on a thread of its own that never touches a disk, takes no lock of a partition or a coordinator,
//! and logs only through other threads. So it goes on when every other thread hangs in a write.
//!
//! Its clock advances only while it runs. A process that was paused, or starved of processor time, therefore
//! does not blame its disks or its peers afterwards.

mod contact;
mod disks;
mod doubts;
mod hangs;
mod login_checks;
mod memory_limit;
mod names;
mod pulse;
mod reports;
mod rescue;
mod resignation;
mod suspension;

use std::sync::Arc;
use std::time::Duration;

use klamm_log::LogDirectory;

use self::contact::Contact;
use self::disks::Disks;
use self::hangs::HangDetector;
use self::pulse::Pulse;
use self::suspension::Suspension;
use crate::broker::Broker;
use crate::condition::{self, DiskState, Verdicts};
use crate::environment::TaskThread;
use crate::events::{Event, EventKind};
use crate::limits::{STALL_MS, WATCH_ALONE_MS, WATCH_MS};

/// Starts the watch of a node that has joined its cluster.
pub(super) fn start(broker: &Arc<Broker>, metadata_dir: Arc<LogDirectory>) {
    let [watching, reporting, resigning, doubting, naming, logging_in] =
        [(); 6].map(|()| broker.clone());
    broker
        .environment()
        .spawn(TaskThread::Watch, move || run(watching, metadata_dir));
    broker
        .environment()
        .spawn(TaskThread::Watch, move || reports::run(reporting));
    broker
        .environment()
        .spawn(TaskThread::Watch, move || resignation::run(resigning));
    broker.environment().spawn(TaskThread::Watch, move || {
        doubts::follow_controller(doubting)
    });
    broker
        .environment()
        .spawn(TaskThread::Watch, move || names::run(naming));
    broker
        .environment()
        .spawn(TaskThread::Watch, move || login_checks::run(logging_in));

    if broker.environment().executors.memory_limit().is_some() {
        let limited = broker.clone();
        broker
            .environment()
            .spawn(TaskThread::Watch, move || memory_limit::follow(limited));
    }
}

/// Judges the disks, the threads and the contact with other brokers at each tick, and publishes the verdicts, which
/// other tasks report to the controller.
async fn run(broker: Arc<Broker>, metadata_dir: Arc<LogDirectory>) {
    let mut disks = Disks::new(&broker, metadata_dir);
    let mut contact = Contact::new(&broker);
    // A pulse gives threads an empty task, and measures how long that waits.
    let worker_count = broker.environment().executors.workers();
    let mut workers = Pulse::of((0..worker_count).map(TaskThread::Worker));
    let mut hangs = HangDetector::new(worker_count);
    let mut control = Pulse::of([TaskThread::Control, TaskThread::Quorum]);
    let mut suspension = Suspension::new();
    let mut verdicts = Verdicts::default();
    let mut now_ms = 0;
    let clock = &broker.environment().clock;

    while !broker.is_stopping() {
        let is_alone = is_alone(&broker);
        disks.tick(&broker, now_ms, is_alone);
        let timeout_ms = i64::from(broker.config().klamm_disk_timeout_ms);
        let is_suspect = disks.is_suspect(now_ms, timeout_ms) || contact.is_suspect();
        // Idle threads are woken for a pulse only while something is suspect.
        workers.tick(&broker, now_ms, is_suspect);
        control.tick(&broker, now_ms, is_suspect);
        contact.tick(
            &broker,
            now_ms,
            workers.waited_ms(now_ms).max(control.waited_ms(now_ms)),
        );

        let slowest_disk = disks.worst_speed();
        if !is_alone {
            suspension.tick(&broker, now_ms, slowest_disk);
        }
        let measures_disks = !is_alone && timeout_ms > 0;
        let worker_hang = hangs.tick(&broker, now_ms, measures_disks.then_some(slowest_disk));

        // A node that is well does not go through its partitions at each tick.
        let only_follow = slowest_disk != DiskState::Well && !has_leaders_to_give_up(&broker);
        let next = Verdicts {
            directories: disks.sick(now_ms, timeout_ms),
            metadata_disk: disks.metadata_health(now_ms, timeout_ms),
            is_unreachable: contact.is_unreachable(),
            // While a disk is slow or unresponsive, a late thread counts as stuck much sooner.
            is_worker_stuck: workers.is_stuck(now_ms, timeout_ms, slowest_disk, only_follow)
                || worker_hang.is_some(),
            worker_hang,
            is_control_stuck: control.is_stuck(
                now_ms,
                timeout_ms,
                slowest_disk,
                /* only_follow */ false,
            ),
        };
        tell_changes(
            &broker,
            &std::mem::replace(&mut verdicts, next.clone()),
            &next,
        );
        broker.condition().set_verdicts(next);

        let tick_ms = if is_alone { WATCH_ALONE_MS } else { WATCH_MS };
        let began_ms = clock.monotonic_ms();
        tokio::time::sleep(Duration::from_millis(tick_ms as u64)).await;
        let ended_ms = clock.monotonic_ms();
        // Replication must know of a stall of this node, so that it does not blame the followers for their lag.
        if verdicts.is_stuck() || ended_ms - began_ms >= tick_ms + STALL_MS {
            broker.condition().note_stall(ended_ms);
        }

        // A long sleep counts as two ticks at most, so that a paused process blames no disk or
        // peer.
        now_ms += (ended_ms - began_ms).min(2 * tick_ms);
    }
}

/// Whether the cluster has no other node that could take anything over.
fn is_alone(broker: &Broker) -> bool {
    let cluster = &broker.image().cluster;
    let own_id = broker.node_id();
    cluster.brokers().all(|other| other.id == own_id)
        && cluster
            .controllers()
            .all(|controller| controller.id == own_id)
}

/// It takes no lock, so a worker that hangs cannot stop it.
fn has_leaders_to_give_up(broker: &Broker) -> bool {
    let hosted = broker.replicas().hosted();
    hosted
        .partitions()
        .any(|partition| partition.leadership().has_followers())
}

fn tell_changes(broker: &Broker, before: &Verdicts, after: &Verdicts) {
    match (before.is_stuck(), after.stuck_thread()) {
        (false, Some(text)) => tell(broker, /* is_warning */ true, text),
        (true, None) => tell(
            broker,
            /* is_warning */ false,
            "all threads on this node are running again",
        ),
        _ => {}
    }

    match (before.is_unreachable, after.is_unreachable) {
        (false, true) => {
            let text = format!(
                "{}. Check this broker's firewall and advertised.listeners",
                condition::UNREACHABLE
            );
            tell(broker, /* is_warning */ true, &text);
        }
        (true, false) => tell(
            broker,
            /* is_warning */ false,
            "this broker is no longer considered unreachable",
        ),
        _ => {}
    }
}

/// Keeps an event now, and has a helper thread log it: standard error may be a file on the sick disk.
fn tell(broker: &Broker, is_warning: bool, text: &str) {
    let event = Event::new(EventKind::Condition, broker.node_id(), text).warning_if(is_warning);
    if let Some(skipped) = broker
        .events()
        .keep(broker.environment().clock.now_ms(), event.clone())
    {
        broker
            .environment()
            .executors
            .run_watching(Box::new(move || event.log(skipped)));
    }
}
