//! New ids for clusters and log directories.

use klamm_broker::environment::{Random, SystemRandom};
use klamm_protocol::Uuid;

/// Returns a random id. It never begins with a dash, which would look like an option on a command line.
pub fn random_uuid() -> Uuid {
    let mut draws = std::iter::repeat_with(|| Uuid::from_u128(SystemRandom.next_u128()));
    draws
        .find(|id| *id != Uuid::ZERO && !id.to_string().starts_with('-'))
        .unwrap_or_default()
}
