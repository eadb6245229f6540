//! `klamm cluster install`: writes a machine's files from its bundle, and starts what is new.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use klamm_text::encoding::TextReader;
use serde::{Deserialize, Serialize};

use super::bundle::{Bundle, NodeSecrets, ServiceSecrets};
use super::disks::{self, DiskIdentity};
use super::plan::{self, FORMAT, Node, Service};
use super::rotation::Rotation;
use super::settings::{CLIENT_KEY_STORE, Instance, KEY_STORE, TRUST_STORE};
use super::units::{self, Unit};
use super::{absolute_path, plain_text, secrets, system};
use crate::files::{self, OWNER_ONLY, Owner, PRIVATE_DIRECTORY, READABLE, READABLE_DIRECTORY};
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;

/// The bundle of a cluster with a thousand machines is far smaller.
const BUNDLE_BYTES_MAX: u64 = 16 << 20;

const EXAMPLES: &str = "\
Examples:
  # as root
  klamm cluster install kafka-1.json --log-dirs /mnt/data/klamm
  # after replacing the disk or the machine
  klamm cluster install kafka-1.json --new-disk
  # without root, for a trial
  klamm cluster install kafka-1.json --prefix /tmp/kafka-1

A later run updates certificates and systemd units. It keeps your configuration
files and data, and restarts nothing.";

/// Install a bundle from cluster init on this machine, and format its disk
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Install {
    /// This machine's bundle; - for standard input
    #[arg(value_name = "FILE")]
    bundle: PathBuf,

    /// The node's data directories, one on each disk [default: /var/lib/klamm/data]
    #[arg(long, value_name = "DIR,…", value_delimiter = ',', value_parser = absolute_path)]
    log_dirs: Vec<String>,

    /// Recover from a lost disk: format the empty disk, and replicate the data from the other nodes
    #[arg(long)]
    new_disk: bool,

    /// Do not enable or start the systemd units
    #[arg(long)]
    no_start: bool,

    /// Install all files under this directory, without system users or systemd
    #[arg(long, value_name = "DIR", value_parser = absolute_path)]
    prefix: Option<String>,
}

/// The identity and CA rotation step of the bundle that was installed last.
#[derive(Deserialize, Serialize)]
struct Receipt {
    format: u32,
    cluster_id: String,
    host: String,
    rotation: Rotation,
}

struct Installer<'i> {
    options: &'i Install,
    bundle: &'i Bundle,
    /// The path of this program.
    program: String,
    output: Output,
    /// The names and commands of the units that have not run yet.
    new_units: Vec<(String, String)>,
}

impl Install {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        if self.prefix.is_none() && !rustix::process::geteuid().is_root() {
            return Err(Failure::new(
                "installation requires root; run this with sudo, or pass --prefix for a trial",
            ));
        }

        let bundle = self.read_bundle()?;
        let mut installer = Installer {
            options: self,
            bundle: &bundle,
            program: self.program()?,
            output: Output::stdout(),
            new_units: Vec::new(),
        };
        installer.check_receipt()?;
        if let Some((node, secrets)) = bundle.machine.node.as_ref().zip(bundle.node.as_ref()) {
            installer.install_node(node, secrets)?;
        }
        for (service, secrets) in &bundle.services {
            installer.install_service(*service, secrets)?;
        }
        installer.write_receipt()?;
        installer.start()
    }

    fn read_bundle(&self) -> Result<Bundle, Failure> {
        let mut origin = self.bundle.display().to_string();
        let source: Box<dyn Read> = if origin == "-" {
            origin = "standard input".to_owned();
            Box::new(io::stdin())
        } else {
            Box::new(fs::File::open(&self.bundle).context(|| format!("cannot read {origin}"))?)
        };
        let text = io::read_to_string(TextReader::new(source.take(BUNDLE_BYTES_MAX)));
        plan::from_json(&text.context(|| format!("cannot read {origin}"))?, &origin)
    }

    fn uses_systemd(&self) -> bool {
        self.prefix.is_none() && system::has_systemd()
    }

    fn program(&self) -> Result<String, Failure> {
        let path = std::env::current_exe().context(|| "cannot find this program".to_owned())?;
        let text = path.to_string_lossy().into_owned();
        if self.uses_systemd() && (is_hidden(&path) || plain_text(&text).is_err()) {
            return Err(Failure::new(format!(
                "systemd cannot run {text}; copy it to /usr/local/bin, and run it from there"
            )));
        }
        Ok(text)
    }

    fn check_visible(&self, directories: &[String]) -> Result<(), Failure> {
        match directories
            .iter()
            .find(|directory| is_hidden(directory.as_ref()))
        {
            Some(directory) if self.uses_systemd() => Err(Failure::new(format!(
                "the systemd unit's sandbox hides {directory}; use a directory outside /home, /root, /tmp and /var/tmp"
            ))),
            _ => Ok(()),
        }
    }

    fn path(&self, absolute: &str) -> String {
        format!("{}{absolute}", self.prefix.as_deref().unwrap_or_default())
    }
}

/// Whether the units' sandbox hides a path.
fn is_hidden(path: &Path) -> bool {
    let hidden = ["/home", "/root", "/tmp", "/var/tmp"];
    hidden.iter().any(|hidden| path.starts_with(hidden))
}

impl<'i> Installer<'i> {
    fn receipt_path(&self) -> PathBuf {
        self.options.path("/etc/klamm/installed.json").into()
    }

    /// Rejects the bundle of another machine or cluster, and one whose certificates are outdated.
    fn check_receipt(&self) -> Result<(), Failure> {
        let path = self.receipt_path();
        if !path.exists() {
            return Ok(());
        }

        let receipt: Receipt = plan::from_json(&secrets::read(&path)?, &path.to_string_lossy())?;
        let Bundle { machine, plan, .. } = self.bundle;
        if (&receipt.cluster_id, &receipt.host) != (&plan.cluster_id, &machine.host) {
            return Err(Failure::new(format!(
                "this machine is {} of cluster {}, but the bundle is for {} of cluster {}; \
                 to reuse the machine, stop its units, and remove {} and its data",
                receipt.host,
                receipt.cluster_id,
                machine.host,
                plan.cluster_id,
                self.options.path("/etc/klamm")
            )));
        }
        if plan.rotation < receipt.rotation {
            return Err(Failure::new(
                "this bundle is from an earlier step of a CA rotation than the installed one; use the latest bundle",
            ));
        }
        Ok(())
    }

    fn write_receipt(&self) -> Result<(), Failure> {
        let Bundle { machine, plan, .. } = self.bundle;
        let receipt = Receipt {
            format: FORMAT,
            cluster_id: plan.cluster_id.clone(),
            host: machine.host.clone(),
            rotation: plan.rotation,
        };
        files::write(&self.receipt_path(), READABLE, &plan::to_json(&receipt)?)
    }

    fn install_node(&mut self, node: &Node, secrets: &NodeSecrets) -> Result<(), Failure> {
        let instance = self.instance("node")?;
        let config_path = PathBuf::from(self.options.path("/etc/klamm/server.properties"));
        let is_configured = self.is_configured(&config_path)?;

        // A new configuration gets its final name only when the disks are ready. An interrupted first run is
        // then still a first run.
        let draft_path = config_path.with_extension("properties.new");
        let config = if is_configured {
            disks::load_config(&config_path)?
        } else {
            let default = [self.options.path("/var/lib/klamm/data")];
            let given = Some(&self.options.log_dirs[..]).filter(|dirs| !dirs.is_empty());
            let text = instance.server_properties(node, given.unwrap_or(&default));
            files::write(&draft_path, READABLE, &text)?;
            disks::load_config(&draft_path)?
        };

        let text_of = |path: &PathBuf| path.to_string_lossy().into_owned();
        let mut directories = Vec::from_iter(config.log_dirs.iter().map(text_of));
        if ![&[][..], &directories].contains(&&self.options.log_dirs[..]) {
            return Err(Failure::usage(format!(
                "this node's data directories differ from --log-dirs; to change them, edit log.dirs in {}",
                config_path.display()
            )));
        }
        if !config.log_dirs.contains(&config.metadata_log_dir) {
            directories.push(text_of(&config.metadata_log_dir));
        }
        self.options.check_visible(&directories)?;
        let needs_format = self.needs_format(node, &directories, is_configured)?;

        // The trust store comes first, since a node accepts only a new certificate that it trusts.
        let owner = self.owner(None)?;
        let store = |name: &str, text: &str| write_secret(&instance, name, text, owner);
        store(TRUST_STORE, &secrets.trust_store)?;
        store(KEY_STORE, &secrets.key_store)?;
        if let Some(key_store) = &secrets.client_key_store {
            store(CLIENT_KEY_STORE, key_store)?;
        }
        self.output
            .line(format!("wrote the certificates in {}", instance.directory))?;

        if needs_format {
            let plan = &self.bundle.plan;
            for directory in &directories {
                create_data_directory(directory.as_ref())?;
            }
            disks::format(&config, plan, secrets, self.options.new_disk)?;
            self.output
                .line(format!("formatted {}", directories.join(", ")))?;
        }
        if let Some(owner) = owner
            && (needs_format || !is_configured)
        {
            for directory in &directories {
                system::hand_over(directory.as_ref(), owner)?;
            }
        }
        if !is_configured {
            self.replace_config(&draft_path, &config_path)?;
        }

        let unit = Unit {
            service: None,
            command: format!("{} start --config {}", self.program, config_path.display()),
            data_directories: &directories,
        };
        self.install_unit(&unit, needs_format)
    }

    /// Whether the file is this cluster's. Fails if it belongs to a node that has data.
    fn is_configured(&self, path: &Path) -> Result<bool, Failure> {
        if !path.exists() {
            return Ok(false);
        }

        let config = disks::load_config(path)?;
        let is_own = config.expected_cluster_id.as_ref() == Some(&self.bundle.plan.cluster_id);
        if is_own || self.receipt_path().exists() {
            return Ok(true);
        }
        match disks::identity_of(&config.metadata_log_dir)? {
            None => Ok(false),
            Some(DiskIdentity { cluster_id, .. }) => Err(Failure::new(format!(
                "{} configures a node of cluster {cluster_id}; stop that node, and move its data in {} away",
                path.display(),
                config.metadata_log_dir.display()
            ))),
        }
    }

    /// Fails if a directory belongs to another node, or if data may be hidden by a missing mount.
    fn needs_format(
        &self,
        node: &Node,
        directories: &[String],
        is_configured: bool,
    ) -> Result<bool, Failure> {
        let own = DiskIdentity {
            cluster_id: self.bundle.plan.cluster_id.clone(),
            node_id: node.id.to_string(),
        };
        let mut unformatted = None;
        for directory in directories {
            let contents = match disks::identity_of(directory.as_ref())? {
                Some(other) if other != own => {
                    format!(
                        "the data of node {} of cluster {}",
                        other.node_id, other.cluster_id
                    )
                }
                None if !is_empty(directory.as_ref()) => "other files".to_owned(),
                None => {
                    unformatted.get_or_insert(directory);
                    continue;
                }
                Some(_) => continue,
            };
            return Err(Failure::new(format!(
                "{directory} contains {contents}; a new data directory must be empty"
            )));
        }

        if let Some(directory) = unformatted
            && is_configured
            && !self.options.new_disk
        {
            return Err(Failure::new(format!(
                "this node's data is missing from {directory}; mount its volume, or pass --new-disk if the data is lost"
            )));
        }
        Ok(unformatted.is_some())
    }

    /// The packages bring a configuration for a single node. It is kept under another name.
    fn replace_config(&mut self, draft: &Path, path: &Path) -> Result<(), Failure> {
        let what = || format!("cannot write {}", path.display());
        if path.exists() {
            let kept = path.with_extension("properties.replaced");
            fs::rename(path, &kept).context(what)?;
            self.output.line(format!(
                "moved the earlier configuration to {}",
                kept.display()
            ))?;
        }
        fs::rename(draft, path).context(what)?;
        self.output.line(format!("wrote {}", path.display()))
    }

    fn install_service(
        &mut self,
        service: Service,
        secrets: &ServiceSecrets,
    ) -> Result<(), Failure> {
        let instance = self.instance(service.name())?;
        let owner = self.owner(Some(service))?;
        write_secret(
            &instance,
            TRUST_STORE,
            &self.bundle.client_trust_store,
            owner,
        )?;
        if let Some(key_store) = &secrets.key_store {
            write_secret(&instance, KEY_STORE, key_store, owner)?;
        }
        self.output
            .line(format!("wrote the certificates in {}", instance.directory))?;

        for (name, text) in instance.service_files(service, secrets.password.as_deref()) {
            let path = Path::new(&instance.directory).join(name);
            if !path.exists() {
                write_secret(&instance, name, &text, owner)?;
                self.output.line(format!("wrote {}", path.display()))?;
            }
        }

        let location = self.bundle.plan.backup_location.clone();
        let directory =
            location.filter(|location| service == Service::Backup && location.starts_with('/'));
        let unit = Unit {
            service: Some(service),
            command: format!("{} {}", self.program, instance.service_arguments(service)),
            data_directories: directory.as_slice(),
        };
        // A location that was in use and is missing now is on a volume that is not mounted.
        let is_in_use = self
            .installed_unit(&unit)
            .is_some_and(|text| text == unit.text());
        if let Some(directory) = directory.as_deref().map(Path::new)
            && !is_in_use
        {
            create_data_directory(directory)?;
            if let Some(owner) = owner
                && may_hand_over_to_backup(directory)
            {
                system::hand_over(directory, owner)?;
            }
        }
        self.install_unit(&unit, /* has_new_disk */ false)
    }

    fn unit_path(&self, unit: &Unit<'_>) -> PathBuf {
        let name = units::name_of(unit.service);
        self.options
            .path(&format!("/etc/systemd/system/{name}.service"))
            .into()
    }

    fn installed_unit(&self, unit: &Unit<'_>) -> Option<String> {
        fs::read_to_string(self.unit_path(unit)).ok()
    }

    fn install_unit(&mut self, unit: &Unit<'_>, has_new_disk: bool) -> Result<(), Failure> {
        self.options.check_visible(unit.data_directories)?;
        let name = units::name_of(unit.service);
        let path = self.unit_path(unit);
        let text = unit.text();
        let installed = self.installed_unit(unit);
        // A unit that is not new stays as it is, even if it is stopped: an operator may have stopped it.
        let is_new = installed.is_none() || has_new_disk || !self.receipt_path().exists();
        if installed.as_ref() != Some(&text) {
            files::create_directory(path.parent().unwrap_or(&path), READABLE_DIRECTORY)?;
            files::write(&path, READABLE, &text)?;
            let advice = if is_new {
                ""
            } else {
                "; the change takes effect when the service is restarted"
            };
            self.output
                .line(format!("wrote {}{advice}", path.display()))?;
        }

        if is_new {
            self.new_units.push((name, unit.command.clone()));
        }
        Ok(())
    }

    fn start(mut self) -> Result<(), Failure> {
        let Install {
            prefix, no_start, ..
        } = self.options;
        if self.options.uses_systemd() {
            system::systemctl(&["daemon-reload"])?;
        }

        for (name, command) in &self.new_units {
            self.output
                .line(match (self.options.uses_systemd(), no_start, prefix) {
                    (true, false, _) => {
                        // A node is ready only when a majority of the controllers runs, so this must not wait.
                        system::systemctl(&["enable", "--now", "--no-block", name])?;
                        format!("started {name}; its log is in journalctl -u {name}")
                    }
                    (true, true, _) => {
                        format!("to start {name}, run: systemctl enable --now {name}")
                    }
                    (false, _, None) => {
                        format!("to start {name}, run: runuser -u {name} -- {command}")
                    }
                    (false, _, Some(_)) => format!("to start {name}, run: {command}"),
                })?;
        }
        self.output.flush()
    }

    /// The directory belongs to root, so that no service can redirect what a later installation writes.
    fn instance(&self, name: &str) -> Result<Instance<'i>, Failure> {
        let directory = self.options.path(&format!("/etc/klamm/{name}"));
        files::create_directory(directory.as_ref(), READABLE_DIRECTORY)?;
        Ok(Instance {
            plan: &self.bundle.plan,
            host: &self.bundle.machine.host,
            directory,
        })
    }

    /// `None` below a prefix, where all files belong to the caller.
    fn owner(&self, service: Option<Service>) -> Result<Option<Owner>, Failure> {
        let user = || system::user(&units::name_of(service));
        self.options.prefix.is_none().then(user).transpose()
    }
}

fn write_secret(
    instance: &Instance<'_>,
    name: &str,
    text: &str,
    owner: Option<Owner>,
) -> Result<(), Failure> {
    files::write_for(
        owner,
        &Path::new(&instance.directory).join(name),
        OWNER_ONLY,
        text,
    )
}

/// A missing directory and the root of a new file system count as empty.
fn is_empty(directory: &Path) -> bool {
    let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.all(|entry| entry.file_name() == "lost+found")
}

/// A backup's volume outlives its machine, and the service's user may have another id on the next one. A directory
/// that also holds other files keeps its owner.
fn may_hand_over_to_backup(directory: &Path) -> bool {
    let marker = "klamm-backup";
    let names = [
        marker,
        "accepted",
        "damaged",
        "data",
        "lost+found",
        "manifests",
        "newest",
    ];
    let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let has_no_other_files =
        entries.all(|entry| names.iter().any(|name| entry.file_name() == *name));
    is_empty(directory) || (directory.join(marker).is_file() && has_no_other_files)
}

/// Its user must be able to pass through the parents, which root owns.
fn create_data_directory(path: &Path) -> Result<(), Failure> {
    files::create_directory(path.parent().unwrap_or(path), READABLE_DIRECTORY)?;
    files::create_directory(path, PRIVATE_DIRECTORY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_machine_takes_over_a_backup_but_no_other_files() {
        let volume = tempfile::tempdir().unwrap();
        let path = volume.path();
        fs::create_dir(path.join("lost+found")).unwrap();
        assert!(may_hand_over_to_backup(path));

        fs::create_dir(path.join("data")).unwrap();
        assert!(!may_hand_over_to_backup(path));

        fs::create_dir(path.join("manifests")).unwrap();
        fs::write(path.join("newest"), "").unwrap();
        fs::write(path.join("klamm-backup"), "").unwrap();
        assert!(may_hand_over_to_backup(path));

        fs::write(path.join("payroll.csv"), "").unwrap();
        assert!(!may_hand_over_to_backup(path));
    }
}
