//! The checks, by client.

use crate::stage::Check;

mod confluent;
mod coordinators;
mod engines;
mod folders;
mod franz_go;
mod franz_go_limits;
mod hostile;
mod kafka_tools;
mod kcat;
mod mixed;
mod monitoring;
mod numbered;
mod python;
mod registry;
mod rust_crates;
mod security;
mod sigkill;
mod streams;
mod tiered;

/// All of them, in the order of the scorecard.
pub(crate) fn all() -> Vec<Check> {
    [
        kcat::CHECKS,
        &kafka_tools::checks(),
        confluent::CHECKS,
        coordinators::CHECKS,
        franz_go::CHECKS,
        rust_crates::CHECKS,
        monitoring::CHECKS,
        registry::CHECKS,
        streams::CHECKS,
        engines::CHECKS,
        folders::CHECKS,
        sigkill::CHECKS,
        tiered::CHECKS,
        security::CHECKS,
        hostile::CHECKS,
        mixed::CHECKS,
    ]
    .concat()
}
