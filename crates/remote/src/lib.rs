//! Object stores: S3, Google Cloud Storage, Azure and a folder.
//!
//! [`open`] returns the store that a node's `klamm.remote.*` settings describe. Its requests run on threads of
//! their own, so signatures and TLS never delay a thread that serves clients. [`StoreLocation`] opens the same stores
//! by a URL, for programs that make their own requests.

mod client;
mod clouds;
mod location;
mod role;
mod rotation;
mod status;
mod store;

use std::path::Path;
use std::sync::Arc;

use klamm_config::RemoteConfig;
use klamm_layout::store::RemoteStore;
use klamm_net::Secrets;
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;

pub use crate::clouds::{Proxy, S3Access};
pub use crate::location::{StoreLocation, aws_credentials, settings};
pub use crate::role::Role;
pub use crate::status::http_status;
pub use crate::store::describe;
use crate::store::{Store, Urgency};

/// Settings that describe no usable store.
#[derive(Debug, thiserror::Error)]
#[error("tiered storage: {0}")]
pub struct OpenError(String);

impl OpenError {
    /// Returns the reason alone, for a store that is not a node's tier.
    pub fn reason(&self) -> &str {
        &self.0
    }
}

/// Returns the store without contacting it.
///
/// # Errors
/// A setting is missing or wrong, or a file that it names cannot be read.
pub fn open(config: &RemoteConfig) -> Result<Arc<dyn RemoteStore>, OpenError> {
    open_following(config, &[])
}

/// Like [`open`]. The keys that came from `sources` follow their rotation.
///
/// # Errors
/// As [`open`].
pub fn open_following(
    config: &RemoteConfig,
    sources: &[Secrets],
) -> Result<Arc<dyn RemoteStore>, OpenError> {
    open_for(config, sources, Urgency::Background)
}

fn open_for(
    config: &RemoteConfig,
    sources: &[Secrets],
    urgency: Urgency,
) -> Result<Arc<dyn RemoteStore>, OpenError> {
    let objects: Arc<dyn ObjectStore> = match config.store.as_deref() {
        Some("folder") => return folder(config, urgency),
        // The relay has checksums of its own, and a SHA-256 of every byte would cost more than the replication.
        Some("s3") if urgency == Urgency::Prompt => Arc::new(clouds::s3(
            config,
            &[("aws_unsigned_payload", "true")],
            sources,
        )?),
        Some("s3") => Arc::new(clouds::s3(config, &[], sources)?),
        Some("gcs") => Arc::new(clouds::gcs(config, &[], sources)?),
        Some("azure") => Arc::new(clouds::azure(config, &[], sources)?),
        _ => {
            return Err(OpenError(
                "set klamm.remote.store to s3, gcs, azure or folder".to_owned(),
            ));
        }
    };

    let at = config
        .endpoint
        .as_ref()
        .or(config.store.as_ref())
        .map_or("", String::as_str);
    let address = format!("bucket {} at {at}", clouds::bucket(config)?);
    Ok(Arc::new(Store::start(
        objects, None, address, config, sources, urgency,
    )?))
}

/// Opens a store in a folder. The folder is not created: a missing one is more likely a volume that
/// is not mounted.
fn folder(config: &RemoteConfig, urgency: Urgency) -> Result<Arc<dyn RemoteStore>, OpenError> {
    let path = required(&config.folder, "klamm.remote.folder")?;
    let files = match LocalFileSystem::new_with_prefix(path) {
        Ok(files) if Path::new(path).is_dir() => files,
        _ => {
            return Err(OpenError(format!(
                "klamm.remote.folder: {path} is not a directory; create or mount it"
            )));
        }
    };

    let files = Arc::new(files.with_fsync(urgency == Urgency::Background));
    Ok(Arc::new(Store::start(
        files.clone(),
        Some(files),
        format!("folder {path}"),
        config,
        &[],
        urgency,
    )?))
}

fn failed(subject: &str, reason: impl std::fmt::Display) -> OpenError {
    OpenError(format!("{subject}: {reason}"))
}

fn required<'c>(value: &'c Option<String>, name: &str) -> Result<&'c str, OpenError> {
    value
        .as_deref()
        .ok_or_else(|| OpenError(format!("{name} must be set")))
}
