//! Plays the world around `application.rs`: a cluster, a registry, a web service, a shop that never stops, and
//! the system that replaces one instance after the other.
#![allow(clippy::print_stdout, reason = "examples print their results")]

mod application;

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::Path;
use klamm_client::ProducerRecord;
use klamm_examples::{Demo, Dice, Result, text};
use klamm_registry::{Client, Schema, SchemaType, Serializer, Server};
use klamm_streams::{HasSerde, Streams, StreamsError};
use tokio::net::TcpListener;
use tokio::sync::SetOnce;

use self::application::{ORDER, Order, REGISTRY, Settings};

const COUNTRIES: [(&str, &str); 4] = [
    ("ada", "uk"),
    ("grace", "us"),
    ("konrad", "de"),
    ("alan", "uk"),
];
const ORDER_INTERVAL: Duration = Duration::from_millis(10);
const HAND_OVER_PATIENCE: Duration = Duration::from_secs(60);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    run(std::env::args().nth(1), &mut |line| println!("{line}")).await
}

/// Uses the cluster at an address, or starts a broker.
pub(crate) async fn run(address: Option<String>, say: &mut dyn FnMut(String)) -> Result {
    let demo = Demo::new(address)?;
    let (orders, revenue) = (
        demo.topic("sales.orders", 4, &[]).await?,
        demo.topic("sales.revenue", 1, &[]).await?,
    );
    let bootstrap_servers = demo.streams_config("sales").bootstrap_servers;
    let registry = start_registry(&demo, &bootstrap_servers).await?;
    let client = Client::new(&registry.urls())?;
    REGISTRY.get_or_init(|| client.clone().into());
    let settings = Settings {
        application_id: demo.name("sales"),
        bootstrap_servers,
        customers_url: serve_customers().await?,
    };

    let is_deployed = SetOnce::new();
    let deployment = async {
        let instances = deploy(&demo, &settings, say).await;
        is_deployed.set(())?;
        instances
    };
    let (instances, till) =
        tokio::try_join!(deployment, sell(&demo, &client, &orders, &is_deployed))?;

    let (report, mut sums) = (demo.consumer("report")?, BTreeMap::new());
    report.subscribe([revenue])?;
    while sums.values().sum::<i64>() < till.values().sum() {
        let update = report.recv().await?;
        sums.insert(
            text(update.key()),
            i64::serde().deserialize(update.value().unwrap_or_default())?,
        );
    }
    if sums != till {
        return Err(format!("the revenue is {sums:?}, but the shop's till has {till:?}").into());
    }
    say(format!(
        "The revenue of all {} countries equals the shop's till",
        sums.len()
    ));
    for instance in instances {
        instance.close().await?;
    }
    registry.stop().await;
    Ok(report.close().await?)
}

/// Starts two instances of version 1, and replaces one after the other. Returns those that run at the end.
async fn deploy(
    demo: &Demo,
    settings: &Settings,
    say: &mut dyn FnMut(String),
) -> Result<Vec<Streams>> {
    let start = async |name: &str, version| -> Result<Streams> {
        let config =
            application::config(settings, demo.streams_config("sales").state_dir.join(name))?;
        // This returns when the instance runs its tasks, as a readiness probe on `/ready` would.
        Ok(Streams::start(application::topology(settings, version)?, config).await?)
    };
    let old = [("a", start("a", 1).await?), ("b", start("b", 1).await?)];
    say("Instances a and b run version 1".to_owned());

    let (mut new, mut version) = (Vec::new(), 2);
    for ((old_name, old), name) in old.into_iter().zip(["c", "d"]) {
        new.push(match start(name, version).await {
            Err(refusal) if matches!(refusal.downcast_ref(), Some(StreamsError::Join(_))) => {
                say(format!("Version {version} is refused: {refusal}"));
                version = 1;
                start(name, version).await?
            }
            started => started?,
        });
        say(format!("Instance {name} runs version {version}"));
        // `run_until_interrupted` does these two steps at SIGTERM.
        old.hand_over(HAND_OVER_PATIENCE).await;
        let left = old.tasks().len();
        old.close().await?;
        say(format!(
            "Instance {old_name} has closed, with {left} tasks left to move"
        ));
    }
    Ok(new)
}

/// Sends orders until the deployment is over. Returns the cents of each country.
async fn sell(
    demo: &Demo,
    registry: &Client,
    topic: &str,
    is_deployed: &SetOnce<()>,
) -> Result<BTreeMap<String, i64>> {
    let schema = Schema::new(SchemaType::Avro, ORDER);
    let serializer = Serializer::register(registry, &format!("{topic}-value"), &schema).await?;
    let (shop, mut dice, mut till) = (demo.producer(&[])?, Dice::default(), BTreeMap::new());
    for (number, (customer, country)) in COUNTRIES.into_iter().cycle().enumerate() {
        if is_deployed.initialized() {
            break;
        }
        let order = Order {
            customer: customer.to_owned(),
            cents: 1 + dice.below(5000) as i64,
        };
        shop.send(
            ProducerRecord::new(topic)
                .key(&number.to_string())
                .value(&serializer.serialize(&order)?),
        )
        .await?
        .await?;
        *till.entry(country.to_owned()).or_default() += order.cents;
        tokio::time::sleep(ORDER_INTERVAL).await;
    }
    Ok(till)
}

async fn start_registry(demo: &Demo, bootstrap_servers: &str) -> Result<Server> {
    let mut config = klamm_registry::Config::default();
    config.set("listeners", "127.0.0.1:0")?;
    config.set("kafkastore.bootstrap.servers", bootstrap_servers)?;
    config.set("kafkastore.topic", &demo.name("schemas"))?;
    config.set("schema.registry.group.id", &demo.name("registry"))?;
    Ok(Server::start(config).await?)
}

/// Starts the web service that knows each customer's country, and returns its URL.
async fn serve_customers() -> Result<String> {
    let country = async |Path(name): Path<String>| {
        tokio::time::sleep(Duration::from_millis(20)).await;
        COUNTRIES
            .into_iter()
            .find(|(customer, _)| *customer == name)
            .map_or("unknown", |(_, country)| country)
    };
    let routes = axum::Router::new().route("/{name}/country", axum::routing::get(country));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, routes).into_future());
    Ok(url)
}
