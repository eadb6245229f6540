//! A table's files by their URLs, in S3, Google Cloud Storage, Azure or a folder.
//!
//! Settings have Iceberg's names, so that a catalog can add to them and hand out credentials. Every failure of a
//! store is retriable: even a refusal may end with the next credentials.

use std::cell::RefCell;
use std::io::{Read, Seek};
use std::ops::Range;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use klamm_config::RemoteConfig;
use klamm_connect_api::{Context, Error};
use klamm_remote::StoreLocation;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use serde::Deserialize;
use tempfile::SpooledTempFile;

use crate::format::metadata::Properties;
use crate::limits::{METADATA_BYTES_MAX, PART_BYTES, REQUESTS_AT_ONCE};
use crate::waiter::Waiter;

/// The settings of a table's stores.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Access {
    pub(crate) properties: Properties,
    pub(crate) credentials: Vec<Credential>,
}

/// Settings for the URLs with a prefix.
#[derive(Clone, PartialEq, Deserialize)]
pub(crate) struct Credential {
    prefix: String,
    config: Properties,
}

pub(crate) struct Files {
    waiter: Waiter,
    remote: RemoteConfig,
    access: Access,
    /// By the bucket's URL and the index of the credential.
    locations: RefCell<Vec<(String, Option<usize>, StoreLocation)>>,
}

/// Iceberg's names of settings, and those of the stores' clients.
const S3_OPTIONS: [(&str, &str); 7] = [
    ("s3.access-key-id", "aws_access_key_id"),
    ("s3.secret-access-key", "aws_secret_access_key"),
    ("s3.session-token", "aws_session_token"),
    ("client.region", "aws_region"),
    ("s3.region", "aws_region"),
    ("s3.endpoint", "aws_endpoint_url_s3"),
    ("s3.sse.key", "aws_sse_kms_key_id"),
];
const GCS_OPTIONS: [(&str, &str); 2] = [
    ("gcs.oauth2.token", "bearer_token"),
    ("gcs.service.host", "base_url"),
];
/// These names may end with an account's host or name.
const AZURE_OPTIONS: [(&str, &str); 4] = [
    ("adls.auth.shared-key.account.key", "access_key"),
    ("adls.sas-token", "sas_token"),
    ("adls.token", "token"),
    ("adls.connection-string", "endpoint"),
];

impl Files {
    pub(crate) fn new(waiter: Waiter, remote: RemoteConfig) -> Self {
        Self {
            waiter,
            remote,
            access: Access::default(),
            locations: RefCell::default(),
        }
    }

    pub(crate) fn set_access(&mut self, access: Access) {
        if access != self.access {
            self.access = access;
            self.locations.get_mut().clear();
        }
    }

    pub(crate) fn read(&self, url: &str) -> Result<Bytes, Error> {
        let (location, path) = self.find(url)?;
        self.waiter.wait(async {
            let object = location
                .objects()
                .get(&path)
                .await
                .map_err(failed("read", url))?;
            if object.meta.size > METADATA_BYTES_MAX as u64 {
                return Err(Error::new(format!(
                    "{url} has more than {METADATA_BYTES_MAX} bytes"
                )));
            }
            object.bytes().await.map_err(failed("read", url))
        })
    }

    pub(crate) fn exists(&self, url: &str) -> Result<bool, Error> {
        let (location, path) = self.find(url)?;
        self.waiter.wait(async {
            match location.objects().head(&path).await {
                Err(object_store::Error::NotFound { .. }) => Ok(false),
                found => found.map(|_| true).map_err(failed("look for", url)),
            }
        })
    }

    pub(crate) fn read_ranges(
        &self,
        url: &str,
        ranges: &[Range<u64>],
    ) -> Result<Vec<Bytes>, Error> {
        let (location, path) = self.find(url)?;
        self.waiter.wait(async {
            location
                .objects()
                .get_ranges(&path, ranges)
                .await
                .map_err(failed("read", url))
        })
    }

    pub(crate) fn write_all(&self, files: Vec<(String, Vec<u8>)>) -> Result<(), Error> {
        let writes = stream::iter(files).map(|(url, bytes)| async move {
            let (location, path) = self.find(&url)?;
            location
                .objects()
                .put(&path, bytes.into())
                .await
                .map(drop)
                .map_err(failed("write", &url))
        });
        self.waiter
            .wait(writes.buffer_unordered(REQUESTS_AT_ONCE).try_collect())
    }

    /// Blocks until a large file is uploaded. One part is in memory at a time.
    pub(crate) fn write_in_parts(
        &self,
        url: &str,
        mut content: SpooledTempFile,
    ) -> Result<(), Error> {
        let (location, path) = self.find(url)?;
        content.rewind()?;

        self.waiter.wait(async {
            let mut upload = location
                .objects()
                .put_multipart(&path)
                .await
                .map_err(failed("write", url))?;
            // The inner block catches each `?`, so that a failed upload is aborted below.
            let sent = async {
                loop {
                    let mut part = Vec::with_capacity(PART_BYTES);
                    let bytes_read = content
                        .by_ref()
                        .take(PART_BYTES as u64)
                        .read_to_end(&mut part)?;
                    if bytes_read == 0 {
                        return upload
                            .complete()
                            .await
                            .map(drop)
                            .map_err(failed("write", url));
                    }
                    upload
                        .put_part(part.into())
                        .await
                        .map_err(failed("write", url))?;
                }
            };

            let sent: Result<(), Error> = sent.await;
            if sent.is_err() {
                // If the store is down, its own lifecycle rules remove the parts.
                let _ = upload.abort().await;
            }
            sent
        })
    }

    /// Returns the URLs of the files directly in a folder whose names are wanted.
    pub(crate) fn list(
        &self,
        folder: &str,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<String>, Error> {
        let (location, path) = self.find(folder)?;
        let wanted = location
            .objects()
            .list(Some(&path))
            .try_filter_map(|object| {
                let name = object
                    .location
                    .as_ref()
                    .strip_prefix(path.as_ref())
                    .and_then(|rest| rest.strip_prefix('/'));
                let name = name.filter(|name| !name.contains('/') && is_wanted(name));
                std::future::ready(Ok(name.map(|name| format!("{folder}/{name}"))))
            });
        self.waiter
            .wait(wanted.map_err(failed("list", folder)).try_collect())
    }

    pub(crate) fn remove_all(&self, urls: Vec<String>) -> Result<(), Error> {
        let removals = stream::iter(urls).map(|url| async move {
            let (location, path) = self.find(&url)?;
            match location.objects().delete(&path).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                removed => removed.map_err(failed("remove", &url)),
            }
        });
        self.waiter
            .wait(removals.buffer_unordered(REQUESTS_AT_ONCE).try_collect())
    }

    /// Returns the store of a URL, and the file's path in it. A store is opened once for each bucket and credential.
    fn find(&self, url: &str) -> Result<(StoreLocation, Path), Error> {
        // The root is `/` for a local file, and otherwise `SCHEME://BUCKET`.
        let (root, path) = match (
            url.strip_prefix("file:").unwrap_or(url),
            url.split_once("://"),
        ) {
            (local, _) if local.starts_with('/') => ("/", local.trim_start_matches('/')),
            (_, Some((scheme, rest))) => {
                url.split_at(scheme.len() + "://".len() + rest.find('/').unwrap_or(rest.len()))
            }
            _ => {
                return Err(Error::new(format!(
                    "{url} is neither a URL nor an absolute path"
                )));
            }
        };
        let path = Path::parse(path).context(format!("{url} is not a valid file name"))?;

        let matching = self
            .access
            .credentials
            .iter()
            .enumerate()
            .filter(|(_, credential)| url.starts_with(&credential.prefix));
        let credential = matching
            .max_by_key(|(_, credential)| credential.prefix.len())
            .map(|(at, _)| at);

        let mut locations = self.locations.borrow_mut();
        if let Some((.., location)) = locations
            .iter()
            .find(|(known, at, _)| known == root && *at == credential)
        {
            return Ok((location.clone(), path));
        }

        let mut properties = self.access.properties.clone();
        if let Some(at) = credential {
            overlay(&mut properties, self.access.credentials[at].config.clone());
        }
        let location = self.open(root, &properties)?;
        locations.push((root.to_owned(), credential, location.clone()));
        Ok((location, path))
    }

    fn open(&self, root: &str, properties: &Properties) -> Result<StoreLocation, Error> {
        let (url, options) = match root.split_once("://") {
            Some(("s3" | "s3a" | "s3n", bucket)) => {
                (format!("s3://{bucket}"), s3_options(properties)?)
            }
            Some(("gs" | "gcs", _)) => (root.to_owned(), options(&GCS_OPTIONS, properties, &[""])),
            Some(("abfs" | "abfss" | "wasb" | "wasbs", rest))
                if let Some((container, host)) = rest.split_once('@') =>
            {
                let account = host.split('.').next().unwrap_or(host);
                let mut options = options(
                    &AZURE_OPTIONS,
                    properties,
                    &["", &format!(".{account}"), &format!(".{host}")],
                );
                options.push(("account_name", account));
                (format!("az://{container}"), options)
            }
            Some(_) => {
                return Err(Error::new(format!(
                    "{root} is not in S3, Google Cloud Storage or Azure"
                )));
            }
            None => (root.to_owned(), Vec::new()),
        };

        StoreLocation::open(&url, &with_only(&self.remote, &options), &options)
            .map_err(|error| Error::new(format!("cannot open {root}: {}", error.reason())))
    }
}

/// Adds settings that override the present ones. A session token is valid only with its own access key, so another key
/// does not inherit it.
pub(crate) fn overlay(properties: &mut Properties, overrides: Properties) {
    if let Some(old) = properties.get("s3.access-key-id")
        && let Some(new) = overrides.get("s3.access-key-id")
        && old != new
    {
        properties.remove("s3.session-token");
    }
    properties.extend(overrides);
}

/// Credentials among the options are not mixed with those of the connector or its machine.
pub(crate) fn with_only(remote: &RemoteConfig, options: &[(&str, &str)]) -> RemoteConfig {
    let mut remote = remote.clone();
    if options
        .iter()
        .any(|(name, _)| name.ends_with("token") || name.ends_with("access_key"))
    {
        remote.access_key_id = None;
        remote.secret_access_key = None;
        remote.credentials_file = None;
        remote.credentials_from_environment = false;
    }
    remote
}

fn s3_options(properties: &Properties) -> Result<Vec<(&'static str, &str)>, Error> {
    let encryption = match properties
        .get("s3.sse.type")
        .map(|kind| kind.to_lowercase())
        .as_deref()
    {
        None | Some("none") => None,
        Some("s3") => Some("AES256"),
        Some("kms") => Some("aws:kms"),
        Some("dsse-kms") => Some("aws:kms:dsse"),
        Some(other) => {
            return Err(Error::config(format!(
                "s3.sse.type={other} is not supported"
            )));
        }
    };

    let mut options = options(&S3_OPTIONS, properties, &[""]);
    if let Some(encryption) = encryption {
        options.push(("aws_server_side_encryption", encryption));
    }
    Ok(options)
}

/// Returns the options for a store's client. If a name is found with several suffixes, the last
/// suffix wins.
fn options<'p>(
    names: &[(&str, &'static str)],
    properties: &'p Properties,
    suffixes: &[&str],
) -> Vec<(&'static str, &'p str)> {
    let value = |name: &str| {
        suffixes
            .iter()
            .rev()
            .find_map(|suffix| properties.get(&format!("{name}{suffix}")))
    };
    names
        .iter()
        .filter_map(|(name, option)| Some((*option, value(name)?.as_str())))
        .collect()
}

fn failed(action: &str, url: &str) -> impl Fn(object_store::Error) -> Error {
    move |error| {
        Error::retriable(format!(
            "could not {action} {url}: {}",
            klamm_remote::describe(&error)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::{Properties, overlay};

    #[test]
    fn a_session_token_stays_with_its_access_key() {
        let key = |id: &str| Properties::from([("s3.access-key-id".to_owned(), id.to_owned())]);
        let mut properties = key("first");
        properties.insert("s3.session-token".to_owned(), "token".to_owned());

        overlay(&mut properties, Properties::new());
        overlay(&mut properties, key("first"));
        assert!(properties.contains_key("s3.session-token"));

        overlay(&mut properties, key("second"));
        assert_eq!(properties, key("second"));
    }
}
