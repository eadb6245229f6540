//! The operators as they run, with one file for each family.

mod aggregate;
mod async_calls;
mod closing;
mod foreign_key;
mod regroup;
mod self_join;
mod sessions;
mod sliding;
mod stream_join;
mod stream_table_join;
mod suppress;
mod switch;
mod table_join;
mod table_source;
mod table_values;
mod view;
mod window_output;
mod windows;

pub(crate) use self::aggregate::{Aggregate, Fold, StreamFold, StreamReduce};
pub use self::async_calls::AsyncCalls;
pub(crate) use self::async_calls::{AsyncMap, CallFn};
pub(crate) use self::closing::CloseProgress;
pub(crate) use self::foreign_key::{
    Announce, Answer, Receive, Respond, Response, ResponseSerde, Subscribe, Subscription,
    SubscriptionSerde,
};
pub(crate) use self::regroup::{
    ChangeReader, ChangeWriter, Regroup, TableAggregate, change_flow, regroup,
};
pub(crate) use self::self_join::SelfJoin;
pub(crate) use self::sessions::{Merger, SessionAggregate, SessionView};
pub(crate) use self::sliding::SlidingAggregate;
pub(crate) use self::stream_join::{JoinSide, JoinWindow, Lateness, StreamJoin, StreamJoiner};
pub(crate) use self::stream_table_join::{
    BufferedJoin, MappedKey, OwnKey, StreamTableFn, StreamTableJoin, TableKey, TableLookup,
};
pub(crate) use self::suppress::{BufferTime, Suppress, SuppressSettings, SuppressView};
pub(crate) use self::switch::Switch;
pub(crate) use self::table_join::{
    JoinKind, JoinMerge, JoinMergeView, JoinView, TableJoinFn, TableJoiner,
};
pub(crate) use self::table_source::{SourceView, TableSourceNode};
pub(crate) use self::table_values::{MapFn, MapView, TableValues};
pub(crate) use self::view::{StoredView, TableView};
pub(crate) use self::window_output::WindowView;
pub(crate) use self::windows::{FixedWindows, WindowAggregate};
use crate::error::ProcessResult;
use crate::task::{Context, Flow};

/// The filter before a repartition topic: a record without a key has no partition.
pub(crate) fn drop_null_keys(context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
    if flow.key.is_some() {
        return context.forward(flow);
    }
    // Kafka leaves these out of its metric of dropped records.
    context.warn_of_drop("a repartition topic needs a key");
    Ok(())
}
