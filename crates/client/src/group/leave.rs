//! The request with which a member leaves a classic group.

use klamm_protocol::messages::LeaveGroupRequest;
use klamm_protocol::messages::leave_group_request::MemberIdentity;

/// Since version 3 the request has a list of members in place of one member id.
const FIRST_VERSION_WITH_MEMBERS: i16 = 3;

/// Returns the request in the form that this version can carry.
pub(crate) fn leave_request<'r>(
    group: &'r str,
    member_id: &'r str,
    version: i16,
) -> LeaveGroupRequest<'r> {
    if version < FIRST_VERSION_WITH_MEMBERS {
        return LeaveGroupRequest {
            group_id: group.into(),
            member_id: member_id.into(),
            members: Vec::new(),
        };
    }

    let member = MemberIdentity {
        member_id: member_id.into(),
        ..MemberIdentity::default()
    };
    LeaveGroupRequest {
        group_id: group.into(),
        member_id: "".into(),
        members: vec![member],
    }
}
