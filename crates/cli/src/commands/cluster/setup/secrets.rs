//! The CAs, key stores and passwords in the administrator's directory.
//!
//! Each is created when it is first needed, and read from then on.

use std::path::{Path, PathBuf};

use klamm_node::random_uuid;
use klamm_text::encoding;

use super::plan::Plan;
use super::rotation::Rotation;
use crate::commands::cert::authority::{self, Authority};
use crate::files::{self, OWNER_ONLY};
use crate::terminal::failure::{Context, Failure};

/// The common name of all nodes' certificates.
pub(super) const NODE_NAME: &str = "node";
pub(super) const ADMIN: &str = "admin";
/// The users that a cluster is created with. Those of services have no permissions until the service is added.
pub(super) const USERS: [&str; 4] = [ADMIN, "registry", "connect", "backup"];
const CERTIFICATE_DAYS: u32 = 365;

pub(super) struct Secrets {
    directory: PathBuf,
    cluster_name: String,
}

impl Secrets {
    pub(super) fn of(plan: &Plan, cluster_directory: &Path) -> Self {
        Self {
            directory: cluster_directory.join("secrets"),
            cluster_name: plan.name.clone(),
        }
    }

    /// Creates the passwords of a new cluster.
    ///
    /// Nothing else creates one, because the cluster would not know a replacement for a lost file.
    pub(super) fn create_passwords(&self) -> Result<(), Failure> {
        for user in USERS {
            let path = self.password_path(user);
            read_or_create(&path, || Ok(format!("{}\n", random_uuid())))?;
        }
        Ok(())
    }

    /// Creates a CA. As with passwords, a lost one is never replaced silently.
    pub(super) fn create_ca(&self, number: u32) -> Result<(), Failure> {
        let what = || "cannot create a CA".to_owned();
        let directory = self.ca_directory(number);
        read_or_create(&directory.join("ca.key"), || {
            authority::new_key().context(what)
        })?;
        read_or_create(&directory.join("ca.pem"), || {
            self.ca(number)?.certificate().context(what)
        })?;
        Ok(())
    }

    pub(super) fn password_path(&self, user: &str) -> PathBuf {
        self.directory.join(format!("{user}.password"))
    }

    pub(super) fn password(&self, user: &str) -> Result<String, Failure> {
        Ok(read(&self.password_path(user))?.trim().to_owned())
    }

    /// Returns the certificates of the trusted CAs.
    pub(super) fn trust_store(&self, rotation: Rotation) -> Result<String, Failure> {
        let certificate = |number| read(&self.ca_directory(number).join("ca.pem"));
        rotation.trusted_cas().map(certificate).collect()
    }

    /// Returns the key and certificate of a node or service on this host.
    pub(super) fn key_store(
        &self,
        ca: u32,
        name: &str,
        host: &str,
        renews: bool,
    ) -> Result<String, Failure> {
        let path = self.ca_directory(ca).join(format!("{name}@{host}.pem"));
        let issue = || self.issue(ca, name, &[host.to_owned()], CERTIFICATE_DAYS);
        if renews {
            files::write(&path, OWNER_ONLY, &issue()?)?;
        }
        read_or_create(&path, issue)
    }

    /// Returns a key and a client certificate that are not stored.
    pub(super) fn short_lived_key_store(&self, ca: u32, name: &str) -> Result<String, Failure> {
        self.issue(ca, name, &[], /* days */ 1)
    }

    fn issue(&self, ca: u32, name: &str, hosts: &[String], days: u32) -> Result<String, Failure> {
        let issued = self.ca(ca)?.issue(name, hosts, days);
        issued.context(|| format!("cannot issue a certificate for {name}"))
    }

    fn ca(&self, number: u32) -> Result<Authority, Failure> {
        let path = self.ca_directory(number).join("ca.key");
        let name = format!("Klamm {} CA {number}", self.cluster_name);
        Authority::new(&name, &read(&path)?).context(|| format!("cannot use {}", path.display()))
    }

    fn ca_directory(&self, number: u32) -> PathBuf {
        self.directory.join(format!("ca-{number}"))
    }
}

pub(super) fn read(path: &Path) -> Result<String, Failure> {
    encoding::read_file(path).context(|| format!("cannot read {}", path.display()))
}

fn read_or_create(
    path: &Path,
    create: impl FnOnce() -> Result<String, Failure>,
) -> Result<String, Failure> {
    if !path.exists() {
        files::create_directory(path.parent().unwrap_or(path), files::PRIVATE_DIRECTORY)?;
        files::write(path, OWNER_ONLY, &create()?)?;
    }
    read(path)
}
