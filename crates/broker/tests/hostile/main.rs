//! Peers that send what no client sends, or do not behave: each is answered with Kafka's error or cut off,
//! memory stays bounded, and everybody else is served as if nothing were.

mod batches;
mod extremes;
mod frames;
mod limits;
mod memory;
#[allow(dead_code)]
#[path = "../../../protocol/generator/parse.rs"]
mod parse;
mod running;
#[allow(dead_code)]
#[path = "../../../protocol/generator/schema.rs"]
mod schema;
mod slow_peers;
