//! Logins, ACLs, quotas and delegation tokens, as foreign clients and Kafka's tools meet them.

use std::time::Duration;

use klamm_harness::waiting::Wait;

use crate::stage::{Check, Needs};
use crate::verdict::{LOOK, Verdict};

mod credentials;
mod logins;
mod node;
mod probe;
mod tools;

pub(super) const CHECKS: &[Check] = &[
    Check::new("security", "kafka-acls", Needs::Program, tools::acls),
    Check::new(
        "security",
        "kafka-configs",
        Needs::Program,
        tools::users_and_quotas,
    ),
    Check::new(
        "security",
        "kafka-delegation-tokens",
        Needs::Program,
        tools::tokens,
    ),
    Check::new("security", "logins-java", Needs::Program, logins::java),
    Check::new(
        "security",
        "logins-librdkafka",
        Needs::Program,
        logins::librdkafka,
    ),
    Check::new(
        "security",
        "logins-franz-go",
        Needs::Program,
        logins::franz_go,
    ),
];

/// Repeats a step until it passes: a broker applies a change a moment after the controller has confirmed it.
fn soon(mut step: impl FnMut() -> Verdict) -> Verdict {
    let wait = Wait::new("the change to take effect").within(Duration::from_secs(20));
    wait.every(LOOK).until(|| Ok(step()))
}
