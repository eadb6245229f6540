//! Chooses the next partition: the one whose first record has the smallest timestamp.
//!
//! For equal timestamps the order is that of a binary heap as the JVM has it, so that results are
//! equal to Kafka Streams' there too.

/// Queues that hold records, by the timestamp of their first one.
#[derive(Debug, Default)]
pub(crate) struct Heads(Vec<Head>);

/// An entry of the binary min-heap. Its timestamp is not above those of its children.
#[derive(Clone, Copy, Debug)]
struct Head {
    timestamp: i64,
    queue: usize,
}

impl Heads {
    pub(crate) fn contains(&self, queue: usize) -> bool {
        self.0.iter().any(|head| head.queue == queue)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the queue whose first record is the oldest, and that record's timestamp.
    pub(crate) fn peek(&self) -> Option<(usize, i64)> {
        self.0.first().map(|head| (head.queue, head.timestamp))
    }

    pub(crate) fn push(&mut self, timestamp: i64, queue: usize) {
        let mut position = self.0.len();
        self.0.push(Head { timestamp, queue });
        while position > 0 {
            let parent = (position - 1) / 2;
            if timestamp >= self.0[parent].timestamp {
                break;
            }
            self.0.swap(position, parent);
            position = parent;
        }
    }

    /// Removes and returns the queue whose first record is the oldest.
    pub(crate) fn pop(&mut self) -> Option<usize> {
        let last = self.0.pop()?;
        let Some(first) = self.0.first_mut() else {
            return Some(last.queue);
        };
        let queue = std::mem::replace(first, last).queue;

        let mut position = 0;
        loop {
            let left = 2 * position + 1;
            let right = left + 1;
            let Some(left_head) = self.0.get(left) else {
                break;
            };
            // At equal timestamps the left child wins, as in Java's PriorityQueue.
            let goes_right = self
                .0
                .get(right)
                .is_some_and(|right_head| left_head.timestamp > right_head.timestamp);
            let child = if goes_right { right } else { left };

            if self.0[position].timestamp <= self.0[child].timestamp {
                break;
            }
            self.0.swap(position, child);
            position = child;
        }
        Some(queue)
    }
}
