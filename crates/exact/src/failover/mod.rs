//! Fail-overs and planned switches: reports the loss, fences the source and promotes the target.

pub(crate) mod drain;
pub(crate) mod fence;
pub(crate) mod promote;
pub(crate) mod report;
pub(crate) mod switch;
pub(crate) mod tail;
