//! The move from Apache Kafka to Klamm: an exact mirror for the records, and a copy of the definitions.
//!
//! A [`Move`] keeps no state. The roles of the new cluster's topics say how far it is, so each step can be repeated.
//!
//! 1. [`Move::outlook`] and [`Move::check_copyable`] change nothing.
//! 2. [`Move::begin_copying`] only reads the old cluster, while the clients go on with it.
//! 3. [`Switch`] fences the old cluster, compares both, and opens the new one.

mod comparison;
mod copying;
mod error;
mod sides;
mod switch;

pub use self::comparison::{ComparisonProgress, Verdict};
pub use self::copying::{CopyPhase, End, Progress};
pub use self::error::Error;
pub use self::sides::{Move, NEW, Notice, OLD, Outlook, Side, check_movable};
pub use self::switch::{ComparedSwitch, Switch, SwitchOptions};
