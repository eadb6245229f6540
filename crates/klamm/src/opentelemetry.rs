//! Sends a node's metrics and traces to an OpenTelemetry collector, as the standard `OTEL_*` variables say.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_broker::{Sampling, Server, Telemetry};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Client, Url};
use tokio::time::MissedTickBehavior;

/// A broker answers too many requests for OpenTelemetry's default, which is to trace them all.
const RATIO_DEFAULT: f64 = 0.001;

/// The export that the environment asks for.
pub(crate) struct Export {
    metrics: Option<Endpoint>,
    traces: Option<Endpoint>,
    sampling: Sampling,
    resource: Vec<(String, String)>,
}

struct Endpoint {
    url: Url,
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
        export.inspect_err(|error| tracing::warn!("OpenTelemetry is off: {error}")).ok()?
    }

    /// Exports on a thread of its own until the process ends.
    pub(crate) fn start(self, server: &Server) {
        let mut resource = BTreeMap::from([
            ("service.name".to_owned(), "klamm".to_owned()),
            ("service.version".to_owned(), env!("CARGO_PKG_VERSION").to_owned()),
            ("service.instance.id".to_owned(), format!("{}-{}", server.cluster_id(), server.node_id())),
        ]);
        resource.extend(self.resource);
        let telemetry =
            server.telemetry(&Vec::from_iter(resource), self.traces.is_some().then_some(self.sampling));
        std::thread::spawn(move || {
            if let Err(error) = run(&telemetry, self.metrics, self.traces) {
                tracing::warn!("OpenTelemetry is off: {error}");
            }
        });
    }
}

fn run(telemetry: &Telemetry, metrics: Option<Endpoint>, traces: Option<Endpoint>) -> std::io::Result<()> {
    let client = klamm_http::client_builder().build().map_err(std::io::Error::other)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        tokio::join!(
            send(&client, metrics, || telemetry.metrics()),
            send(&client, traces, || telemetry.take_spans())
        );
    });
    Ok(())
}

/// Posts a body in every interval. A failed post is not repeated, and an outage is logged once.
async fn send(client: &Client, endpoint: Option<Endpoint>, body: impl Fn() -> Option<Vec<u8>>) {
    let Some(Endpoint { url, headers, interval, timeout }) = endpoint else { return };
    let (mut ticks, mut was_failing) = (tokio::time::interval(interval), false);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(body) = body() else { continue };
        let request = client.post(url.clone()).headers(headers.clone()).timeout(timeout).body(body);
        let failure = request.send().await.and_then(|response| response.error_for_status()).err();
        if let Some(error) = failure.as_ref().filter(|_| !was_failing) {
            tracing::warn!(
                "the OpenTelemetry export fails: {error}; the endpoint must take OTLP over HTTP, usually on port 4318"
            );
        }
        was_failing = failure.is_some();
    }
}

impl Variables {
    fn export(&self) -> Result<Option<Export>, String> {
        let metrics = self.endpoint("METRICS", "OTEL_METRIC_EXPORT_INTERVAL", 60_000)?;
        let traces = self.endpoint("TRACES", "OTEL_BSP_SCHEDULE_DELAY", 1000)?;
        if metrics.is_none() && traces.is_none() || self.get("OTEL_SDK_DISABLED") == Some("true") {
            return Ok(None);
        }
        let mut resource = self.pairs("OTEL_RESOURCE_ATTRIBUTES")?;
        resource
            .extend(self.get("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name.to_owned())));
        Ok(Some(Export { metrics, traces, sampling: self.sampling()?, resource }))
    }

    fn endpoint(&self, signal: &str, interval: &str, interval_ms: u32) -> Result<Option<Endpoint>, String> {
        let name = |option| {
            let own = format!("OTEL_EXPORTER_OTLP_{signal}_{option}");
            if self.0.contains_key(&own) { own } else { format!("OTEL_EXPORTER_OTLP_{option}") }
        };
        let (endpoint, protocol) = (name("ENDPOINT"), name("PROTOCOL"));
        let url = match self.get(&endpoint) {
            _ if self.get(&format!("OTEL_{signal}_EXPORTER")) == Some("none") => return Ok(None),
            None => return Ok(None),
            Some(url) if endpoint.contains(signal) => url.to_owned(),
            Some(base) => format!("{}/v1/{}", base.trim_end_matches('/'), signal.to_lowercase()),
        };
        if self.get(&protocol).is_some_and(|protocol| protocol != "http/protobuf") {
            return Err(format!("{protocol} must be http/protobuf"));
        }
        let url = Url::parse(&url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        Ok(Some(Endpoint {
            url: url.ok_or_else(|| format!("{endpoint} must be a URL such as http://localhost:4318"))?,
            headers: self.headers(&name("HEADERS"))?,
            interval: self.duration(interval, interval_ms)?,
            timeout: self.duration(&name("TIMEOUT"), 10_000)?,
        }))
    }

    fn sampling(&self) -> Result<Sampling, String> {
        let sampler = self.get("OTEL_TRACES_SAMPLER").unwrap_or("parentbased_traceidratio");
        let ratio = match sampler.trim_start_matches("parentbased_") {
            "always_on" => Some(1.0),
            "always_off" => Some(0.0),
            "traceidratio" => self.get("OTEL_TRACES_SAMPLER_ARG").map_or(Some(RATIO_DEFAULT), |it| it.parse().ok()),
            _ => return Err("OTEL_TRACES_SAMPLER must be always_on, always_off or traceidratio, with or without parentbased_".into()),
        };
        let ratio = ratio
            .filter(|it| (0.0..=1.0).contains(it))
            .ok_or("OTEL_TRACES_SAMPLER_ARG must be from 0 to 1")?;
        Ok(Sampling { ratio, follows_parents: sampler.starts_with("parentbased_") })
    }

    fn headers(&self, name: &str) -> Result<HeaderMap, String> {
        let headers = self.pairs(name)?.into_iter().map(|(key, value)| {
            let header = HeaderName::try_from(key).ok().zip(HeaderValue::try_from(value).ok());
            header.ok_or_else(|| format!("{name} has a character that HTTP headers do not allow"))
        });
        headers.chain([Ok((CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf")))]).collect()
    }

    fn pairs(&self, name: &str) -> Result<Vec<(String, String)>, String> {
        let pair = |entry: &str| {
            let (key, value) = entry.split_once('=').ok_or_else(|| format!("{name} must be key=value,…"))?;
            Ok((
                key.trim().to_owned(),
                percent_encoding::percent_decode_str(value.trim()).decode_utf8_lossy().into(),
            ))
        };
        self.get(name).unwrap_or_default().split_terminator(',').map(pair).collect()
    }

    fn duration(&self, name: &str, default_ms: u32) -> Result<Duration, String> {
        let ms = self.get(name).map_or(Some(default_ms), |text| text.parse().ok()).filter(|ms| *ms > 0);
        ms.map(|ms| Duration::from_millis(ms.into()))
            .ok_or_else(|| format!("{name} must be a positive number of milliseconds"))
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.trim())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn export(name: &str, value: &str) -> Result<Option<Export>, String> {
        let all = [("OTEL_EXPORTER_OTLP_ENDPOINT", "http://a:4318/"), (name, value)];
        Variables(all.map(|(name, value)| (name.to_owned(), value.to_owned())).into()).export()
    }

    #[test]
    fn only_the_general_endpoint_gets_a_path() {
        let export = export("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "https://b/in").unwrap().unwrap();
        assert_eq!(export.metrics.unwrap().url.as_str(), "http://a:4318/v1/metrics");
        assert_eq!(export.traces.unwrap().url.as_str(), "https://b/in");
        assert!(Variables(BTreeMap::new()).export().unwrap().is_none());
    }

    #[test]
    fn a_wrong_variable_is_named() {
        for (name, value) in [
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "localhost:4318"),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "a=b%0Ac"),
            ("OTEL_METRIC_EXPORT_INTERVAL", "0"),
            ("OTEL_TRACES_SAMPLER_ARG", "NaN"),
        ] {
            assert!(export(name, value).err().unwrap().starts_with(name), "{name}");
        }
    }
}
