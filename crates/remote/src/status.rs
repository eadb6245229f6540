//! Finds the HTTP status with which a store or its token service refused a request.

use std::error::Error;

use crate::role::RoleRefused;

/// The start of `object_store`'s message for a refusal. The type that holds the status is private there, and a
/// refused listing has no variant of its own, so only the text tells.
const BEFORE_STATUS: &str = "Server returned non-2xx status code: ";

/// Returns the status of the refusal that caused this error. `None` if no server has answered with one.
pub fn http_status(error: &object_store::Error) -> Option<u16> {
    let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.find_map(|cause| {
        if let Some(refusal) = cause.downcast_ref::<RoleRefused>() {
            return Some(refusal.status.as_u16());
        }

        // Only the start of the innermost message counts: the outer ones quote the object's name.
        let text = cause.to_string();
        text.strip_prefix(BEFORE_STATUS)?.get(..3)?.parse().ok()
    })
}
