//! Supplies a measured load with memory that was just in use.
//!
//! A virtual machine can return free pages to its host, and using such a page again costs up to ten times as much.
//! Linux returns them two seconds after they were freed. If all pages were freed before a load, only a broker that
//! finishes within that time would get cheap ones. So a reserve stays allocated, and shrinks as the load grows.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{fs, io};

use memmap2::{Advice, MmapMut};

use crate::machine::meminfo_bytes;

/// More than the largest load writes to its three replicas.
const RESERVE_BYTES: u64 = 2_500_000_000;
const CHUNK_BYTES: u64 = 8 << 20;
/// More than a load allocates within a few `POLL_INTERVAL`s.
const LEAD_BYTES: u64 = 128 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A thread that frees the reserve as the machine's other memory use grows. Dropping it frees the rest.
pub(crate) struct PageSupply {
    stop: Sender<()>,
    supplier: JoinHandle<io::Result<()>>,
}

impl PageSupply {
    /// Returns when the load can start. `divisor` divides the size of the reserve.
    pub(crate) fn start(divisor: u32) -> io::Result<Self> {
        let mut chunks = Vec::new();
        for _ in 0..RESERVE_BYTES / u64::from(divisor) / CHUNK_BYTES {
            chunks.push(touched_chunk()?);
        }

        // The reserve is part of the machine's memory use, so a level total means that it shrinks as the load grows.
        let used = used_bytes()?;
        let limit = used.saturating_sub(LEAD_BYTES);
        free_excess(&mut chunks, used, limit);

        let (stop, stopped) = mpsc::channel();
        let supplier = thread::spawn(move || {
            while stopped.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                free_excess(&mut chunks, used_bytes()?, limit);
            }
            Ok(())
        });
        Ok(Self { stop, supplier })
    }

    /// Frees the rest of the reserve, and reports whether the supply failed while the load ran.
    pub(crate) fn finish(self) -> io::Result<()> {
        drop(self.stop);
        self.supplier.join().expect("the supplier does not panic")
    }
}

/// The memory is anonymous, because the kernel may evict clean page cache at any time.
fn touched_chunk() -> io::Result<MmapMut> {
    let mut chunk = MmapMut::map_anon(CHUNK_BYTES as usize)?;
    // Freeing counts against the load, and huge pages take almost no time to free. A kernel without them refuses the
    // advice, which only makes freeing slower.
    let _ = chunk.advise(Advice::HugePage);
    for page in chunk.chunks_mut(rustix::param::page_size()) {
        page[0] = 1;
    }
    Ok(chunk)
}

fn free_excess<Chunk>(chunks: &mut Vec<Chunk>, used: u64, limit: u64) {
    let excess = used.saturating_sub(limit) / CHUNK_BYTES;
    chunks.truncate(chunks.len().saturating_sub(excess as usize));
}

/// Includes the heaps of the clients and brokers, which draw on the same free pages as the page cache.
fn used_bytes() -> io::Result<u64> {
    let meminfo = fs::read_to_string("/proc/meminfo")?;
    let bytes = |key| {
        meminfo_bytes(&meminfo, key)
            .ok_or_else(|| io::Error::other(format!("/proc/meminfo has no {key}")))
    };
    Ok(bytes("Cached")? + bytes("AnonPages")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_shrinks_only_as_fast_as_the_load_grows() {
        let limit = 1_000 * CHUNK_BYTES;
        let mut chunks = vec![(); 100];
        let mut chunks_left = |used| {
            free_excess(&mut chunks, used, limit);
            chunks.len()
        };

        assert_eq!(chunks_left(limit), 100, "the load is idle");
        assert_eq!(chunks_left(limit + 3 * CHUNK_BYTES + 1), 97);
        assert_eq!(chunks_left(limit / 2), 97, "files were deleted");
        assert_eq!(chunks_left(2 * limit), 0, "the load outgrows the reserve");
    }
}
