//! The application, which is the part to copy: Avro from a registry, an HTTP look-up, and two versions.

use std::path::PathBuf;
use std::sync::OnceLock;

use http_body_util::BodyExt;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use klamm_streams::{
    AsyncCalls, BoxError, HasSerde, SharedSerde, StreamsBuilder, StreamsConfig, Topology,
};
use klamm_streams_serdes::Registry;
use serde::{Deserialize, Serialize};

pub(crate) const ORDER: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "customer", "type": "string"}, {"name": "cents", "type": "long"}]}"#;
const SALE: &str = r#"{"type": "record", "name": "Sale", "fields": [
    {"name": "customer", "type": "string"}, {"name": "country", "type": "string"}, {"name": "cents", "type": "long"}]}"#;

/// Set once at the start. A type's own serde takes no arguments, so it finds the registry here.
pub(crate) static REGISTRY: OnceLock<Registry> = OnceLock::new();

#[derive(Serialize, Deserialize)]
pub(crate) struct Order {
    pub customer: String,
    pub cents: i64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Sale {
    customer: String,
    country: String,
    cents: i64,
}

impl HasSerde for Order {
    fn serde() -> SharedSerde<Self> {
        REGISTRY
            .get()
            .expect("set before a topology is built")
            .avro(ORDER)
    }
}

impl HasSerde for Sale {
    fn serde() -> SharedSerde<Self> {
        REGISTRY
            .get()
            .expect("set before a topology is built")
            .avro(SALE)
    }
}

/// What differs from one environment to the next.
pub(crate) struct Settings {
    /// Also the first part of the topics' names.
    pub application_id: String,
    pub bootstrap_servers: String,
    /// The web service that knows each customer's country.
    pub customers_url: String,
}

/// Version 1 sums the revenue of each country. Version 2 also counts each customer's orders.
pub(crate) fn topology(settings: &Settings, version: u32) -> Result<Topology, BoxError> {
    let http = Client::builder(TokioExecutor::new()).build_http::<String>();
    let customers_url = settings.customers_url.clone();
    let look_up = move |_: Option<&String>, order: &Order| {
        let (http, url) = (
            http.clone(),
            format!("{customers_url}/{}/country", order.customer),
        );
        let (customer, cents) = (order.customer.clone(), order.cents);
        async move {
            fetch(&http, &url).await.map(|country| Sale {
                customer,
                country,
                cents,
            })
        }
    };
    let topic = |name: &str| format!("{}.{name}", settings.application_id);

    let builder = StreamsBuilder::new();
    let orders = builder.stream::<String, Order>(topic("orders").as_str());
    let sales = orders.map_values_async(AsyncCalls::at_most(20), look_up);
    // Stores have names, and repartition topics are named after them, so added operators rename nothing.
    let by_country = sales.group_by(|_, sale| sale.country.clone());
    by_country
        .aggregate(|| 0_i64, |_, sale, sum| sum + sale.cents, "revenue")
        .to_stream()
        .to(topic("revenue"));
    if version >= 2 {
        sales
            .group_by(|_, sale| sale.customer.clone())
            .count("orders-per-customer");
    }
    Ok(builder.build()?)
}

pub(crate) fn config(settings: &Settings, state_dir: PathBuf) -> Result<StreamsConfig, BoxError> {
    let mut config = StreamsConfig::new(&settings.application_id, &settings.bootstrap_servers);
    config.state_dir = state_dir;
    config.set("processing.guarantee", "exactly_once_v2")?;
    Ok(config)
}

/// Any async client will do here. An error goes to the processing error handler, which by default stops the instance.
async fn fetch(http: &Client<HttpConnector, String>, url: &str) -> Result<String, BoxError> {
    let response = http.get(url.parse()?).await?;
    if !response.status().is_success() {
        return Err(format!("{url} answered {}", response.status()).into());
    }
    Ok(String::from_utf8(
        response.into_body().collect().await?.to_bytes().into(),
    )?)
}
