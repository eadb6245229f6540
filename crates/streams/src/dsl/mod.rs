//! Streams and tables, and the operators on them.
//!
//! - An operator's plain form takes closures on values that are there: `map_values(|value| …)`.
//!   Null values pass by as each operator says. Keys, which are often null, come as `Option`.
//! - Its `try_` form sees null keys and values as `None`, can answer with `None`, and can fail: an
//!   error goes to the processing error handler.
//! - `named` names the next operator: `stream.named("large").filter(…)`.

mod branched;
mod builder;
mod cogrouped;
mod foreign_key;
mod global_table;
mod graph;
mod grouped;
mod grouped_table;
mod late;
mod place;
mod repartition;
mod settings;
mod stream;
mod stream_async;
mod stream_joins;
mod stream_try;
mod suppressed;
mod table;
mod table_joins;
mod windowed;

pub use self::branched::{BranchedStream, Branches};
pub use self::builder::StreamsBuilder;
pub use self::cogrouped::{CogroupedKStream, SessionCogroupedKStream, WindowedCogroupedKStream};
pub use self::global_table::GlobalKTable;
pub use self::grouped::KGroupedStream;
pub use self::grouped_table::KGroupedTable;
pub use self::settings::{Materialized, unnamed};
pub use self::stream::KStream;
pub use self::stream_async::Retries;
pub use self::stream_joins::{JoinType, StreamJoined};
pub use self::stream_try::Repartitioned;
pub use self::suppressed::Buffer;
pub use self::table::KTable;
pub use self::windowed::{SessionWindowedKStream, WindowedKStream};
