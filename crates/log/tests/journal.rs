//! The journal: records that were flushed together survive a power loss, and removed ones never return.

use std::path::Path;
use std::sync::Arc;

use klamm_layout::names::TopicPartition;
use klamm_log::disk::simulated::{Crash, Fault, Operation, SimulatedDisk};
use klamm_log::disk::{Access, Disk};
use klamm_log::{LeaderAppend, Loading, Log, LogConfig, LogDirs, StorageError, flush_together};
use klamm_protocol::Uuid;
use klamm_random::Random;

use crate::support::dirs::{formatted, metadata, open, partition};
use crate::support::{batch, values};

const PARTITIONS: i32 = 4;
const JOURNAL_FILES: [&str; 2] = ["/a/.klamm-journal-0", "/a/.klamm-journal-1"];

fn config() -> Arc<LogConfig> {
    Arc::new(LogConfig {
        flush_messages: 1,
        segment_bytes: 6000,
        ..LogConfig::default()
    })
}

fn try_start(disk: &SimulatedDisk) -> Option<LogDirs> {
    let dirs = open(disk, &["/a"]).ok()?;
    let config_of = |_: &TopicPartition| config();
    dirs.load(&Loading {
        config_of: &config_of,
        except: &metadata(),
        threads: 1,
        now_ms: 0,
    })
    .ok()?;
    (!disk.is_down()).then_some(dirs)
}

fn create(dirs: &LogDirs, number: i32, topic_id: u128) -> Option<Arc<Log>> {
    dirs.create(
        &partition(number),
        Some(Uuid::from_u128(topic_id)),
        None,
        config(),
        0,
    )
    .ok()
    .map(|made| made.log)
}

fn append(log: &Log, value: &str) -> bool {
    log.append_as_leader(&[batch(0, &[value])], LeaderAppend::client(0, 0))
        .is_ok()
}

fn texts(log: &Log) -> Vec<String> {
    values(log, 0).into_iter().map(|(_, value)| value).collect()
}

/// Returns logs whose second record is only in the journal.
fn journaled(disk: &SimulatedDisk) -> (LogDirs, Vec<Arc<Log>>) {
    drop(formatted(disk, &["/a"]));
    let dirs = try_start(disk).unwrap();
    let logs = Vec::from_iter((0..PARTITIONS).map(|number| create(&dirs, number, 7).unwrap()));
    for value in ["first", "second"] {
        assert!(logs.iter().all(|log| append(log, value)));
        assert!(flush_together(&logs).iter().all(Result::is_ok));
    }
    (dirs, logs)
}

#[test]
fn logs_share_one_sync_and_a_clean_stop_leaves_no_journal() {
    let disk = SimulatedDisk::seeded(1);
    let (dirs, logs) = journaled(&disk);
    assert!(
        logs.iter()
            .all(|log| append(log, "third") && log.journal_writer().suits_journal())
    );
    disk.take_elapsed_us();
    assert!(flush_together(&logs).iter().all(Result::is_ok));
    assert_eq!(
        disk.take_elapsed_us() / 1000,
        1,
        "a sync counts as 1000 microseconds"
    );
    assert!(
        logs.iter()
            .all(|log| (log.recovery_point(), log.durable_offset()) == (1, 3))
    );

    dirs.close(1, 1).unwrap();
    disk.restart(Crash::Power);
    assert!(
        JOURNAL_FILES
            .iter()
            .all(|file| disk.metadata(Path::new(file)).is_err())
    );
    let dirs = try_start(&disk).unwrap();
    assert_eq!(
        texts(&dirs.get(&partition(0)).unwrap().log),
        ["first", "second", "third"]
    );
}

#[test]
fn the_journal_takes_new_records_without_reading_their_segments() {
    let disk = SimulatedDisk::seeded(1);
    let (_dirs, logs) = journaled(&disk);
    assert!(logs.iter().all(|log| append(log, "third")));
    // A log whose bytes cannot be read is synced by itself, which raises its recovery point.
    disk.inject(Fault::always(
        Operation::Read,
        ".log",
        std::io::ErrorKind::Other,
    ));
    assert!(flush_together(&logs).iter().all(Result::is_ok));
    assert!(
        logs.iter()
            .all(|log| (log.recovery_point(), log.durable_offset()) == (1, 3))
    );
}

#[test]
fn a_log_that_is_written_alone_creates_no_journal() {
    let disk = SimulatedDisk::seeded(1);
    drop(formatted(&disk, &["/a"]));
    let dirs = try_start(&disk).unwrap();
    let log = create(&dirs, 0, 7).unwrap();
    for value in ["first", "second"] {
        assert!(append(&log, value) && flush_together(std::slice::from_ref(&log))[0].is_ok());
    }
    assert_eq!(log.recovery_point(), 2);
    assert!(disk.metadata(Path::new(JOURNAL_FILES[0])).is_err());
}

/// Runs a program that does not know the journal, and that loses its power too.
fn run_without_journal(disk: &SimulatedDisk, work: impl FnOnce(&LogDirs)) {
    let hidden = |file: &str| format!("{file}.hidden");
    disk.restart(Crash::Process);
    JOURNAL_FILES.iter().for_each(|file| {
        disk.rename(Path::new(file), Path::new(&hidden(file)))
            .unwrap()
    });
    work(&try_start(disk).unwrap());
    disk.restart(Crash::Process);
    JOURNAL_FILES.iter().for_each(|file| {
        disk.rename(Path::new(&hidden(file)), Path::new(file))
            .unwrap()
    });
}

#[test]
fn a_replay_leaves_alone_what_another_program_has_written() {
    let disk = SimulatedDisk::seeded(1);
    drop(journaled(&disk));
    run_without_journal(&disk, |dirs| {
        let replaced = dirs.get(&partition(0)).unwrap().log;
        replaced.truncate_to(1, 0).unwrap();
        assert!(append(&replaced, "other"));
        dirs.get(&partition(1))
            .unwrap()
            .log
            .truncate_to(0, 0)
            .unwrap();
        dirs.delete(&partition(2), 0).unwrap();
        assert!(append(&create(dirs, 2, 8).unwrap(), "first"));
    });
    let dirs = open(&disk, &["/a"]).unwrap();
    let config_of = |_: &TopicPartition| config();
    let report = dirs
        .load(&Loading {
            config_of: &config_of,
            except: &metadata(),
            threads: 1,
            now_ms: 0,
        })
        .unwrap();
    let found = Vec::from_iter(
        (0..PARTITIONS).map(|number| texts(&dirs.get(&partition(number)).unwrap().log)),
    );
    assert_eq!(
        found,
        [
            &["first", "other"][..],
            &[],
            &["first"],
            &["first", "second"]
        ]
    );
    let conflicts = report
        .recovered
        .iter()
        .filter(|(_, report)| report.to_string().contains("another program"));
    assert_eq!(
        Vec::from_iter(conflicts.map(|(name, _)| name.partition)),
        [0, 1]
    );
}

#[test]
fn a_replay_leaves_alone_a_segment_that_another_program_has_rewritten_or_ended() {
    let disk = SimulatedDisk::seeded(1);
    drop(journaled(&disk));
    let (longer, large) = ("a record that is longer than the first", "x".repeat(5900));
    run_without_journal(&disk, |dirs| {
        let rewritten = dirs.get(&partition(0)).unwrap().log;
        rewritten.truncate_to(0, 0).unwrap();
        assert!(append(&rewritten, longer) && append(&rewritten, longer));
        let ended = dirs.get(&partition(1)).unwrap().log;
        ended.truncate_to(1, 0).unwrap();
        assert!(append(&ended, &large));
    });
    let dirs = try_start(&disk).unwrap();
    assert_eq!(
        texts(&dirs.get(&partition(0)).unwrap().log),
        [longer, longer]
    );
    assert_eq!(
        texts(&dirs.get(&partition(1)).unwrap().log),
        ["first", &large]
    );
}

/// Returns a disk whose logs have four committed records, of which three are only in the journal.
fn after_power_loss() -> SimulatedDisk {
    let disk = SimulatedDisk::seeded(1);
    let (dirs, logs) = journaled(&disk);
    // The second record's batch is one byte longer than the first.
    let first_bytes = logs[0].size() / 2;
    for value in ["third", "fourth"] {
        assert!(logs.iter().all(|log| append(log, value)));
        assert!(flush_together(&logs).iter().all(Result::is_ok));
    }
    assert!(logs.iter().all(|log| log.set_high_watermark(4) == 4));
    dirs.checkpointer().checkpoint_high_watermarks().unwrap();
    drop((dirs, logs));
    disk.restart(Crash::Process);
    for number in 0..PARTITIONS {
        let segment = format!("/a/{}/00000000000000000000.log", partition(number));
        disk.open(Path::new(&segment), Access::Write)
            .unwrap()
            .set_size(first_bytes)
            .unwrap();
    }
    disk
}

#[test]
fn a_folder_that_has_lost_its_topic_id_gets_its_records_back() {
    let disk = after_power_loss();
    let id_file = |number| format!("/a/{}/partition.metadata", partition(number));
    disk.open(Path::new(&id_file(0)), Access::Write)
        .unwrap()
        .set_size(0)
        .unwrap();
    disk.remove(Path::new(&id_file(1))).unwrap();
    assert!(try_start(&disk).unwrap().losses().is_empty());
}

#[test]
fn a_damaged_journal_is_kept_and_the_logs_that_lack_its_records_are_suspect() {
    assert!(try_start(&after_power_loss()).unwrap().losses().is_empty());

    for is_unreadable in [false, true] {
        let disk = after_power_loss();
        let file = Path::new(JOURNAL_FILES[1]);
        if is_unreadable {
            disk.make_unreadable(file, 30..36);
        } else {
            disk.corrupt(file, 30, b"damage").unwrap();
        }

        let dirs = try_start(&disk).unwrap();
        let losses = dirs.losses();
        let kept = format!("{}.kept", file.display());
        assert!(
            losses[0].starts_with(&format!("{kept} is damaged at byte 0")),
            "{losses:?}"
        );
        assert!(disk.metadata(Path::new(&kept)).unwrap().size > 36);

        assert_eq!(losses.len(), 1 + PARTITIONS as usize);
        assert_eq!(
            losses[1],
            format!("/a/{} lacked the committed offsets 1 to 3", partition(0))
        );
        assert!(dirs.get(&partition(0)).unwrap().log.damage().is_short());
    }
}

#[test]
fn a_journal_is_dropped_after_another_programs_clean_stop() {
    let disk = SimulatedDisk::seeded(1);
    drop(journaled(&disk));
    run_without_journal(&disk, |dirs| {
        dirs.get(&partition(0))
            .unwrap()
            .log
            .truncate_to(1, 0)
            .unwrap();
        dirs.close(1, 1).unwrap();
    });
    assert_eq!(
        texts(&try_start(&disk).unwrap().get(&partition(0)).unwrap().log),
        ["first"]
    );
}

/// After a crash, a partition has the first `promised` records of `written`, and perhaps later ones.
#[derive(Clone, Debug, Default)]
struct Model {
    written: Vec<String>,
    promised: usize,
}

struct Run {
    random: Random,
    models: Vec<Model>,
    written_count: u64,
    retirements: u64,
}

impl Run {
    /// Returns `None` when the machine has gone down.
    fn step(&mut self, dirs: &LogDirs) -> Option<()> {
        let log_of = |number: usize| {
            dirs.get(&partition(number as i32))
                .map(|replica| replica.log)
        };
        let number = self.random.next_u64() as usize % self.models.len();
        let (log, model) = (log_of(number)?, &mut self.models[number]);
        match self.random.next_u64() % 100 {
            0..60 => {
                self.written_count += 1;
                let width = self.random.next_u64() as usize % 300;
                model.written.push(format!("{:width$}", self.written_count));
                append(&log, model.written.last()?).then_some(())?;
            }
            60..88 => {
                let logs = Vec::from_iter((number..self.models.len()).filter_map(log_of));
                for (outcome, model) in flush_together(&logs)
                    .into_iter()
                    .zip(&mut self.models[number..])
                {
                    outcome.ok()?;
                    model.promised = model.written.len();
                }
            }
            88..92 => {
                let offset = model
                    .written
                    .len()
                    .saturating_sub(self.random.next_u64() as usize % 5);
                model.promised = model.promised.min(offset);
                log.truncate_to(offset as i64, 0)
                    .and_then(|_| dirs.checkpointer().checkpoint_cut(&log))
                    .ok()?;
                model.written.truncate(offset);
            }
            92..94 => dirs.checkpointer().checkpoint_offsets().ok()?,
            94 => {
                // A replica that is taken away and given back has the same topic id.
                model.promised = 0;
                dirs.delete(&partition(number as i32), 0).ok()?;
                create(dirs, number as i32, 7)?;
                dirs.disk().sync_dir(Path::new("/a")).ok()?;
                model.written.clear();
            }
            _ => self.retire(&log).ok()?,
        }
        Some(())
    }

    fn retire(&mut self, log: &Log) -> Result<(), StorageError> {
        let Some(retirement) = log.journal().unwrap().take_retirement() else {
            return Ok(());
        };
        self.retirements += 1;
        retirement.run()
    }

    fn check(&mut self, dirs: &LogDirs, seed: u64) {
        for (number, model) in (0..).zip(&mut self.models) {
            let log = dirs
                .get(&partition(number))
                .map(|replica| replica.log)
                .or_else(|| create(dirs, number, 7));
            let log = log.unwrap();
            for loss in log.repair().give_up_offsets(0..i64::MAX, 0).unwrap() {
                assert!(
                    loss.offsets.start >= model.promised as i64,
                    "seed {seed}: {loss}"
                );
            }
            let found = texts(&log);
            assert!(
                found.len() >= model.promised,
                "seed {seed}: partition {number} has lost records"
            );
            // Only a flush promises that a record is there, so a segment may have lost its end before the next.
            let mut written = model.written.iter();
            assert!(
                found.iter().all(|value| written.any(|own| own == value)),
                "seed {seed}: a record has returned"
            );
            assert_eq!(
                found[..model.promised],
                model.written[..model.promised],
                "seed {seed}"
            );
            log.check_invariants();
            log.truncate_to(model.promised as i64, 0)
                .and_then(|_| dirs.checkpointer().checkpoint_cut(&log))
                .unwrap();
            model.written.truncate(model.promised);
        }
    }
}

#[test]
fn flushed_records_survive_crashes_also_during_a_replay_and_cut_ones_stay_away() {
    crash_and_replay(6);
}

#[test]
#[ignore = "stress: many seeds"]
fn stress_flushed_records_survive_crashes_also_during_a_replay_and_cut_ones_stay_away() {
    crash_and_replay(60);
}

fn crash_and_replay(seed_count: u64) {
    let mut retirements = 0;
    for seed in 0..seed_count {
        let disk = SimulatedDisk::seeded(seed);
        drop(formatted(&disk, &["/a"]));
        let models = vec![Model::default(); PARTITIONS as usize];
        let mut run = Run {
            random: Random::new(seed),
            models,
            written_count: 0,
            retirements: 0,
        };
        for _ in 0..8 {
            disk.crash_after(run.random.next_u64() % 60);
            drop(try_start(&disk));
            disk.restart(Crash::Power);
            disk.crash_after(u64::MAX);
            let dirs = try_start(&disk).unwrap();
            run.check(&dirs, seed);
            disk.crash_after(run.random.next_u64() % 1500);
            while run.step(&dirs).is_some() && !disk.is_down() {}
            drop(dirs);
            disk.restart(if run.random.next_u64().is_multiple_of(4) {
                Crash::Process
            } else {
                Crash::Power
            });
        }
        retirements += run.retirements;
    }
    assert!(
        retirements > seed_count * 5 / 3,
        "the files were used again only {retirements} times"
    );
}
