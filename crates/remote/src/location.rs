//! A store that a URL names. Its endpoint and credentials come from the `klamm.remote.*` settings.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_config::{Layers, RemoteConfig, Values};
use object_store::ObjectStore;
use object_store::aws::AwsCredentialProvider;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;

use crate::clouds::{self, S3Access};
use crate::{OpenError, failed};

/// A bucket with a prefix, or a folder. Its requests run on the caller's runtime.
#[derive(Clone, Debug)]
pub struct StoreLocation {
    objects: Arc<dyn ObjectStore>,
    folder: Option<PathBuf>,
    url: String,
}

/// Parses `klamm.remote.*` settings, given with their whole names. Other names are ignored.
///
/// # Errors
/// A value is not valid, or a name that begins with `klamm.remote.` is unknown.
pub fn settings(
    values: impl IntoIterator<Item = (String, String)>,
) -> Result<RemoteConfig, OpenError> {
    let values: Values = values
        .into_iter()
        .filter(|(name, _)| name.starts_with("klamm.remote."))
        .collect();
    if let Some(name) = values.keys().find(|name| !is_known(name)) {
        return Err(failed(name, "there is no such setting"));
    }
    Ok(RemoteConfig::new(
        &Layers::new(values).map_err(|error| OpenError(error.to_string()))?,
    ))
}

/// Returns the credentials that an S3 client with these settings has, to sign requests to other services of AWS.
///
/// # Errors
/// A setting is wrong, or credentials are missing.
pub fn aws_credentials(
    config: &RemoteConfig,
    options: &[(&str, &str)],
) -> Result<AwsCredentialProvider, OpenError> {
    let mut config = config.clone();
    config.bucket = Some("unused".to_owned());
    Ok(Arc::clone(clouds::s3(&config, options, &[])?.credentials()))
}

fn is_known(name: &str) -> bool {
    matches!(klamm_config::classify(name), klamm_config::Name::Known(_))
}

impl StoreLocation {
    /// Returns the store at `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`,
    /// `file://FOLDER` or a folder's path, without contacting it. A folder must exist, and its writes are
    /// flushed.
    ///
    /// The URL replaces the store, folder, bucket and prefix of `config`. `options` are further options of the
    /// store's client, such as `aws_session_token`.
    ///
    /// # Errors
    /// The URL or a setting is wrong, credentials are missing, or the folder does not exist.
    pub fn open(
        url: &str,
        config: &RemoteConfig,
        options: &[(&str, &str)],
    ) -> Result<Self, OpenError> {
        if let Some(folder) = Self::folder_of(url) {
            return Self::open_folder(folder);
        }

        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty()
            || !bucket
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        {
            // The URL is not quoted: it may hold a password.
            return Err(OpenError(format!("a bucket name must follow {scheme}://")));
        }

        let path = object_store::path::Path::parse(prefix).map_err(|error| failed(url, error))?;
        let mut config = config.clone();
        config.bucket = Some(bucket.to_owned());
        let objects: Arc<dyn ObjectStore> = match scheme {
            "s3" | "s3a" => Arc::new(PrefixStore::new(clouds::s3(&config, options, &[])?, path)),
            "gs" | "gcs" => Arc::new(PrefixStore::new(clouds::gcs(&config, options, &[])?, path)),
            "az" | "azure" => Arc::new(PrefixStore::new(
                clouds::azure(&config, options, &[])?,
                path,
            )),
            _ => {
                return Err(failed(
                    url,
                    "expected s3://, gs:// or az:// with a bucket name, or a directory path",
                ));
            }
        };
        Ok(Self {
            objects,
            folder: None,
            url: url.trim_end_matches('/').to_owned(),
        })
    }

    /// Returns a whole bucket of S3 that is reached in a role or through a proxy, without contacting it.
    ///
    /// # Errors
    /// A name or a setting is wrong, or credentials are missing.
    pub fn open_s3(
        bucket: &str,
        config: &RemoteConfig,
        options: &[(&str, &str)],
        access: &S3Access,
    ) -> Result<Self, OpenError> {
        let mut config = config.clone();
        config.bucket = Some(bucket.to_owned());
        let objects = Arc::new(clouds::s3_through(&config, options, access)?);
        Ok(Self {
            objects,
            folder: None,
            url: format!("s3://{bucket}"),
        })
    }

    /// Returns the folder that a URL names; `None` for a bucket.
    pub fn folder_of(url: &str) -> Option<&Path> {
        match url.split_once("://") {
            None => Some(Path::new(url)),
            Some(("file", path)) => Some(Path::new(path)),
            Some(_) => None,
        }
    }

    /// Returns the store in a folder.
    ///
    /// # Errors
    /// The folder does not exist.
    pub fn open_folder(folder: &Path) -> Result<Self, OpenError> {
        let missing = || {
            OpenError(format!(
                "{} is not a directory; create or mount it",
                folder.display()
            ))
        };
        let folder = folder
            .canonicalize()
            .ok()
            .filter(|folder| folder.is_dir())
            .ok_or_else(missing)?;
        let files = LocalFileSystem::new_with_prefix(&folder)
            .map_err(|_| missing())?
            .with_fsync(true);
        Ok(Self {
            objects: Arc::new(files),
            url: folder.display().to_string(),
            folder: Some(folder),
        })
    }

    /// Returns the objects, with names relative to the location.
    pub fn objects(&self) -> &Arc<dyn ObjectStore> {
        &self.objects
    }

    /// Returns the folder; `None` for a bucket.
    pub fn folder(&self) -> Option<&Path> {
        self.folder.as_deref()
    }
}

/// Shows the URL, or the folder's absolute path.
impl fmt::Display for StoreLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}
