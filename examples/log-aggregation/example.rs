//! Three services ship compressed logs. One reader takes all log topics and traces the requests that failed.

use std::collections::BTreeMap;

use futures_util::SinkExt;
use klamm_client::OwnedRecord;
use klamm_examples::{Demo, Result, bar_chart, text};

const REQUESTS: i64 = 2000;

pub(crate) async fn run(demo: &Demo) -> Result {
    let shipped = tokio::try_join!(
        ship(demo, "gateway"),
        ship(demo, "orders"),
        ship(demo, "payments")
    )?;

    let (reader, prefix) = (demo.consumer("tracer")?, demo.name("logs."));
    reader.subscribe_matching(move |topic| topic.starts_with(&prefix))?;
    let (mut services, mut requests) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    for _ in 0..shipped.0 + shipped.1 + shipped.2 {
        let line = reader.recv().await?;
        let service = line
            .topic()
            .rsplit('.')
            .next()
            .unwrap_or_default()
            .to_owned();
        let request = text(line.header("request-id"));
        *services.entry(service.clone()).or_default() += 1;
        requests.entry(request).or_default().push((
            line.timestamp_ms(),
            service,
            text(line.value()),
        ));
    }

    println!("Lines by service\n{}", bar_chart(services));
    requests.retain(|_, lines| lines.iter().any(|(_, _, line)| line.starts_with("ERROR")));
    for (request, mut lines) in requests {
        // Topics have no order among each other, so the timestamps give it.
        lines.sort();
        println!("\nRequest {request} failed");
        for (time_ms, service, line) in &lines {
            println!("  {:>+5} ms  {service:<9} {line}", time_ms - lines[0].0);
        }
    }
    Ok(reader.close().await?)
}

/// Sends a service's log in large, compressed batches. Returns the number of lines.
async fn ship(demo: &Demo, service: &str) -> Result<usize> {
    let topic = demo
        .topic(
            &format!("logs.{service}"),
            2,
            &[("retention.ms", "86400000")],
        )
        .await?;
    let settings = [
        ("compression.type", "zstd"),
        ("linger.ms", "100"),
        ("batch.size", "262144"),
    ];
    let (mut sink, mut count) = (demo.producer(&settings)?.sink(), 0);
    for request in 0..REQUESTS {
        let began_ms = demo.now_ms - (REQUESTS - request) * 10;
        for (after_ms, line) in log(service, request == 1337) {
            let record = OwnedRecord::new(topic.as_str())
                .header("request-id", request.to_string())
                .value(*line);
            sink.feed(OwnedRecord {
                timestamp_ms: Some(began_ms + after_ms),
                ..record
            })
            .await?;
            count += 1;
        }
    }
    sink.close().await?;
    Ok(count)
}

/// Returns the lines that a service logs for one request, with their milliseconds since its start.
fn log(service: &str, fails: bool) -> &'static [(i64, &'static str)] {
    match (service, fails) {
        ("gateway", false) => &[(0, "INFO  POST /orders"), (48, "INFO  201 Created")],
        ("gateway", true) => &[(0, "INFO  POST /orders"), (2019, "WARN  502 Bad Gateway")],
        ("orders", false) => &[(4, "INFO  stock reserved")],
        ("orders", true) => &[(4, "INFO  stock reserved"), (2015, "WARN  stock released")],
        (_, false) => &[(41, "INFO  card charged")],
        (_, true) => &[
            (1009, "WARN  the bank is silent, retrying"),
            (2011, "ERROR the bank timed out"),
        ],
    }
}
