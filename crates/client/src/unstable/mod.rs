//! Requests for Klamm's own tools: backups, exact mirrors, Streams and operating commands.
//! Any release may change them.
//!
//! Most go to one broker over a [`BrokerConnection`](crate::BrokerConnection), without retries.

mod bounds;
mod committed;
mod extensions;
mod fetch;
mod nearby;
mod produce;
mod range;
mod streams;

pub use self::bounds::{Bound, LedPartition, list_bounds, list_ranges};
pub use self::committed::Committed;
pub use self::extensions::{
    alter_copies, describe_node, describe_scram_keys, hold_commits, offers,
};
pub use self::fetch::{
    AbortedRun, Batches, Fetch, FetchFrom, Fetched, FetchedPartition, ReadError, fetch_one,
};
pub use self::nearby::{Replica, ReplicaChoice, nearby_replica};
pub use self::produce::{SentWrites, Write, produce, send_mirror_writes};
pub use self::range::RangeReader;
pub use self::streams::{last_committed, members_tags};
pub use crate::admin::acls::{Grants, grants_on_names};
pub use crate::admin::topics::try_creation;
pub use crate::any_error::of_code as kind_of_code;
pub use crate::connection::own_broker::note_own_listener;
pub use crate::connection::traffic::{ClientKind, Traffic};
pub use crate::consumer::share::limit_acquired_records;
pub use crate::consumer::split_batch;
pub use crate::group::topic_ids::TopicIds;
pub use crate::run::dead_letters::is_incomplete_dead_letter;
pub use klamm_net::{Backoff, Secrets};
