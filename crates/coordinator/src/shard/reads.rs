//! Reads for administrators: ListGroups and DescribeGroups. They see the live state, committed or not.

use std::borrow::Cow;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::ListGroupsRequest;
use klamm_protocol::messages::describe_groups_response::DescribedGroup;
use klamm_protocol::messages::list_groups_response::ListedGroup;

use super::{Group, Shard};

/// From this version on DescribeGroups tells that a group does not exist; before, such a group is Dead.
const DESCRIBE_NOT_FOUND_FROM: i16 = 6;

impl Shard {
    /// ListGroups 0–5: returns the groups of this shard that pass both filters, sorted by id.
    /// Filters ignore case, and an empty one passes everything. A shard that is not active has no
    /// groups.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS while the shard loads; that then is the answer to the whole request.
    pub fn list_groups(
        &self,
        request: &ListGroupsRequest<'_>,
    ) -> Result<Vec<ListedGroup<'static>>, ErrorCode> {
        match self.unavailable() {
            Some(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) => {
                return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
            }
            Some(_) => return Ok(Vec::new()),
            None => {}
        }

        let passes = |filter: &[Cow<'_, str>], value: &str| {
            filter.is_empty()
                || filter
                    .iter()
                    .any(|wanted| wanted.trim().eq_ignore_ascii_case(value))
        };
        let is_wanted = |group: &ListedGroup<'_>| {
            passes(&request.types_filter, &group.group_type)
                && passes(&request.states_filter, &group.group_state)
        };

        let mut listed: Vec<_> = self
            .groups
            .values()
            .map(Group::list)
            .filter(is_wanted)
            .collect();
        listed.sort_by(|left, right| left.group_id.cmp(&right.group_id));
        Ok(listed)
    }

    /// DescribeGroups 0–6, for one group.
    #[must_use]
    pub fn describe_group(&self, group_id: &str, api_version: i16) -> DescribedGroup<'static> {
        let id = group_id.to_owned().into();
        if let Some(error_code) = self.unavailable() {
            return DescribedGroup {
                group_id: id,
                error_code,
                ..DescribedGroup::default()
            };
        }

        let reason = match self.groups.get(group_id) {
            Some(Group::Classic(group)) => return group.describe(),
            Some(_) => format!("Group {group_id} is not a classic group."),
            None => format!("Group {group_id} not found."),
        };

        let dead = DescribedGroup {
            group_id: id,
            group_state: "Dead".into(),
            ..DescribedGroup::default()
        };
        if api_version < DESCRIBE_NOT_FOUND_FROM {
            return dead;
        }
        DescribedGroup {
            error_code: ErrorCode::GROUP_ID_NOT_FOUND,
            error_message: Some(reason.into()),
            ..dead
        }
    }
}
