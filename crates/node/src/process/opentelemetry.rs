//! Sends a node's metrics and traces to an OpenTelemetry collector, as the standard `OTEL_*` variables say.

mod variables;

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use klamm_broker::{Sampling, Server, Telemetry};
use klamm_net::Backoff;
use reqwest::header::{HeaderMap, RETRY_AFTER};
use reqwest::{Client, Response, Url};
use tokio::time::{Instant, MissedTickBehavior};

use self::variables::Variables;

/// The pause before a busy collector is asked again. It doubles each time.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// Bytes of an answer that are read. It holds only a count and a message.
const ANSWER_BYTES_MAX: usize = 64 << 10;
const ADVICE: &str = "the endpoint must accept OTLP over HTTP, usually on port 4318";

/// The export that the environment asks for.
pub(crate) struct Export {
    metrics: Option<Endpoint>,
    traces: Option<Endpoint>,
    sampling: Sampling,
    resource: Vec<(String, String)>,
}

struct Endpoint {
    client: Client,
    url: Url,
    is_gzipped: bool,
    headers: HeaderMap,
    interval: Duration,
    timeout: Duration,
}

impl Export {
    /// `None` if no endpoint is named. Wrong variables are logged and never keep a node from starting,
    /// since platforms set them for all their processes.
    pub(crate) fn configured() -> Option<Self> {
        let all = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let export = Variables(all.filter(|(_, value)| !value.is_empty()).collect()).export();
        export
            .inspect_err(|error| tracing::warn!("OpenTelemetry is off: {error}"))
            .ok()?
    }

    /// Exports on a thread of its own until the process ends.
    pub(crate) fn start(self, server: &Server) {
        let mut resource = BTreeMap::from([
            ("service.name".to_owned(), "klamm".to_owned()),
            (
                "service.version".to_owned(),
                env!("CARGO_PKG_VERSION").to_owned(),
            ),
            (
                "service.instance.id".to_owned(),
                format!("{}-{}", server.cluster_id(), server.node_id()),
            ),
        ]);
        resource.extend(self.resource);

        let telemetry = server.telemetry(
            &Vec::from_iter(resource),
            self.traces.is_some().then_some(self.sampling),
        );
        std::thread::spawn(move || {
            if let Err(error) = run(&telemetry, self.metrics, self.traces) {
                tracing::warn!("OpenTelemetry is off: {error}");
            }
        });
    }
}

fn run(
    telemetry: &Telemetry,
    metrics: Option<Endpoint>,
    traces: Option<Endpoint>,
) -> std::io::Result<()> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?
        .block_on(async {
            tokio::join!(
                send(metrics, || telemetry.metrics()),
                send(traces, || telemetry.take_spans())
            );
        });
    Ok(())
}

/// Posts a body in every interval. An outage is logged once.
async fn send(endpoint: Option<Endpoint>, body: impl Fn() -> Option<Vec<u8>>) {
    let Some(endpoint) = endpoint else { return };
    let mut ticks = tokio::time::interval(endpoint.interval);
    let mut was_failing = false;
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        ticks.tick().await;
        let Some(body) = body() else { continue };
        let failure = endpoint.post(body).await.err();
        if !was_failing && let Some(error) = &failure {
            tracing::warn!("the OpenTelemetry export failed: {error}");
        }
        was_failing = failure.is_some();
    }
}

impl Endpoint {
    /// Repeats the request within the time-out while the collector says that it is busy.
    async fn post(&self, body: Vec<u8>) -> Result<(), String> {
        let body = if self.is_gzipped {
            gzip(&body).map_err(|error| error.to_string())?
        } else {
            body
        };

        let deadline = Instant::now() + self.timeout;
        let mut backoff = Backoff::unlimited(RETRY_BACKOFF);
        loop {
            let request = self
                .client
                .post(self.url.clone())
                .headers(self.headers.clone())
                .body(body.clone());
            let sent = request
                .timeout(deadline.saturating_duration_since(Instant::now()))
                .send()
                .await;
            let response = sent.map_err(|error| format!("{error}; {ADVICE}"))?;
            let status = response.status();
            if status.is_success() {
                // The body of a success can still say that some points or spans were rejected.
                return Telemetry::rejection(&first_bytes(response).await).map_or(Ok(()), Err);
            }

            let asked = response
                .headers()
                .get(RETRY_AFTER)
                .and_then(|header| header.to_str().ok()?.parse().ok());
            let pause = backoff
                .next_pause()
                .max(Duration::from_secs(asked.unwrap_or(0)));
            // These are the statuses that OTLP allows a client to retry.
            let is_busy = matches!(status.as_u16(), 429 | 502..=504);
            if !is_busy || pause >= deadline.saturating_duration_since(Instant::now()) {
                return Err(format!("the collector returned {status}; {ADVICE}"));
            }
            tokio::time::sleep(pause).await;
        }
    }
}

fn gzip(body: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(body)?;
    encoder.finish()
}

async fn first_bytes(mut response: Response) -> Vec<u8> {
    let mut bytes = Vec::new();
    while bytes.len() < ANSWER_BYTES_MAX
        && let Ok(Some(chunk)) = response.chunk().await
    {
        bytes.extend_from_slice(&chunk);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn export(name: &str, value: &str) -> Result<Option<Export>, String> {
        let all = [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://a:4318/"),
            (name, value),
        ];
        Variables(
            all.map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        )
        .export()
    }

    #[test]
    fn only_the_general_endpoint_gets_a_path() {
        let export = export("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "https://b/in")
            .unwrap()
            .unwrap();
        assert_eq!(
            export.metrics.unwrap().url.as_str(),
            "http://a:4318/v1/metrics"
        );
        assert_eq!(export.traces.unwrap().url.as_str(), "https://b/in");
        assert!(Variables(BTreeMap::new()).export().unwrap().is_none());
    }

    #[test]
    fn switches_count_in_any_case() {
        assert!(export("OTEL_SDK_DISABLED", "TRUE").unwrap().is_none());
        for (exporters, is_on) in [
            ("prometheus", false),
            ("None", false),
            ("console, OTLP", true),
        ] {
            assert_eq!(
                export("OTEL_METRICS_EXPORTER", exporters)
                    .unwrap()
                    .unwrap()
                    .metrics
                    .is_some(),
                is_on
            );
        }
    }

    /// Posts once to a collector that gives these answers. Returns the outcome and the requests' bodies.
    async fn post(
        compression: &str,
        answers: &'static [(&str, &str)],
    ) -> (Result<(), String>, Vec<Vec<u8>>) {
        use std::io::{BufRead, BufReader, Read};
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let serve = move |(status, body): &(&str, &str)| {
            let mut socket = BufReader::new(listener.accept().unwrap().0);
            let head: Vec<_> = (&mut socket)
                .lines()
                .map(Result::unwrap)
                .take_while(|it| !it.is_empty())
                .collect();
            let length = head
                .iter()
                .find_map(|line| line.strip_prefix("content-length: "))
                .unwrap();
            let mut posted = vec![0; length.parse().unwrap()];
            socket.read_exact(&mut posted).unwrap();
            let (rest, length) = ("location: /next\r\nconnection: close", body.len());
            write!(
                socket.get_mut(),
                "HTTP/1.1 {status}\r\n{rest}\r\ncontent-length: {length}\r\n\r\n{body}"
            )
            .unwrap();
            if head.iter().any(|line| line == "content-encoding: gzip") {
                let mut plain = b"gzip ".to_vec();
                flate2::read::GzDecoder::new(&posted[..])
                    .read_to_end(&mut plain)
                    .unwrap();
                return plain;
            }
            posted
        };
        let collector = std::thread::spawn(move || answers.iter().map(serve).collect());
        let all = [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", &*url),
            ("OTEL_EXPORTER_OTLP_COMPRESSION", compression),
        ];
        let export = Variables(
            all.map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        )
        .export();
        let outcome = export
            .unwrap()
            .unwrap()
            .metrics
            .unwrap()
            .post(b"points".to_vec())
            .await;
        (outcome, collector.join().unwrap())
    }

    #[tokio::test]
    async fn only_an_export_that_arrives_whole_is_a_success() {
        let answers = &[("503 Busy", ""), ("307 Elsewhere", ""), ("200 OK", "")];
        assert_eq!(
            post("gzip", answers).await,
            (Ok(()), vec![b"gzip points".to_vec(); 3])
        );
        assert!(
            post("none", &[("302 Found", "")])
                .await
                .0
                .unwrap_err()
                .contains("302")
        );
        let partial = post("none", &[("200 OK", "\x0a\x07\x08\x05\x12\x03old")])
            .await
            .0
            .unwrap_err();
        assert!(
            partial.contains('5') && partial.contains("old"),
            "{partial}"
        );
    }

    #[test]
    fn a_wrong_variable_is_named() {
        for (name, value) in [
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "localhost:4318"),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "a=b%0Ac"),
            ("OTEL_EXPORTER_OTLP_COMPRESSION", "rar"),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", "Cargo.toml"),
            ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", "Cargo.toml"),
            ("OTEL_METRIC_EXPORT_INTERVAL", "0"),
            ("OTEL_TRACES_SAMPLER_ARG", "NaN"),
        ] {
            assert!(
                export(name, value).err().unwrap().starts_with(name),
                "{name}"
            );
        }
    }
}
