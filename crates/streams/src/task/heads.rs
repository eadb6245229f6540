//! Which partition is next: the one whose first record has the smallest timestamp.
//!
//! For equal timestamps the order is that of a binary heap as the JVM has it, so that results are
//! equal to Kafka Streams' there too.

/// Queues that hold records, by the timestamp of their first one.
#[derive(Debug, Default)]
pub(crate) struct Heads(Vec<(i64, usize)>);

impl Heads {
    pub(crate) fn contains(&self, queue: usize) -> bool {
        self.0.iter().any(|(_, known)| *known == queue)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn push(&mut self, timestamp: i64, queue: usize) {
        let mut position = self.0.len();
        self.0.push((timestamp, queue));
        while position > 0 {
            let parent = (position - 1) / 2;
            if timestamp >= self.0[parent].0 {
                break;
            }
            self.0.swap(position, parent);
            position = parent;
        }
    }

    pub(crate) fn pop(&mut self) -> Option<usize> {
        let last = self.0.pop()?;
        let Some(first) = self.0.first_mut() else {
            return Some(last.1);
        };
        let (_, queue) = std::mem::replace(first, last);
        let mut position = 0;
        loop {
            let (left, right) = (2 * position + 1, 2 * position + 2);
            let Some(&(left_time, _)) = self.0.get(left) else {
                break;
            };
            let goes_right = self.0.get(right).is_some_and(|(right_time, _)| left_time > *right_time);
            let child = if goes_right { right } else { left };
            if self.0[position].0 <= self.0[child].0 {
                break;
            }
            self.0.swap(position, child);
            position = child;
        }
        Some(queue)
    }
}
