//! A source whose tasks each count into a topic of their own, and panic after every few numbers.

use std::time::Duration;

use klamm_connect::config::{Config, ConfigDef, Settings};
use klamm_connect::data::Map;
use klamm_connect::{
    Error, SourceConnector, SourceConnectorContext, SourceRecord, SourceTask, SourceTaskContext,
};

/// Not a multiple of the transactions' length, so a panic leaves one open.
const NUMBERS_PER_LIFE: i64 = 17;
const NUMBERS_PER_TRANSACTION: i64 = 5;

pub(super) struct Numbers;

impl SourceConnector for Numbers {
    type Task = Counting;

    fn config() -> ConfigDef {
        ConfigDef::new()
    }

    async fn start(_: Config, _: SourceConnectorContext) -> Result<Self, Error> {
        Ok(Self)
    }

    async fn task_configs(&self, max_tasks: usize) -> Result<Vec<Settings>, Error> {
        Ok(vec![Settings::new(); max_tasks])
    }

    fn can_define_transaction_boundaries(_: &Settings) -> bool {
        true
    }
}

pub(super) struct Counting {
    context: SourceTaskContext,
    partition: Map,
    numbers: std::ops::Range<i64>,
    has_aborted: bool,
}

impl SourceTask for Counting {
    async fn start(_: Config, context: SourceTaskContext) -> Result<Self, Error> {
        let partition = Map::from([("task", (context.task() as i64).into())]);
        let next = context
            .offset(&partition)
            .await?
            .map_or(0, |it| it.get("last").unwrap().as_i64().unwrap() + 1);
        Ok(Self {
            context,
            partition,
            numbers: next..next + NUMBERS_PER_LIFE,
            has_aborted: false,
        })
    }

    async fn poll(&mut self) -> Result<Vec<SourceRecord>, Error> {
        tokio::time::sleep(Duration::from_millis(10)).await;
        if let Some(transactions) = self.context.transactions()
            && !self.has_aborted
        {
            self.has_aborted = true;
            transactions.abort();
            return Ok(self.record(-7));
        }
        let number = self
            .numbers
            .next()
            .unwrap_or_else(|| std::panic::resume_unwind(Box::new("on purpose")));
        if let Some(transactions) = self.context.transactions()
            && number % NUMBERS_PER_TRANSACTION == 0
        {
            transactions.commit();
        }
        Ok(self.record(number))
    }
}

impl Counting {
    fn record(&self, number: i64) -> Vec<SourceRecord> {
        let record = SourceRecord::new(
            format!("numbers-{}", self.context.task()),
            number.to_string(),
        );
        vec![record.at(self.partition.clone(), Map::from([("last", number.into())]))]
    }
}
