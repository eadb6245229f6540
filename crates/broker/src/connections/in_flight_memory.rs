//! A connection's share of the memory for requests that wait for their responses, and for unsent responses.
//!
//! Nothing waits for this memory. While it is used up, a connection that holds some begins no further request, as
//! in Kafka. So a connection depends only on its own earlier requests, and one with nothing in flight is always served.

use klamm_protocol::ApiKey;

use crate::memory_budget::{MemoryPool, Reservation};

/// A connection's bytes are rounded down to a multiple of this, so that a few small requests never touch the pool.
const STEP_BYTES: usize = 8 << 10;
/// The memory of any request that waits, apart from what grows with its size.
const WAITING_BYTES_MIN: usize = 1 << 10;
/// A long poll keeps about so many bytes for each byte of its request, most of them for each partition's state.
const FETCH_EXPANSION: usize = 16;

/// Estimates the memory that the request in `frame` holds until it is answered.
pub(super) fn waiting_bytes(frame: &[u8]) -> usize {
    let is_of = |api: ApiKey| frame.starts_with(&api.as_i16().to_be_bytes());
    let is_fetch = is_of(ApiKey::Fetch) || is_of(ApiKey::ShareFetch);
    let expansion = if is_fetch { FETCH_EXPANSION } else { 1 };
    WAITING_BYTES_MIN + frame.len() * expansion
}

pub(super) struct InFlightMemory {
    held: Reservation,
}

impl InFlightMemory {
    pub(super) fn new(pool: &MemoryPool) -> Self {
        Self {
            held: pool.claim(0),
        }
    }

    /// Notes how many bytes the connection holds now.
    pub(super) fn count(&mut self, bytes: usize) {
        self.held.set_bytes(bytes - bytes % STEP_BYTES);
    }

    /// Whether the connection holds memory that is scarce, and so must not begin another request.
    pub(super) fn is_excessive(&self) -> bool {
        self.held.bytes() > 0 && self.is_scarce()
    }

    pub(super) fn is_scarce(&self) -> bool {
        self.held.pool().is_used_up()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_connection_that_holds_scarce_memory_must_stop() {
        let pool = MemoryPool::new(100 << 10);
        let [mut greedy, mut modest] = [(); 2].map(|()| InFlightMemory::new(&pool));
        greedy.count(90 << 10);
        assert!(!greedy.is_excessive());

        greedy.count(120 << 10);
        modest.count(5 * waiting_bytes(&[0; 100]));
        assert!(greedy.is_excessive() && !modest.is_excessive());

        drop(greedy);
        assert!(!modest.is_scarce());
    }
}
