//! Bounds the memory of all records that a broker copies into dead letters.
//!
//! The size of compressed records is known only after they are read. So one read runs at a time, and the next one begins
//! when its records fit within the bound. A read that exceeds the bound by itself waits until it is alone.

use std::sync::Arc;

use tokio::sync::{Mutex, MutexGuard, OwnedSemaphorePermit, Semaphore};

use crate::limits::DEAD_LETTER_MEMORY_BYTES;

pub(super) struct CopyMemory {
    /// Has one permit for each free byte.
    free: Mutex<Arc<Semaphore>>,
}

/// The right to read records whose size is not known yet.
pub(super) struct ReadTurn<'a>(MutexGuard<'a, Arc<Semaphore>>);

/// Counts records against the bound until it is dropped.
pub(super) struct Reservation {
    _permit: OwnedSemaphorePermit,
}

impl Default for CopyMemory {
    fn default() -> Self {
        let free = Semaphore::new(DEAD_LETTER_MEMORY_BYTES as usize);
        Self {
            free: Mutex::new(Arc::new(free)),
        }
    }
}

impl CopyMemory {
    /// Waits until the records of all earlier reads are counted.
    pub(super) async fn turn(&self) -> ReadTurn<'_> {
        ReadTurn(self.free.lock().await)
    }
}

impl ReadTurn<'_> {
    /// Waits until the records that were read fit, and ends the turn.
    pub(super) async fn reserve(self, bytes: usize) -> Reservation {
        let count = bytes.min(DEAD_LETTER_MEMORY_BYTES as usize) as u32;
        let permit = Arc::clone(&self.0).acquire_many_owned(count).await;
        Reservation {
            _permit: permit.expect("the semaphore is never closed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn poll<T>(future: Pin<&mut impl Future<Output = T>>) -> Poll<T> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn no_read_begins_while_the_last_one_does_not_fit() {
        let memory = CopyMemory::default();
        let copy = async |bytes| memory.turn().await.reserve(bytes).await;
        let small = [poll(pin!(copy(1000))), poll(pin!(copy(1000)))];
        assert!(small.iter().all(Poll::is_ready));

        let mut huge = pin!(copy(usize::MAX));
        let mut next_turn = pin!(memory.turn());
        assert!(poll(huge.as_mut()).is_pending());
        assert!(poll(next_turn.as_mut()).is_pending());

        drop(small);
        assert!(poll(huge).is_ready());
        assert!(poll(next_turn).is_ready());
    }
}
