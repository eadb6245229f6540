//! Joins of tables by a foreign key.
//!
//! The left table's rows are subscribed at the right table's partitions: a subscription goes there
//! over one topic, and the right value comes back over another. A response carries the hash of the
//! left value that asked for it, and names its foreign key (`origin`). It is ignored if the left row has
//! another foreign key by then. The responses for one foreign key come in order, so the last one is right.
//!
//! 1. [`Subscribe`] (left) sends subscriptions, and ends old ones.
//! 2. [`Receive`] (right) stores subscriptions under the foreign key and the left key.
//! 3. [`Answer`] (right) looks up the right value. [`Announce`] sends each change of it to all
//!    subscribers.
//! 4. [`Respond`] (left) joins the response with the left row as it is now.

mod left;
mod murmur3;
mod origin;
mod right;
mod wrappers;

pub(crate) use self::left::{Respond, Subscribe};
pub(crate) use self::right::{Announce, Answer, Receive};
pub(crate) use self::wrappers::{Response, ResponseSerde, Subscription, SubscriptionSerde};
