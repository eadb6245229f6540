//! Records that are delivered later: the inboxes of a cluster, and what is pending in them.
//!
//! Everything here reads what the scheduler has committed, so it needs no scheduler to run, and stays true when
//! the scheduler has died. The scheduler itself is the crate `klamm-scheduler`.

mod cancel;
mod create;
mod describe;
pub mod format;
mod inbox;
mod pending;
mod reading;

pub use self::cancel::{Cancellation, Cancelled, cancel};
pub use self::create::{NewInbox, check, check_names, create};
pub use self::create::{group_settings, new_topics};
pub use self::describe::count_schedulers;
pub use self::describe::{Schedule, State, describe, schedulers};
pub use self::inbox::{Inbox, list};
pub use self::pending::{Listing, Pending, Position, Selection, pending};
pub use self::reading::{totals, was_served};
