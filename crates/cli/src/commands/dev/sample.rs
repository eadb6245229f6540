//! The sample of `klamm dev --sample`: a small shop whose orders keep coming.
//!
//! Loading it again changes nothing that is there. The topics with traffic keep an hour, so the folder stays small.

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use klamm_backlog::time::now_ms;
use klamm_broker::environment::{Random, SystemRandom};
use klamm_client::{
    Consumer, ConsumerConfig, ErrorCode, NewTopic, Producer, ProducerConfig, ProducerRecord,
};
use klamm_connect::Worker;
use klamm_connect::config::Settings;
use klamm_registry::{Client, Schema, SchemaType, Serializer};
use serde_json::json;

use super::CLIENT_ID;
use crate::terminal::failure::{Context, Failure};

const ORDERS: &str = "sample.orders";
const VIEWS: &str = "sample.page-views";
const PRODUCTS: &str = "sample.products";
const GROUP: &str = "sample-billing";
const CONNECTOR: &str = "sample-products-to-file";

const ORDER_SCHEMA: &str = r#"{"type": "record", "name": "Order", "namespace": "sample", "fields": [
    {"name": "customer", "type": "string"}, {"name": "product", "type": "string"},
    {"name": "quantity", "type": "int"}, {"name": "total_cents", "type": "long"},
    {"name": "placed_ms", "type": "long"}]}"#;

/// Names and prices in cents.
const CATALOG: [(&str, u64); 6] = [
    ("boots", 12_900),
    ("compass", 2_450),
    ("helmet", 7_900),
    ("lantern", 3_490),
    ("map", 990),
    ("rope", 5_600),
];
const CUSTOMERS: u64 = 50;
const VIEW_INTERVAL: Duration = Duration::from_millis(200);
const VIEWS_PER_ORDER: u64 = 3;

pub(super) struct Sample {
    producer: Producer,
    consumer: Consumer,
    orders: Serializer,
}

impl Sample {
    /// Makes the topics, the schema, the products and a connector that copies them into a file in `folder`.
    pub(super) async fn load(
        broker: &str,
        registry: &str,
        worker: &Worker,
        folder: &Path,
    ) -> Result<Self, Failure> {
        let mut config = ProducerConfig::new(broker).context(what)?;
        CLIENT_ID.clone_into(&mut config.client.client_id);
        let producer = Producer::new(config).context(what)?;
        let registry = Client::new(registry).context(what)?;
        let schema = Schema::new(SchemaType::Avro, ORDER_SCHEMA);
        let orders = Serializer::register(&registry, &format!("{ORDERS}-value"), &schema)
            .await
            .context(what)?;

        let settings = [
            ("bootstrap.servers", broker),
            ("client.id", CLIENT_ID),
            ("group.id", GROUP),
            ("auto.offset.reset", "earliest"),
            // The next run takes this member's place at once, without waiting for its session to end.
            ("group.instance.id", GROUP),
        ];
        let consumer = Consumer::new(ConsumerConfig::from_properties(settings).context(what)?)
            .context(what)?;
        let sample = Self {
            producer,
            consumer,
            orders,
        };

        // The products and their connector are made only once, so a later start keeps the user's changes to them.
        if sample.create_topics().await? {
            for (name, cents) in CATALOG {
                sample
                    .send(
                        PRODUCTS,
                        name,
                        json!({"name": name, "price_cents": cents})
                            .to_string()
                            .as_bytes(),
                    )
                    .await?;
            }
            worker
                .put_connector(CONNECTOR, connector(folder))
                .await
                .context(what)?;
        }
        Ok(sample)
    }

    /// Produces and consumes. A user may delete or change the sample's topics, so a failure ends only the traffic.
    pub(super) async fn run(mut self) -> Infallible {
        let Err(failure) = self.trade().await;
        tracing::warn!(
            target: "klamm::dev::sample",
            "{failure}; the sample has failed, and its traffic has stopped until you run klamm dev --sample again"
        );
        std::future::pending().await
    }

    async fn trade(&mut self) -> Result<Infallible, Failure> {
        self.consumer.subscribe([ORDERS]).context(what)?;
        let mut ticks = tokio::time::interval(VIEW_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = ticks.tick() => self.visit().await?,
                // Reading is all that the group is for: its lag shows in the console.
                event = self.consumer.next() => drop(event.context(what)?),
            }
        }
    }

    /// Returns whether the topic of products is new.
    async fn create_topics(&self) -> Result<bool, Failure> {
        let topic = |name, partitions, settings: &[(&str, &str)]| NewTopic {
            partitions: Some(partitions),
            configs: settings
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect(),
            ..NewTopic::new(name)
        };

        let hour = [("retention.ms", "3600000"), ("segment.ms", "600000")];
        let topics = [
            topic(ORDERS, 3, &hour),
            topic(VIEWS, 6, &hour),
            topic(PRODUCTS, 1, &[("cleanup.policy", "compact")]),
        ];

        let mut is_new = false;
        for (name, outcome) in self.producer.admin().create_topics(&topics, false).await? {
            match outcome {
                Err(refusal) if refusal.code == ErrorCode::TOPIC_ALREADY_EXISTS => {}
                outcome => is_new |= outcome.context(what).map(|_| name == PRODUCTS)?,
            }
        }
        Ok(is_new)
    }

    /// Simulates a customer who looks at a product, and sometimes orders it.
    async fn visit(&self) -> Result<(), Failure> {
        let below = |bound: u64| SystemRandom.next_u128() as u32 as u64 % bound;
        let customer = format!("customer-{}", below(CUSTOMERS));
        let (product, cents) = CATALOG[below(CATALOG.len() as u64) as usize];
        let view = json!({"customer": customer, "page": format!("/products/{product}"), "load_ms": 20 + below(300)});
        self.send(VIEWS, &customer, view.to_string().as_bytes())
            .await?;

        if below(VIEWS_PER_ORDER) > 0 {
            return Ok(());
        }

        let quantity = 1 + below(3);
        let order = json!({
            "customer": customer,
            "product": product,
            "quantity": quantity,
            "total_cents": quantity * cents,
            "placed_ms": now_ms(),
        });
        self.send(
            ORDERS,
            &customer,
            &self.orders.serialize(&order).context(what)?,
        )
        .await
    }

    async fn send(&self, topic: &str, key: &str, value: &[u8]) -> Result<(), Failure> {
        let delivery = self
            .producer
            .send(ProducerRecord::new(topic).key(key).value(value))
            .await
            .context(what)?;
        delivery.await.map(drop).context(what)
    }
}

fn connector(folder: &Path) -> Settings {
    const TEXT: &str = "org.apache.kafka.connect.storage.StringConverter";
    let file = folder.join("sample-products.jsonl");
    let settings = [
        (
            "connector.class",
            "org.apache.kafka.connect.file.FileStreamSinkConnector",
        ),
        ("topics", PRODUCTS),
        ("file", &file.to_string_lossy()),
        ("key.converter", TEXT),
        ("value.converter", TEXT),
    ];
    settings
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

fn what() -> String {
    "the sample".to_owned()
}
