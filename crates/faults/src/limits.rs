//! The bounds of this crate.

use std::time::Duration;

/// The faults that a cluster keeps, used up or not. Each request is compared with all of them.
pub(crate) const FAULTS_MAX: usize = 1000;
/// The longest delay of a response.
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(3600);
/// How long the cluster may take for a change, such as a new leader.
pub(crate) const CHANGE_TIME_MAX: Duration = Duration::from_secs(30);
/// The pause between two looks at a change that is under way.
pub(crate) const LOOK_PAUSE: Duration = Duration::from_millis(10);
