//! Why a member's request is refused.

use std::sync::Arc;

use klamm_protocol::ErrorCode;

/// A request that changes nothing, with the reason its sender is told.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("{0}")]
    Invalid(&'static str),
    #[error("the topology has no subtopology {subtopology} with a task {partition}")]
    UnknownTask {
        subtopology: Box<str>,
        partition: i32,
    },
    #[error("{0}")]
    InvalidTopology(String),
    #[error("the topology of a group cannot be changed")]
    OtherTopology,
    /// Kafka refuses such a topology without a message, and clients recognise it by that.
    #[error("the topology is inconsistent")]
    BrokenTopology,
    #[error("there is no streams group with this id")]
    NoSuchGroup,
    #[error("the group has reached its maximum size of {0} members")]
    Full(usize),
    #[error("member {0} is not in the group")]
    UnknownMember(Box<str>),
    #[error("no member of the group has instance id {0}")]
    UnknownInstance(Box<str>),
    #[error("the instance id is owned by member {0}, which has not left")]
    UnreleasedInstance(Arc<str>),
    #[error("the instance id is owned by member {0}")]
    FencedInstance(Arc<str>),
    #[error(
        "the member epoch is {known}, not {given}: the member must give up all its tasks and rejoin"
    )]
    FencedEpoch { known: i32, given: i32 },
}

impl Refusal {
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) | Self::UnknownTask { .. } => ErrorCode::INVALID_REQUEST,
            Self::InvalidTopology(_) => ErrorCode::STREAMS_INVALID_TOPOLOGY,
            Self::OtherTopology => ErrorCode::STREAMS_INVALID_TOPOLOGY_EPOCH,
            Self::BrokenTopology => ErrorCode::UNKNOWN_SERVER_ERROR,
            Self::NoSuchGroup => ErrorCode::GROUP_ID_NOT_FOUND,
            Self::Full(_) => ErrorCode::GROUP_MAX_SIZE_REACHED,
            Self::UnknownMember(_) | Self::UnknownInstance(_) => ErrorCode::UNKNOWN_MEMBER_ID,
            Self::UnreleasedInstance(_) => ErrorCode::UNRELEASED_INSTANCE_ID,
            Self::FencedInstance(_) => ErrorCode::FENCED_INSTANCE_ID,
            Self::FencedEpoch { .. } => ErrorCode::FENCED_MEMBER_EPOCH,
        }
    }
}
