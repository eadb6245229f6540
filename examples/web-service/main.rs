//! A web service that takes orders, bills them in parallel, and stops cleanly. README.md shows a run.
#![allow(clippy::print_stderr, reason = "the example logs to standard error")]

use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use klamm_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, ConsumerMonitor, ConsumerRecord, Error, ErrorKind,
    HandlerError, Producer, ProducerConfig, ProducerRecord,
};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

type Outcome = Result<(), Box<dyn std::error::Error + Send + Sync>>;

/// The three steps of stopping take at most 25 s together. Kubernetes kills a pod 30 s after SIGTERM.
const HTTP_PATIENCE: Duration = Duration::from_secs(5);
const CONSUMER_PATIENCE: Duration = Duration::from_secs(15);
const PRODUCER_PATIENCE: Duration = Duration::from_secs(5);

#[derive(Clone)]
struct Clients {
    producer: Producer,
    consumer: ConsumerMonitor,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let mut arguments = std::env::args().skip(1);
    let servers = arguments
        .next()
        .unwrap_or_else(|| "localhost:9092".to_owned());
    let listener =
        TcpListener::bind(arguments.next().as_deref().unwrap_or("127.0.0.1:3000")).await?;
    eprintln!("listening on {}", listener.local_addr()?);
    let mut terminate = signal(SignalKind::terminate())?;
    let stop = async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
    };
    serve(&servers, listener, stop).await
}

/// Runs the service until `stop` ends or billing fails.
pub(crate) async fn serve(
    servers: &str,
    listener: TcpListener,
    stop: impl Future<Output = ()>,
) -> Outcome {
    let producer = Producer::new(ProducerConfig::new(servers)?)?;
    let config = ConsumerConfig::builder(servers)
        .group_id("billing")
        .set("group.protocol", "consumer");
    let consumer = Consumer::new(
        config
            .auto_offset_reset(AutoOffsetReset::Earliest)
            .build()?,
    )?;
    consumer.subscribe(["orders"])?;

    let clients = Clients {
        producer: producer.clone(),
        consumer: consumer.monitor(),
    };
    let routes = Router::new()
        .route("/orders/{customer}", post(take_order))
        .route("/health", get(health));
    let (stop_http, http_stops) = oneshot::channel::<()>();
    let http = axum::serve(listener, routes.with_state(clients));
    let http = tokio::spawn(
        http.with_graceful_shutdown(async { _ = http_stops.await })
            .into_future(),
    );

    let invoices = producer.clone();
    let billing = consumer.run(move |order| bill(order, invoices.clone()));
    let billing = billing.ordered_by_key().concurrency(64);
    let stop_both = async {
        stop.await;
        drop(stop_http);
    };
    let billed = billing
        .stop_timeout(CONSUMER_PATIENCE)
        .until(stop_both)
        .await;

    // The producer closes last, because the HTTP handlers still send.
    if tokio::time::timeout(HTTP_PATIENCE, http).await.is_err() {
        eprintln!("some HTTP requests have not ended");
    }
    let flushed = producer.close_within(PRODUCER_PATIENCE).await;
    billed?;
    flushed?;
    eprintln!("stopped cleanly");
    Ok(())
}

/// Answers once the order is in the log.
async fn take_order(
    State(clients): State<Clients>,
    Path(customer): Path<String>,
    order: Bytes,
) -> (StatusCode, String) {
    match deliver(
        &clients.producer,
        ProducerRecord::new("orders").key(&customer).value(&order),
    )
    .await
    {
        Ok(()) => (StatusCode::ACCEPTED, "accepted\n".to_owned()),
        Err(error) if error.kind() == ErrorKind::TooLarge => {
            (StatusCode::PAYLOAD_TOO_LARGE, format!("{error}\n"))
        }
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}

/// Tells how many orders of this instance's partitions are not billed yet, or why it cannot know.
async fn health(State(clients): State<Clients>) -> (StatusCode, String) {
    let lags = clients
        .consumer
        .metrics()
        .map(|metrics| Vec::from_iter(metrics.lags.into_values()));
    let unavailable = |reason: String| (StatusCode::SERVICE_UNAVAILABLE, reason);
    match (clients.consumer.last_error(), lags) {
        (Some(error), _) => unavailable(format!("{error}\n")),
        (None, None) => unavailable("the consumer has ended\n".to_owned()),
        (None, Some(lags)) => match lags.iter().copied().sum::<Option<i64>>() {
            Some(lag) => (
                StatusCode::OK,
                format!("{} partitions, lag {lag}\n", lags.len()),
            ),
            None => unavailable("a partition has not been fetched yet\n".to_owned()),
        },
    }
}

/// Bills one order. It is called again if it fails, and the customer's next order waits meanwhile.
async fn bill(order: ConsumerRecord, producer: Producer) -> Result<(), HandlerError> {
    // This stands for the call of a payment provider.
    tokio::time::sleep(Duration::from_millis(20)).await;
    let invoice = ProducerRecord {
        key: order.key(),
        value: order.value(),
        ..ProducerRecord::new("invoices")
    };
    Ok(deliver(&producer, invoice).await?)
}

async fn deliver(producer: &Producer, record: ProducerRecord<'_>) -> Result<(), Error> {
    producer.send(record).await?.await?;
    Ok(())
}
