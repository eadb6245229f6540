//! What all requests have in common: their context, the rights that they need, quotas and refusals.

pub(crate) mod access;
pub(crate) mod changes;
mod context;
pub(crate) mod refusals;
pub(crate) mod request_quota;
mod rights;
pub(crate) mod throttle_time;

pub(crate) use context::RequestContext;
