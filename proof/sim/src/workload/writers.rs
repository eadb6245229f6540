//! Transactional producers: they commit, abort, stall, die, and take each other's transactional id.

use std::collections::BTreeMap;
use std::error::Error;

use klamm_client::{
    FeatureUpgrade, GroupMetadata, GroupOffset, Producer, ProducerRecord, TopicPartition,
    TransactionError,
};
use tokio::time::Instant;

use super::admin::Admin;
use super::producers::{self, OLD_MS};
use super::{INPUT, PARTITIONS, REQUEST_TIMEOUT, Workload};
use crate::check::{Holder, Stamp};

/// The writers' transactional ids. Each commits offsets for the group of the same name.
pub(super) const IDS: [&str; 2] = ["writer-a", "writer-b"];

/// Sets `transaction.version` to 1, if the seed says so.
pub(super) async fn prepare(workload: &Workload, admin: &Admin) -> Result<(), String> {
    if !workload.has_old_transactions() {
        return Ok(());
    }
    workload.trace.note("transaction.version is 1");
    let levels = BTreeMap::from([(
        "transaction.version".to_owned(),
        (1, FeatureUpgrade::SafeDowngrade),
    )]);
    super::admin::all_done(admin.client().update_features(&levels, false).await)
}

/// Runs one producer after the other, until the workload stops.
pub(super) async fn run(workload: Workload, id: &'static str) {
    while !workload.is_stopping() {
        let name = workload.name(id);
        workload.live(&name, write(&workload, &name, id)).await;
        workload.pause(2000).await;
    }
}

/// Returns a transactional producer.
pub(super) fn open(workload: &Workload, name: &str, id: &str) -> Result<Producer, &'static str> {
    let settings = [
        ("transactional.id", id),
        (
            "transaction.timeout.ms",
            *workload.dice.pick(&["2000", "6000", "6000"]),
        ),
        (
            "max.in.flight.requests.per.connection",
            *workload.dice.pick(&["1", "5"]),
        ),
    ];
    producers::open(workload, name, settings).ok_or("no client")
}

/// Ends a producer whose requests may still be on their way. Before `transaction.version` 2 they would
/// count for its next transaction, in Kafka as well (KIP-890).
pub(super) fn may_go_on(
    workload: &Workload,
    transaction_began: Instant,
) -> Result<(), &'static str> {
    let has_late_requests =
        workload.has_old_transactions() && transaction_began.elapsed() >= REQUEST_TIMEOUT;
    if has_late_requests {
        Err("a request may have timed out")
    } else {
        Ok(())
    }
}

/// Checks the offsets that the writers' transactions have committed.
pub(super) async fn audit(workload: &Workload, admin: &klamm_client::Admin) -> Result<(), String> {
    for id in IDS {
        let offsets = admin
            .list_group_offsets(id, None)
            .await
            .map_err(|error| format!("{id}: {error}"))?;
        workload
            .checks
            .transactions()
            .check_offset(id, offsets.values().next().map(|it| it.offset))?;
    }
    Ok(())
}

async fn write(workload: &Workload, name: &str, id: &'static str) -> Result<(), Box<dyn Error>> {
    let producer = open(workload, name, id)?;
    let holders_before = workload.checks.transactions().holders(id);
    producer.init_transactions().await?;
    let holder = workload
        .checks
        .transactions()
        .initialized(id, holders_before);
    let writer = Writer {
        workload,
        name,
        id,
        holder,
        producer,
    };
    while !workload.is_stopping() {
        let began = Instant::now();
        writer.transaction().await?;
        may_go_on(workload, began)?;
        workload.pause(300).await;
    }
    Ok(())
}

struct Writer<'w> {
    workload: &'w Workload,
    name: &'w str,
    id: &'static str,
    holder: Holder,
    producer: Producer,
}

impl Writer<'_> {
    async fn transaction(&self) -> Result<(), TransactionError> {
        let Workload {
            checks,
            trace,
            dice,
            ..
        } = self.workload;
        self.producer.begin_transaction()?;
        let number = checks.transactions().begin(self.holder);
        trace.note(format_args!("{} begins transaction {number}", self.name));
        let filled = self.fill(number).await;
        if let Err(error) = &filled {
            trace.note(format_args!("{}: {error}", self.name));
        }
        self.workload.maybe_stall(self.name, 2).await;
        if filled.is_ok() && dice.percent(75) {
            match self.commit(number).await {
                Err(TransactionError::MustAbort { reason }) => {
                    trace.note(format_args!("{}: {reason}", self.name))
                }
                ended => return ended,
            }
        }
        trace.note(format_args!("{} aborts transaction {number}", self.name));
        trace.judge(self.name, checks.transactions().aborted(number));
        self.producer.abort_transaction().await
    }

    async fn fill(&self, number: u32) -> Result<(), Box<dyn Error>> {
        let count = self.workload.dice.within(1..6);
        let offset_before = self.workload.dice.below(2 * count);
        for sequence in 0..count {
            if sequence == offset_before {
                self.send_offset(number).await?;
            }
            self.send(Stamp {
                producer: number,
                sequence,
            })
            .await?;
            self.workload.pause(30).await;
        }
        Ok(())
    }

    async fn send(&self, stamp: Stamp) -> Result<(), Box<dyn Error>> {
        let Workload {
            checks,
            trace,
            dice,
            ..
        } = self.workload;
        let is_fenced = checks.transactions().is_fenced(self.holder);
        let (partition, value) = (
            dice.below(PARTITIONS as u64) as i32,
            stamp.value(dice.below(200) as usize),
        );
        let record = ProducerRecord::new(INPUT)
            .partition(partition)
            .value(&value)
            .timestamp_ms(OLD_MS);
        let delivery = self.producer.send(record).await?;
        checks.transactions().sent(partition, stamp);
        // Otherwise a fenced producer would never get as far as its commit.
        if is_fenced && dice.percent(70) {
            delivery.await?;
            trace.violation(format_args!(
                "{} is fenced, and has {stamp} acknowledged",
                self.name
            ));
        }
        Ok(())
    }

    async fn send_offset(&self, number: u32) -> Result<(), TransactionError> {
        let Workload { checks, trace, .. } = self.workload;
        let is_fenced = checks.transactions().is_fenced(self.holder);
        let offsets = BTreeMap::from([(
            TopicPartition::new(INPUT, 0),
            GroupOffset::new(number.into()),
        )]);
        self.producer
            .send_offsets_to_transaction(&offsets, &GroupMetadata::new(self.id))
            .await?;
        checks.transactions().offset_sent(number);
        if is_fenced {
            trace.violation(format_args!(
                "{} is fenced, and has offset {number} acknowledged",
                self.name
            ));
        }
        Ok(())
    }

    async fn commit(&self, number: u32) -> Result<(), TransactionError> {
        let Workload { checks, trace, .. } = self.workload;
        checks.transactions().committing(number);
        match self.producer.commit_transaction().await {
            Err(TransactionError::Request(_)) => self.producer.commit_transaction().await?,
            ended => ended?,
        }
        trace.note(format_args!(
            "{} has committed transaction {number}",
            self.name
        ));
        trace.judge(self.name, checks.transactions().committed(number));
        Ok(())
    }
}
