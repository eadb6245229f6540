//! A ledger stores events and no balances. Replaying them gives the balances of any day, and their reasons.

use std::collections::BTreeMap;

use klamm_client::{Event, ProducerRecord, StartAt, TopicPartition};
use klamm_examples::{Demo, Result, bar_chart};
use serde::{Deserialize, Serialize};

const PARTITIONS: i32 = 3;
/// Day, from, to and amount.
const TRANSFERS: [(u32, &str, &str, i64); 6] = [
    (1, "employer", "checking", 3000),
    (2, "checking", "savings", 800),
    (3, "checking", "rent", 1100),
    (9, "checking", "holiday", 999),
    (15, "savings", "holiday", 300),
    (28, "checking", "savings", 650),
];

#[derive(Serialize, Deserialize)]
struct Booked {
    day: u32,
    account: String,
    other: String,
    amount: i64,
}

pub(crate) async fn run(demo: &Demo) -> Result {
    let topic = demo
        .topic("ledger", PARTITIONS, &[("retention.ms", "-1")])
        .await?;
    book(demo, &topic).await?;
    let events = replay(demo, &topic).await?;

    println!("\nStatement of checking");
    let mut balance = 0;
    for Booked {
        day, other, amount, ..
    } in events.iter().filter(|event| event.account == "checking")
    {
        balance += amount;
        println!("  day {day:>2}  {other:<9}{amount:>+6}{balance:>7}");
    }
    for day in [2, 31] {
        let mut balances = BTreeMap::new();
        for event in events
            .iter()
            .filter(|event| event.day <= day && event.account != "employer")
        {
            *balances.entry(event.account.clone()).or_default() += event.amount;
        }
        println!("\nBalances on day {day}\n{}", bar_chart(balances));
    }
    Ok(())
}

/// A transfer is two events in one transaction, so money never leaves an account without arriving.
async fn book(demo: &Demo, topic: &str) -> Result {
    let producer = demo.producer(&[("transactional.id", &demo.name("bookkeeper"))])?;
    producer.init_transactions().await?;
    for (day, from, to, amount) in TRANSFERS {
        let append = async |account: &str, other: &str, amount| -> Result {
            let event = serde_json::to_vec(&Booked {
                day,
                account: account.into(),
                other: other.into(),
                amount,
            })?;
            producer
                .send(ProducerRecord::new(topic).key(account).value(&event))
                .await?
                .await?;
            Ok(())
        };
        producer.begin_transaction()?;
        append(from, to, -amount).await?;
        if day == 9 {
            println!("The transfer of day {day} is aborted after {amount} left {from}");
            producer.abort_transaction().await?;
        } else {
            append(to, from, amount).await?;
            producer.commit_transaction().await?;
        }
    }
    // Starting over waits until readers of every partition can see the last commit.
    Ok(demo
        .producer(&[("transactional.id", &demo.name("bookkeeper"))])?
        .init_transactions()
        .await?)
}

async fn replay(demo: &Demo, topic: &str) -> Result<Vec<Booked>> {
    let mut consumer = demo.consumer("auditor")?;
    consumer.assign(
        (0..PARTITIONS).map(|index| (TopicPartition::new(topic, index), StartAt::Earliest)),
    )?;
    let (mut events, mut ended) = (Vec::new(), 0);
    while ended < PARTITIONS {
        match consumer.next().await? {
            Event::Records(records) => {
                for record in &records {
                    events.push(serde_json::from_slice(record?.value.unwrap_or_default())?);
                }
            }
            Event::EndOfPartition { .. } => ended += 1,
            _ => {}
        }
    }
    Ok(events)
}
