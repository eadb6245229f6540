//! Bounds on what a text, a schema or a value may cost.

/// Levels of JSON's arrays and objects in a tree.
pub const JSON_DEPTH_MAX: usize = 128;
/// Values in a [`Json`](crate::json::Json) tree. Each takes up to about 100 bytes.
pub(crate) const JSON_VALUES_MAX: usize = 500_000;
/// The digits and the scale of a decimal, and its bytes. Converting them takes quadratic time.
pub(crate) const DECIMAL_DIGITS_MAX: u64 = 2000;
/// Nesting of Protobuf declarations, of Avro types, and of references.
pub const NESTING_MAX: usize = 100;
/// Recursion while two schemas are compared, or a value is matched with its schema.
const RECURSION_MAX: usize = 250;
/// Steps of one such walk. Nested unions could otherwise take exponential time.
const STEPS_MAX: usize = 2_000_000;
/// Bytes, names or branches that a walk may look through for one step.
const SCANNED_PER_STEP: usize = 64;
/// A block of an Avro file is ended when it has this size.
pub(crate) const BLOCK_BYTES: usize = 64 << 10;
/// A compressed block of an Avro file once it is inflated.
pub(crate) const INFLATED_BLOCK_BYTES_MAX: usize = 512 << 20;

/// Counts the steps and the depth of a recursive walk.
#[derive(Default)]
pub struct Budget {
    steps: usize,
    depth: usize,
    is_spent: bool,
}

impl Budget {
    /// Takes a step down. Returns false, now and in all later calls, if that exceeds a bound.
    pub fn enter(&mut self) -> bool {
        self.is_spent |= self.steps >= STEPS_MAX || self.depth >= RECURSION_MAX;
        if !self.is_spent {
            self.steps += 1;
            self.depth += 1;
        }
        !self.is_spent
    }

    /// Counts work that looks through this many bytes, names or branches.
    pub(crate) fn scan(&mut self, count: usize) {
        self.steps = self.steps.saturating_add(count / SCANNED_PER_STEP);
    }

    /// Takes a step back up.
    pub fn leave(&mut self) {
        self.depth -= 1;
    }

    /// Ends the work, because a step of it reached a bound of its own.
    pub fn exhaust(&mut self) {
        self.is_spent = true;
    }

    /// Returns whether a bound was reached.
    pub fn is_spent(&self) -> bool {
        self.is_spent
    }
}
