//! The clients' numbers reach a recorder of the `metrics` crate.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klamm_client::ProducerRecord;
use klamm_embedded::Broker;
use klamm_harness::waiting::until_async;
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};

use crate::embedded::{member, producer};
use crate::waits::soon;

/// Keeps each series under its name and the values of its labels.
#[derive(Default)]
struct Series(Mutex<BTreeMap<String, Arc<AtomicU64>>>);

impl Series {
    fn cell(&self, key: &Key) -> Arc<AtomicU64> {
        let name = key.labels().fold(key.name().to_owned(), |name, label| {
            name + " " + label.value()
        });
        Arc::clone(self.0.lock().unwrap().entry(name).or_default())
    }

    fn counter(&self, name: &str) -> Option<u64> {
        Some(self.0.lock().unwrap().get(name)?.load(Ordering::Relaxed))
    }

    fn gauge(&self, name: &str) -> Option<f64> {
        self.counter(name).map(f64::from_bits)
    }
}

impl Recorder for Series {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.cell(key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.cell(key))
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

#[tokio::test]
async fn totals_and_lags_are_published_and_a_closed_consumer_leaves_no_lag() {
    const INTERVAL: Duration = Duration::from_millis(5);
    let series = Series::default();
    let _installed = metrics::set_default_local_recorder(&series);
    let broker = Broker::start();
    let producer = producer(&broker, &[]);
    producer.export_metrics("shop", INTERVAL);
    for _ in 0..3 {
        drop(producer.send(ProducerRecord::new("t")).await.unwrap());
    }
    until_async("all records are delivered", async || {
        series.counter("klamm_producer_delivered_records_total shop") == Some(3)
    })
    .await;

    let consumer = member(&broker);
    consumer.export_metrics("billing", INTERVAL);
    consumer
        .commit_record(&soon(consumer.recv()).await.unwrap())
        .await
        .unwrap();
    until_async("the lag is shown", async || {
        series.gauge("klamm_consumer_lag billing t 0") == Some(2.0)
    })
    .await;
    until_async("a commit is counted", async || {
        series.counter("klamm_consumer_commits_total billing") >= Some(1)
    })
    .await;
    consumer.close().await.unwrap();
    until_async("the lag is gone", async || {
        series.gauge("klamm_consumer_lag billing t 0") == Some(0.0)
    })
    .await;
}
