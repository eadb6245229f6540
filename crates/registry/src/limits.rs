//! Bounds on what a request or a caller may cost.

use std::time::Duration;

pub(crate) use klamm_formats::limits::NESTING_MAX;
pub(crate) use klamm_serdes::unstable::{ANSWER_BYTES_MAX, IMPORTS_MAX, PARSED_BYTES_MAX};

/// The body of a request. A schema must also fit into one record of the topic.
pub(crate) const REQUEST_BYTES_MAX: usize = 8 << 20;
/// A compressed batch of the topic once it is decompressed. Registries write batches of about 1 MiB at most.
pub(crate) const REPLAYED_BATCH_BYTES_MAX: usize = 16 << 20;
/// Characters of the old schema that a refusal quotes.
pub(crate) const QUOTED_CHARS_MAX: usize = 10 * 1024;
/// Requests that are evaluated at the same time.
pub(crate) const EVALUATIONS_MAX: usize = 8;
/// Callers of one port whose connections are kept, and for how long after their last request.
pub(crate) const CALLERS_MAX: usize = 256;
pub(crate) const CALLER_IDLE_MAX: Duration = Duration::from_secs(300);
/// Logins that are under way, and the time that each has.
pub(crate) const LOGINS_MAX: usize = 16;
pub(crate) const LOGIN_TIMEOUT_MS: u64 = 15_000;
/// Time for which a login counts, and for which a right does.
pub(crate) const LOGIN_AGE_MAX: Duration = Duration::from_secs(30);
pub(crate) const RIGHTS_AGE_MAX: Duration = Duration::from_secs(2);
/// Resources whose rights are remembered for a caller, and that one request to the cluster names.
pub(crate) const REMEMBERED_RIGHTS_MAX: usize = 1000;
pub(crate) const NAMES_PER_QUESTION_MAX: usize = 1000;
/// Nobody has a right on a resource with a longer name.
pub(crate) const RESOURCE_BYTES_MAX: usize = 2000;
/// Times that a request is decided anew because it needs more rights.
pub(crate) const RIGHTS_ROUNDS_MAX: usize = 16;
/// Failures that the audit log has for each second, and the characters of a name in it.
pub(crate) const AUDIT_FAILURES_PER_SECOND_MAX: u64 = 100;
pub(crate) const AUDIT_CHARS_MAX: usize = 400;
