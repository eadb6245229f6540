//! Strimzi's config providers for Kubernetes' secrets and config maps: `${provider:[NAMESPACE/]NAME:KEY}`.
//!
//! A key may be a glob, whose matches are joined in the order of their keys. Each object is read once, with the
//! pod's service account. So a key and its certificate always belong together, and a new authority takes effect
//! only in the order in which the operator restarts the nodes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use klamm_config::Values;
use klamm_net::SecuritySettings;
use klamm_net::tls::TlsConnector;
use klamm_text::pattern::Pattern;
use klamm_text::providers::Variable;
use reqwest::StatusCode;

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);
/// After this time without an API server the pod ends, and Kubernetes starts it again.
const PATIENCE: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Secret,
    ConfigMap,
}

/// The objects that were read so far.
pub(super) struct Kubernetes<'w> {
    written: &'w Values,
    /// The field `data` of each, or why it is missing, by the object's path in the API.
    objects: BTreeMap<String, Result<Values, String>>,
    /// All objects share it, so that a silent API server costs this time only once.
    deadline: Instant,
}

enum Failure {
    Passing(String),
    Lasting(String),
}

impl<'w> Kubernetes<'w> {
    /// `written` has the providers' parameters.
    pub(super) fn new(written: &'w Values) -> Self {
        Self {
            written,
            objects: BTreeMap::new(),
            deadline: Instant::now() + PATIENCE,
        }
    }

    /// Returns the value of a variable. `None` if its provider is of another class.
    pub(super) fn look_up(
        &mut self,
        class: &str,
        variable: &Variable<'_>,
    ) -> Option<Result<String, String>> {
        let kind = match class {
            "io.strimzi.kafka.KubernetesSecretConfigProvider" => Kind::Secret,
            "io.strimzi.kafka.KubernetesConfigMapConfigProvider" => Kind::ConfigMap,
            _ => return None,
        };
        Some(self.value(kind, variable))
    }

    fn value(&mut self, kind: Kind, variable: &Variable<'_>) -> Result<String, String> {
        let deadline = self.deadline;
        let object = self.objects.entry(api_path(kind, variable.path)?);
        let data = object
            .or_insert_with_key(|path| read_object(path, deadline))
            .as_ref()
            .map_err(String::clone)?;

        let separator = self.written.get(&format!(
            "config.providers.{}.param.separator",
            variable.provider
        ));
        Ok(matching(kind, data, variable.key)?.join(separator.map_or("\n", String::as_str)))
    }
}

fn api_path(kind: Kind, path: &str) -> Result<String, String> {
    let (namespace, name) = match path.split_once('/') {
        Some((namespace, name)) => (namespace.to_owned(), name),
        None => (account_file("namespace")?, path),
    };

    let is_name = |text: &str| {
        text.starts_with(|first: char| first.is_ascii_alphanumeric())
            && text
                .chars()
                .all(|letter| matches!(letter, 'a'..='z' | '0'..='9' | '.' | '-'))
    };
    if !is_name(&namespace) || !is_name(name) {
        return Err("write it as ${provider:NAMESPACE/NAME:KEY}".to_owned());
    }

    let plural = if kind == Kind::Secret {
        "secrets"
    } else {
        "configmaps"
    };
    Ok(format!("/api/v1/namespaces/{namespace}/{plural}/{name}"))
}

/// Returns the values whose keys match a glob. No match is an error here, while Strimzi's provider gives an empty text.
fn matching(kind: Kind, data: &Values, glob: &str) -> Result<Vec<String>, String> {
    // The glob becomes a regular expression. Dots are escaped first, since the next steps add dots of their own.
    let expression = glob
        .replace('.', "\\.")
        .replace('?', ".")
        .replace('*', ".*")
        .replace("[!", "[^");
    let pattern =
        Pattern::new(&expression).map_err(|_| format!("{glob} is neither a key nor a glob"))?;

    let mut values = Vec::new();
    for (key, value) in data {
        if !pattern.matches(key).map_err(|error| error.to_string())? {
            continue;
        }
        // The API gives a secret's values in Base64.
        let text = match kind {
            Kind::Secret => STANDARD
                .decode(value)
                .ok()
                .and_then(|bytes| String::from_utf8(bytes).ok()),
            Kind::ConfigMap => Some(value.clone()),
        };
        values.push(text.ok_or_else(|| format!("{key} is not text"))?);
    }

    if values.is_empty() {
        let keys: Vec<&str> = data.keys().map(String::as_str).collect();
        return Err(format!(
            "it has no key {glob}; its keys are [{}]",
            keys.join(", ")
        ));
    }
    Ok(values)
}

fn read_object(path: &str, deadline: Instant) -> Result<Values, String> {
    let url = format!("https://{}{path}", api_server()?);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let client = client()?;
    let token = account_file("token")?;

    loop {
        match runtime.block_on(get(&client, &url, &token)) {
            Ok(data) => return Ok(data),
            Err(Failure::Passing(reason)) if Instant::now() < deadline => {
                tracing::warn!("waiting for Kubernetes' API server: {url}: {reason}");
                std::thread::sleep(RETRY_PAUSE);
            }
            Err(Failure::Passing(reason) | Failure::Lasting(reason)) => {
                return Err(format!("{url}: {reason}"));
            }
        }
    }
}

async fn get(client: &reqwest::Client, url: &str, token: &str) -> Result<Values, Failure> {
    let broken = |error: reqwest::Error| Failure::Passing(root_cause(&error));
    let response = client
        .get(url)
        .bearer_auth(token)
        .send()
        .await
        .map_err(broken)?;
    let status = response.status();
    let body =
        serde_json::from_slice::<serde_json::Value>(&response.bytes().await.map_err(broken)?);

    if !status.is_success() {
        let message = body.as_ref().ok().and_then(|body| body["message"].as_str());
        let reason = format!("{status}: {}", message.unwrap_or("no reason is given"));
        let passes = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
        return Err(if passes {
            Failure::Passing(reason)
        } else {
            Failure::Lasting(reason)
        });
    }

    let body = body.map_err(|_| Failure::Lasting("the response is not JSON".to_owned()))?;
    let entries = body["data"].as_object().into_iter().flatten();
    Ok(entries
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
        .collect())
}

/// reqwest's own text says only that the request failed.
fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// The token goes only to a server with a certificate of the cluster's authority, and through no proxy.
fn client() -> Result<reqwest::Client, String> {
    let authority = account_file("ca.crt")?;
    let trust = [
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", authority.as_str()),
    ];
    let tls = TlsConnector::new(&trust.into_iter().collect::<SecuritySettings>());
    let tls = tls.map_err(|error| format!("{ACCOUNT}/ca.crt: {error}"))?;
    let builder = klamm_http::client_builder_with(&tls)
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none());
    builder
        .timeout(REQUEST_TIME_MAX)
        .build()
        .map_err(|error| error.to_string())
}

fn api_server() -> Result<String, String> {
    let variable = |name: &str| {
        std::env::var(name)
            .map_err(|_| format!("{name} is not set; Kubernetes sets it in every pod"))
    };
    let host = variable("KUBERNETES_SERVICE_HOST")?;
    let port = variable("KUBERNETES_SERVICE_PORT")?;
    Ok(if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    })
}

fn account_file(name: &str) -> Result<String, String> {
    let text = std::fs::read_to_string(format!("{ACCOUNT}/{name}"));
    text.map(|text| text.trim().to_owned())
        .map_err(|error| format!("{ACCOUNT}/{name}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_globs_and_only_their_matches_have_to_be_text() {
        let stored: [(&str, &[u8]); 4] = [
            ("b.crt", b"B"),
            ("a.crt", b"A"),
            ("a-crt", b"-"),
            ("a.p12", b"\xff"),
        ];
        let data: Values = stored
            .iter()
            .map(|(key, value)| ((*key).to_owned(), STANDARD.encode(value)))
            .collect();
        let found = |glob| matching(Kind::Secret, &data, glob).map(|values| values.concat());
        assert_eq!(
            ["a.crt", "*.crt", "[!a].cr?"].map(|glob| found(glob).unwrap()),
            ["A", "AB", "B"]
        );
        assert_eq!(found("a.p12").unwrap_err(), "a.p12 is not text");
        assert_eq!(
            found("crt").unwrap_err(),
            "it has no key crt; its keys are [a-crt, a.crt, a.p12, b.crt]"
        );
        assert_eq!(matching(Kind::ConfigMap, &data, "a.crt").unwrap(), ["QQ=="]);
    }

    #[test]
    fn a_path_names_one_object() {
        assert_eq!(
            api_path(Kind::Secret, "a/b-0").unwrap(),
            "/api/v1/namespaces/a/secrets/b-0"
        );
        assert_eq!(
            api_path(Kind::ConfigMap, "a/b.c").unwrap(),
            "/api/v1/namespaces/a/configmaps/b.c"
        );
        for path in ["a/", "a/..", "../b", "a/b/c", "a/b?watch"] {
            assert!(api_path(Kind::Secret, path).is_err(), "{path}");
        }
    }
}
