//! The error code and the details that a Produce response has for a batch that was not appended.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::produce_response::{BatchIndexAndErrorMessage, LeaderIdAndEpoch};
use klamm_records::{ProduceError, RecordError, RefusedRecord};

use crate::replicas::partition::{AppendError, Partition};

/// Why a partition's records were not appended, as the answer tells it.
pub(super) struct Refusal {
    pub(super) error_code: ErrorCode,
    pub(super) message: Option<String>,
    pub(super) records: Vec<BatchIndexAndErrorMessage<'static>>,
    pub(super) leader: Option<LeaderIdAndEpoch>,
    pub(super) log_start_offset: i64,
}

impl From<ErrorCode> for Refusal {
    fn from(error_code: ErrorCode) -> Self {
        Self {
            error_code,
            message: None,
            records: Vec::new(),
            leader: None,
            log_start_offset: -1,
        }
    }
}

impl Refusal {
    pub(super) fn new(error_code: ErrorCode, message: String) -> Self {
        Self {
            message: Some(message),
            ..error_code.into()
        }
    }

    /// Adds the log start offset, for the same errors as Kafka. It tells an idempotent producer
    /// that retention has deleted its earlier records.
    pub(super) fn by(self, partition: &Partition) -> Self {
        match self.error_code {
            ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::MESSAGE_TOO_LARGE
            | ErrorCode::RECORD_LIST_TOO_LARGE
            | ErrorCode::CORRUPT_MESSAGE
            | ErrorCode::KAFKA_STORAGE_ERROR => self,
            _ => Self {
                log_start_offset: partition.log().log_start_offset(),
                ..self
            },
        }
    }

    /// Returns the refusal of a batch that has failed its validation. If single records are at fault, it names them.
    pub(super) fn invalid(error: ProduceError) -> Self {
        let message = Some(error.to_string());
        let error_code = match &error {
            ProduceError::NoBatch
            | ProduceError::SeveralBatches
            | ProduceError::OldMagic(_)
            | ProduceError::Header(_) => ErrorCode::INVALID_RECORD,
            ProduceError::Corrupt(_) => ErrorCode::CORRUPT_MESSAGE,
            ProduceError::TooLarge { .. } => ErrorCode::MESSAGE_TOO_LARGE,
            ProduceError::ZstdNotAllowed => ErrorCode::UNSUPPORTED_COMPRESSION_TYPE,
            ProduceError::Records(RecordError::Decompress(_) | RecordError::Ended) => {
                ErrorCode::UNKNOWN_SERVER_ERROR
            }
            ProduceError::Records(_) => ErrorCode::INVALID_RECORD,
            ProduceError::Refused(records)
                if records.iter().any(|record| record.reason.is_timestamp()) =>
            {
                ErrorCode::INVALID_TIMESTAMP
            }
            ProduceError::Refused(_) => ErrorCode::INVALID_RECORD,
        };

        let records = match &error {
            ProduceError::Refused(records) => records.iter().map(record_error).collect(),
            _ => Vec::new(),
        };
        Self {
            message,
            records,
            ..error_code.into()
        }
    }

    pub(super) fn against_schemas(faults: Vec<(i32, String)>) -> Self {
        let message = faults
            .first()
            .map(|(index, reason)| format!("record {index}: {reason}"));
        let records = faults
            .into_iter()
            .map(|(batch_index, reason)| BatchIndexAndErrorMessage {
                batch_index,
                batch_index_error_message: Some(reason.into()),
            });
        Self {
            message,
            records: records.collect(),
            ..ErrorCode::INVALID_RECORD.into()
        }
    }

    pub(super) fn not_appended(error: AppendError) -> Self {
        let leader = match error {
            AppendError::NotLeader {
                leader_id,
                leader_epoch,
            } => Some(LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
            }),
            _ => None,
        };
        // Producers know what their own epochs, sequences and transactions mean.
        let is_known = matches!(error, AppendError::Log(klamm_log::AppendError::Producer(_)));
        let message = (!is_known).then(|| error.to_string());
        Self {
            message,
            leader,
            ..error.error_code().into()
        }
    }
}

fn record_error(record: &RefusedRecord) -> BatchIndexAndErrorMessage<'static> {
    BatchIndexAndErrorMessage {
        batch_index: record.index,
        batch_index_error_message: Some(record.to_string().into()),
    }
}
