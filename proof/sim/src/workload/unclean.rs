//! A topic of two replicas with unclean elections. It may lose acknowledged records, but it stays one log:
//! no batch is damaged, records are in the order of sending, and a consumer that has read all along ends up
//! with the records that a new one gets, because it goes back to where the histories part (KIP-320).

use std::cell::RefCell;

use super::admin::Admin;
use super::ledger::{Contents, Ledger, reader};
use super::{Workload, eventually};
use crate::clock::START_MS;
use crate::names::UNCLEAN_TOPIC;

pub(super) async fn prepare(workload: &Workload, admin: &Admin) -> Result<(), String> {
    let settings = [
        ("unclean.leader.election.enable", "true"),
        ("min.insync.replicas", "1"),
        (
            "internal.segment.bytes",
            *workload.dice.pick(&["2000", "1000000"]),
        ),
    ];
    admin
        .create(UNCLEAN_TOPIC, workload.shape.replicas().min(2), &settings)
        .await
}

/// Writes and follows until the workload stops, and audits the topic.
pub(super) async fn run(workload: Workload) {
    let followed = RefCell::default();
    let ended = tokio::select! {
        biased;
        failed = follow(&workload, &followed) => failed,
        audited = write(&workload, &followed) => audited,
    };
    workload.trace.judge(UNCLEAN_TOPIC, ended);
}

/// Returns only if a read fails.
async fn follow(workload: &Workload, followed: &RefCell<Contents>) -> Result<(), String> {
    let mut consumer = reader(workload, UNCLEAN_TOPIC)?;
    loop {
        let event = consumer.next().await.map_err(|error| error.to_string())?;
        followed.borrow_mut().take(event)?;
    }
}

async fn write(workload: &Workload, followed: &RefCell<Contents>) -> Result<(), String> {
    let mut ledger = Ledger::open(workload, UNCLEAN_TOPIC).ok_or("no client")?;
    while !workload.is_stopping() {
        if let Err(error) = ledger.write(START_MS).await {
            workload
                .trace
                .note(format_args!("{UNCLEAN_TOPIC}: {error}"));
        }
        workload.pause(200).await;
    }
    eventually(workload, async || {
        let last = ledger.write(START_MS).await?;
        let found = ledger.read().await?.numbers;
        if !found.contains_key(&last) || !found.values().is_sorted() {
            return Err(format!(
                "the record at {last} is missing, or records are out of order: {found:?}"
            ));
        }
        let followed = followed.borrow();
        match found
            .range(..last)
            .find(|(offset, number)| followed.numbers.get(offset) != Some(number))
        {
            Some((offset, number)) => Err(format!(
                "{number} is at {offset}, where a consumer that has read all along has {:?}",
                followed.numbers.get(offset)
            )),
            None => Ok(()),
        }
    })
    .await
}
