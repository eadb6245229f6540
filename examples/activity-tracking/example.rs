//! A shop writes every page view once. Two groups read all of them, each for a report of its own.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use klamm_client::OwnedRecord;
use klamm_examples::{Demo, Dice, Result, bar_chart, text};

/// The way through the shop, with the percentage of visitors who go on from each page.
const PAGES: [(&str, usize); 5] = [
    ("/", 80),
    ("/product", 45),
    ("/cart", 70),
    ("/checkout", 60),
    ("/thanks", 0),
];

pub(crate) async fn run(demo: &Demo) -> Result {
    let topic = demo.topic("page-views", 6, &[]).await?;
    let views = visits(&topic);
    let count = views.len();
    let shop = stream::iter(views)
        .map(Ok)
        .forward(demo.producer(&[])?.sink());
    let shop = async { Ok(shop.await?) };
    let ((), funnel, exits) = tokio::try_join!(
        shop,
        funnel(demo, &topic, count),
        exits(demo, &topic, count)
    )?;
    println!("{count} views, by page\n{}", bar_chart(funnel));
    println!(
        "\nVisitors, by the last page that they saw\n{}",
        bar_chart(exits)
    );
    Ok(())
}

/// The visitor is the key, so the views of one visitor stay in order.
fn visits(topic: &str) -> Vec<OwnedRecord> {
    let (mut dice, mut views) = (Dice::default(), Vec::new());
    for visitor in 0..5000 {
        for (page, percent) in PAGES {
            views.push(
                OwnedRecord::new(topic)
                    .key(format!("visitor-{visitor}"))
                    .value(page),
            );
            if dice.below(100) >= percent {
                break;
            }
        }
    }
    views
}

async fn funnel(demo: &Demo, topic: &str, count: usize) -> Result<BTreeMap<String, i64>> {
    let consumer = demo.consumer("funnel")?;
    consumer.subscribe([topic])?;
    let pages = consumer
        .stream()
        .take(count)
        .map_ok(|view| text(view.value()));
    let pages: Vec<_> = pages.try_collect().await?;
    consumer.close().await?;
    Ok(tally(pages))
}

async fn exits(demo: &Demo, topic: &str, count: usize) -> Result<BTreeMap<String, i64>> {
    let consumer = demo.consumer("exits")?;
    consumer.subscribe([topic])?;
    let views = consumer
        .stream()
        .take(count)
        .map_ok(|view| (text(view.key()), text(view.value())));
    let last_pages: BTreeMap<_, _> = views.try_collect().await?;
    consumer.close().await?;
    Ok(tally(last_pages.into_values()))
}

fn tally(pages: impl IntoIterator<Item = String>) -> BTreeMap<String, i64> {
    let mut counts = BTreeMap::new();
    pages
        .into_iter()
        .for_each(|page| *counts.entry(page).or_default() += 1);
    counts
}
