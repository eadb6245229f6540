//! Bounds on what a schema or a record may cost.

use klamm_connect_api::data::Value;
use klamm_serdes::unstable::decoded_bytes_max;

/// Levels of a schema or a value. The walks over them are recursive.
const DEPTH_MAX: usize = 100;
/// Types in one schema, counted at each use. A short text can use a type exponentially often.
const TYPES_MAX: usize = 200_000;
/// Schemas that a converter keeps for one topic.
pub(crate) const CACHED_FOR_TOPIC_MAX: usize = 256;
/// The texts of all schemas that a converter keeps, in each direction.
pub(crate) const CACHED_BYTES_MAX: usize = 32 << 20;
/// The least that a schema counts towards [`CACHED_BYTES_MAX`].
pub(crate) const CACHED_SCHEMA_BYTES_MIN: usize = 1024;
/// The unscaled number of a decimal. Printing it takes quadratic time.
pub(crate) const DECIMAL_BYTES_MAX: usize = 64 << 10;
/// One value in a list, whose capacity may be twice its length.
pub(crate) const VALUE_BYTES: usize = 2 * size_of::<Value>();

/// Counts the depth and the cost of a recursive walk.
pub(crate) struct Budget {
    depth: usize,
    left: usize,
    step: usize,
}

impl Budget {
    pub(crate) fn for_schema() -> Self {
        Self {
            depth: 0,
            left: TYPES_MAX,
            step: 1,
        }
    }

    /// Counts the memory of the value that `encoded` bytes are decoded into.
    pub(crate) fn for_value(encoded: usize) -> Self {
        Self {
            depth: 0,
            left: decoded_bytes_max(encoded),
            step: VALUE_BYTES,
        }
    }

    pub(crate) fn enter(&mut self) -> Result<(), String> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(format!(
                "the data or its schema is nested more than {DEPTH_MAX} levels deep"
            ));
        }
        self.spend(self.step)
    }

    pub(crate) fn leave(&mut self) {
        self.depth -= 1;
    }

    pub(crate) fn spend(&mut self, cost: usize) -> Result<(), String> {
        self.left = self
            .left
            .checked_sub(cost)
            .ok_or("the data or its schema is too large when expanded in memory")?;
        Ok(())
    }
}
