//! A plan: the steps that balance a cluster, and its brokers before and after them.
//!
//! The planner changes a model of the picture, which is the cluster's state at one moment. There a host is a broker, a
//! disk is a log directory, and an item is a partition. An item's `seats` are the planned places of its replicas, the
//! preferred leader first, and its `home` has the present ones. A band is the loads that count as even: those within
//! `width` of the mean, which is `even`.

use std::collections::BTreeMap;
use std::fmt;

use klamm_backlog::Operation;
use klamm_client::{Admin, TopicPartition};

use super::bounds::PASSES_MAX;
use super::load::Band;
use super::model::{Item, Model};
use super::picture::Partition;
use super::traffic::Meter;
use super::{Load, Measure, Options, Picture, State, detours, evening, repair};

/// The steps that balance a cluster, and their effect.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Plan {
    /// All brokers, by id.
    pub brokers: Vec<BrokerChange>,
    /// At most one step for each partition, in the order in which they are carried out.
    pub steps: Vec<Step>,
    /// A sentence for each thing that the plan leaves as it is, with the reason.
    pub notes: Vec<String>,
    /// The limit above which a volume is relieved.
    pub disk_percent_max: u64,
}

/// A broker before and after a plan.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct BrokerChange {
    /// Its id.
    pub id: i32,
    /// Its `broker.rack`.
    pub rack: Option<String>,
    /// Only serving brokers are evened out.
    pub state: State,
    /// Its load now.
    pub before: Load,
    /// Its load after all steps.
    pub after: Load,
    /// Its log directories that are online.
    pub directories: Vec<DirectoryChange>,
}

/// A log directory before and after a plan.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DirectoryChange {
    /// Its path on the broker.
    pub path: String,
    /// Its load now.
    pub before: Load,
    /// Its load after all steps.
    pub after: Load,
    /// How full its volume is now, if the broker reports that.
    pub percent_before: Option<u64>,
    /// How full its volume will be.
    pub percent_after: Option<u64>,
}

/// All that changes about one partition. It ends with the election of the preferred leader.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Step {
    /// The partition.
    pub partition: TopicPartition,
    /// Its replicas now.
    pub before: Vec<i32>,
    /// Its planned replicas, the preferred leader first.
    pub after: Vec<i32>,
    /// The log directory of each replica that is copied to one, by broker. A broker with only one is left out.
    pub directories: BTreeMap<i32, String>,
    /// The partition's size.
    pub bytes: u64,
    /// Bytes per second that are appended to it.
    pub traffic: u64,
    /// The most urgent reason for the step.
    pub reason: Reason,
}

/// The reason for a step, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Reason {
    /// A replica is on a broker that has stayed away.
    Rebuild,
    /// A replica is on a disk above the limit.
    FullDisk,
    /// A replica is on a broker that is being decommissioned.
    Drain,
    /// Replicas share a rack without need.
    Racks,
    /// The brokers are unevenly loaded.
    Load,
    /// The log directories of a broker are unevenly loaded.
    Directory,
    /// Only the leader changes.
    Leader,
}

/// The largest distance of a serving broker from the mean, in percent of the mean.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Skew {
    /// Now.
    pub before: f64,
    /// After all steps.
    pub after: f64,
    /// Whether it is beyond the tolerance now. A difference of one replica, or of a few bytes, is not.
    pub is_uneven: bool,
    /// Whether it will still be.
    pub stays_uneven: bool,
}

impl Plan {
    /// Takes a picture of the cluster and plans, with the options and the cluster's own settings.
    #[inline(never)]
    pub fn make<'a>(admin: &'a Admin, options: &'a Options) -> Operation<'a, Self> {
        Box::pin(async move {
            let options = options.clone().with_settings_of(admin).await?;
            let mut picture = Picture::take(admin).await?;
            if !options.traffic_sample.is_zero() {
                let mut meter = Meter::default();
                meter
                    .watch(admin, &mut picture, options.traffic_sample)
                    .await;
                tokio::time::sleep(options.traffic_sample).await;
                picture = Picture::take(admin).await?;
                meter
                    .watch(admin, &mut picture, options.traffic_sample)
                    .await;
            }
            Ok(Self::of(&picture, &options))
        })
    }

    /// Makes the plan. The same picture always gives the same plan.
    pub fn of(picture: &Picture, options: &Options) -> Self {
        let mut model = Model::new(picture, options);
        // Nothing is evened out while a broker is in maintenance, or holds replicas and does not answer. Its load will
        // come back, or go to the others when it is replaced.
        let evens = |model: &Model| {
            !options.repairs_only
                && options.resting_brokers.is_empty()
                && model.missed().next().is_none()
        };

        for _ in 0..PASSES_MAX {
            // Repairs move replicas off lost brokers, full disks and drained brokers. The `|` runs both of its sides.
            let mut has_changed =
                !options.drains_only && repair::rebuild(&mut model) | repair::relieve(&mut model);
            has_changed |= repair::drain(&mut model);
            if evens(&model) {
                has_changed |= repair::spread_over_racks(&mut model);
                has_changed |= evening::brokers(&mut model);
                // Detours are an expensive search for several moves together, so they run only if nothing else helped.
                has_changed = has_changed || detours::take(&mut model);
                // Log directories come last, when it is known which replicas each broker has.
                has_changed = has_changed || evening::directories(&mut model);
            }
            if !has_changed {
                break;
            }
        }

        let pairs = picture.partitions.iter().zip(&model.items);
        let mut steps: Vec<_> = pairs
            .filter_map(|(partition, item)| {
                Some((
                    item.turn,
                    step(picture, &model, partition, item, evens(&model))?,
                ))
            })
            .collect();
        // Repairs go first. The others keep the order in which they were found, since each builds on those
        // before it: a leader that changed ahead of its turn would be changed back if the plan were given up.
        steps.sort_by_key(|(turn, step)| (step.reason.min(Reason::Racks), *turn));
        let steps = steps.into_iter().map(|(_, step)| step).collect();

        let mut notes = notes(picture, &model);
        let resting = options.resting_brokers.iter();
        notes.extend(resting.map(|id| {
            format!(
                "broker {id} is in maintenance; load balancing is paused until the maintenance ends"
            )
        }));
        Self {
            brokers: changes(picture, &model),
            steps,
            notes,
            disk_percent_max: model.disk_percent_max,
        }
    }

    /// Returns the skew of the serving brokers in one measure.
    pub fn skew(&self, measure: Measure) -> Skew {
        let serving = || {
            self.brokers
                .iter()
                .filter(|broker| broker.state == State::Serving)
        };
        let of = |side: fn(&BrokerChange) -> Load| {
            let loads = || serving().map(|broker| side(broker).of(measure) as f64);
            let band = Band::around(
                loads().sum::<f64>() / serving().count().max(1) as f64,
                measure,
            );
            let distance = loads()
                .map(|load| (load - band.even).abs())
                .fold(0.0, f64::max);
            // Without any load the mean is 0, and cannot be divided by.
            let percent = if distance > 0.0 {
                distance * 100.0 / band.even
            } else {
                0.0
            };
            (percent, distance > band.width)
        };

        let (before, is_uneven) = of(|broker| broker.before);
        let (after, stays_uneven) = of(|broker| broker.after);
        Skew {
            before,
            after,
            is_uneven,
            stays_uneven,
        }
    }

    /// Returns the bytes that all steps copy.
    pub fn copied_bytes(&self) -> u64 {
        self.steps.iter().map(Step::copied_bytes).sum()
    }

    /// Returns the plan in a few words, such as `copy 9 replicas (1.5 MB) and change 3 leaders`.
    pub fn summary(&self) -> String {
        let counted =
            |count: usize, noun| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
        let copies = self.steps.iter().map(Step::copies).sum();
        let leaders = self
            .steps
            .iter()
            .filter(|step| step.changes_leader())
            .count();

        let copy = format!(
            "copy {} ({:.1} MB)",
            counted(copies, "replica"),
            self.copied_bytes() as f64 / 1e6
        );
        let lead = format!("change {}", counted(leaders, "leader"));

        match (copies, leaders) {
            (0, 0) => "move nothing".to_owned(),
            (_, 0) => copy,
            (0, _) => lead,
            _ => format!("{copy} and {lead}"),
        }
    }
}

impl Step {
    /// Returns the brokers that get a replica.
    pub fn adding(&self) -> impl Iterator<Item = i32> {
        self.after
            .iter()
            .copied()
            .filter(|id| !self.before.contains(id))
    }

    /// Returns the brokers that copy the partition, from another broker or between their log directories.
    pub(super) fn copiers(&self) -> impl Iterator<Item = i32> {
        self.adding().chain(
            self.directories
                .keys()
                .copied()
                .filter(|id| self.before.contains(id)),
        )
    }

    /// Returns the number of replicas that are copied.
    pub fn copies(&self) -> usize {
        self.copiers().count()
    }

    pub(super) fn copied_bytes(&self) -> u64 {
        self.bytes * self.copies() as u64
    }

    fn changes_leader(&self) -> bool {
        self.reason == Reason::Leader || self.before.first() != self.after.first()
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rebuild => "rebuild",
            Self::FullDisk => "full disk",
            Self::Drain => "drain",
            Self::Racks => "racks",
            Self::Load => "load",
            Self::Directory => "directory",
            Self::Leader => "leader",
        })
    }
}

/// Returns the step that takes a partition to its planned seats; `None` if none is needed or possible. With `elects`, a
/// partition that only lacks its preferred leader gets a step too, unless it is fixed in place.
fn step(
    picture: &Picture,
    model: &Model,
    partition: &Partition,
    item: &Item,
    elects: bool,
) -> Option<Step> {
    let first = item.seats.first()?;
    let is_led = partition.leader == Some(model.hosts[first.host].id);
    let may_elect = elects && !item.is_fixed && first.is_in_sync;
    // Disks are numbered across all hosts, so the same disk also means the same broker.
    let is_home = item
        .seats
        .iter()
        .all(|seat| item.home.iter().any(|home| home.disk == seat.disk));
    let keeps_order = first.host == item.home[0].host;
    if is_home && keeps_order && (is_led || !may_elect) {
        return None;
    }

    let mut directories = BTreeMap::new();
    for seat in item
        .seats
        .iter()
        .filter(|seat| item.home.iter().all(|home| home.disk != seat.disk))
    {
        let host = &model.hosts[seat.host];
        if host.disks.len() > 1 {
            let path = &picture.brokers[&host.id].directories[seat.disk - host.disks.start].path;
            directories.insert(host.id, path.clone());
        }
    }

    // The controller refuses an assignment that names an unregistered broker.
    let after: Vec<_> = item
        .seats
        .iter()
        .map(|seat| model.hosts[seat.host].id)
        .collect();
    if after
        .iter()
        .any(|id| picture.brokers[id].state == State::Unregistered)
    {
        return None;
    }

    Some(Step {
        partition: partition.name.clone(),
        before: partition.brokers(),
        after,
        directories,
        bytes: item.bytes,
        traffic: item.traffic,
        // If later moves have brought all replicas back, only the leader changes, whatever the reason was.
        reason: match item.reason {
            Some(reason) if !is_home => reason,
            _ => Reason::Leader,
        },
    })
}

/// Returns each broker before and after the plan. The model has only the loads afterwards, so those before are summed
/// up here, with the actual leaders in place of the preferred ones.
fn changes(picture: &Picture, model: &Model) -> Vec<BrokerChange> {
    let mut hosts = vec![Load::default(); model.hosts.len()];
    let mut disks = vec![Load::default(); model.disks.len()];
    for (partition, item) in picture.partitions.iter().zip(&model.items) {
        for seat in &item.home {
            let leads = partition.leader == Some(model.hosts[seat.host].id);
            hosts[seat.host] += item.load(leads);
            disks[seat.disk] += item.load(leads);
        }
    }

    let added_bytes = 0;
    let brokers = picture.brokers.values().zip(&model.hosts).zip(hosts);
    let change =
        |((broker, host), before): ((&super::picture::Broker, &super::model::Host), Load)| {
            let directories = broker.directories.iter().zip(host.disks.clone());
            let directories = directories.map(|(directory, disk)| DirectoryChange {
                path: directory.path.clone(),
                before: disks[disk],
                after: model.disks[disk].load,
                percent_before: directory
                    .volume
                    .map(|volume| volume.percent_with(added_bytes)),
                percent_after: model.disks[disk]
                    .volume
                    .map(|volume| volume.percent_with(added_bytes)),
            });
            let rack = broker.rack.clone();
            let directories = directories.collect();
            BrokerChange {
                id: host.id,
                rack,
                state: host.state,
                before,
                after: host.load,
                directories,
            }
        };
    brokers.map(change).collect()
}

/// Returns the sentences of `Plan::notes`. The model is in its state after all steps.
fn notes(picture: &Picture, model: &Model) -> Vec<String> {
    let mut notes = Vec::new();
    let replicas: u64 = model
        .serving()
        .map(|host| model.hosts[host].load.replicas)
        .sum();
    let band = Band::around(
        replicas as f64 / model.serving().count().max(1) as f64,
        Measure::Replicas,
    );

    for (index, (broker, host)) in picture.brokers.values().zip(&model.hosts).enumerate() {
        let id = host.id;
        let state = host.state;
        let held = host.load.replicas;
        notes.extend(match state {
            _ if host.is_leaving => (held > 0).then(|| {
                format!(
                    "{held} replicas cannot be moved off broker {id} now; klamm broker decommission {id} shows why"
                )
            }),
            State::Serving if (held as f64) < band.even - band.width && model.lacks_room(index) => {
                Some(format!("broker {id} does not get its share of replicas: its disks are too full"))
            }
            State::Serving => None,
            State::Excluded => Some(format!("broker {id} is excluded, so it gets no replicas")),
            State::Cordoned => Some(format!("broker {id} is cordoned, so its partitions are not moved")),
            // The remaining brokers are silent, fenced or unregistered. A lost one has been away for too long.
            _ if held == 0 => None,
            _ if host.is_lost => Some(format!(
                "{held} replicas of broker {id} cannot be rebuilt: their partitions are excluded, being reassigned \
                 or offline, or no other broker has enough disk space"
            )),
            _ => Some(format!(
                "broker {id} is {state}; load balancing is paused until it is back or holds no replicas"
            )),
        });

        for (directory, _) in broker
            .directories
            .iter()
            .zip(host.disks.clone())
            .filter(|&(_, disk)| model.is_full(disk))
        {
            notes.push(format!(
                "{} of broker {id} remains more than {} % full: no other disk has space for its replicas",
                directory.path, model.disk_percent_max
            ));
        }
    }

    let moving = picture
        .partitions
        .iter()
        .filter(|partition| partition.is_moving)
        .count();
    let lagging = picture
        .partitions
        .iter()
        .filter(|partition| !partition.is_moving && !partition.is_in_sync())
        .count();
    for (count, what) in [
        (moving, "that are being reassigned"),
        (lagging, "with replicas out of sync"),
    ] {
        if count > 0 {
            notes.push(format!("partitions {what} are not balanced: {count}"));
        }
    }
    notes
}
