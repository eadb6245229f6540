//! A work queue as one thing: a topic, the share group of its workers, its dead letters, and perhaps an inbox.
//!
//! A queue stores nothing of its own. Its parts are found by their names, and workers are ordinary share consumers.
//!
//! | Part | Name |
//! |---|---|
//! | the topic and the share group | `NAME` |
//! | the dead letters | `dlq.NAME` |
//! | the [inbox](klamm_backlog::schedules) for delayed jobs | `NAME.scheduled` |

mod create;
mod delete;
mod describe;
mod peek;
mod queue;
mod redrive;
mod retry;

pub use self::create::{NewQueue, create, grow};
pub use self::delete::DEV_SCHEDULER_CLIENT_ID;
pub use self::delete::Deletion;
pub use self::describe::{Jobs, describe};
pub use self::peek::{PeekedJob, peek, peek_dead_letters};
pub use self::queue::{Queue, list};
pub use self::redrive::{Redrive, Returned, return_dead_letters};
pub use self::retry::end_waits;
