//! Settings of transactions.

/// The settings of one shard, under the names Kafka gives them (dots as underscores, units last).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionSettings {
    /// `transaction.max.timeout.ms`: longer transaction timeouts are refused.
    pub transaction_max_timeout_ms: i32,
    /// `transaction.two.phase.commit.enable`: whether another coordinator may decide about transactions.
    pub transaction_two_phase_commit_enable: bool,
    /// `transactional.id.expiration.ms`: an id that was not used for this long is forgotten.
    pub transactional_id_expiration_ms: i64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`: how often timed-out transactions are
    /// looked for.
    pub transaction_abort_timed_out_interval_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`: how often expired ids are looked for.
    pub transaction_remove_expired_interval_ms: i64,
    /// `request.timeout.ms`: how long an answer waits for its records to be committed.
    pub request_timeout_ms: i64,
}

impl Default for TransactionSettings {
    fn default() -> Self {
        Self {
            transaction_max_timeout_ms: 900_000,
            transaction_two_phase_commit_enable: false,
            transactional_id_expiration_ms: 604_800_000,
            transaction_abort_timed_out_interval_ms: 10_000,
            transaction_remove_expired_interval_ms: 3_600_000,
            request_timeout_ms: 30_000,
        }
    }
}
