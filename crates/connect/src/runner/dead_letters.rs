//! A sink's dead-letter queue.
//!
//! A dead letter that cannot be written fails the task, and its offset is not committed. Kafka only logs that
//! and loses it.

use klamm_client::{Delivery, Header, NewTopic};
use tokio::sync::Mutex;

use super::pipeline::Failure;
use super::{Run, shortened, trace};
use crate::clients::{OwnedProducer, ensure_topic};
use crate::config::Config;
use crate::job::Job;
use crate::unstable::RawRecord;
use crate::{Context, Error};

/// A consumed record with its topic, partition and offset.
#[derive(Debug)]
pub(super) struct Letter<'a> {
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) raw: &'a RawRecord,
}

pub(super) struct DeadLetters {
    topic: String,
    producer: OwnedProducer,
    has_context: bool,
    in_flight: Mutex<Vec<Delivery>>,
}

impl DeadLetters {
    /// Creates the topic. Returns `None` if the connector names none.
    pub(super) async fn open(run: &Run, config: &Config) -> Result<Option<Self>, Error> {
        const FACTOR: &str = "errors.deadletterqueue.topic.replication.factor";
        let topic: String = config.get("errors.deadletterqueue.topic.name")?;
        if topic.is_empty() {
            return Ok(None);
        }

        let clients = run.herder.clients(Some(config));
        let new = NewTopic {
            partitions: Some(1),
            replication_factor: config.get(FACTOR)?,
            ..NewTopic::new(&topic)
        };
        let admin = clients.admin(&format!("connector-dlq-adminclient-{}", run.job))?;
        ensure_topic(&admin, new).await.context(format!(
            "Could not initialize dead letter queue with topic={topic}"
        ))?;

        Ok(Some(Self {
            topic,
            producer: clients
                .producer(&format!("connector-dlq-producer-{}", run.job), None)
                .await?,
            has_context: config.get("errors.deadletterqueue.context.headers.enable")?,
            in_flight: Mutex::default(),
        }))
    }

    pub(super) async fn send(
        &self,
        job: &Job,
        failure: &Failure,
        letter: &Letter<'_>,
    ) -> Result<(), Error> {
        let context = if self.has_context {
            context(job, failure, letter)
        } else {
            Vec::new()
        };
        let mut headers = letter.raw.headers();
        headers.extend(context.iter().map(|(key, value)| Header {
            key: key.as_bytes(),
            value: Some(value.as_bytes()),
        }));

        let delivery = self
            .producer
            .send(letter.raw.to_topic(&self.topic, &headers))
            .await
            .context(self.failed())?;
        self.in_flight.lock().await.push(delivery);
        Ok(())
    }

    /// Waits for all letters. After one is lost, this fails for good.
    pub(super) async fn flush(&self) -> Result<(), Error> {
        let mut in_flight = self.in_flight.lock().await;
        self.producer.flush().await;
        for delivery in in_flight.iter() {
            delivery.clone().await.context(self.failed())?;
        }
        in_flight.clear();
        Ok(())
    }

    fn failed(&self) -> String {
        format!(
            "Could not produce message to dead letter queue. topic={}",
            self.topic
        )
    }
}

fn context(job: &Job, failure: &Failure, letter: &Letter<'_>) -> Vec<(&'static str, String)> {
    vec![
        ("__connect.errors.topic", letter.topic.to_owned()),
        ("__connect.errors.partition", letter.partition.to_string()),
        ("__connect.errors.offset", letter.offset.to_string()),
        ("__connect.errors.connector.name", job.connector.clone()),
        (
            "__connect.errors.task.id",
            job.task.unwrap_or(0).to_string(),
        ),
        ("__connect.errors.stage", failure.stage.to_owned()),
        ("__connect.errors.class.name", failure.class.clone()),
        (
            "__connect.errors.exception.class.name",
            failure.error.class().to_owned(),
        ),
        (
            "__connect.errors.exception.message",
            shortened(failure.error.message()).to_owned(),
        ),
        (
            "__connect.errors.exception.stacktrace",
            trace(&failure.error),
        ),
    ]
}
