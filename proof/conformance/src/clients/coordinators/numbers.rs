//! Numbers as records: produced, and compared by a `read_committed` consumer of librdkafka.

use std::ops::Range;

use crate::clients::python;
use crate::stage::Stage;
use crate::verdict::Verdict;

/// Produces each number once.
pub(super) fn produce(
    stage: &Stage<'_>,
    bootstrap: &str,
    topic: &str,
    numbers: Range<usize>,
) -> Verdict {
    run(stage, ["produce", bootstrap, topic], numbers)
}

/// Expects each number below `count` once, in order.
pub(super) fn expect_copied(
    stage: &Stage<'_>,
    bootstrap: &str,
    topic: &str,
    count: usize,
) -> Verdict {
    run(stage, ["copied", bootstrap, topic], 0..count)
}

/// Expects the running counts of the digits of the numbers below `count`, each once.
pub(super) fn expect_counted(
    stage: &Stage<'_>,
    bootstrap: &str,
    topic: &str,
    count: usize,
) -> Verdict {
    run(stage, ["counted", bootstrap, topic], 0..count)
}

fn run(stage: &Stage<'_>, [action, bootstrap, topic]: [&str; 3], numbers: Range<usize>) -> Verdict {
    let args = [
        action,
        bootstrap,
        topic,
        &numbers.start.to_string(),
        &numbers.end.to_string(),
    ];
    python::run(stage, "counting.py", include_str!("counting.py"), &args).map(drop)
}
