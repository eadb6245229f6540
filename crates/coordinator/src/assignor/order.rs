//! The iteration order of Java's collections.
//!
//! In Kafka's assignor of streams groups, that order decides which of several equally loaded
//! processes gets a task. The same assignment therefore needs the same order of processes and
//! members.

/// The initial capacity of a hash map that was created without one.
pub(super) const DEFAULT_CAPACITY: usize = 16;

/// Returns the indexes of `keys` in the iteration order of a Java hash map with this initial
/// `capacity`. The keys are inserted in their given order.
pub(super) fn of_hash_map<K: AsRef<str>>(keys: &[K], capacity: usize) -> Vec<usize> {
    let mut buckets = capacity.max(1).next_power_of_two();
    // Java doubles the table when it is more than three quarters full.
    while keys.len() > buckets * 3 / 4 {
        buckets *= 2;
    }

    let bucket = |key: &K| hash(key.as_ref()) as usize & (buckets - 1);
    let mut order: Vec<usize> = (0..keys.len()).collect();
    order.sort_by_key(|&place| bucket(&keys[place]));
    order
}

/// Java's hash of a string, as its hash map spreads it.
fn hash(text: &str) -> u32 {
    let hash = text.encode_utf16().fold(0_u32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(unit.into())
    });
    hash ^ (hash >> 16)
}

/// A queue that yields the element with the least load first. It breaks ties as Java's priority
/// queue does.
#[derive(Debug)]
pub(super) struct LeastLoaded<L> {
    heap: Vec<(L, usize)>,
}

impl<L: PartialOrd + Copy> LeastLoaded<L> {
    pub(super) fn of(elements: impl Iterator<Item = (L, usize)>) -> Self {
        let mut queue = Self { heap: Vec::new() };
        for (load, element) in elements {
            queue.push(load, element);
        }
        queue
    }

    pub(super) fn push(&mut self, load: L, element: usize) {
        let mut place = self.heap.len();
        self.heap.push((load, element));
        while place > 0 {
            let parent = (place - 1) / 2;
            if load >= self.heap[parent].0 {
                break;
            }
            self.heap.swap(place, parent);
            place = parent;
        }
    }

    pub(super) fn pop(&mut self) -> Option<usize> {
        if self.heap.is_empty() {
            return None;
        }

        let (_, first) = self.heap.swap_remove(0);
        let mut place = 0;
        while let Some(child) = self.lesser_child(place) {
            if self.heap[place].0 <= self.heap[child].0 {
                break;
            }
            self.heap.swap(place, child);
            place = child;
        }
        Some(first)
    }

    fn lesser_child(&self, place: usize) -> Option<usize> {
        let left = 2 * place + 1;
        let right = 2 * place + 2;
        match (self.heap.get(left), self.heap.get(right)) {
            (Some(of_left), Some(of_right)) if of_left.0 > of_right.0 => Some(right),
            (Some(_), _) => Some(left),
            (None, _) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_by_bucket_and_then_as_they_were_put() {
        // "p0" to "p3" hash to 3520 to 3523, and "p8" shares a bucket with "p0" as long as there are eight.
        assert_eq!(of_hash_map(&["p3", "p8", "p0", "p1"], 8), [1, 2, 3, 0]);
        // A map for two grows with the second element, and these do not share a bucket any more.
        assert_eq!(of_hash_map(&["p2", "p0"], 2), [1, 0]);
    }

    #[test]
    fn the_last_of_equals_follows_the_first() {
        let mut queue = LeastLoaded::of([(0, 0), (0, 1), (0, 2)].into_iter());
        let first = queue.pop();
        queue.push(1, 0);
        assert_eq!(
            (first, queue.pop(), queue.pop(), queue.pop(), queue.pop()),
            (Some(0), Some(2), Some(1), Some(0), None)
        );
    }
}
