//! The share group of the [steady clients](super::steady). Its member accepts every record of
//! [`PLAIN`].

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::error::Error;
use std::time::Duration;

use klamm_broker::environment::Random;
use klamm_client::{Acknowledgement, ShareConsumer, Uuid};
use tokio::time::timeout;

use super::Workload;
use super::admin::Admin;
use super::steady::PLAIN;

const GROUP: &str = "workers";
/// The highest limit, so that lost responses cannot use up a record's deliveries.
const DELIVERY_LIMIT: i16 = 25;
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// The offsets that any member has received.
pub(crate) type Deliveries = BTreeSet<i64>;

impl Workload {
    /// Whether the group has `share.auto.offset.reset=latest`, which is Kafka's default. Such a
    /// group skips its backlog if a missing state is initialized like a new one.
    pub(crate) fn starts_jobs_at_latest(&self) -> bool {
        self.dice_of_run("first job").percent(50)
    }
}

/// Sets the group's start and its delivery limit.
pub(super) async fn prepare(workload: &Workload, admin: &Admin) -> Result<(), String> {
    workload.checks.shares().delivery_limit = DELIVERY_LIMIT;
    let start = if workload.starts_jobs_at_latest() {
        "latest"
    } else {
        "earliest"
    };
    let limit = DELIVERY_LIMIT.to_string();
    let settings = [
        ("share.auto.offset.reset", start),
        ("share.delivery.count.limit", &limit),
    ];
    admin.configure_group(GROUP, &settings).await
}

/// A member of the group.
pub(super) struct Worker<'a> {
    consumer: ShareConsumer,
    deliveries: &'a RefCell<Deliveries>,
}

impl<'a> Worker<'a> {
    pub(super) fn open(
        workload: &Workload,
        name: &str,
        deliveries: &'a RefCell<Deliveries>,
    ) -> Result<Self, Box<dyn Error>> {
        let config = workload.consumer_config(name, &[("group.id", GROUP)])?;
        let member_id = Uuid::from_u128(workload.dice.next_u128());
        let consumer = ShareConsumer::with_member_id(config, workload.network(name), member_id)?;
        consumer.subscribe([PLAIN]);
        Ok(Self {
            consumer,
            deliveries,
        })
    }

    /// Accepts the next records, and commits that. Returns false if no record comes soon.
    pub(super) async fn work(&mut self) -> Result<bool, Box<dyn Error>> {
        let Ok(records) = timeout(POLL_TIMEOUT, self.consumer.next()).await else {
            return Ok(false);
        };
        let records = records?;
        for record in records.iter().flatten() {
            self.deliveries.borrow_mut().insert(record.offset);
            self.consumer
                .acknowledge(record.offset, Acknowledgement::Accept);
        }
        self.consumer.commit().await?;
        Ok(true)
    }
}
