//! Whether a range of a real file is in the page cache.
//!
//! A log sends cached bytes without checking them again. A wrong yes therefore lets damage through, while a wrong no
//! only costs a check.

use std::fs::File;
use std::io;

/// The distance between the pages that are probed. The kernel evicts the pages that were unused for longest, and those
/// are usually at the beginning or the end of a range.
const PROBE_BYTES: usize = 512 * 1024;

/// Whether the file has the whole range, and the probed pages were cached before this call.
pub(super) fn has_range(file: &File, position: u64, length: usize) -> bool {
    let Some(last) = length.checked_sub(1) else {
        return true;
    };

    // The probe of a missing page makes the kernel read it. If the device answers before the thread goes on, the probe
    // succeeds. Only the thread's count of blocks then shows where the page came from.
    let blocks_before = blocks_read();
    let mut probed = (0..last).step_by(PROBE_BYTES).chain([last]);
    probed.all(|offset| has_byte(file, position + offset as u64)) && blocks_read() == blocks_before
}

fn has_byte(file: &File, position: u64) -> bool {
    match klamm_system::read_cached(file, &mut [0], position) {
        // A file that was cut short has no such byte. Sending it would close the connection, and name no cause.
        Ok(count) => count > 0,
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => false,
        // The system cannot tell what is cached. Each byte of the file counts as cached then, and its reader waits.
        Err(_) => file.metadata().is_ok_and(|found| position < found.len()),
    }
}

/// Returns how many blocks this thread has asked devices for.
#[cfg(target_os = "linux")]
fn blocks_read() -> std::ffi::c_long {
    use nix::sys::resource::{UsageWho, getrusage};

    getrusage(UsageWho::RUSAGE_THREAD).map_or(0, |usage| usage.block_reads())
}

/// Other systems have no probe that reads from the device.
#[cfg(not(target_os = "linux"))]
fn blocks_read() -> std::ffi::c_long {
    0
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    const LENGTH: usize = 9000;

    fn synced_file() -> File {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&[7; LENGTH], 0).unwrap();
        file.sync_data().unwrap();
        file
    }

    #[test]
    fn bytes_behind_the_end_are_not_cached() {
        let file = synced_file();
        file.set_len(LENGTH as u64 - 1).unwrap();
        assert!(!has_range(&file, 0, LENGTH));
    }

    #[test]
    fn a_page_that_the_probe_has_loaded_was_not_cached() {
        let file = synced_file();

        // The device wins the race only in some rounds. The first ones may also load pages of this program.
        for round in 0..500 {
            file.read_exact_at(&mut [0; LENGTH], 0).unwrap();
            klamm_system::forget_cached(&file);

            let blocks_before = blocks_read();
            let is_cached = has_range(&file, 0, LENGTH);
            let has_loaded = blocks_read() > blocks_before;
            assert!(round < 2 || !(is_cached && has_loaded), "round {round}");
        }
    }
}
