//! The brokers' reports of their health. They are not in the log: a sick broker repeats its report, so a new
//! controller has it within a moment.

use std::collections::BTreeMap;

use klamm_metadata::cluster::ClusterImage;
use klamm_metadata::partition::Partition;
use klamm_protocol::Uuid;
use klamm_protocol::extensions::ReportHealthRequest;

/// A report that is not repeated within this time is forgotten.
const REPORT_LIFE_MS: i64 = 5000;

/// The health of a broker, of one of its directories, or of a replica. The worst comes last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// Nothing is wrong.
    #[default]
    Well = 0,
    /// It works at full speed, but may not for long, as a disk that is nearly full.
    Weak = 1,
    /// It may be falling sick, or has only just recovered. It neither gives up nor takes a leadership.
    Doubtful = 2,
    /// It takes writes, and serves clients badly.
    Ailing = 3,
    /// It takes no writes.
    Failed = 4,
}

impl Health {
    /// Reads the number of a request. One from a later release counts as a doubt, which moves nothing.
    fn from_code(code: i8) -> Self {
        let all = [
            Self::Well,
            Self::Weak,
            Self::Doubtful,
            Self::Ailing,
            Self::Failed,
        ];
        all.into_iter()
            .find(|health| *health as i8 == code)
            .unwrap_or(Self::Doubtful)
    }
}

/// The latest report of a broker that is not well.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    broker_epoch: i64,
    pub(crate) node: Health,
    /// The broker replays metadata late, so it would hear late that its leaders have moved.
    pub(crate) is_stale: bool,
    directories: Vec<(Uuid, Health)>,
    /// When the broker first reported anything worse than being weak. It means nothing before that.
    pub(crate) first_ms: i64,
    /// Since when its reports have had this worst health.
    pub(crate) since_ms: i64,
    /// Since when its reports have had this health of the node and of each directory.
    pub(crate) unchanged_since_ms: i64,
    pub(crate) heard_ms: i64,
    /// Whether leaders or replicas were taken from the broker since it was last well.
    pub(crate) has_stepped_down: bool,
}

impl Report {
    fn of(request: &ReportHealthRequest, now_ms: i64) -> Self {
        let directories = request.directories.iter();
        Self {
            broker_epoch: request.broker_epoch,
            node: Health::from_code(request.health),
            is_stale: request.is_stale,
            directories: directories
                .map(|entry| (entry.id, Health::from_code(entry.health)))
                .collect(),
            first_ms: now_ms,
            since_ms: now_ms,
            unchanged_since_ms: now_ms,
            heard_ms: now_ms,
            has_stepped_down: false,
        }
    }

    pub(crate) fn worst(&self) -> Health {
        self.directories
            .iter()
            .map(|(_, health)| *health)
            .fold(self.node, Health::max)
    }
}

/// The one broker that is kept out of ISRs for its health.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Absence {
    pub(crate) broker_id: i32,
    /// The offset of the last record that took it out.
    pub(crate) offset: i64,
}

/// The reports of all brokers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reports {
    /// A broker without an entry counts as well.
    pub(crate) by_broker: BTreeMap<i32, Report>,
    /// Its broker has an entry in `by_broker`.
    pub(crate) absence: Option<Absence>,
    /// By broker: its epoch, and the highest sequence number that it has sent in that epoch.
    sequences: BTreeMap<i32, (i64, i64)>,
}

impl Reports {
    pub(crate) fn is_absent(&self, broker_id: i32) -> bool {
        self.absence
            .is_some_and(|absence| absence.broker_id == broker_id)
    }

    /// Keeps a report, and returns it as it is kept. Returns `None` if the broker is well, or if a later report has
    /// overtaken this one: the broker may have ended its preparation for a hand-over since.
    pub(crate) fn keep(&mut self, request: &ReportHealthRequest, now_ms: i64) -> Option<Report> {
        let broker_id = request.broker_id;
        let sequence = (request.broker_epoch, request.sequence);
        if self
            .sequences
            .get(&broker_id)
            .is_some_and(|latest| *latest >= sequence)
        {
            return None;
        }
        self.sequences.insert(broker_id, sequence);

        let mut report = Report::of(request, now_ms);
        if let Some(earlier) = self.by_broker.get(&broker_id) {
            // Disks can be nearly full for days, and then fill up together. That is a new fault.
            if earlier.worst() > Health::Weak {
                report.first_ms = earlier.first_ms;
            }
            report.has_stepped_down = earlier.has_stepped_down;
            if earlier.worst() == report.worst() {
                report.since_ms = earlier.since_ms;
            }
            if (earlier.node, &earlier.directories) == (report.node, &report.directories) {
                report.unchanged_since_ms = earlier.unchanged_since_ms;
            }
        }

        self.by_broker.insert(broker_id, report);
        self.retain(|_, report| report.worst() > Health::Well);
        self.by_broker.get(&broker_id).cloned()
    }

    /// Forgets the reports that were not repeated, and those of earlier incarnations.
    pub(crate) fn forget_old(&mut self, cluster: &ClusterImage, now_ms: i64) {
        let is_current = |id, epoch| {
            cluster
                .broker(id)
                .is_some_and(|broker| broker.epoch == epoch)
        };
        self.sequences
            .retain(|id, (epoch, _)| is_current(*id, *epoch));
        self.retain(|id, report| {
            is_current(id, report.broker_epoch) && now_ms - report.heard_ms <= REPORT_LIFE_MS
        });
    }

    /// Returns the health of a broker's replica: that of the broker or of the replica's disk, whichever is worse.
    pub(crate) fn replica_health(
        &self,
        cluster: &ClusterImage,
        partition: &Partition,
        broker_id: i32,
    ) -> Health {
        let Some(report) = self.by_broker.get(&broker_id) else {
            return Health::Well;
        };

        // The metadata need not name the replica's directory: not at an old metadata.version, and not before the
        // broker has chosen one. Any of the disks may be the replica's then.
        let registered = cluster
            .broker(broker_id)
            .map_or(&[][..], |broker| &broker.directories[..]);
        let own = partition
            .directory(broker_id)
            .filter(|own| registered.contains(own));

        let disks = report
            .directories
            .iter()
            .filter(|(id, _)| own.is_none_or(|own| own == *id));
        disks
            .map(|(_, health)| *health)
            .fold(report.node, Health::max)
    }

    fn retain(&mut self, mut is_valid: impl FnMut(i32, &Report) -> bool) {
        self.by_broker.retain(|id, report| is_valid(*id, report));
        self.absence
            .take_if(|absence| !self.by_broker.contains_key(&absence.broker_id));
    }
}
