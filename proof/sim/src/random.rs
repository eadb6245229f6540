//! The random numbers of a simulation: one seed, and a stream of its own for each part, so that a part that
//! asks for one number more does not change what the others get.

use std::ops::Range;
use std::sync::Arc;

use klamm_broker::environment::Random;
use parking_lot::Mutex;

/// A stream of random numbers. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Dice(Arc<Mutex<klamm_random::Random>>);

impl Dice {
    /// The stream of one part of a simulation.
    pub(crate) fn new(seed: u64, part: &str) -> Self {
        Self(Arc::new(Mutex::new(klamm_random::Random::of_part(
            seed, part,
        ))))
    }

    /// The next number.
    pub(crate) fn next(&self) -> u64 {
        self.0.lock().next_u64()
    }

    /// A number below `bound`, 0 when that is 0.
    pub(crate) fn below(&self, bound: u64) -> u64 {
        self.0.lock().below(bound)
    }

    /// A number in a range.
    pub(crate) fn within(&self, range: Range<u64>) -> u64 {
        self.0.lock().within(range)
    }

    /// True in so many of a hundred cases.
    pub(crate) fn percent(&self, chance: u64) -> bool {
        self.0.lock().percent(chance)
    }

    /// One of several.
    pub(crate) fn pick<'c, T>(&self, choices: &'c [T]) -> &'c T {
        self.0.lock().pick(choices)
    }
}

impl Random for Dice {
    fn next_u128(&self) -> u128 {
        u128::from(self.next()) << 64 | u128::from(self.next())
    }
}
