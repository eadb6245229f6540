//! `klamm cluster init` and `klamm cluster install`: set up a secure cluster.
//!
//! `init` runs on the administrator's machine. It keeps a [`plan`] and the [`secrets`] in a
//! directory, and derives one [`bundle`] for each machine from them. `install` runs on that machine,
//! and turns its bundle into ordinary [`settings`] and systemd [`units`]. Nothing here runs
//! afterwards.
//!
//! Every change is made the same way: run `init` again, and install the bundles. Both commands can
//! be repeated, because they replace no key, password, configuration file or data unless asked to.
//!
//! Nodes authenticate to each other with certificates from the cluster's own CA. No change of users
//! or ACLs can therefore lock them out. Clients and services authenticate with SCRAM.

mod bundle;
mod disks;
mod init;
mod install;
mod permissions;
mod plan;
mod probe;
mod rotation;
mod secrets;
mod settings;
mod system;
mod units;

pub(super) use self::init::Init;
pub(super) use self::install::Install;

/// Accepts a path or URL that needs no quoting in a properties file or a systemd unit.
fn plain_text(text: &str) -> Result<String, &'static str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-+:@=".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        Ok(text.to_owned())
    } else {
        Err("use only ASCII letters, digits and the characters / . _ - + : @ =")
    }
}

fn absolute_path(text: &str) -> Result<String, &'static str> {
    match plain_text(text)?.trim_end_matches('/') {
        path if path.starts_with('/') => Ok(path.to_owned()),
        _ => Err("use an absolute path other than /"),
    }
}
