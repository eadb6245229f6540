//! Bounds on what callers may cost.

use std::time::Duration;

/// Callers of one port whose connections are kept, and for how long after their last request.
pub(crate) const CALLERS_MAX: usize = 256;
pub(crate) const CALLER_IDLE_MAX: Duration = Duration::from_secs(300);
/// Logins that are under way, and the time that each has.
pub(crate) const LOGINS_MAX: usize = 16;
pub(crate) const LOGIN_TIMEOUT_MS: u64 = 15_000;
/// How long a login is trusted before it is repeated.
pub const LOGIN_AGE_MAX: Duration = Duration::from_secs(30);
/// How long the cluster's answer about a right is trusted.
pub(crate) const RIGHTS_AGE_MAX: Duration = Duration::from_secs(2);
/// Resources whose rights are remembered for a caller, and that one request to the cluster names.
pub(crate) const REMEMBERED_RIGHTS_MAX: usize = 1000;
pub(crate) const NAMES_PER_QUESTION_MAX: usize = 1000;
/// No caller has a right on a resource with a longer name.
pub(crate) const RESOURCE_BYTES_MAX: usize = 2000;
/// The most failures that the audit log takes in a second, and the most characters of a name in it.
pub(crate) const AUDIT_FAILURES_PER_SECOND_MAX: u64 = 100;
pub(crate) const AUDIT_CHARS_MAX: usize = 400;
