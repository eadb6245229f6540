//! A shard from outside: requests, time and a log in; answers and records out.

mod consumer_groups;
mod consumer_requests;
mod driver;
mod flow_text;
mod flows;
mod interleavings;
mod kafka_exchanges;
mod kafka_logs;
mod migrating_group;
mod migrations;
mod offsets;
mod rebalances;
mod share_groups;
mod streams_groups;
mod streams_requests;
