//! The client's `controller_mutation_rate` (KIP-599), as decisions on topics see it.

use klamm_protocol::ErrorCode;

use crate::refusal::Refusal;

/// Charges the client for creating or deleting so many partitions, and returns false if its quota is
/// used up. It is called once for each topic that has passed all other checks.
pub type MutationQuota<'a> = &'a mut dyn FnMut(usize) -> bool;

pub(crate) fn charge(quota: MutationQuota<'_>, partitions: usize) -> Result<(), Refusal> {
    if quota(partitions) {
        Ok(())
    } else {
        Err(Refusal::new(ErrorCode::THROTTLING_QUOTA_EXCEEDED, ""))
    }
}
