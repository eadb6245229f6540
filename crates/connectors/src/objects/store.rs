//! Opens the store. S3 has no default endpoint, and the machine's own credentials are used only on request.

use std::sync::Arc;
use std::time::Duration;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Context, Error};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::client::{HttpClient, HttpConnector};
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ClientOptions, ObjectStore, RetryConfig};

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
                if bucket.is_empty() || bucket != crate::names::topic_name(bucket) {
                    return Err(Error::config("store.url has no valid bucket name"));
                }
                let store =
                    s3(config)?.with_bucket_name(bucket).build().context("store.url cannot be used")?;
                Ok(Self::Bucket(Arc::new(PrefixStore::new(store, prefix))))
            }
            Some(_) => Err(Error::config("store.url must be s3://BUCKET/PREFIX or a local folder")),
        }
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

fn s3(config: &Config) -> Result<AmazonS3Builder, Error> {
    let optional = |name| config.get::<Option<String>>(name);
    let endpoint = optional("s3.endpoint")?
        .and_then(|url| reqwest::Url::parse(&url).ok())
        .filter(|url| matches!(url.scheme(), "http" | "https"));
    let endpoint = endpoint
        .ok_or_else(|| Error::config("s3.endpoint must be the http:// or https:// URL of the S3 service"))?;
    let builder = match (optional("aws.access.key.id")?, optional("aws.secret.access.key")?) {
        _ if config.get::<String>("s3.credentials")? == "instance" => AmazonS3Builder::from_env(),
        (Some(key), Some(secret)) => {
            AmazonS3Builder::new().with_access_key_id(key).with_secret_access_key(secret)
        }
        _ => {
            return Err(Error::config(
                "aws.access.key.id and aws.secret.access.key are needed, unless s3.credentials=instance",
            ));
        }
    };
    Ok(builder
        .with_config(AmazonS3ConfigKey::S3Endpoint, endpoint)
        .with_region(config.get::<String>("s3.region")?)
        // Not every compatible service has the bulk request.
        .with_disable_bulk_delete(true)
        .with_retry(RetryConfig {
            max_retries: 5,
            retry_timeout: Duration::from_secs(30),
            ..RetryConfig::default()
        })
        .with_http_connector(OwnClient(crate::http::client(config)?)))
}

#[derive(Debug)]
struct OwnClient(reqwest::Client);

impl HttpConnector for OwnClient {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}
