//! Opens the store. S3 has no default endpoint, and the machine's own credentials are used only on request.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Context, Error};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ClientOptions, ObjectStore, RetryConfig};

use crate::choice::given;
use crate::limits::STORE_WAIT_MAX;

pub(super) enum Location {
    Folder(String),
    Bucket(Arc<dyn ObjectStore>),
}

impl Location {
    pub(super) fn config() -> ConfigDef {
        let credentials = Setting::string("s3.credentials").default("static").one_of(&["static", "instance"]);
        ConfigDef::new()
            .define(Setting::string("store.url").non_empty().doc("s3://BUCKET/PREFIX, or a local folder."))
            .define(
                Setting::string("s3.endpoint").optional().doc("URL of the S3 service, without the bucket."),
            )
            .define(
                Setting::string("s3.region")
                    .default("us-east-1")
                    .doc("The region that requests are signed for."),
            )
            .define(
                credentials
                    .doc("instance uses the worker's AWS_ variables, or else the cloud's metadata service."),
            )
            .define(Setting::string("aws.access.key.id").optional().doc("The access key."))
            .define(Setting::password("aws.secret.access.key").optional().doc("Its secret."))
            .define(
                Setting::string("connection.ca.file")
                    .optional()
                    .doc("PEM file of further authorities to trust."),
            )
    }

    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        let url: String = config.get("store.url")?;
        match url.split_once("://") {
            None => Ok(Self::Folder(url)),
            Some(("file", path)) => Ok(Self::Folder(path.to_owned())),
            Some(("s3", path)) => {
                let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
                let builder = login(config)?.ok_or_else(no_login)?;
                let endpoint = ("s3.endpoint", given(config, "s3.endpoint")?.unwrap_or_default());
                Self::bucket(config, builder, endpoint, ("store.url", bucket), prefix.into())
            }
            Some(_) => Err(Error::config("store.url must be s3://BUCKET/PREFIX or a local folder")),
        }
    }

    /// The endpoint and the bucket come with the names of their settings.
    pub(super) fn bucket(
        config: &Config,
        builder: AmazonS3Builder,
        (endpoint_setting, endpoint): (&str, String),
        (bucket_setting, bucket): (&str, &str),
        prefix: Path,
    ) -> Result<Self, Error> {
        let endpoint =
            reqwest::Url::parse(&endpoint).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let endpoint = endpoint.ok_or_else(|| {
            Error::config(format!("{endpoint_setting} must be the http:// or https:// URL of the S3 service"))
        })?;
        if bucket.is_empty() || bucket != crate::names::topic_name(bucket) {
            return Err(Error::config(format!("{bucket_setting} has no valid bucket name")));
        }
        let builder = builder.with_region(config.get::<String>("s3.region")?);
        // The client panics at its first request if one of these does not fit into a header.
        for (name, key) in [
            ("the access key id", AmazonS3ConfigKey::AccessKeyId),
            ("the session token", AmazonS3ConfigKey::Token),
            ("s3.region", AmazonS3ConfigKey::Region),
        ] {
            if builder.get_config_value(&key).is_some_and(|it| !it.chars().all(|c| matches!(c, ' '..='~'))) {
                let fault = "has a control character or a character outside ASCII";
                return Err(Error::config(format!("{name} {fault}")));
            }
        }
        let store = builder
            .with_config(AmazonS3ConfigKey::S3Endpoint, endpoint)
            .with_bucket_name(bucket)
            // Not every compatible service has the bulk request.
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig {
                max_retries: 5,
                retry_timeout: Duration::from_secs(30),
                ..RetryConfig::default()
            })
            .with_http_connector(OwnClient(HttpClient::new(crate::http::client(config)?)))
            .build();
        Ok(Self::Bucket(Arc::new(PrefixStore::new(
            store.context(format!("{bucket_setting} cannot be used"))?,
            prefix,
        ))))
    }

    /// Lists a bucket's journals, which needs the bucket and the login. A folder is made when the task starts.
    pub(super) async fn check(self) -> Result<(), Error> {
        let Self::Bucket(store) = self else { return Ok(()) };
        store
            .list_with_delimiter(Some(&"_journal".into()))
            .await
            .map(drop)
            .context("could not list the bucket")
    }

    pub(super) async fn open(self) -> Result<Arc<dyn ObjectStore>, Error> {
        match self {
            Self::Bucket(store) => Ok(store),
            Self::Folder(path) => {
                let failed = format!("could not open the folder {path}");
                tokio::fs::create_dir_all(&path).await.context(&failed)?;
                Ok(Arc::new(LocalFileSystem::new_with_prefix(path).context(failed)?.with_fsync(true)))
            }
        }
    }
}

/// Returns a builder with the credentials that the settings ask for; `None` if they have none.
pub(super) fn login(config: &Config) -> Result<Option<AmazonS3Builder>, Error> {
    Ok(match (given(config, "aws.access.key.id")?, given(config, "aws.secret.access.key")?) {
        _ if config.get::<String>("s3.credentials")? == "instance" => Some(AmazonS3Builder::from_env()),
        (Some(key), Some(secret)) => {
            Some(AmazonS3Builder::new().with_access_key_id(key).with_secret_access_key(secret))
        }
        (None, None) => None,
        _ => return Err(no_login()),
    })
}

pub(super) fn no_login() -> Error {
    Error::config("aws.access.key.id and aws.secret.access.key are needed, unless s3.credentials=instance")
}

#[derive(Debug, Clone)]
struct OwnClient(HttpClient);

impl HttpConnector for OwnClient {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl HttpService for OwnClient {
    /// The store's retries know no `Retry-After`, so a refusal is held back for that time.
    fn call<'s: 'f, 'f>(&'s self, request: HttpRequest) -> BoxFuture<'f, Result<HttpResponse, HttpError>> {
        Box::pin(async move {
            let response = self.0.execute(request).await?;
            if let Some(wait) =
                crate::http::retry_after(response.headers()).filter(|_| !response.status().is_success())
            {
                tracing::warn!(
                    "the object store answered {} and asks to wait for {wait:?}",
                    response.status()
                );
                tokio::time::sleep(wait.min(STORE_WAIT_MAX)).await;
            }
            Ok(response)
        })
    }
}
