//! A replicated key-value store whose only source of truth is a compacted topic.

use std::collections::BTreeMap;

use klamm_client::{Consumer, Producer, ProducerRecord, StartAt, TopicPartition};
use klamm_examples::{Demo, Result, text};

/// The data, with the offset that it is complete up to. Saving both together makes recovery exact.
#[derive(Clone, Default)]
struct Snapshot {
    data: BTreeMap<String, String>,
    next_offset: i64,
}

struct Replica {
    name: char,
    state: Snapshot,
    log: Consumer,
}

impl Replica {
    fn start(demo: &Demo, topic: &str, name: char, state: Snapshot) -> Result<Self> {
        let mut config = demo.consumer_config("replicas")?;
        // Every replica needs every record, and keeps its own offset.
        config.group_id = None;
        let log = Consumer::new(config)?;
        log.assign([(
            TopicPartition::new(topic, 0),
            StartAt::Offset(state.next_offset),
        )])?;
        Ok(Self { name, state, log })
    }

    /// Applies the log up to a write's offset. From then on, reads of this replica see that write.
    async fn catch_up(&mut self, offset: i64) -> Result {
        let first = self.state.next_offset;
        while self.state.next_offset <= offset {
            let record = self.log.recv().await?;
            match record.value() {
                None => self.state.data.remove(&text(record.key())),
                value => self.state.data.insert(text(record.key()), text(value)),
            };
            self.state.next_offset = record.offset() + 1;
        }
        println!(
            "  replica {} applied {first} to {offset}: {:?}",
            self.name, self.state.data
        );
        Ok(())
    }
}

/// Commits a write, and returns its offset. A record without a value deletes its key.
async fn write(log: &Producer, topic: &str, key: &str, value: Option<&str>) -> Result<i64> {
    let record = ProducerRecord {
        value: value.map(str::as_bytes),
        ..ProducerRecord::new(topic).key(key)
    };
    let offset = log
        .send(record)
        .await?
        .await?
        .offset
        .ok_or("the broker named no offset")?;
    println!(
        "  offset {offset}: {key} = {}",
        value.unwrap_or("(deleted)")
    );
    Ok(offset)
}

pub(crate) async fn run(demo: &Demo) -> Result {
    let topic = &demo
        .topic("store", 1, &[("cleanup.policy", "compact")])
        .await?;
    let log = demo.producer(&[("acks", "all")])?;

    println!("Replicas A and B follow the log");
    let mut a = Replica::start(demo, topic, 'A', Snapshot::default())?;
    let mut b = Replica::start(demo, topic, 'B', Snapshot::default())?;
    write(&log, topic, "theme", Some("light")).await?;
    let offset = write(&log, topic, "banner", Some("sale")).await?;
    a.catch_up(offset).await?;
    b.catch_up(offset).await?;

    println!("\nB saves a snapshot and crashes, and the writes go on");
    let snapshot = b.state.clone();
    drop(b);
    write(&log, topic, "theme", Some("dark")).await?;
    write(&log, topic, "banner", None).await?;
    let offset = write(&log, topic, "currency", Some("EUR")).await?;
    a.catch_up(offset).await?;

    println!("\nB returns with its snapshot, and C joins with nothing");
    Replica::start(demo, topic, 'B', snapshot)?
        .catch_up(offset)
        .await?;
    Replica::start(demo, topic, 'C', Snapshot::default())?
        .catch_up(offset)
        .await
}
