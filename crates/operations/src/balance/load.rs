//! The measures by which a broker or a log directory is loaded, and the band in which each is even.

use std::fmt;
use std::ops::{AddAssign, SubAssign};

use super::bounds::{BYTES_TOLERANCE_MIN, TOLERANCE, TRAFFIC_TOLERANCE_MIN};

/// A kind of load. Evening out one never unbalances those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Measure {
    /// The number of replicas.
    Replicas,
    /// Bytes on disk.
    Bytes,
    /// Bytes per second that are appended to the replicas.
    Traffic,
    /// The number of partitions that are led.
    Leaders,
    /// Bytes per second that are appended to the partitions that are led, and that consumers read from them.
    LeaderTraffic,
}

impl Measure {
    /// All measures, the most important first.
    pub const ALL: [Self; 5] = [
        Self::Replicas,
        Self::Bytes,
        Self::Traffic,
        Self::Leaders,
        Self::LeaderTraffic,
    ];

    pub(super) fn is_count(self) -> bool {
        matches!(self, Self::Replicas | Self::Leaders)
    }
}

impl fmt::Display for Measure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Replicas => "replicas",
            Self::Bytes => "bytes",
            Self::Traffic => "traffic",
            Self::Leaders => "leaders",
            Self::LeaderTraffic => "leader traffic",
        })
    }
}

/// The load of a replica, a log directory or a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Load {
    /// See [`Measure::Replicas`].
    pub replicas: u64,
    /// See [`Measure::Bytes`].
    pub bytes: u64,
    /// See [`Measure::Traffic`].
    pub traffic: u64,
    /// See [`Measure::Leaders`].
    pub leaders: u64,
    /// See [`Measure::LeaderTraffic`].
    pub leader_traffic: u64,
}

impl Load {
    /// Returns the field of a measure.
    pub fn of(&self, measure: Measure) -> u64 {
        match measure {
            Measure::Replicas => self.replicas,
            Measure::Bytes => self.bytes,
            Measure::Traffic => self.traffic,
            Measure::Leaders => self.leaders,
            Measure::LeaderTraffic => self.leader_traffic,
        }
    }
}

impl AddAssign for Load {
    fn add_assign(&mut self, other: Self) {
        self.replicas += other.replicas;
        self.bytes += other.bytes;
        self.traffic += other.traffic;
        self.leaders += other.leaders;
        self.leader_traffic += other.leader_traffic;
    }
}

impl SubAssign for Load {
    fn sub_assign(&mut self, other: Self) {
        self.replicas -= other.replicas;
        self.bytes -= other.bytes;
        self.traffic -= other.traffic;
        self.leaders -= other.leaders;
        self.leader_traffic -= other.leader_traffic;
    }
}

/// The loads that count as even.
#[derive(Clone, Copy, Debug)]
pub(super) struct Band {
    /// The load of a perfect distribution.
    pub(super) even: f64,
    /// The distance from `even` that is tolerated.
    pub(super) width: f64,
}

impl Band {
    pub(super) fn around(even: f64, measure: Measure) -> Self {
        let least = match measure {
            // The two whole numbers beside the mean are even.
            Measure::Replicas | Measure::Leaders => 1.0 - 1e-6,
            Measure::Bytes => BYTES_TOLERANCE_MIN,
            Measure::Traffic | Measure::LeaderTraffic => TRAFFIC_TOLERANCE_MIN,
        };
        Self {
            even,
            width: (even * TOLERANCE).max(least),
        }
    }

    /// Returns how far a load lies outside the band; 0 within it.
    pub(super) fn excess(&self, load: f64) -> f64 {
        ((load - self.even).abs() - self.width).max(0.0)
    }

    /// Whether a load is in the inner half of the band.
    pub(super) fn is_near(&self, load: f64) -> bool {
        (load - self.even).abs() <= self.width / 2.0
    }
}
