//! Orders are joined with a table of prices and summed by product, exactly once. The application is replaced
//! halfway by one without local state, which goes on with the right sums.

use std::collections::BTreeMap;

use futures_util::SinkExt;
use klamm_client::{OwnedRecord, ProducerRecord};
use klamm_examples::{Demo, Dice, Result, bar_chart, text};
use klamm_streams::{HasSerde, Streams, StreamsBuilder};

const PRICES: [(&str, i64); 5] = [
    ("tea", 4),
    ("coffee", 9),
    ("cup", 12),
    ("kettle", 35),
    ("grinder", 48),
];
const ORDERS_PER_SHIFT: usize = 500;

async fn start_application(demo: &Demo, instance: &str) -> Result<Streams> {
    let builder = StreamsBuilder::new();
    let prices = builder.table::<String, i64>(demo.name("prices").as_str());
    builder
        .stream::<String, i64>(demo.name("orders").as_str())
        .join_table(&prices, |quantity, price| quantity * price)
        .group_by_key()
        .aggregate(|| 0_i64, |_product, amount, sum| sum + amount, "revenue")
        .to_stream()
        .to(demo.name("revenue").as_str());

    let mut config = demo.streams_config("accounting");
    config.set("processing.guarantee", "exactly_once_v2")?;
    config.state_dir.push(instance);
    Ok(Streams::start(builder.build()?, config).await?)
}

pub(crate) async fn run(demo: &Demo) -> Result {
    let prices = demo
        .topic("prices", 2, &[("cleanup.policy", "compact")])
        .await?;
    let orders = demo.topic("orders", 2, &[]).await?;
    let (producer, report) = (demo.producer(&[])?, demo.consumer("report")?);
    report.subscribe([demo.topic("revenue", 2, &[]).await?])?;
    for (product, price) in PRICES {
        // An order is joined with the prices that are older than it.
        let record = ProducerRecord::new(&prices)
            .key(product)
            .timestamp_ms(demo.now_ms - 1);
        producer
            .send(record.value(&price.to_be_bytes()))
            .await?
            .await?;
    }

    let (mut shop, mut dice, mut till, mut revenue) =
        (producer.sink(), Dice::default(), 0, BTreeMap::new());
    for shift in ["morning", "evening"] {
        for _ in 0..ORDERS_PER_SHIFT {
            let ((product, price), quantity) =
                (PRICES[dice.below(PRICES.len())], 1 + dice.below(3) as i64);
            shop.feed(
                OwnedRecord::new(orders.as_str())
                    .key(product)
                    .value(quantity.to_be_bytes()),
            )
            .await?;
            till += quantity * price;
        }
        shop.flush().await?;

        let application = start_application(demo, shift).await?;
        for _ in 0..ORDERS_PER_SHIFT {
            let update = report.recv().await?;
            revenue.insert(
                text(update.key()),
                i64::serde().deserialize(update.value().unwrap_or_default())?,
            );
        }
        application.close().await?;
        println!(
            "Revenue after the {shift}'s instance\n{}\n",
            bar_chart(revenue.clone())
        );
    }
    println!(
        "The sums add up to {}, and the shop's till has {till}",
        revenue.values().sum::<i64>()
    );
    Ok(report.close().await?)
}
