//! Clients of the three cloud stores. The environment and the machine's identity are used only on request.
//!
//! `further` holds options under the names that `object_store` has for them, such as `aws_session_token`. The keys
//! that came from `sources` follow their rotation.

use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::RemoteConfig;
use klamm_net::tls::TlsConnector;
use klamm_net::{Secrets, SecuritySettings};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzure, MicrosoftAzureBuilder};
use object_store::client::HttpConnector;
use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ClientConfigKey, ClientOptions, RetryConfig};

use crate::client::Client;
use crate::role::{AssumedRole, Role};
use crate::{OpenError, failed, required, rotation};

/// Repetitions of a request that failed or timed out. After them the broker starts its work again,
/// which for a copy means the whole segment.
const RETRIES_MAX: u32 = 3;

/// The steps between a client and S3.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct S3Access {
    /// The requests are made in this role, which the other credentials may assume.
    pub role: Option<Role>,
    /// The requests to S3 go through this proxy. Those for credentials do not.
    pub proxy: Option<Proxy>,
}

/// An HTTP proxy.
#[derive(Clone)]
pub struct Proxy {
    /// Its URL.
    pub url: String,
    /// A user and a password.
    pub login: Option<(String, String)>,
}

pub(crate) fn s3(
    config: &RemoteConfig,
    further: &[(&str, &str)],
    sources: &[Secrets],
) -> Result<AmazonS3, OpenError> {
    fn build(builder: AmazonS3Builder) -> Result<AmazonS3, OpenError> {
        builder.build().map_err(|error| failed("S3", error))
    }
    let builder = s3_builder(config, further)?;
    let fixed = build(builder.clone())?;
    let rotating = rotation::follow(
        config,
        further,
        sources,
        fixed.credentials(),
        |config, further| Ok(build(s3_builder(config, further)?)?.credentials().clone()),
    );
    rotating.map_or(Ok(fixed), |credentials| {
        build(builder.with_credentials(credentials))
    })
}

pub(crate) fn s3_through(
    config: &RemoteConfig,
    further: &[(&str, &str)],
    access: &S3Access,
) -> Result<AmazonS3, OpenError> {
    let mut credentials = Arc::clone(s3(config, further, &[])?.credentials());
    if let Some(role) = &access.role {
        let http = client(config)?.connect(&ClientOptions::new().with_allow_http(true));
        let http = http.map_err(|error| failed("S3", error))?;
        let region = required(&config.region, "the region")?;
        credentials = Arc::new(AssumedRole::new(role, region, credentials, http)?);
    }

    let client = Client {
        proxy: access.proxy.as_ref().map(proxy).transpose()?,
        ..client(config)?
    };
    let builder = s3_builder(config, further)?
        .with_credentials(credentials)
        .with_http_connector(client);
    builder.build().map_err(|error| failed("S3", error))
}

/// The error does not quote the URL, which may hold a password.
fn proxy(Proxy { url, login }: &Proxy) -> Result<reqwest::Proxy, OpenError> {
    let proxy = match reqwest::Proxy::all(url) {
        Ok(proxy) if url.starts_with("http://") || url.starts_with("https://") => proxy,
        _ => return Err(failed("the proxy", "expected an http:// or https:// URL")),
    };
    Ok(match login {
        Some((user, password)) => proxy.basic_auth(user, password),
        None => proxy,
    })
}

fn s3_builder(
    config: &RemoteConfig,
    further: &[(&str, &str)],
) -> Result<AmazonS3Builder, OpenError> {
    use AmazonS3ConfigKey::{
        AccessKeyId, Region, S3Endpoint, SecretAccessKey, Token, WebIdentityTokenFile,
    };
    let mut builder = if config.credentials_from_environment {
        AmazonS3Builder::from_env()
    } else {
        AmazonS3Builder::new()
    };
    let settings = [
        (AccessKeyId, config.access_key_id.as_deref()),
        (SecretAccessKey, config.secret_access_key.as_deref()),
        (Region, config.region.as_deref()),
        (S3Endpoint, endpoint(config)?),
    ];
    for (key, value) in options(config, settings, further)? {
        builder = builder.with_config(key, value);
    }

    let has = |key| builder.get_config_value(&key).is_some();
    check_credentials(config, has(SecretAccessKey))?;
    let sent = [
        ("the access key id", AccessKeyId),
        ("the session token", Token),
        ("the region", Region),
    ];
    for (name, key) in &sent {
        check_header(name, builder.get_config_value(key))?;
    }
    let profile = std::env::var("AWS_PROFILE").ok();
    check_profile(
        profile.as_deref(),
        has(SecretAccessKey) || has(WebIdentityTokenFile),
    )?;

    // Not every compatible service has the bulk request.
    let builder = builder.with_disable_bulk_delete(true).with_allow_http(true);
    let builder = builder
        .with_bucket_name(bucket(config)?)
        .with_retry(retry(config));
    Ok(builder.with_http_connector(client(config)?))
}

pub(crate) fn azure(
    config: &RemoteConfig,
    further: &[(&str, &str)],
    sources: &[Secrets],
) -> Result<MicrosoftAzure, OpenError> {
    fn build(builder: MicrosoftAzureBuilder) -> Result<MicrosoftAzure, OpenError> {
        builder.build().map_err(|error| failed("Azure", error))
    }
    let builder = azure_builder(config, further)?;
    let fixed = build(builder.clone())?;
    let rotating = rotation::follow(
        config,
        further,
        sources,
        fixed.credentials(),
        |config, further| {
            Ok(build(azure_builder(config, further)?)?
                .credentials()
                .clone())
        },
    );
    rotating.map_or(Ok(fixed), |credentials| {
        build(builder.with_credentials(credentials))
    })
}

fn azure_builder(
    config: &RemoteConfig,
    further: &[(&str, &str)],
) -> Result<MicrosoftAzureBuilder, OpenError> {
    use AzureConfigKey::{
        AccessKey, AccountName, AuthorityId, ClientId, ClientSecret, Endpoint, SasKey,
    };
    let mut builder = if config.credentials_from_environment {
        MicrosoftAzureBuilder::from_env()
    } else {
        MicrosoftAzureBuilder::new()
    };
    let settings = [
        (AccountName, config.access_key_id.as_deref()),
        (AccessKey, config.secret_access_key.as_deref()),
        (Endpoint, endpoint(config)?),
    ];
    for (key, value) in options(config, settings, further)? {
        builder = builder.with_config(key, value);
    }

    let has = |key| builder.get_config_value(&key).is_some();
    check_credentials(
        config,
        has(AccessKey)
            || has(SasKey)
            || has(AzureConfigKey::Token)
            || has(ClientId) && has(ClientSecret) && has(AuthorityId),
    )?;
    let sent = [
        ("the account's name", AccountName),
        ("the token", AzureConfigKey::Token),
    ];
    for (name, key) in &sent {
        check_header(name, builder.get_config_value(key))?;
    }

    let builder = builder
        .with_allow_http(true)
        .with_container_name(bucket(config)?)
        .with_retry(retry(config));
    Ok(builder.with_http_connector(client(config)?))
}

pub(crate) fn gcs(
    config: &RemoteConfig,
    further: &[(&str, &str)],
    sources: &[Secrets],
) -> Result<GoogleCloudStorage, OpenError> {
    fn build(builder: GoogleCloudStorageBuilder) -> Result<GoogleCloudStorage, OpenError> {
        builder.build().map_err(|error| failed("GCS", error))
    }
    let builder = gcs_builder(config, further)?;
    let fixed = build(builder.clone())?;
    let rotating = rotation::follow(
        config,
        further,
        sources,
        fixed.credentials(),
        |config, further| Ok(build(gcs_builder(config, further)?)?.credentials().clone()),
    );
    rotating.map_or(Ok(fixed), |credentials| {
        build(builder.with_credentials(credentials))
    })
}

fn gcs_builder(
    config: &RemoteConfig,
    further: &[(&str, &str)],
) -> Result<GoogleCloudStorageBuilder, OpenError> {
    let mut builder = match &config.credentials_file {
        Some(path) => GoogleCloudStorageBuilder::new().with_service_account_key(read(path)?),
        None if config.credentials_from_environment => GoogleCloudStorageBuilder::from_env(),
        None => GoogleCloudStorageBuilder::new(),
    };
    for (name, value) in further {
        let key = name
            .parse()
            .map_err(|_| failed(name, "this store has no such option"))?;
        builder = builder.with_config(key, *value);
    }

    let has_token = builder
        .get_config_value(&GoogleConfigKey::BearerToken)
        .is_some();
    check_credentials(config, has_token || config.credentials_file.is_some())?;

    if let Some(endpoint) = endpoint(config)? {
        builder = builder.with_base_url(endpoint);
    }
    let builder = builder.with_config(GoogleConfigKey::Client(ClientConfigKey::AllowHttp), "true");
    let builder = builder
        .with_bucket_name(bucket(config)?)
        .with_retry(retry(config));
    Ok(builder.with_http_connector(client(config)?))
}

pub(crate) fn bucket(config: &RemoteConfig) -> Result<&str, OpenError> {
    let name = required(&config.bucket, "klamm.remote.bucket")?;
    if name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
    {
        Ok(name)
    } else {
        Err(failed(
            "klamm.remote.bucket",
            "specify only the bucket name; put a path in klamm.remote.prefix",
        ))
    }
}

fn endpoint(config: &RemoteConfig) -> Result<Option<&str>, OpenError> {
    let Some(text) = &config.endpoint else {
        return Ok(None);
    };
    let is_plain =
        |url: reqwest::Url| matches!(url.scheme(), "http" | "https") && url.password().is_none();
    if reqwest::Url::parse(text).is_ok_and(is_plain) && text.chars().all(|c| c.is_ascii_graphic()) {
        Ok(Some(text.trim_end_matches('/')))
    } else {
        Err(failed(
            "klamm.remote.endpoint",
            "expected an http:// or https:// URL without a password",
        ))
    }
}

/// Refuses a store without credentials, unless those of the environment are wanted. The client
/// would otherwise ask the cloud's metadata service.
fn check_credentials(config: &RemoteConfig, are_given: bool) -> Result<(), OpenError> {
    if are_given || config.credentials_from_environment {
        return Ok(());
    }
    let advice = "set klamm.remote.credentials.file, klamm.remote.credentials.from.environment=true, or (not for gcs) \
                  klamm.remote.access.key.id and klamm.remote.secret.access.key";
    Err(failed("no credentials", advice))
}

/// Refuses a value that does not fit into a header, since the client would panic at its first
/// request. The error never quotes it.
fn check_header(name: &str, value: Option<String>) -> Result<(), OpenError> {
    if value.is_none_or(|value| value.chars().all(|c| matches!(c, ' '..='~'))) {
        Ok(())
    } else {
        Err(OpenError(format!(
            "{name} has a control character or a character outside ASCII"
        )))
    }
}

/// Refuses `AWS_PROFILE` without other credentials. The client reads no profiles, and would go on
/// to the machine's role, which may be another identity.
fn check_profile(profile: Option<&str>, has_credentials: bool) -> Result<(), OpenError> {
    if has_credentials || profile.is_none_or(str::is_empty) {
        return Ok(());
    }
    let advice = "profiles are not supported; specify the keys or a credentials file, or unset AWS_PROFILE to use the \
        machine's role";
    Err(failed("AWS_PROFILE", advice))
}

/// Returns the options in the credentials file, then those among the settings, then the further
/// ones. In a file with several `[profiles]`, only `default` counts. Its unknown names are ignored,
/// as AWS's libraries do. Errors never quote the file.
fn options<'c, K: FromStr>(
    config: &RemoteConfig,
    settings: impl IntoIterator<Item = (K, Option<&'c str>)>,
    further: &[(&str, &str)],
) -> Result<Vec<(K, String)>, OpenError> {
    let mut options = Vec::new();
    let mut is_default_profile = true;
    if let Some(path) = &config.credentials_file {
        for (number, line) in (1..).zip(read(path)?.lines().map(str::trim)) {
            if line.starts_with('[') {
                is_default_profile = line == "[default]";
            } else if is_default_profile && !line.is_empty() && !line.starts_with(['#', ';']) {
                let malformed = || failed(path, format!("line {number} is not name=value"));
                let (name, value) = line.split_once('=').ok_or_else(malformed)?;
                // `aws_security_token` is AWS's older name of the session token.
                let name = name
                    .trim()
                    .to_lowercase()
                    .replace("aws_security_token", "aws_session_token");
                options.extend(
                    name.parse()
                        .ok()
                        .map(|key| (key, value.trim().trim_matches('"').to_owned())),
                );
            }
        }
    }

    options.extend(
        settings
            .into_iter()
            .filter_map(|(key, value)| Some((key, value?.to_owned()))),
    );
    for (name, value) in further {
        let key = name
            .parse()
            .map_err(|_| failed(name, "this store has no such option"))?;
        options.push((key, (*value).to_owned()));
    }
    Ok(options)
}

fn read(path: &str) -> Result<String, OpenError> {
    klamm_text::encoding::read_file(Path::new(path)).map_err(|error| failed(path, error))
}

fn timeout(config: &RemoteConfig) -> Duration {
    Duration::from_millis(config.request_timeout_ms as u64)
}

/// The client repeats nothing after `retry_timeout`, so that must leave room for every attempt to time out.
fn retry(config: &RemoteConfig) -> RetryConfig {
    let retry_timeout = timeout(config) * (RETRIES_MAX + 1);
    RetryConfig {
        max_retries: RETRIES_MAX as usize,
        retry_timeout,
        ..RetryConfig::default()
    }
}

fn client(config: &RemoteConfig) -> Result<Client, OpenError> {
    let trust = match &config.ca_file {
        Some(path) => trust(path)?,
        None => None,
    };
    Ok(Client {
        timeout: timeout(config),
        trust,
        proxy: None,
    })
}

/// Returns a connector that trusts the machine's root certificates and the current content of this file.
fn trust(path: &str) -> Result<Option<TlsConnector>, OpenError> {
    let authorities = reqwest::Certificate::from_pem_bundle(read(path)?.as_bytes());
    if authorities.unwrap_or_default().is_empty() {
        return Err(failed(path, "the file has no certificate in PEM format"));
    }
    let settings = SecuritySettings::from_iter([("ssl.truststore.location", path)]);
    TlsConnector::for_services(&settings)
        .map_err(|error| failed("klamm.remote.ca.file", error.reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_that_would_be_passed_over_is_refused() {
        assert!(
            check_profile(Some("tiering"), false)
                .unwrap_err()
                .to_string()
                .contains("AWS_PROFILE")
        );
        for (profile, has_credentials) in
            [(Some("tiering"), true), (Some(""), false), (None, false)]
        {
            assert!(
                check_profile(profile, has_credentials).is_ok(),
                "{profile:?}"
            );
        }
    }

    #[test]
    fn a_value_that_fits_into_no_header_is_refused() {
        let settings = [
            ("bucket", "b"),
            ("endpoint", "http://127.0.0.1:1"),
            ("secret.access.key", "c2VjcmV0"),
        ];
        let settings =
            settings.map(|(name, value)| (format!("klamm.remote.{name}"), value.to_owned()));
        let mut config = crate::settings(settings).unwrap();
        config.access_key_id = Some("key".to_owned());
        let is_refused =
            |error: Option<OpenError>| error.is_some_and(|it| it.to_string().contains("ASCII"));
        for (value, is_wrong) in [("plain", false), ("tést", true), ("line\n", true)] {
            for name in ["aws_access_key_id", "aws_session_token", "aws_region"] {
                assert_eq!(
                    is_refused(s3(&config, &[(name, value)], &[]).err()),
                    is_wrong,
                    "{name}={value}"
                );
            }
            for name in ["account_name", "bearer_token"] {
                assert_eq!(
                    is_refused(azure(&config, &[(name, value)], &[]).err()),
                    is_wrong,
                    "{name}={value}"
                );
            }
        }
    }

    #[tokio::test]
    async fn a_client_for_tokens_refuses_plain_http() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let client = Client {
            timeout: Duration::from_secs(1),
            trust: None,
            proxy: None,
        };
        let client = client
            .connect(&ClientOptions::new().with_allow_http(false))
            .unwrap();
        let mut request = object_store::client::HttpRequest::new(Vec::<u8>::new().into());
        *request.uri_mut() = format!("http://{}", listener.local_addr().unwrap())
            .parse()
            .unwrap();
        assert!(client.execute(request).await.is_err());
        assert!(listener.accept().is_err(), "nobody has connected");
    }
}
