//! Turns the sink's settings into those of `klamm-remote`, which opens the store. In `object-sink`, unlike under
//! Confluent's class name, S3 has no default endpoint, and the machine's own credentials are used only on request.

use std::sync::Arc;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::unstable::given;
use klamm_connect_api::{Context, Error};
use klamm_remote::{OpenError, S3Access, StoreLocation};
use object_store::ObjectStore;
use object_store::path::Path;
use object_store::prefix::PrefixStore;

use crate::limits::REQUEST_TIMEOUT;

/// The credentials with which the sink logs in to S3.
pub(super) enum Login {
    /// The worker's `AWS_` variables, or else the machine's role.
    Instance { metadata_endpoint: Option<String> },
    /// The profile `default` of this file.
    File(String),
    Keys {
        id: String,
        secret: String,
        session_token: Option<String>,
    },
}

pub(super) enum Location {
    Folder(String),
    Bucket(Arc<dyn ObjectStore>),
}

impl Location {
    pub(super) fn config() -> ConfigDef {
        let credentials = Setting::string("s3.credentials")
            .default("static")
            .one_of(&["static", "instance"]);
        ConfigDef::new()
            .define(
                Setting::string("store.url")
                    .non_empty()
                    .doc("s3://BUCKET/PREFIX, or a local directory."),
            )
            .define(
                Setting::string("s3.endpoint")
                    .optional()
                    .doc("URL of the S3 service, without the bucket."),
            )
            .define(
                Setting::string("s3.region")
                    .default("us-east-1")
                    .doc("The region that requests are signed for."),
            )
            .define(credentials.doc(
                "The source of S3 credentials; instance uses the worker's AWS_ variables, or else the cloud's metadata \
                 service.",
            ))
            .define(
                Setting::string("aws.access.key.id")
                    .optional()
                    .doc("The access key."),
            )
            .define(
                Setting::password("aws.secret.access.key")
                    .optional()
                    .doc("The secret access key."),
            )
            .define(
                Setting::string("connection.ca.file")
                    .optional()
                    .doc("PEM file of additional trusted CA certificates."),
            )
    }

    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        let url: String = config.get("store.url")?;
        match url.split_once("://") {
            None => Ok(Self::Folder(url)),
            Some(("file", path)) => Ok(Self::Folder(path.to_owned())),
            Some(("s3", path)) => {
                let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
                let login = login(config)?.ok_or_else(no_login)?;
                let endpoint = (
                    "s3.endpoint",
                    given(config, "s3.endpoint")?.unwrap_or_default(),
                );
                Self::bucket(
                    config,
                    login,
                    &S3Access::default(),
                    endpoint,
                    ("store.url", bucket),
                    prefix.into(),
                )
            }
            Some(_) => Err(Error::config(
                "store.url must be s3://BUCKET/PREFIX or a local directory",
            )),
        }
    }

    /// Returns the part of a bucket below `prefix`, without contacting it. The endpoint and the bucket come with
    /// the names of their settings, for errors. `access` has the role to assume and the proxy.
    pub(super) fn bucket(
        config: &Config,
        login: Login,
        access: &S3Access,
        (endpoint_setting, endpoint): (&str, String),
        (bucket_setting, bucket): (&str, &str),
        prefix: Path,
    ) -> Result<Self, Error> {
        let endpoint = reqwest::Url::parse(&endpoint)
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"));
        let mut endpoint = endpoint.ok_or_else(|| {
            Error::config(format!(
                "{endpoint_setting} must be the http:// or https:// URL of the S3 service"
            ))
        })?;
        // The sink accepts a login in the URL, which `klamm-remote` refuses. S3 needs only the signature.
        // These fail only for a URL that cannot have a login.
        let _ = endpoint.set_username("");
        let _ = endpoint.set_password(None);

        // A bucket's name may have only the characters of a topic's name, which `topic_name` leaves unchanged.
        if bucket.is_empty() || bucket != crate::names::topic_name(bucket) {
            return Err(Error::config(format!(
                "{bucket_setting} has no valid bucket name"
            )));
        }

        let unusable = |error: OpenError| {
            Error::config(format!(
                "{bucket_setting} cannot be used: {}",
                error.reason()
            ))
        };
        // An empty list of settings gives the defaults.
        let mut remote = klamm_remote::settings([]).map_err(unusable)?;
        remote.endpoint = Some(endpoint.into());
        remote.region = Some(config.get("s3.region")?);
        remote.ca_file = config.get("connection.ca.file")?;
        remote.request_timeout_ms = REQUEST_TIMEOUT.as_millis() as i64;

        // These go straight to the S3 client, under its own names.
        let mut options = Vec::new();
        match &login {
            Login::Instance { metadata_endpoint } => {
                remote.credentials_from_environment = true;
                options.extend(
                    metadata_endpoint
                        .as_deref()
                        .map(|url| ("aws_metadata_endpoint", url.trim_end_matches('/'))),
                );
            }
            Login::File(path) => remote.credentials_file = Some(path.clone()),
            Login::Keys {
                id,
                secret,
                session_token,
            } => {
                remote.access_key_id = Some(id.clone());
                remote.secret_access_key = Some(secret.clone());
                options.extend(
                    session_token
                        .as_deref()
                        .map(|token| ("aws_session_token", token)),
                );
            }
        }

        let location =
            StoreLocation::open_s3(bucket, &remote, &options, access).map_err(unusable)?;
        Ok(Self::Bucket(Arc::new(PrefixStore::new(
            location.objects().clone(),
            prefix,
        ))))
    }

    /// Lists a bucket's journals, which needs the bucket and the login. A folder is made when the task starts.
    pub(super) async fn check(self) -> Result<(), Error> {
        let Self::Bucket(store) = self else {
            return Ok(());
        };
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
                let failed = format!("could not open the directory {path}");
                tokio::fs::create_dir_all(&path).await.context(&failed)?;
                let location = StoreLocation::open_folder(path.as_ref());
                Ok(location
                    .map_err(|error| Error::new(format!("{failed}: {}", error.reason())))?
                    .objects()
                    .clone())
            }
        }
    }
}

/// Returns the credentials that the settings ask for; `None` if they have none.
pub(super) fn login(config: &Config) -> Result<Option<Login>, Error> {
    Ok(
        match (
            given(config, "aws.access.key.id")?,
            given(config, "aws.secret.access.key")?,
        ) {
            _ if config.get::<String>("s3.credentials")? == "instance" => Some(Login::Instance {
                metadata_endpoint: None,
            }),
            (Some(id), Some(secret)) => Some(Login::Keys {
                id,
                secret,
                session_token: None,
            }),
            (None, None) => None,
            _ => return Err(no_login()),
        },
    )
}

pub(super) fn no_login() -> Error {
    Error::config(
        "aws.access.key.id and aws.secret.access.key are needed, unless s3.credentials=instance",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_in_the_endpoint_is_accepted() {
        let settings = [
            ("store.url", "s3://bucket/prefix"),
            ("s3.endpoint", "http://user:password@127.0.0.1:0"),
            ("aws.access.key.id", "id"),
            ("aws.secret.access.key", "secret"),
        ];
        let settings = settings
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let config = Config::new(Location::config(), settings.collect()).unwrap();
        assert!(matches!(
            Location::new(&config).unwrap(),
            Location::Bucket(_)
        ));
    }
}
