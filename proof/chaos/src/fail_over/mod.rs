//! `--fail-over`: kills a whole cluster under load, and moves foreign consumers to its mirror.
//!
//! With an exact mirror between two Klamm clusters, one topic changes sides in every cycle, and the killed
//! cluster returns as its copy. Otherwise each cycle has a new topic. `--node-command` runs the source only.

mod check;
mod clients;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use klamm_client::{NewTopic, TopicPartition};
use klamm_harness::process::Server;
use klamm_harness::waiting::Wait;
use klamm_peers::jars;
use tokio::time::sleep;

use self::check::{History, Reading};
use self::clients::{Kind, Offsets, PARTITIONS, Reader, Record, Writer, ends, failure, read_log};
use crate::arguments::Arguments;
use crate::arguments::Mode;
use crate::cluster::Cluster;
use crate::failure::{Failure, Result};
use crate::sync;

const ALIASES: [&str; 2] = ["A", "B"];
const PATIENCE: Duration = Duration::from_secs(240);
const POLL: Duration = Duration::from_millis(200);
/// In every fourth cycle the mirror stands still for so long before the kill, so that records are left behind.
const STALL: Duration = Duration::from_millis(400);
/// MirrorMaker gets this long to write what it had fetched before the kill.
const MIRROR_MAKER_SETTLING: Duration = Duration::from_secs(3);

/// MirrorMaker at its most precise: its shortest intervals, and as many offset syncs as it can write.
const MIRROR_MAKER_SETTINGS: &str = "\
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
sync.group.offsets.enabled=true
sync.group.offsets.interval.seconds=1
emit.checkpoints.interval.seconds=1
refresh.topics.interval.seconds=1
refresh.groups.interval.seconds=1
offset.lag.max=0
emit.heartbeats.enabled=false
sync.topic.acls.enabled=false
";

struct Drill<'a> {
    arguments: &'a Arguments,
    is_exact: bool,
    klamm: PathBuf,
    file: PathBuf,
    clusters: [Cluster; 2],
    /// The number of the cluster that takes writes.
    source: usize,
    topic: String,
    /// The topic's end offsets when the cycle began.
    starts: Offsets,
    readers: Vec<Reader>,
}

/// Returns whether all promises held.
pub(crate) async fn run(
    arguments: &Arguments,
    mode: Mode,
    seed: u64,
    folder: &Path,
) -> Result<bool> {
    let mut drill = Drill::start(arguments, mode, folder).await?;
    let mirror = drill.start_mirror(&folder.join("mirror.txt"))?;
    let (mut writer, mut rows, mut is_fine) = (Writer::default(), Vec::new(), true);
    let twice = drill.kinds().iter().map(|kind| format!("twice: {kind:?}"));
    print_row(
        "cycle",
        ["acknowledged", "promotion ms", "not copied"]
            .map(String::from)
            .into_iter()
            .chain(twice),
    );
    for cycle in 1..=arguments.cycles {
        if cycle == 1 || !drill.reverses() {
            drill.begin_topic(format!("orders-{cycle}")).await?;
        }
        // The kills are spread over the phases of the mirrors' timers.
        let lasts = Duration::from_millis(1000 + seed.wrapping_add(u64::from(cycle) * 617) % 1000);
        let (history, promotion) = drill
            .cycle(&mut writer, lasts, (cycle % 4 == 0).then_some(&mirror))
            .await?;
        let row = [
            vec![history.acknowledged.len(), promotion.as_millis() as usize],
            history.figures(),
        ]
        .concat();
        print_row(&cycle.to_string(), row.iter());
        rows.push(row);
        for fault in history.faults(drill.is_exact) {
            println!("  FAULT: {fault}");
            is_fine = false;
        }
    }
    let mut columns: Vec<Vec<usize>> = (0..rows.first().map_or(0, Vec::len))
        .map(|at| rows.iter().map(|row| row[at]).collect())
        .collect();
    columns.iter_mut().for_each(|column| column.sort_unstable());
    print_row(
        "median",
        columns.iter().map(|column| column[column.len() / 2]),
    );
    print_row(
        "most",
        columns.iter().map(|column| column[column.len() - 1]),
    );
    println!(
        "{}",
        if is_fine {
            "no copied record was lost, and no consumer skipped one"
        } else {
            "promises were broken"
        }
    );
    Ok(is_fine)
}

fn print_row(label: &str, cells: impl Iterator<Item = impl std::fmt::Display>) {
    let cells = cells
        .enumerate()
        .map(|(at, cell)| format!("{cell:>width$}", width = if at < 3 { 13 } else { 23 }));
    println!("{label:<7}{}", cells.collect::<Vec<_>>().join(" "));
}

impl<'a> Drill<'a> {
    async fn start(arguments: &'a Arguments, mode: Mode, folder: &Path) -> Result<Self> {
        let mut own = arguments.clone();
        own.set
            .push("group.initial.rebalance.delay.ms=0".to_owned());
        let source = Cluster::start(&own, &folder.join(ALIASES[0]), false).await?;
        own.base_port = own.base_port.map(|port| port + 100);
        own.node_command = None;
        let target = Cluster::start(&own, &folder.join(ALIASES[1]), false).await?;
        let (is_exact, file) = (mode == Mode::Exact, folder.join("mm2.properties"));
        let (a, b, more) = (
            source.bootstrap(),
            target.bootstrap(),
            if is_exact { "" } else { MIRROR_MAKER_SETTINGS },
        );
        let flow = "A->B.enabled=true\ntopics=orders-[0-9]+\nreplication.factor=3";
        std::fs::write(
            &file,
            format!(
                "clusters=A,B\nA.bootstrap.servers={a}\nB.bootstrap.servers={b}\n{flow}\n{more}"
            ),
        )?;
        let (klamm, clusters) = (arguments.klamm()?, [source, target]);
        let drill = Self {
            arguments,
            is_exact,
            klamm,
            file,
            clusters,
            source: 0,
            topic: String::new(),
            starts: Offsets::default(),
            readers: Vec::new(),
        };
        drill.wait_in_sync().await.map(|()| drill)
    }

    fn reverses(&self) -> bool {
        self.is_exact && self.arguments.node_command.is_none()
    }

    /// MirrorMaker's offsets differ from the source's, so an application cannot bring its own.
    fn kinds(&self) -> &'static [Kind] {
        &[Kind::JavaGroup, Kind::LibrdkafkaGroup, Kind::OwnOffsets]
            [..if self.is_exact { 3 } else { 2 }]
    }

    fn start_mirror(&self, log: &Path) -> Result<Server> {
        let mut command = Command::new(&self.klamm);
        if self.is_exact {
            command.args(["mirror", "--exact", "--config"]);
        } else {
            let jars =
                jars::fetch(&klamm_peers::folder(), &jars::Jars::TOOLS).map_err(Failure::new)?;
            command = jars::jvm(
                &jars,
                &["-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"],
            );
            command.arg("org.apache.kafka.connect.mirror.MirrorMaker");
        }
        command.arg(&self.file).stdin(Stdio::null());
        let mut mirror = Server::new(command, log.to_owned());
        mirror.spawn()?;
        Ok(mirror)
    }

    async fn wait_in_sync(&self) -> Result<()> {
        for cluster in &self.clusters {
            sync::wait(&cluster.addresses(), PATIENCE, || Ok(()))
                .await?
                .map_err(failure)?;
        }
        Ok(())
    }

    async fn begin_topic(&mut self, name: String) -> Result<()> {
        let source = &self.clusters[self.source];
        let topic = NewTopic {
            partitions: Some(PARTITIONS as i32),
            ..NewTopic::new(&name)
        };
        source
            .admin()?
            .create_topics(&[topic], false)
            .await?
            .into_iter()
            .try_for_each(|(_, it)| it.map(drop))
            .map_err(failure)?;
        self.wait_in_sync().await?;
        let readers = self
            .kinds()
            .iter()
            .map(|kind| Reader::start(*kind, &source.bootstrap(), &name, Offsets::default()));
        self.readers = readers.collect::<Result<_>>()?;
        (self.topic, self.starts) = (name, Offsets::default());
        Ok(())
    }

    /// Returns the cycle's history, and how long the promotion took.
    async fn cycle(
        &mut self,
        writer: &mut Writer,
        lasts: Duration,
        stalled: Option<&Server>,
    ) -> Result<(History, Duration)> {
        let (topic, rate, old) = (self.topic.clone(), self.arguments.rate, self.source);
        let (source, target) = (
            self.clusters[old].bootstrap(),
            self.clusters[1 - old].bootstrap(),
        );
        tokio::select! {
            failed = writer.write(&source, &topic, rate, usize::MAX) => failed?,
            killed = self.kill_source_after(lasts, stalled) => killed?,
        }
        let before = self.readers.drain(..).map(Reader::kill).collect();
        let acknowledged = std::mem::take(&mut writer.acknowledged);
        let mut copied = read_log(&target, &topic, self.starts).await?;
        let promotion = self.promote().await?;
        copied.extend(read_log(&target, &topic, ends(&copied, self.starts)).await?);
        writer.write(&target, &topic, rate, 3).await?;
        let (added, log) = (
            std::mem::take(&mut writer.acknowledged),
            read_log(&target, &topic, self.starts).await?,
        );
        let readings = self
            .move_readers(before, ends(&copied, self.starts), ends(&log, self.starts))
            .await?;
        self.clusters[old].start_all()?;
        self.wait_in_sync().await?;
        if self.reverses() {
            (self.source, self.starts) = (1 - old, ends(&log, self.starts));
        }
        Ok((
            History {
                acknowledged,
                copied,
                added,
                log,
                readings,
            },
            promotion,
        ))
    }

    /// Waits until the mirror keeps every group's offsets moving, lets the load go on, and kills all nodes.
    async fn kill_source_after(&mut self, lasts: Duration, stalled: Option<&Server>) -> Result<()> {
        let wait = Wait::new("the mirror to copy the groups' offsets");
        let wait = wait.within(PATIENCE).every(POLL);
        for kind in [Kind::JavaGroup, Kind::LibrdkafkaGroup] {
            let mut last = self.starts;
            for _ in 0..2 {
                let moving = wait.until_async(async || -> Result<_> {
                    let offsets = self.offsets_on_target(kind).await?;
                    let have_moved = offsets.iter().zip(last).all(|(now, last)| *now > last);
                    Ok(have_moved.then_some(offsets))
                });
                last = moving.await?;
            }
        }
        sleep(lasts).await;
        let Some(mirror) = stalled else {
            return self.clusters[self.source].kill_all();
        };
        mirror.pause()?;
        sleep(STALL).await;
        self.clusters[self.source].kill_all()?;
        Ok(mirror.resume()?)
    }

    async fn offsets_on_target(&self, kind: Kind) -> Result<Offsets> {
        let offsets = self.clusters[1 - self.source]
            .admin()?
            .list_group_offsets(&kind.group(&self.topic), None)
            .await?;
        Ok(std::array::from_fn(|at| {
            offsets
                .get(&TopicPartition::new(&self.topic, at as i32))
                .map_or(0, |it| it.offset)
        }))
    }

    async fn promote(&self) -> Result<Duration> {
        if !self.is_exact {
            sleep(MIRROR_MAKER_SETTLING).await;
            return Ok(Duration::ZERO);
        }
        let mut command = Command::new(&self.klamm);
        command
            .args([
                "mirror",
                "promote",
                "--force",
                "--clusters",
                ALIASES[1 - self.source],
                "--config",
            ])
            .arg(&self.file);
        command.args(self.reverses().then_some("--reverse"));
        let began = Instant::now();
        // The proxies between the nodes run on this thread.
        let output = tokio::task::spawn_blocking(move || command.output())
            .await
            .map_err(failure)??;
        output
            .status
            .success()
            .then(|| began.elapsed())
            .ok_or_else(|| failure(String::from_utf8_lossy(&output.stderr)))
    }

    /// Starts the consumers on the target, and waits until they are at its end.
    async fn move_readers(
        &mut self,
        before: Vec<Vec<Record>>,
        copied: Offsets,
        log_ends: Offsets,
    ) -> Result<Vec<Reading>> {
        let target = self.clusters[1 - self.source].bootstrap();
        let mut readings = Vec::new();
        for (&kind, before) in self.kinds().iter().zip(before) {
            let positions = ends(&before, self.starts);
            let resumes_at = match kind {
                Kind::OwnOffsets => std::array::from_fn(|at| positions[at].min(copied[at])),
                _ => self.offsets_on_target(kind).await?,
            };
            self.readers
                .push(Reader::start(kind, &target, &self.topic, resumes_at)?);
            readings.push(Reading {
                kind,
                before,
                resumes_at,
                after: Vec::new(),
            });
        }

        let wait = Wait::new("a consumer to reach the target's end");
        let wait = wait.within(PATIENCE).every(POLL);
        for (reading, reader) in readings.iter_mut().zip(&self.readers) {
            wait.until_async(async || -> Result<bool> {
                reading.after.extend(reader.take());
                Ok(ends(&reading.after, log_ends) == ends(&reading.after, Offsets::default()))
            })
            .await?;
        }
        Ok(readings)
    }
}
