//! What the cluster's own balancer is doing, and which brokers are being drained or are in maintenance.

use std::collections::BTreeSet;

use klamm_backlog::Operation;
use klamm_client::Admin;
use klamm_metadata::broker_modes::{DRAINING, MAINTENANCE};
use klamm_protocol::extensions::facts;
use serde::{Deserialize, Serialize};

use super::{modes, settings};
use crate::nodes;

/// The state of balancing in a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Status {
    /// Whether the cluster evens itself out. It drains brokers in any case.
    pub is_enabled: bool,
    /// The brokers that are being drained.
    pub draining: BTreeSet<i32>,
    /// The brokers in maintenance.
    pub maintenance: BTreeSet<i32>,
    /// Whether any broker says that a balancer runs beside it. Apache Kafka and Klamm 75f4ba5 do not.
    pub has_balancer: bool,
    /// The broker whose balancer is in charge.
    pub broker: Option<i32>,
    /// That balancer's report.
    pub work: Work,
}

/// A balancer's report on its own work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Work {
    /// The plan that it carries out, in a few words; empty if there is none.
    pub plan: String,
    /// The steps of that plan that are not done.
    pub steps_left: u64,
    /// The bytes that they have yet to copy.
    pub bytes_left: u64,
    /// The steps of all waves that have ended since its node's start.
    pub steps_total: u64,
    /// Why its last look at the cluster failed; empty if it did not.
    pub failure: String,
    /// A sentence for each thing that its last plan leaves as it is.
    pub notes: Vec<String>,
    /// When it last reported, by its node's clock.
    pub looked_at_ms: i64,
}

#[derive(Deserialize)]
struct Fact {
    is_in_charge: bool,
    #[serde(flatten)]
    work: Work,
}

impl Status {
    /// Asks the brokers. It needs DescribeConfigs on the cluster.
    #[inline(never)]
    pub fn of(admin: &Admin) -> Operation<'_, Self> {
        Box::pin(async move {
            let settings = settings::of_cluster(admin).await?;
            let listed = |list| modes::among(&settings, list).into_keys().collect();
            let mut status = Self {
                is_enabled: settings::balances_itself(&settings),
                draining: listed(DRAINING),
                maintenance: listed(MAINTENANCE),
                ..Self::default()
            };

            for (broker, answer) in nodes::ask_all::<Option<Fact>>(admin, facts::BALANCER).await? {
                let nodes::Answer::Known(Some(fact)) = answer else {
                    continue;
                };
                status.has_balancer = true;
                if fact.is_in_charge {
                    status.broker = Some(broker);
                    status.work = fact.work;
                }
            }
            Ok(status)
        })
    }
}
