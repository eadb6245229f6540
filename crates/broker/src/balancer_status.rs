//! The status of the balancer beside a broker. The node shows it in its facts and its metrics.

/// The present work of a balancer, and its totals since the node's start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalancerStatus {
    /// The plan that it carries out, in a few words; empty if there is none.
    pub plan: String,
    /// The steps of that plan that are not done.
    pub steps_left: u64,
    /// The bytes that they have yet to copy.
    pub bytes_left: u64,
    /// The steps of all waves that have ended.
    pub steps_total: u64,
    /// Why its last check of the cluster failed; empty if it succeeded.
    pub failure: String,
    /// A sentence for each thing that its last plan leaves unchanged.
    pub notes: Vec<String>,
    /// When it last reported, by the node's wall clock.
    pub looked_at_ms: i64,
}
