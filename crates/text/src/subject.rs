//! The names of subjects in a schema registry, on which a topic's settings, the broker and the serdes agree.

/// How the subject of a key or value is named.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SubjectStrategy {
    /// The topic's name, and `-key` or `-value`.
    TopicName,
    /// The full name of the record's type.
    RecordName,
    /// The topic's name, a hyphen, and the full name of the record's type.
    TopicRecordName,
}
