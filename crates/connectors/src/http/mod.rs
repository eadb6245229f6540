//! Connectors that speak HTTP: a webhook receiver, a poller, a sink, and the sink for search indexes.

mod cursor;
mod endpoint;
mod poller;
mod search;
mod sink;
mod webhook;

pub(crate) use self::poller::Poller;
pub(crate) use self::search::{ElasticsearchSink, SearchSink};
pub(crate) use self::sink::HttpSink;
pub(crate) use self::webhook::Webhook;
