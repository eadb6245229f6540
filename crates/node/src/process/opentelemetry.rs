//! Sends a node's metrics and traces to an OpenTelemetry collector, as the standard `OTEL_*` variables say.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use klamm_broker::{Sampling, Server, Telemetry};
use reqwest::header::{
    CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER,
};
use reqwest::{Certificate, Client, Identity, Response, Url, redirect};
use tokio::time::{Instant, MissedTickBehavior};

/// A broker answers too many requests for OpenTelemetry's default, which is to trace them all.
const RATIO_DEFAULT: f64 = 0.001;
/// The pause before a busy collector is asked again. It doubles each time.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const REDIRECTS_MAX: usize = 10;
/// Bytes of an answer that are read. It holds only a count and a message.
const ANSWER_BYTES_MAX: usize = 64 << 10;
const ADVICE: &str = "the endpoint must take OTLP over HTTP, usually on port 4318";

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

/// The variables of the environment that are not empty.
struct Variables(BTreeMap<String, String>);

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
            tracing::warn!("the OpenTelemetry export fails: {error}");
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
        let mut backoff = RETRY_BACKOFF;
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
                return Telemetry::rejection(&first_bytes(response).await).map_or(Ok(()), Err);
            }

            let asked = response
                .headers()
                .get(RETRY_AFTER)
                .and_then(|header| header.to_str().ok()?.parse().ok());
            let pause = asked.map_or(backoff, Duration::from_secs).max(backoff);
            let is_busy = matches!(status.as_u16(), 429 | 502..=504);
            if !is_busy || pause >= deadline.saturating_duration_since(Instant::now()) {
                return Err(format!("the collector answers {status}; {ADVICE}"));
            }
            tokio::time::sleep(pause).await;
            backoff *= 2;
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

/// Follows only redirects that keep the method. Others turn the request into a GET, and the success
/// of a login page would pass for the export's.
fn keep_method(attempt: redirect::Attempt<'_>) -> redirect::Action {
    if matches!(attempt.status().as_u16(), 307 | 308) && attempt.previous().len() <= REDIRECTS_MAX {
        attempt.follow()
    } else {
        attempt.stop()
    }
}

impl Variables {
    fn export(&self) -> Result<Option<Export>, String> {
        if self
            .word("OTEL_SDK_DISABLED")
            .is_some_and(|word| word == "true")
        {
            return Ok(None);
        }

        let metrics = self.endpoint("METRICS", "OTEL_METRIC_EXPORT_INTERVAL", 60_000)?;
        let traces = self.endpoint("TRACES", "OTEL_BSP_SCHEDULE_DELAY", 1000)?;
        if metrics.is_none() && traces.is_none() {
            return Ok(None);
        }

        let mut resource = self.pairs("OTEL_RESOURCE_ATTRIBUTES")?;
        resource.extend(
            self.get("OTEL_SERVICE_NAME")
                .map(|name| ("service.name".to_owned(), name.to_owned())),
        );
        Ok(Some(Export {
            metrics,
            traces,
            sampling: self.sampling()?,
            resource,
        }))
    }

    fn endpoint(
        &self,
        signal: &str,
        interval: &str,
        interval_ms: u32,
    ) -> Result<Option<Endpoint>, String> {
        let name = |option| {
            let own = format!("OTEL_EXPORTER_OTLP_{signal}_{option}");
            if self.0.contains_key(&own) {
                own
            } else {
                format!("OTEL_EXPORTER_OTLP_{option}")
            }
        };

        let endpoint = name("ENDPOINT");
        let protocol = name("PROTOCOL");
        let exporters = self.word(&format!("OTEL_{signal}_EXPORTER"));
        let url = match self.get(&endpoint) {
            _ if exporters
                .is_some_and(|list| list.split(',').all(|exporter| exporter.trim() != "otlp")) =>
            {
                return Ok(None);
            }
            None => return Ok(None),
            Some(url) if endpoint.contains(signal) => url.to_owned(),
            Some(base) => format!(
                "{}/v1/{}",
                base.trim_end_matches('/'),
                signal.to_lowercase()
            ),
        };
        if self
            .word(&protocol)
            .is_some_and(|protocol| protocol != "http/protobuf")
        {
            return Err(format!("{protocol} must be http/protobuf"));
        }

        let url = Url::parse(&url)
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"));
        let compression = name("COMPRESSION");
        let is_gzipped = match self.word(&compression).as_deref() {
            None | Some("none") => false,
            Some("gzip") => true,
            Some(_) => return Err(format!("{compression} must be gzip or none")),
        };
        let mut headers = self.headers(&name("HEADERS"))?;
        if is_gzipped {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }

        Ok(Some(Endpoint {
            client: self.client([
                name("CERTIFICATE"),
                name("CLIENT_CERTIFICATE"),
                name("CLIENT_KEY"),
            ])?,
            is_gzipped,
            url: url
                .ok_or_else(|| format!("{endpoint} must be a URL such as http://localhost:4318"))?,
            headers,
            interval: self.duration(interval, interval_ms)?,
            timeout: self.duration(&name("TIMEOUT"), 10_000)?,
        }))
    }

    /// Takes the names of the variables for the authorities, the own certificate and its key.
    fn client(&self, [authorities, certificate, key]: [String; 3]) -> Result<Client, String> {
        let read = |name: &str| {
            let read = |path| klamm_text::encoding::read_file(std::path::Path::new(path));
            self.get(name)
                .map(read)
                .transpose()
                .map_err(|error| format!("{name}: {error}"))
        };

        let mut builder = klamm_http::client_builder_for_own_trust()
            .redirect(redirect::Policy::custom(keep_method));
        if let Some(pem) = read(&authorities)? {
            let found = Certificate::from_pem_bundle(pem.as_bytes())
                .ok()
                .filter(|certificates| !certificates.is_empty());
            builder = builder.tls_certs_merge(
                found.ok_or_else(|| format!("{authorities} must name a PEM file"))?,
            );
        }

        let own = [read(&certificate)?, read(&key)?];
        if own.iter().any(Option::is_some) {
            let identity =
                Identity::from_pem(own.map(Option::unwrap_or_default).join("\n").as_bytes());
            builder = builder.identity(
                identity.map_err(|_| format!("{certificate} and {key} must name PEM files"))?,
            );
        }

        builder
            .build()
            .map_err(|error| format!("cannot make an HTTP client: {error}"))
    }

    fn sampling(&self) -> Result<Sampling, String> {
        let sampler = self
            .word("OTEL_TRACES_SAMPLER")
            .unwrap_or_else(|| "parentbased_traceidratio".to_owned());
        let ratio = match sampler.trim_start_matches("parentbased_") {
            "always_on" => Some(1.0),
            "always_off" => Some(0.0),
            "traceidratio" => match self.get("OTEL_TRACES_SAMPLER_ARG") {
                Some(text) => text.parse().ok(),
                None => Some(RATIO_DEFAULT),
            },
            _ => return Err("OTEL_TRACES_SAMPLER must be always_on, always_off or traceidratio, with or without parentbased_".into()),
        };
        let ratio = ratio
            .filter(|ratio| (0.0..=1.0).contains(ratio))
            .ok_or("OTEL_TRACES_SAMPLER_ARG must be from 0 to 1")?;
        Ok(Sampling {
            ratio,
            follows_parents: sampler.starts_with("parentbased_"),
        })
    }

    fn headers(&self, name: &str) -> Result<HeaderMap, String> {
        let headers = self.pairs(name)?.into_iter().map(|(key, value)| {
            let header = HeaderName::try_from(key)
                .ok()
                .zip(HeaderValue::try_from(value).ok());
            header.ok_or_else(|| format!("{name} has a character that HTTP headers do not allow"))
        });
        headers
            .chain([Ok((
                CONTENT_TYPE,
                HeaderValue::from_static("application/x-protobuf"),
            ))])
            .collect()
    }

    fn pairs(&self, name: &str) -> Result<Vec<(String, String)>, String> {
        let pair = |entry: &str| {
            let (key, value) = entry
                .split_once('=')
                .ok_or_else(|| format!("{name} must be key=value,…"))?;
            Ok((
                key.trim().to_owned(),
                percent_encoding::percent_decode_str(value.trim())
                    .decode_utf8_lossy()
                    .into(),
            ))
        };
        self.get(name)
            .unwrap_or_default()
            .split_terminator(',')
            .map(pair)
            .collect()
    }

    fn duration(&self, name: &str, default_ms: u32) -> Result<Duration, String> {
        let ms = self
            .get(name)
            .map_or(Some(default_ms), |text| text.parse().ok())
            .filter(|ms| *ms > 0);
        ms.map(|ms| Duration::from_millis(ms.into()))
            .ok_or_else(|| format!("{name} must be a positive number of milliseconds"))
    }

    /// Returns a variable in lower case, since booleans and the words of enumerations ignore case.
    fn word(&self, name: &str) -> Option<String> {
        self.get(name).map(str::to_ascii_lowercase)
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.trim())
    }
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
