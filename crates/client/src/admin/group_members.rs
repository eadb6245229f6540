//! Removes members from a group of any kind.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::leave_group_request::MemberIdentity;
use klamm_protocol::messages::{
    LeaveGroupRequest, ShareGroupHeartbeatRequest, StreamsGroupHeartbeatRequest,
};

use super::{Admin, AdminError, GroupDescription, GroupMember, Refusal};
use crate::erased::erased;

/// The member epoch of a heartbeat with which a member leaves.
const LEAVING_EPOCH: i32 = -1;

erased!(
    /// Members of groups.
    impl Admin {
        /// Removes the members that a description lists, as if their sessions had expired. Those that still run
        /// lose their partitions and join again. A member that has left already is no error.
        pub async fn remove_group_members(
            &self,
            group: &GroupDescription,
        ) -> Result<(), AdminError> {
            for member in &group.members {
                match group.protocol_type.as_str() {
                    "share" => self.leave_share_group(&group.id, member).await?,
                    "streams" => self.leave_streams_group(&group.id, member).await?,
                    _ => self.leave_group(&group.id, member).await?,
                }
            }
            Ok(())
        }
    }
);

impl Admin {
    async fn leave_group(&self, group: &str, member: &GroupMember) -> Result<(), AdminError> {
        let identity = MemberIdentity {
            member_id: member.id.as_str().into(),
            group_instance_id: member.instance_id.as_deref().map(Into::into),
            reason: Some("removed by an administrator".into()),
        };
        let request = LeaveGroupRequest {
            group_id: group.into(),
            members: vec![identity],
            ..Default::default()
        };

        let left = self.of_coordinator(group, &request, |response| {
            has_left(response.error_code)?;
            let mut members = response.members.iter();
            members.try_for_each(|member| has_left(member.error_code))
        });
        left.await.map(drop)
    }

    async fn leave_share_group(&self, group: &str, member: &GroupMember) -> Result<(), AdminError> {
        let request = ShareGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: member.id.as_str().into(),
            member_epoch: LEAVING_EPOCH,
            ..Default::default()
        };
        let left = self.of_coordinator(group, &request, |response| has_left(response.error_code));
        left.await.map(drop)
    }

    async fn leave_streams_group(
        &self,
        group: &str,
        member: &GroupMember,
    ) -> Result<(), AdminError> {
        let request = StreamsGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: member.id.as_str().into(),
            member_epoch: LEAVING_EPOCH,
            ..Default::default()
        };
        let left = self.of_coordinator(group, &request, |response| has_left(response.error_code));
        left.await.map(drop)
    }
}

fn has_left(code: ErrorCode) -> Result<(), Refusal> {
    if code == ErrorCode::UNKNOWN_MEMBER_ID {
        return Ok(());
    }
    Refusal::check(code, None::<&str>)
}
