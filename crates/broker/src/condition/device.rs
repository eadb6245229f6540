//! The counters of the block device under a file, which Linux shows in `/sys`. They tell a busy disk from a
//! sick one. Reading them never waits for the disk.

use std::os::fd::BorrowedFd;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use crate::limits::{BUSY_DEVICE_BYTES, BUSY_DEVICE_REQUESTS};

const SECTOR_BYTES: u64 = 512;

/// The reads and writes that a device has completed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Work {
    pub(super) requests: u64,
    bytes: u64,
}

impl Work {
    pub(super) fn is_much_since(self, earlier: Self) -> bool {
        self.requests.saturating_sub(earlier.requests) >= BUSY_DEVICE_REQUESTS
            || self.bytes.saturating_sub(earlier.bytes) >= BUSY_DEVICE_BYTES
    }

    /// Reads the kernel's line: requests, merges, sectors and ticks of reads, then the same of writes.
    fn parse(line: &str) -> Option<Self> {
        let numbers = line
            .split_ascii_whitespace()
            .take(7)
            .map(|number| number.parse::<u64>().ok());
        let [reads, _, read, _, writes, _, written] = numbers.collect::<Option<Vec<_>>>()?[..]
        else {
            return None;
        };
        let bytes = read.saturating_add(written).saturating_mul(SECTOR_BYTES);
        Some(Self {
            requests: reads.saturating_add(writes),
            bytes,
        })
    }
}

/// A block device.
#[derive(Debug)]
pub(crate) struct Device(PathBuf);

impl Device {
    /// Returns the device of a file. `None` where there is none, as on NFS, ZFS or an overlay, or where it
    /// counts nothing.
    pub(crate) fn of(file: BorrowedFd<'_>) -> Option<Self> {
        let number = std::fs::File::from(file.try_clone_to_owned().ok()?)
            .metadata()
            .ok()?
            .dev();

        // This is how Linux packs the major and minor number into `st_dev`.
        let major = number >> 8 & 0xfff;
        let minor = number & 0xff | number >> 12 & 0xf_ff00;
        let device = Self(format!("/sys/dev/block/{major}:{minor}/stat").into());
        device
            .work()
            .is_some_and(|work| work.requests > 0)
            .then_some(device)
    }

    pub(crate) fn work(&self) -> Option<Work> {
        Work::parse(&std::fs::read_to_string(&self.0).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_and_writes_are_summed() {
        let line = "     120       3     2048      77       30       9     1024      55        0     100     132\n";
        assert_eq!(
            Work::parse(line),
            Some(Work {
                requests: 150,
                bytes: 3072 * 512
            })
        );
        assert_eq!(["", "1 2 3 4", "1 2 3 4 5 6 x"].map(Work::parse), [None; 3]);
    }
}
