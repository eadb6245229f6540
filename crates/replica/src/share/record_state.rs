//! The states of a record in a share group.

/// The delivery state of a record in a share group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordState {
    /// To be delivered (again).
    Available,
    /// Delivered; its member holds the acquisition lock.
    Acquired,
    /// Processed.
    Acknowledged,
    /// Given up, and on its way to the dead-letter topic (KIP-1191).
    Archiving,
    /// Given up: rejected, delivered too often, or not there any more.
    Archived,
}

impl RecordState {
    /// The number that the share coordinator stores.
    #[must_use]
    pub fn id(self) -> i8 {
        match self {
            Self::Available => 0,
            Self::Acquired => 1,
            Self::Acknowledged => 2,
            Self::Archiving => 3,
            Self::Archived => 4,
        }
    }

    /// The state with this number, `None` if there is none.
    #[must_use]
    pub fn from_id(id: i8) -> Option<Self> {
        let all = [
            Self::Available,
            Self::Acquired,
            Self::Acknowledged,
            Self::Archiving,
            Self::Archived,
        ];
        all.into_iter().find(|state| state.id() == id)
    }

    /// Whether the record is never delivered again and holds up the start offset no longer.
    #[must_use]
    pub fn is_terminal(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}
