//! Code shared by all requests: their context, required permissions, quotas and error responses.

pub(crate) mod access;
pub(crate) mod changes;
mod context;
pub(crate) mod refusals;
pub(crate) mod request_quota;
mod rights;
pub(crate) mod throttle_time;

pub(crate) use context::RequestContext;
