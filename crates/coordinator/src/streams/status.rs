//! Status codes of a heartbeat response: why a member has no tasks, or what it should do.

use klamm_protocol::messages::streams_group_heartbeat_response as response;

/// The most topics that a text names.
const NAMED_TOPICS_MAX: usize = 3;

/// One of the states that a heartbeat is answered with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Status {
    code: i8,
    detail: String,
}

impl Status {
    pub(super) fn stale_topology(member: i32, group: i32) -> Self {
        Self {
            code: 0,
            detail: format!("The member's topology epoch is {member}, but the group's is {group}."),
        }
    }

    pub(super) fn missing_source_topics(topics: &[&str]) -> Self {
        Self {
            code: 1,
            detail: format!("Source topics are missing: {}.", listed(topics)),
        }
    }

    pub(super) fn incorrectly_partitioned(detail: String) -> Self {
        Self { code: 2, detail }
    }

    pub(super) fn missing_internal_topics(topics: &[&str]) -> Self {
        Self {
            code: 3,
            detail: format!("Internal topics are being created: {}.", listed(topics)),
        }
    }

    pub(super) fn shutdown(member_id: &str) -> Self {
        let detail = format!("Member {member_id} asked the whole application to shut down.");
        Self { code: 4, detail }
    }

    pub(super) fn delayed() -> Self {
        Self {
            code: 5,
            detail: "The assignment is delayed until more members join or the assignment \
                interval has passed."
                .to_owned(),
        }
    }

    /// Has the code of [`Self::delayed`], since a member only has to wait in both cases.
    pub(super) fn being_computed() -> Self {
        Self {
            detail: "The assignment is being computed.".to_owned(),
            ..Self::delayed()
        }
    }

    pub(super) fn missing_client_tags(tags: &[&str]) -> Self {
        let detail = format!(
            "Client tags required for standby task assignment are missing: {}.",
            tags.join(", ")
        );
        Self { code: 6, detail }
    }

    /// Codes from 100 on are Klamm's own, and go only to members that ask for help with deployments.
    pub(super) fn helps() -> Self {
        Self {
            code: 100,
            detail: "The coordinator supports rolling deployments.".to_owned(),
        }
    }

    pub(super) fn tasks_pending() -> Self {
        Self {
            code: 101,
            detail:
                "Tasks are warming up on this member, or other members have not released them yet."
                    .to_owned(),
        }
    }

    pub(super) fn handed_over() -> Self {
        Self {
            code: 102,
            detail: "The member has no remaining tasks that another member could take over."
                .to_owned(),
        }
    }

    pub(super) fn answer(self) -> response::Status<'static> {
        response::Status {
            status_code: self.code,
            status_detail: self.detail.into(),
        }
    }
}

fn listed(topics: &[&str]) -> String {
    let named = topics
        .iter()
        .take(NAMED_TOPICS_MAX)
        .copied()
        .collect::<Vec<_>>()
        .join(", ");
    match topics.len().saturating_sub(NAMED_TOPICS_MAX) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
