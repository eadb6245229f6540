//! Why a member's request is refused.

use std::sync::Arc;

use klamm_protocol::ErrorCode;

use crate::re2::PatternError;

/// A request that changes nothing, with the reason its sender is told.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("{0}")]
    Invalid(&'static str),
    #[error("ServerAssignor {0} is not supported")]
    UnsupportedAssignor(Box<str>),
    #[error("SubscribedTopicRegex is not a valid regular expression: {0}")]
    InvalidRegex(#[from] PatternError),
    #[error("no group of this type exists with this id")]
    NoSuchGroup,
    #[error("the classic group cannot be converted to a consumer group: {0}")]
    NotConvertible(&'static str),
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
        "the member epoch is {known}, not {given}: the member must give up all its partitions and rejoin"
    )]
    FencedEpoch { known: i32, given: i32 },
    #[error(
        "the group does not accept classic protocol members, or does not support this member's assignors"
    )]
    InconsistentProtocol,
    #[error("the member's generation is {known}, not {given}")]
    IllegalGeneration { known: i32, given: i32 },
    #[error("the group is rebalancing: the member must rejoin")]
    RebalanceInProgress,
}

impl Refusal {
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::INVALID_REQUEST,
            Self::UnsupportedAssignor(_) => ErrorCode::UNSUPPORTED_ASSIGNOR,
            Self::InvalidRegex(_) => ErrorCode::INVALID_REGULAR_EXPRESSION,
            Self::NoSuchGroup | Self::NotConvertible(_) => ErrorCode::GROUP_ID_NOT_FOUND,
            Self::Full(_) => ErrorCode::GROUP_MAX_SIZE_REACHED,
            Self::UnknownMember(_) | Self::UnknownInstance(_) => ErrorCode::UNKNOWN_MEMBER_ID,
            Self::UnreleasedInstance(_) => ErrorCode::UNRELEASED_INSTANCE_ID,
            Self::FencedInstance(_) => ErrorCode::FENCED_INSTANCE_ID,
            Self::FencedEpoch { .. } => ErrorCode::FENCED_MEMBER_EPOCH,
            Self::InconsistentProtocol => ErrorCode::INCONSISTENT_GROUP_PROTOCOL,
            Self::IllegalGeneration { .. } => ErrorCode::ILLEGAL_GENERATION,
            Self::RebalanceInProgress => ErrorCode::REBALANCE_IN_PROGRESS,
        }
    }
}
