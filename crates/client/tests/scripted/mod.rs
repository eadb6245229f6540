//! The clients against brokers that follow a script, over real sockets.

mod aborting;
mod consuming;
mod controlling;
mod deposed;
mod fake_broker;
mod flaky;
mod grouping;
mod listing;
mod old_brokers;
mod producing;
mod racks;
mod talking;
