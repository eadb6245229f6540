//! Failed commands, and the consequence of each of MongoDB's error codes.

use bson::RawDocument;
use klamm_connect_api::Error;

use super::connection::integer;

pub(super) const UNAUTHORIZED: i64 = 13;
pub(super) const NAMESPACE_EXISTS: i64 = 48;
pub(super) const INVALID_OPTIONS: i64 = 72;
pub(super) const WRITE_CONFLICT: i64 = 112;
/// InvalidResumeToken, ChangeStreamFatalError and ChangeStreamHistoryLost.
pub(super) const CANNOT_RESUME: [i64; 3] = [260, 280, 286];

/// The codes of transient errors: the network, an election, a shutdown, a lost cursor, an expired
/// snapshot or a conflict.
const PASSING: [i64; 32] = [
    6, 7, 24, 43, 46, 50, 63, 64, 89, 91, 112, 133, 134, 136, 150, 175, 189, 202, 234, 237, 239,
    246, 251, 262, 290, 9001, 10107, 11600, 11601, 11602, 13435, 13436,
];
const PASSING_LABELS: [&str; 3] = [
    "TransientTransactionError",
    "RetryableWriteError",
    "ResumableChangeStreamError",
];
/// A document or a batch is too large, too deep or malformed.
const OVERSIZED: [i64; 6] = [15, 22, 257, 388, 10334, 17419];
/// One write is wrong: its names, its `_id`, its shard key, or a validator or an index refuses it.
const REFUSED: [i64; 17] = [
    2, 9, 14, 28, 52, 53, 54, 55, 56, 57, 61, 66, 121, 171, 11000, 16755, 17420,
];

pub(super) struct Failure {
    /// `None` if the server sent none.
    pub(super) code: Option<i64>,
    pub(super) error: Error,
}

impl Failure {
    /// Returns the failure that a reply reports: of the command, of one of its writes, or of their replication.
    pub(super) fn of_reply(reply: &RawDocument) -> Option<Self> {
        let write = reply
            .get_array("writeErrors")
            .and_then(|errors| errors.get_document(0))
            .ok();
        let whole = (integer(reply, "ok") != Some(1)).then_some(reply);
        let report = whole
            .or(write)
            .or(reply.get_document("writeConcernError").ok())?;

        let code = integer(report, "code").unwrap_or_default();
        let text = report.get_str("errmsg").unwrap_or("no message");
        let message = format!("MongoDB answered with the error {code}: {text:.500}");
        let mut labels = reply
            .get_array("errorLabels")
            .into_iter()
            .flatten()
            .filter_map(|label| label.ok()?.as_str());

        // A data error blames the record. The codes of `REFUSED` do so only if a single write has them.
        let error = if OVERSIZED.contains(&code) || (write.is_some() && REFUSED.contains(&code)) {
            Error::data(message)
        } else if PASSING.contains(&code) || labels.any(|label| PASSING_LABELS.contains(&label)) {
            Error::retriable(message)
        } else if code == UNAUTHORIZED {
            Error::new(format!(
                "{message}; `klamm connect validate` prints the missing roles"
            ))
        } else {
            Error::new(message)
        };

        Some(Self {
            code: Some(code),
            error,
        })
    }

    pub(super) fn is(&self, code: i64) -> bool {
        self.code == Some(code)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { code: None, error }
    }
}

impl From<bson::error::Error> for Failure {
    fn from(error: bson::error::Error) -> Self {
        Error::new(format!("MongoDB sent a malformed reply: {error}")).into()
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        failure.error
    }
}
