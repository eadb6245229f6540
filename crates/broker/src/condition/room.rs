//! Judges the room on a disk, and measures how fast it shrinks. All thresholds on free space are here.

use std::collections::VecDeque;

use klamm_log::disk::Space;

use super::DiskState;
use crate::limits::{FULL_DISK_BYTES, GROWTH_SAMPLE_MS, GROWTH_SAMPLES_MAX};

/// The room of one volume over time.
#[derive(Debug, Default)]
pub(crate) struct Room {
    state: DiskState,
    space: Option<Space>,
    limit_bytes: u64,
    /// Times and usable bytes, oldest first.
    samples: VecDeque<(i64, u64)>,
    measured_ms: i64,
}

impl Room {
    /// Takes a measurement. `free_bytes_min` is `klamm.disk.free.bytes.min`.
    pub(crate) fn measured(&mut self, now_ms: i64, space: Space, free_bytes_min: u64) {
        self.limit_bytes = limit_bytes(space.total_bytes, free_bytes_min);
        // The mark for a full disk stays well below the limit.
        let full_bytes = FULL_DISK_BYTES.min(self.limit_bytes / 4);

        // Leaving a state takes more room than entering it, so that catching up does not bring it back at once.
        // States are ordered with the worst last.
        let is_below = |bytes, state| {
            space.usable_bytes
                < if self.state >= state {
                    with_margin(bytes)
                } else {
                    bytes
                }
        };
        self.state = if is_below(full_bytes, DiskState::Full) {
            DiskState::Full
        } else if is_below(self.limit_bytes, DiskState::NearlyFull) {
            DiskState::NearlyFull
        } else {
            DiskState::Well
        };

        self.space = Some(space);
        self.measured_ms = now_ms;
        if self
            .samples
            .back()
            .is_none_or(|(at_ms, _)| now_ms - at_ms >= GROWTH_SAMPLE_MS)
        {
            if self.samples.len() == GROWTH_SAMPLES_MAX {
                self.samples.pop_front();
            }
            self.samples.push_back((now_ms, space.usable_bytes));
        }
    }

    pub(crate) fn state(&self) -> DiskState {
        self.state
    }

    /// Returns the free space below which the disk is nearly full.
    pub(crate) fn limit_bytes(&self) -> u64 {
        self.limit_bytes
    }

    pub(crate) fn space(&self) -> Option<Space> {
        self.space
    }

    /// Returns the room from which a disk that was nearly full is well again.
    pub(crate) fn needed_bytes(&self) -> u64 {
        with_margin(self.limit_bytes)
    }

    /// Returns the room that was lost since the oldest sample, and in how many milliseconds.
    pub(crate) fn growth(&self) -> (i64, i64) {
        let Some((&(at_ms, usable_bytes), space)) = self.samples.front().zip(self.space) else {
            return (0, 0);
        };
        (
            usable_bytes as i64 - space.usable_bytes as i64,
            self.measured_ms - at_ms,
        )
    }
}

/// Returns the free space from which a volume is healthy, even if it was nearly full before.
pub(crate) fn healthy_bytes_min(space: Space, free_bytes_min: u64) -> u64 {
    with_margin(limit_bytes(space.total_bytes, free_bytes_min))
}

/// Returns the free space below which deleted data is removed without delay. It is above the limit, so that such data
/// never makes a disk nearly full.
pub(crate) fn wanted_bytes(total_bytes: u64, free_bytes_min: u64) -> u64 {
    2 * limit_bytes(total_bytes, free_bytes_min)
}

/// The source of records that are to be appended.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Writer {
    /// A producer or a mirror. It is stopped once the disk is nearly full.
    Client,
    /// A follower. It is stopped much later, so that it stays in sync while leaders with equal disks stop their clients.
    Follower,
}

impl Writer {
    /// Returns the free space that a volume must have for an append of `bytes`.
    pub(crate) fn needed_bytes(self, total_bytes: u64, free_bytes_min: u64, bytes: u64) -> u64 {
        let limit = limit_bytes(total_bytes, free_bytes_min);
        match self {
            // Some file systems report no size.
            _ if limit == 0 => 0,
            // On a small volume, one batch can be larger than the limit.
            Self::Client => limit.max(limit / 2 + bytes),
            Self::Follower => limit / 8 + bytes,
        }
    }
}

/// The limit is at most 5 % of the volume, so that a small one is not always nearly full.
fn limit_bytes(total_bytes: u64, free_bytes_min: u64) -> u64 {
    free_bytes_min.min(total_bytes / 20)
}

fn with_margin(bytes: u64) -> u64 {
    bytes + bytes / 2
}

#[cfg(test)]
mod tests {
    use super::DiskState::{Full, NearlyFull, Well};
    use super::*;

    fn states<const N: usize>(
        total_mib: u64,
        limit_mib: u64,
        usable_mib: [u64; N],
    ) -> [DiskState; N] {
        let mut room = Room::default();
        usable_mib.map(|mib| {
            room.measured(
                0,
                Space {
                    total_bytes: total_mib << 20,
                    usable_bytes: mib << 20,
                },
                limit_mib << 20,
            );
            room.state()
        })
    }

    #[test]
    fn a_disk_is_well_again_only_with_a_margin() {
        let expected = [Well, NearlyFull, Full, Full, NearlyFull, NearlyFull, Well];
        assert_eq!(
            states(100_000, 1000, [1000, 999, 3, 5, 6, 1499, 1500]),
            expected
        );
        assert_eq!(
            states(1000, 1000, [50, 49]),
            [Well, NearlyFull],
            "a small volume keeps 5 %"
        );
        assert_eq!(states(1000, 0, [0]), [Well], "the setting turns it off");
    }

    #[test]
    fn producers_need_one_gibibyte_on_a_large_disk_and_a_share_of_a_small_one() {
        const MIB: u64 = 1 << 20;
        let needed_mib = |total_mib: u64, batch_mib: u64| {
            Writer::Client.needed_bytes(total_mib * MIB, 1024 * MIB, batch_mib * MIB) / MIB
        };
        assert_eq!(needed_mib(250_000, 1), 1024);
        assert_eq!(needed_mib(200, 1), 10);
        assert_eq!(needed_mib(200, 20), 25);
        assert_eq!(needed_mib(0, 1), 0);
    }

    #[test]
    fn growth_is_measured_over_a_bounded_time() {
        let mut room = Room::default();
        for minute in 0..1000 {
            let space = Space {
                total_bytes: 1 << 40,
                usable_bytes: 1_000_000 - 10 * minute as u64,
            };
            room.measured(minute * GROWTH_SAMPLE_MS, space, 0);
        }
        let minutes = GROWTH_SAMPLES_MAX as i64 - 1;
        assert_eq!(room.growth(), (10 * minutes, minutes * GROWTH_SAMPLE_MS));
    }
}
