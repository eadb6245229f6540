//! Membership in consumer groups by both protocols.

pub(crate) mod assigned;
pub(crate) mod member;
pub(crate) mod membership;
