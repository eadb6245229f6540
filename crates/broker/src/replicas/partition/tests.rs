//! A partition without a broker around it.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use klamm_config::{BrokerConfig, Layers};
use klamm_log::disk::simulated::SimulatedDisk;
use klamm_log::{LeaderAppend, LogConfig};
use klamm_metadata::mirror_state::{MirrorRole, MirrorState};
use klamm_metadata::partition::Partition as Registration;
use klamm_metadata::{MetadataImage, MetadataRecord, Provenance};
use klamm_net::{BoxFuture, Listener, Network, Stream};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::register_broker_record::RegisterBrokerRecord;
use klamm_records::{AcceptedBatch, BatchBuilder, NewRecord};
use klamm_replica::{FetchParams, FollowerFetch};
use tokio::time::Instant;

use super::mirror::COPY_FLUSH_BYTES;
use super::*;
use crate::environment::{Executors, SystemClock, SystemRandom, TaskMaker, TaskThread};
use crate::limits::RELAY_FLUSH_STEP_BYTES;

/// Nobody is reached, and what is left to other threads is never done.
struct Nowhere;

impl Network for Nowhere {
    fn listen(&self, _: SocketAddr, _: u32) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn resolve<'a>(&'a self, _: &'a str, _: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn dial<'a>(&'a self, _: &'a str, _: u16) -> BoxFuture<'a, io::Result<Stream>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }
}

impl Executors for Nowhere {
    fn workers(&self) -> usize {
        1
    }

    fn spawn(&self, _: TaskThread, _: TaskMaker) {}

    fn run_blocking(&self, _: Box<dyn FnOnce() + Send>) {}
}

/// A world with nothing in it but an empty disk.
pub(crate) fn environment() -> Environment {
    Environment {
        network: Arc::new(Nowhere),
        disk: Arc::new(SimulatedDisk::seeded(1)),
        clock: Arc::new(SystemClock),
        random: Arc::new(SystemRandom),
        executors: Arc::new(Nowhere),
        log_level: Arc::default(),
    }
}

/// The only partition of a topic, which nobody leads.
pub(crate) fn partition(topic: &str) -> Arc<Partition> {
    let environment = environment();
    let dirs = LogDirs::open(environment.disk.clone(), &[PathBuf::from("/data")], 10).unwrap();
    partition_on(&Arc::new(dirs), topic)
}

/// The same, led by this broker. Its writes wait for a follower.
pub(crate) fn led_partition(topic: &str) -> Arc<Partition> {
    let partition = partition(topic);
    partition
        .transitions()
        .apply(1, &led(5), &cluster(&[1, 2]).cluster);
    partition
}

/// A partition that nobody leads, in these directories.
pub(crate) fn partition_on(dirs: &Arc<LogDirs>, topic: &str) -> Arc<Partition> {
    let environment = environment();
    let dirs = dirs.clone();
    let layers = Layers::default();
    let settings = PartitionSettings::new(
        TopicConfig::defaults(&layers),
        &BrokerConfig::new(&layers).unwrap(),
    );
    let log = new_log(&dirs, topic);
    let id = TopicIdPartition {
        topic_id: Uuid::from_u128(1),
        partition: 0,
    };
    let queues = Arc::new(FlushQueues::default());
    Arc::new(Partition::new(
        topic.into(),
        id,
        log,
        Arc::new(settings),
        dirs,
        queues,
        environment,
    ))
}

fn new_log(dirs: &LogDirs, topic: &str) -> Arc<Log> {
    let name = TopicPartition::new(topic, 0);
    dirs.create(&name, None, None, Arc::new(LogConfig::default()), 0)
        .unwrap()
        .log
}

/// Broker 1 leads 1 and 2.
fn led(leader_epoch: i32) -> Registration {
    Registration {
        replicas: [1, 2].as_slice().into(),
        directories: [Uuid::ZERO; 2].as_slice().into(),
        isr: [1, 2].as_slice().into(),
        leader: 1,
        leader_epoch,
        partition_epoch: leader_epoch,
        ..Registration::default()
    }
}

/// A cluster of these brokers.
fn cluster(brokers: &[i32]) -> MetadataImage {
    let registered = brokers.iter().map(|&broker_id| {
        MetadataRecord::RegisterBroker(RegisterBrokerRecord {
            broker_id,
            broker_epoch: 100,
            fenced: false,
            ..RegisterBrokerRecord::default()
        })
    });
    let records: Vec<_> = registered.collect();
    MetadataImage::default()
        .apply(&records, Provenance::default())
        .unwrap()
        .0
}

pub(crate) fn append(log: &Log, values: i64) {
    log.append_as_leader(&[batch(values)], LeaderAppend::client(5, 0))
        .unwrap();
}

pub(super) fn produce(partition: &Arc<Partition>, due_flushes: &mut DueFlushes) -> AppendInfo {
    partition
        .appender()
        .append(
            batch(1),
            Acks::Leader,
            TransactionRules::default(),
            0,
            due_flushes,
        )
        .unwrap()
}

/// Makes this broker a follower, and appends the leader's first batch.
pub(super) fn follow_one_batch(partition: &Arc<Partition>) {
    partition
        .transitions()
        .apply(2, &led(5), &cluster(&[1, 2]).cluster);
    let mut fetched = batch(1);
    fetched.stamp(0, 5);
    let fetched = FetchedRecords {
        records: &fetched.into_bytes(),
        high_watermark: 0,
        log_start_offset: 0,
    };
    let follower = partition.follower();
    follower
        .append(follower.position().unwrap(), fetched)
        .unwrap();
}

fn batch(values: i64) -> AcceptedBatch<'static> {
    let mut builder = BatchBuilder::new(0);
    for timestamp in 0..values {
        builder.append(&NewRecord {
            timestamp,
            key: None,
            value: Some(b"value"),
            headers: &[],
        });
    }
    builder.finish()
}

#[test]
fn the_flushes_of_a_request_start_after_its_last_append() {
    let (partitions, mut due_flushes) = (
        ["a", "b", "unflushed"].map(partition),
        DueFlushes::default(),
    );
    for (partition, flush_messages) in partitions.iter().zip([1, 1, i64::MAX]) {
        partition
            .transitions()
            .apply(1, &led(5), &cluster(&[1, 2]).cluster);
        partition.log().set_config(Arc::new(LogConfig {
            flush_messages,
            ..LogConfig::default()
        }));
        produce(partition, &mut due_flushes);
    }
    let under_way = || {
        partitions
            .each_ref()
            .map(|partition| partition.flush.is_running())
    };
    assert_eq!(under_way(), [false; 3]);
    drop(due_flushes);
    assert_eq!(under_way(), [true, true, false]);
}

#[test]
fn a_leader_whose_isr_shrinks_to_itself_flushes_before_it_commits() {
    let partition = led_partition("t");
    produce(&partition, &mut DueFlushes::default());
    assert!(!partition.flush.is_running());

    let alone = Registration {
        isr: [1].as_slice().into(),
        partition_epoch: 6,
        ..led(5)
    };
    partition
        .transitions()
        .apply(1, &alone, &cluster(&[1, 2]).cluster);
    assert!(partition.flush.is_running());
    assert_eq!(partition.high_watermark(), 0);
    // With `acks=1`, a producer does not wait for that flush.
    assert!(produce(&partition, &mut DueFlushes::default()).is_settled());

    let log = partition.log();
    log.flush(2).unwrap();
    partition.flusher().note_flushed(&log);
    assert_eq!(partition.high_watermark(), 2);
}

/// Nothing of a full segment may be lost that the segments behind it still have.
#[test]
fn a_follower_flushes_the_segments_it_has_filled() {
    let partition = partition("t");
    partition
        .transitions()
        .apply(2, &led(5), &cluster(&[1, 2]).cluster);
    partition.log().set_config(Arc::new(LogConfig {
        segment_bytes: 100,
        ..LogConfig::default()
    }));
    let is_flushing = [0, 1].map(|base_offset| {
        let mut fetched = batch(1);
        fetched.stamp(base_offset, 5);
        let fetched = FetchedRecords {
            records: &fetched.into_bytes(),
            high_watermark: 0,
            log_start_offset: 0,
        };
        partition
            .follower()
            .append(partition.follower().position().unwrap(), fetched)
            .unwrap();
        partition.flush.is_running()
    });
    assert_eq!(
        is_flushing,
        [false, true],
        "the second batch begins a segment"
    );
}

/// A partition of an exact mirror, which is led here.
fn mirrored(role: MirrorRole) -> Arc<Partition> {
    let (partition, layers) = (partition("t"), Layers::default());
    let plain = PartitionSettings::new(
        TopicConfig::defaults(&layers),
        &BrokerConfig::new(&layers).unwrap(),
    );
    let mirror = MirrorState {
        role,
        epoch: 0,
        peer_topic_id: Uuid::from_u128(2),
        peer_cluster_id: "source".into(),
        peer_alias: "source".into(),
    };
    partition
        .configurator()
        .set_settings(Arc::new(PartitionSettings {
            mirror: Some(mirror),
            ..plain
        }));
    partition
        .transitions()
        .apply(1, &led(5), &cluster(&[1, 2]).cluster);
    partition
}

#[test]
fn a_mirror_is_told_that_a_closed_log_was_not_truncated() {
    let [open, closed] = [MirrorRole::Truncating; 2].map(mirrored);
    for partition in [&open, &closed] {
        append(&partition.log(), 1);
        append(&partition.log(), 1);
    }
    closed.log().close(true).unwrap();
    let truncate = |partition: &Arc<Partition>| {
        (
            partition.mirror().truncate_locally(0, 1, 2),
            partition.log().log_end_offset(),
        )
    };
    assert_eq!(truncate(&open), (Ok(5), 1));
    assert_eq!(truncate(&closed), (Err(ErrorCode::KAFKA_STORAGE_ERROR), 2));
}

#[test]
fn a_copy_is_flushed_while_it_is_filled() {
    let partition = mirrored(MirrorRole::Copy);
    let value = vec![0; COPY_FLUSH_BYTES as usize / 2];
    let is_flushing = [0, 1].map(|offset| {
        let mut builder = BatchBuilder::new(offset);
        builder.append(&NewRecord {
            value: Some(&value),
            ..NewRecord::default()
        });
        partition
            .mirror()
            .append(0, offset, &builder.build(), 0)
            .unwrap();
        partition.flush.is_running()
    });
    assert_eq!(is_flushing, [false, true]);
}

/// Records that a power loss removed from the middle are fetched from the leader, with all later ones.
#[test]
fn a_follower_goes_on_where_records_are_missing() {
    let partition = partition("t");
    partition
        .transitions()
        .apply(2, &led(5), &cluster(&[1, 2]).cluster);
    let with_gap = log_with_gap();
    let (gap, end) = (
        with_gap.damage().first_missing_offset().unwrap(),
        with_gap.log_end_offset(),
    );
    partition.configurator().replace_log(Arc::new(with_gap));
    partition.repairs().set_gap_policy(GapPolicy::Wait);
    let position = partition.follower().position().unwrap();
    assert!(partition.repairs().has_gap() && position.fetch_offset == gap && gap < end);
    partition.truncator().truncate_at_gap(position).unwrap();
    assert!(!partition.repairs().has_gap());
    assert_eq!(
        (
            partition.follower().position().unwrap().fetch_offset,
            partition.log().log_end_offset()
        ),
        (gap, gap)
    );
}

/// Recovery takes a flipped bit in the last batch's epoch for the start of a new epoch.
#[test]
fn a_follower_fetches_records_again_whose_epoch_is_above_its_leaders() {
    let partition = partition("t");
    partition
        .transitions()
        .apply(2, &led(5), &cluster(&[1, 2]).cluster);
    let log = partition.log();
    let come_into_range = || {
        partition
            .truncator()
            .come_into_range(partition.follower().position().unwrap(), 0, 10)
    };

    append(&log, 2);
    come_into_range().unwrap();
    assert_eq!(log.log_end_offset(), 2);

    let damaged_epoch = 5 + (1 << 24);
    log.append_as_leader(&[batch(1)], LeaderAppend::client(damaged_epoch, 0))
        .unwrap();
    log.set_high_watermark(3);
    come_into_range().unwrap();

    let position = partition.follower().position().unwrap();
    assert_eq!(position.fetch_offset, 2);
    assert_eq!(position.last_fetched_epoch, 5);
    assert!(log.damage().is_short(), "a committed record is missing");
}

/// The replica may be in the ISR again when the next hole is found.
#[test]
fn a_follower_that_was_repaired_after_its_start_stays_at_its_end_with_the_next_hole() {
    let partition = partition("t");
    partition
        .transitions()
        .apply(2, &led(5), &cluster(&[1, 2]).cluster);
    partition
        .configurator()
        .replace_log(Arc::new(log_with_gap()));
    partition.repairs().set_gap_policy(GapPolicy::Wait);
    partition.repairs().note_repair();
    assert!(
        partition.repairs().has_gap(),
        "the first hole is still open"
    );

    partition
        .log()
        .repair()
        .give_up_offsets(0..i64::MAX, 0)
        .unwrap();
    partition.repairs().note_repair();
    partition
        .configurator()
        .replace_log(Arc::new(log_with_gap()));

    let end = partition.log().log_end_offset();
    assert_eq!(partition.follower().position().unwrap().fetch_offset, end);
}

#[test]
fn metadata_that_leaves_a_follower_as_it_is_does_not_wait_for_its_truncation() {
    let partition = partition("t");
    let image = cluster(&[1, 2]);
    partition.transitions().apply(2, &led(5), &image.cluster);

    let _truncating = partition.role.lock();
    let replaying = partition.clone();
    let (done, replayed) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        replaying.leader().brokers_changed(&led(5), &image.cluster);
        assert!(replaying.leader().check_lag(|| 0).is_none());
        done.send(replaying.transitions().apply(2, &led(5), &image.cluster))
            .unwrap();
    });
    let followed = replayed.recv_timeout(Duration::from_secs(60)).unwrap();
    assert!(!followed.is_new_epoch);
}

/// A former leader with a gap may be in sync, and the records that it has acknowledged since lie behind the gap.
#[test]
fn what_has_led_is_not_cut_at_its_gap() {
    let partition = partition("t");
    partition
        .configurator()
        .replace_log(Arc::new(log_with_gap()));
    partition.repairs().set_gap_policy(GapPolicy::Wait);
    let end = partition.log().log_end_offset();
    partition
        .transitions()
        .apply(1, &led(5), &cluster(&[1, 2]).cluster);
    partition
        .transitions()
        .apply(2, &led(6), &cluster(&[1, 2]).cluster);
    assert!(
        partition.log().damage().first_missing_offset().is_some() && !partition.repairs().has_gap()
    );
    assert_eq!(partition.follower().position().unwrap().fetch_offset, end);
}

#[test]
fn a_tiered_follower_whose_disk_cannot_store_its_log_start_truncates_later() {
    let disk = SimulatedDisk::seeded(1);
    let dirs =
        Arc::new(LogDirs::open(Arc::new(disk.clone()), &[PathBuf::from("/data")], 10).unwrap());
    let partition = partition_on(&dirs, "t");
    partition
        .transitions()
        .apply(2, &led(5), &cluster(&[1, 2]).cluster);
    let log = partition.log();
    log.set_config(Arc::new(LogConfig {
        is_tiered: true,
        ..LogConfig::default()
    }));
    (0..3).for_each(|_| append(&log, 1));
    let truncate = || {
        partition
            .truncator()
            .come_into_range(partition.follower().position().unwrap(), 0, 2)
    };

    disk.set_capacity(disk.used_bytes());
    assert!(
        truncate()
            .unwrap_err()
            .storage()
            .is_some_and(klamm_log::StorageError::is_full)
    );
    assert!(dirs.directories()[0].is_online() && !log.is_failed());
    assert_eq!(log.log_end_offset(), 3);

    disk.set_capacity(u64::MAX);
    truncate().unwrap();
    assert_eq!(log.log_end_offset(), 2);
}

#[test]
fn a_log_is_flushed_once_it_has_grown_by_a_step() {
    let partition = partition("t");
    let value = vec![0; RELAY_FLUSH_STEP_BYTES as usize / 2];
    let is_flushing = [(); 2].map(|()| {
        let mut builder = BatchBuilder::new(0);
        builder.append(&NewRecord {
            value: Some(&value),
            ..NewRecord::default()
        });
        partition
            .log()
            .append_as_leader(&[builder.finish()], LeaderAppend::client(5, 0))
            .unwrap();
        partition.flusher().flush_if_grown();
        partition.flush.is_running()
    });
    assert_eq!(is_flushing, [false, true]);
}

/// Three segments of a batch each; the second is lost.
pub(crate) fn log_with_gap() -> Log {
    let disk: Arc<dyn klamm_log::disk::Disk> = Arc::new(SimulatedDisk::seeded(1));
    let dir = std::path::Path::new("/t-0");
    disk.create_dir(dir).unwrap();
    let opening = |was_clean| klamm_log::LogOpening {
        dir: dir.to_owned(),
        config: Arc::new(LogConfig {
            segment_bytes: 100,
            ..LogConfig::default()
        }),
        log_start_offset: 0,
        recovery_point: 0,
        high_watermark: 0,
        compacted_to: 0,
        last_writer: klamm_log::LastWriter::ThisRelease,
        was_clean,
        is_contiguous: false,
        now_ms: 0,
    };
    let open = |was_clean| {
        Log::open(
            disk.clone(),
            klamm_log::OpenFiles::new(10),
            opening(was_clean),
        )
        .unwrap()
        .0
    };
    let log = open(true);
    (0..3).for_each(|_| append(&log, 1));
    drop(log);
    disk.remove(&dir.join("00000000000000000001.log")).unwrap();
    open(false)
}

/// Followers ask about the leader's epoch, which may have no records yet.
#[test]
fn a_log_that_moved_knows_the_leaders_epoch() {
    let partition = partition("t");
    partition
        .transitions()
        .apply(1, &led(5), &cluster(&[1, 2]).cluster);
    let moved = new_log(&partition.log_dirs, "moved");
    partition.configurator().replace_log(moved.clone());
    assert_eq!(moved.latest_epoch(), Some(5));
    partition
        .transitions()
        .apply(2, &led(6), &cluster(&[1, 2]).cluster);
    let moved = new_log(&partition.log_dirs, "moved-again");
    partition.configurator().replace_log(moved.clone());
    assert_eq!(
        moved.latest_epoch(),
        None,
        "a follower learns of epochs with the records"
    );
}

/// Between the copying of the offsets and the swap the old log is still what clients and followers see.
#[test]
fn a_log_that_moved_takes_over_what_is_committed_and_deleted() {
    let partition = partition("t");
    partition
        .transitions()
        .apply(1, &led(5), &cluster(&[1, 2]).cluster);
    append(&partition.log(), 3);
    let moved = new_log(&partition.log_dirs, "moved");
    append(&moved, 3);
    let fetch = FollowerFetch {
        replica_id: 2,
        broker_epoch: 100,
        fetch_offset: 3,
        log_start_offset: 0,
        offered_end_offset: None,
        sent_end_offset: None,
    };
    partition.leader().follower_fetched(5, fetch).unwrap();
    assert_eq!(
        (
            partition.high_watermark(),
            partition.leader().delete_records(2)
        ),
        (3, Ok(2))
    );
    partition.configurator().replace_log(moved);
    assert_eq!(
        (partition.high_watermark(), partition.log_start_offset()),
        (3, 2)
    );
    assert_eq!(
        partition.leader().delete_records(4),
        Err(ErrorCode::OFFSET_OUT_OF_RANGE)
    );
    assert_eq!(partition.leader().delete_records(-1), Ok(3));
}

#[test]
fn a_deletion_of_records_does_not_wait_for_who_is_fenced_meanwhile() {
    type News<'n> = &'n dyn Fn(&Arc<Partition>);
    let all = cluster(&[1, 2]);
    let gone = cluster(&[1]);
    let news: [News<'_>; 2] = [
        &|partition| partition.leader().brokers_changed(&led(5), &gone.cluster),
        &|partition| {
            let shrunk = Registration {
                partition_epoch: 6,
                isr: [1].as_slice().into(),
                ..led(5)
            };
            partition.transitions().apply(1, &shrunk, &gone.cluster);
        },
    ];
    for tell in news {
        let partition = partition("t");
        partition.transitions().apply(1, &led(5), &all.cluster);
        append(&partition.log(), 3);
        let fetch = FollowerFetch {
            replica_id: 2,
            broker_epoch: 100,
            fetch_offset: 3,
            log_start_offset: 0,
            offered_end_offset: None,
            sent_end_offset: None,
        };
        partition.leader().follower_fetched(5, fetch).unwrap();
        partition.log().retention().advance_log_start(2);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap();
        let done = runtime.block_on(async {
            let deadline = Instant::now() + Duration::from_secs(10);
            let told = async { tell(&partition) };
            tokio::join!(partition.leader().deleted_everywhere(2, deadline), told).0
        });
        assert_eq!(done, Ok(2));
    }
}

/// Returns a batch of one record.
pub(crate) fn fetched_at(offset: i64) -> Vec<u8> {
    let mut fetched = batch(1);
    fetched.stamp(offset, 5);
    fetched.into_bytes().to_vec()
}

#[test]
fn a_follower_is_told_where_its_log_will_end_before_a_gap() {
    // With an index entry for each batch, a read that is cut ends at the offset of the next batch.
    let partition = partition("t");
    let log = partition.log();
    log.set_config(Arc::new(LogConfig {
        index_interval_bytes: 1,
        ..LogConfig::default()
    }));
    for offset in [0, 10, 20, 30, 40] {
        log.append_as_follower(&fetched_at(offset), 5, 0).unwrap();
    }
    partition
        .transitions()
        .apply(1, &led(6), &cluster(&[1, 2]).cluster);

    let follower = Reader::Follower {
        replica_id: 2,
        broker_epoch: 100,
    };
    let wanted = FetchParams {
        fetch_offset: 0,
        max_bytes: i32::MAX,
        current_leader_epoch: 6,
        last_fetched_epoch: -1,
        log_start_offset: 0,
        high_watermark: i64::MAX,
    };
    let batch_bytes = fetched_at(0).len();
    for (batches, next_offset) in [(1, 1), (3, 21), (4, 31), (5, 41)] {
        let fetched = partition
            .reader()
            .fetch(&wanted, batches * batch_bytes + 1, true, follower);
        assert_eq!(fetched.record_bytes(), batches * batch_bytes);
        assert_eq!(fetched.next_offset, next_offset);
    }
}

#[test]
fn a_follower_that_compaction_has_overtaken_copies_again_once() {
    let partition = partition("t");
    partition
        .transitions()
        .apply(2, &led(5), &cluster(&[1, 2]).cluster);
    partition.log().set_config(Arc::new(LogConfig {
        compact: true,
        ..LogConfig::default()
    }));
    // Returns whether the batch was taken.
    let fetch = |offset, high_watermark, reported| {
        let fetched = FetchedRecords {
            records: &fetched_at(offset),
            high_watermark,
            log_start_offset: 0,
        };
        partition.tombstones().note_replicated_offset(reported);
        let asked = partition.follower().position().unwrap();
        if partition.tombstones().may_have_missed_any(fetched) {
            partition
                .truncator()
                .copy_again(asked, 0)
                .map(|()| false)
                .unwrap()
        } else {
            partition
                .follower()
                .append(asked, fetched)
                .map(|()| true)
                .unwrap()
        }
    };
    let unreported = tombstones::UNREPORTED;
    assert!(fetch(0, 0, unreported) && fetch(1, 1, unreported));
    assert!(
        fetch(5, 2, unreported),
        "a hole above the high watermark is not the leader's compaction"
    );
    assert!(fetch(8, 20, 6), "this leader has kept the tombstones");
    assert!(!fetch(12, 20, unreported));
    assert_eq!(partition.log().log_end_offset(), 0);
    assert!(
        fetch(12, 20, unreported) && fetch(19, 20, unreported),
        "the new copy has nothing outdated"
    );
    assert!(
        fetch(20, 20, unreported) && !fetch(25, 30, unreported),
        "it is overtaken again after it has caught up"
    );
}

#[test]
fn a_hand_over_names_the_followers_that_lack_acknowledged_records_and_holds_new_ones() {
    let (partition, hand_over) = (
        partition("t"),
        crate::condition::hand_over::HandOver::default(),
    );
    partition
        .transitions()
        .apply(1, &led(5), &cluster(&[1, 2]).cluster);
    let append = || produce(&partition, &mut DueFlushes::default());
    let fetch_at = |fetch_offset| {
        let fetch = FollowerFetch {
            replica_id: 2,
            broker_epoch: 100,
            fetch_offset,
            log_start_offset: 0,
            offered_end_offset: None,
            sent_end_offset: None,
        };
        partition.leader().follower_fetched(5, fetch).unwrap();
    };
    assert!(partition.early_acks().try_grant(&append(), &hand_over));
    let hold = hand_over.hold();
    let held = append();
    assert!(!partition.early_acks().try_grant(&held, &hand_over));
    assert_eq!(partition.early_acks().lagging_followers(), [2]);
    fetch_at(1);
    assert_eq!(
        partition.early_acks().lagging_followers(),
        [0; 0],
        "the held record was not promised"
    );
    let outlast = || {
        futures_util::FutureExt::now_or_never(
            partition.early_acks().outlast_hand_over(&held, &hand_over),
        )
    };
    assert_eq!(outlast(), None);
    drop(hold);
    assert_eq!(
        (outlast(), partition.early_acks().lagging_followers()),
        (Some(Ok(())), vec![2])
    );
    partition.transitions().apply(
        1,
        &Registration {
            leader: 2,
            ..led(6)
        },
        &cluster(&[1, 2]).cluster,
    );
    assert_eq!(outlast(), Some(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)));
}

#[test]
fn a_write_that_is_lost_before_its_commit_is_not_acknowledged() {
    let partition = partition("t");
    partition
        .transitions()
        .apply(1, &led(5), &cluster(&[1, 2]).cluster);
    let writes = [(); 3].map(|()| produce(&partition, &mut DueFlushes::default()));

    partition
        .log()
        .damage_tracker()
        .inherit_loss(1..2, "the disk cannot read it");
    let fetch = FollowerFetch {
        replica_id: 2,
        broker_epoch: 100,
        fetch_offset: 3,
        log_start_offset: 0,
        offered_end_offset: None,
        sent_end_offset: None,
    };
    partition.leader().follower_fetched(5, fetch).unwrap();

    let answer = |write| futures_util::FutureExt::now_or_never(partition.acks().committed(write));
    let refused = Err(ErrorCode::KAFKA_STORAGE_ERROR);
    assert_eq!(
        writes.each_ref().map(answer),
        [Ok(()), refused, Ok(())].map(Some)
    );
}

#[test]
fn a_replica_that_was_given_up_does_not_start_from_the_tier() {
    let partition = partition("t");
    partition
        .transitions()
        .apply(2, &led(5), &cluster(&[1, 2]).cluster);
    let asked = partition.follower().position().unwrap();
    let start = klamm_log::TierStart {
        offset: 20,
        log_start_offset: 0,
        epochs: Vec::new(),
        producers: Vec::new(),
    };

    partition.transitions().retire();
    let started = partition.truncator().start_from_tier(asked, &start);
    assert!(matches!(started, Err(FollowError::Outdated)), "{started:?}");
    assert_eq!(partition.log().log_end_offset(), 0);
}

/// A short replica was elected, and was replaced before it had skipped its lost offsets.
#[test]
fn a_former_leader_stops_reporting_a_loss_whose_records_it_fetches() {
    let partition = partition("t");
    let brokers = cluster(&[1, 2]).cluster;
    let log = partition.log();
    log.damage_tracker().note_short(1, "a power loss").unwrap();
    let elected = partition.transitions().apply(1, &led(5), &brokers);
    assert_eq!(elected.loss.unwrap().offsets, 0..1);

    let succeeded = Registration {
        leader: 2,
        ..led(6)
    };
    partition.transitions().apply(1, &succeeded, &brokers);
    let follower = partition.follower();
    let fetched = FetchedRecords {
        records: &fetched_at(0),
        high_watermark: 1,
        log_start_offset: 0,
    };
    follower
        .append(follower.position().unwrap(), fetched)
        .unwrap();
    assert!(!partition.repairs().has_lost(0..1));
}
