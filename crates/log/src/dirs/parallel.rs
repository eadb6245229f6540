//! Work on all logs of a node, shared among threads.

use parking_lot::Mutex;

/// Maps `items` on up to `threads` threads and keeps their order. One thread means the caller's.
pub(super) fn in_parallel<T: Sync, R: Send>(
    items: &[T],
    threads: usize,
    map: impl Fn(&T) -> R + Sync,
) -> Vec<R> {
    if threads <= 1 {
        return items.iter().map(map).collect();
    }

    let mut results: Vec<Option<R>> = items.iter().map(|_| None).collect();
    // Small pieces even out logs of different sizes; single items would have threads wait for the queue.
    let pieces_per_thread = 256;
    let piece = items.len() / (threads * pieces_per_thread) + 1;
    let queue = Mutex::new(items.chunks(piece).zip(results.chunks_mut(piece)));
    let next = || {
        queue
            .lock()
            .next()
            .map(|(items, results)| items.iter().zip(results))
    };

    let work = || {
        for (item, result) in std::iter::from_fn(next).flatten() {
            *result = Some(map(item));
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });

    results.into_iter().flatten().collect()
}
