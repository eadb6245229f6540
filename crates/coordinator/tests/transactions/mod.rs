//! The machine of `__transaction_state`, driven by hand.

mod conversations;
mod driver;
mod kafka_logs;
mod overlaps;
mod random;
