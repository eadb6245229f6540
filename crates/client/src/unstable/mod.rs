//! Requests for Klamm's own tools: backups, exact mirrors and operating commands. Any release may change them.
//!
//! Each goes to one broker over a [`BrokerConnection`](crate::BrokerConnection), without retries.
