//! Reads the standard `OTEL_*` variables into the settings of an export.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_broker::Sampling;
use reqwest::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Certificate, Client, Identity, Url, redirect};

use super::{Endpoint, Export};

/// A broker answers too many requests for OpenTelemetry's default, which is to trace them all.
const RATIO_DEFAULT: f64 = 0.001;
const REDIRECTS_MAX: usize = 10;

/// The variables of the environment that are not empty.
pub(super) struct Variables(pub(super) BTreeMap<String, String>);

impl Variables {
    pub(super) fn export(&self) -> Result<Option<Export>, String> {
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

    /// Returns the endpoint of a signal, `METRICS` or `TRACES`. `None` if it has no URL, or its exporters leave out
    /// OTLP. `interval` is the variable for the time between exports, and `interval_ms` its default.
    fn endpoint(
        &self,
        signal: &str,
        interval: &str,
        interval_ms: u32,
    ) -> Result<Option<Endpoint>, String> {
        // A signal's own variable overrides the general one.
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
            // A signal's own URL is taken as it is, and only the general one gets a path.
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

        // The builder trusts the machine's root certificates, and the named authorities are added to those.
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

        // One of the two is enough if its file has both the certificate and the key.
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
            .map_err(|error| format!("cannot create an HTTP client: {error}"))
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

/// Follows only redirects that keep the method. Others turn the request into a GET, and the success
/// of a login page would pass for the export's.
fn keep_method(attempt: redirect::Attempt<'_>) -> redirect::Action {
    if matches!(attempt.status().as_u16(), 307 | 308) && attempt.previous().len() <= REDIRECTS_MAX {
        attempt.follow()
    } else {
        attempt.stop()
    }
}
