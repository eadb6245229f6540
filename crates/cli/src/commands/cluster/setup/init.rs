//! `klamm cluster init`: creates or extends a plan, and writes the bundles.

use std::fs;
use std::net::IpAddr;
use std::path::{self, Path, PathBuf};

use clap::{Args, ValueEnum};
use klamm_node::random_uuid;

use super::bundle::{self, Bundle};
use super::plan::{self, CompanyCa, Plan, Port, REPLICATION_FACTOR, Service};
use super::rotation::{self, Step};
use super::secrets::{self, ADMIN, Secrets};
use super::{permissions, plain_text};
use crate::connection::{Draft, Profile};
use crate::files::{self, OWNER_ONLY, PRIVATE_DIRECTORY, READABLE};
use crate::terminal::arguments::key_value;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;

const PLAN_FILE: &str = "cluster.json";
const TRUST_FILE: &str = "ca.pem";
const PERMISSIONS_FILE: &str = "permissions.yaml";

const EXAMPLES: &str = "\
Examples:
  # three nodes, a schema registry and the console
  klamm cluster init prod kafka-1 kafka-2 kafka-3 \\
      --registry kafka-1 --console kafka-2
  # add a broker
  klamm cluster init prod kafka-4
  # renew all certificates
  klamm cluster init prod --renew

Each run writes DIR/bundles/HOST.json. Install it on that machine with
klamm cluster install. DIR holds the CA's key and the passwords, so back it up.";

/// Create the certificates, users and settings of a secure cluster
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Init {
    /// The directory for the cluster's files; the administrator's profile is named after it
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    /// The host names of the brokers; a later run adds those that are new
    #[arg(value_name = "HOST", value_delimiter = ',', value_parser = host)]
    brokers: Vec<String>,

    /// The host names of three or five controllers; a host that is not also a broker becomes a dedicated controller
    /// [default: the first three brokers]
    #[arg(long, value_name = "HOST,…", value_delimiter = ',', value_parser = host)]
    controllers: Vec<String>,

    /// The rack or availability zone of a broker
    #[arg(long, value_name = "HOST=RACK", value_delimiter = ',', value_parser = rack)]
    rack: Vec<(String, String)>,

    /// Change the client, controller, internal, metrics, registry, connect or console port
    #[arg(long, value_name = "NAME=PORT", value_delimiter = ',', value_parser = port)]
    port: Vec<(Port, u16)>,

    /// Run a schema registry on these machines
    #[arg(long, value_name = "HOST,…", value_delimiter = ',', value_parser = host)]
    registry: Vec<String>,

    /// Run a Connect worker on these machines
    #[arg(long, value_name = "HOST,…", value_delimiter = ',', value_parser = host)]
    connect: Vec<String>,

    /// Run the web console on these machines
    #[arg(long, value_name = "HOST,…", value_delimiter = ',', value_parser = host)]
    console: Vec<String>,

    /// Run a continuous backup on this machine
    #[arg(long, value_name = "HOST", value_parser = host)]
    backup: Option<String>,

    /// The backup location: a directory on that machine, or the URL of an object store
    #[arg(long, value_name = "LOCATION", value_parser = backup_location)]
    backup_to: Option<String>,

    /// A setting of the backup's object store, such as endpoint=URL or credentials.file=PATH
    #[arg(long, value_name = "NAME=VALUE", value_parser = store_setting)]
    backup_store: Vec<(String, String)>,

    /// A PEM file with your company's CA, which clients then trust instead of the cluster's own
    #[arg(long, value_name = "FILE", requires = "company_certificates")]
    company_ca: Option<PathBuf>,

    /// A directory with HOST.pem for each machine: its key, and its certificate chain from that CA
    #[arg(long, value_name = "DIR", requires = "company_ca")]
    company_certificates: Option<PathBuf>,

    /// Replace all certificates that the cluster's own CA has issued; they are valid for a year
    #[arg(long)]
    renew: bool,

    /// Perform one step of rotating the cluster's own CA
    #[arg(long, value_name = "STEP")]
    rotate_ca: Option<Step>,

    /// Do not check that every node has installed the previous step of the rotation
    #[arg(long, requires = "rotate_ca")]
    force: bool,
}

impl Init {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let plan_path = self.directory.join(PLAN_FILE);
        let is_new = !plan_path.exists();
        let mut plan = if is_new {
            self.new_plan()?
        } else {
            let text = secrets::read(&plan_path)?;
            plan::from_json(&text, &plan_path.to_string_lossy())?
        };
        self.extend(&mut plan, is_new)?;
        plan.check()?;

        files::create_directory(&self.directory, PRIVATE_DIRECTORY)?;
        let secrets = Secrets::of(&plan, &self.directory);
        if is_new {
            secrets.create_passwords()?;
            secrets.create_ca(plan.rotation.issuing_ca())?;
        }
        if let Some(step) = self.rotate_ca {
            self.rotate(&mut plan, &secrets, step)?;
        }

        // Making a bundle can fail on the user's files, so the plan is stored only after all are made.
        let bundle = |machine| Bundle::new(&plan, machine, &secrets, self.renew);
        let bundles: Vec<Bundle> = plan.machines.iter().map(bundle).collect::<Result<_, _>>()?;
        files::write(&plan_path, READABLE, &plan::to_json(&plan)?)?;

        files::create_directory(&self.directory.join("bundles"), PRIVATE_DIRECTORY)?;
        for bundle in &bundles {
            let path = self.bundle_path(&bundle.machine.host);
            files::write(&path, OWNER_ONLY, &plan::to_json(bundle)?)?;
        }
        self.remove_former_bundles(&plan)?;
        self.write_client_files(&plan, &secrets)?;
        self.report(&plan)
    }

    fn new_plan(&self) -> Result<Plan, Failure> {
        if self.brokers.is_empty() || self.renew || self.rotate_ca.is_some() {
            return Err(Failure::usage(format!(
                "{} has no cluster yet; to create one, list the host names of its brokers",
                self.directory.display()
            )));
        }

        let directory = absolute(&self.directory)?;
        let name = directory.rsplit('/').find(|part| !part.is_empty());
        let name = name.unwrap_or_default();
        if Profile::path(name)?.exists() {
            return Err(Failure::new(format!(
                "profile {name} belongs to another cluster; choose another directory name, \
                 or run klamm profile delete {name}"
            )));
        }
        // A failed first run leaves only its secrets, and they are reused.
        let mut entries = fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten();
        if entries.any(|entry| entry.file_name() != "secrets") {
            return Err(Failure::new(format!(
                "{directory} is not empty and has no {PLAN_FILE}; choose a new directory"
            )));
        }

        let mut plan = Plan::new(name);
        plan.ports.extend(self.port.iter().copied());
        let controllers = match &self.controllers[..] {
            [] => &self.brokers[..self.brokers.len().min(REPLICATION_FACTOR)],
            chosen => chosen,
        };
        for host in controllers {
            plan.node_mut(host).voter_directory_id = Some(random_uuid().to_string());
        }
        Ok(plan)
    }

    /// Adds what the options ask for. Installed configuration files are never rewritten, so an option that
    /// contradicts the plan is rejected.
    fn extend(&self, plan: &mut Plan, is_new: bool) -> Result<(), Failure> {
        let fixed = |what: &str| {
            Err(Failure::usage(format!(
                "this command cannot change {what} of an existing cluster; edit the configuration files on the machines"
            )))
        };
        let is_controller = |host: &String| plan.controllers().any(|machine| machine.host == *host);
        if !self.controllers.iter().all(is_controller) {
            return fixed("the controllers");
        }
        if self
            .port
            .iter()
            .any(|&(name, port)| plan.port(name) != port)
        {
            return fixed("the ports");
        }

        let earlier = plan.clone();
        let was_node = |host: &str| {
            let mut machines = earlier.machines.iter();
            !is_new && machines.any(|machine| machine.host == host && machine.node.is_some())
        };
        for host in &self.brokers {
            let node = plan.node_mut(host);
            if !node.is_broker && was_node(host) {
                return fixed("a node's roles");
            }
            node.is_broker = true;
        }
        for (host, rack) in &self.rack {
            if !plan.brokers().any(|machine| machine.host == *host) {
                return Err(Failure::usage(format!("--rack: {host} is not a broker")));
            }
            let before = plan.node_mut(host).rack.replace(rack.clone());
            if before.as_ref() != Some(rack) && was_node(host) {
                return fixed("a broker's rack");
            }
        }

        if let Some((ca, certificates)) = self
            .company_ca
            .as_ref()
            .zip(self.company_certificates.as_ref())
        {
            if !is_new && plan.company_ca.is_none() {
                return fixed("the clients' CA");
            }
            plan.company_ca = Some(CompanyCa {
                trust_store: absolute(ca)?,
                certificates: absolute(certificates)?,
            });
        }

        self.add_services(plan);
        Ok(())
    }

    fn add_services(&self, plan: &mut Plan) {
        let services = [
            (Service::Registry, &self.registry[..]),
            (Service::Connect, &self.connect),
            (Service::Console, &self.console),
            (Service::Backup, self.backup.as_slice()),
        ];
        for (service, hosts) in services {
            for host in hosts {
                plan.machine_mut(host).services.insert(service);
            }
        }
        if let Some(location) = &self.backup_to {
            plan.backup_location = Some(location.clone());
        }
        plan.backup_store.extend(self.backup_store.iter().cloned());
    }

    fn rotate(&self, plan: &mut Plan, secrets: &Secrets, step: Step) -> Result<(), Failure> {
        let next = plan.rotation.after(step)?;
        match step {
            _ if next == plan.rotation => {}
            Step::Add => secrets.create_ca(*next.trusted_cas().end())?,
            Step::Switch | Step::Retire if self.force => {}
            Step::Switch | Step::Retire => rotation::check_nodes(plan, secrets, next)?,
        }
        plan.rotation = next;
        Ok(())
    }

    /// Writes the clients' trust store, the services' ACLs, and the administrator's settings and profile.
    fn write_client_files(&self, plan: &Plan, secrets: &Secrets) -> Result<(), Failure> {
        let trust_path = self.directory.join(TRUST_FILE);
        files::write(
            &trust_path,
            READABLE,
            &bundle::client_trust_store(plan, secrets)?,
        )?;
        if let Some(definitions) = permissions::definitions(plan) {
            files::write(
                &self.directory.join(PERMISSIONS_FILE),
                READABLE,
                &definitions,
            )?;
        }

        let mut admin = Draft::default();
        admin.set("bootstrap.servers", &plan.bootstrap_servers())?;
        admin.set("ssl.truststore.type", "PEM")?;
        admin.set("ssl.truststore.location", &absolute(&trust_path)?)?;
        admin.log_in(ADMIN, &secrets.password(ADMIN)?);
        let path = self.directory.join("admin.properties");
        files::write(&path, OWNER_ONLY, &admin.to_text())?;

        // An existing profile keeps its credentials and any settings that its user has added.
        let mut profile = if Profile::path(&plan.name)?.exists() {
            let brokers = Profile::named(&plan.name)?.brokers().to_owned();
            let own = plan.bootstrap_servers();
            if !brokers
                .split(',')
                .any(|broker| own.split(',').any(|own| own == broker))
            {
                return Ok(());
            }
            Draft::of_stored(&plan.name)?
        } else {
            admin
        };
        profile.set("bootstrap.servers", &plan.bootstrap_servers())?;
        if let urls @ [_, ..] = &plan.urls_of(Service::Registry)[..] {
            profile.set("schema.registry.url", &urls.join(","))?;
            profile.set("schema.registry.ssl.truststore.type", "PEM")?;
            profile.set(
                "schema.registry.ssl.truststore.location",
                &absolute(&trust_path)?,
            )?;
        }
        if let Some(url) = plan.urls_of(Service::Connect).first() {
            profile.set("klamm.connect.url", url)?;
        }
        profile.store(&plan.name).map(drop)
    }

    /// The bundle of a machine that has left the plan still holds a valid key.
    fn remove_former_bundles(&self, plan: &Plan) -> Result<(), Failure> {
        let directory = self.directory.join("bundles");
        let what = || format!("cannot update {}", directory.display());
        for entry in fs::read_dir(&directory).context(what)? {
            let path = entry.context(what)?.path();
            let text = secrets::read(&path).unwrap_or_default();
            // A file under another name is the user's own copy.
            if let Ok(Bundle { machine, .. }) = plan::from_json(&text, "")
                && path == self.bundle_path(&machine.host)
                && !plan.machines.iter().any(|kept| kept.host == machine.host)
            {
                fs::remove_file(&path).context(what)?;
            }
        }
        Ok(())
    }

    fn bundle_path(&self, host: &str) -> PathBuf {
        self.directory.join(format!("bundles/{host}.json"))
    }

    fn report(&self, plan: &Plan) -> Result<(), Failure> {
        let Plan {
            name, cluster_id, ..
        } = plan;
        let file = |name: &str| self.directory.join(name).display().to_string();
        let mut output = Output::stdout();
        output.line(format!(
            "Wrote the installation bundles of cluster {name} ({cluster_id}). Install each on its machine:"
        ))?;
        for machine in &plan.machines {
            let host = &machine.host;
            output.line(format!(
                "  ssh {host} sudo klamm cluster install - < {}",
                self.bundle_path(host).display()
            ))?;
        }

        output.line("Then:")?;
        output.line(format!(
            "  klamm cluster health --brokers {} --profile {name}",
            plan.brokers().count()
        ))?;
        if permissions::definitions(plan).is_some() {
            let definitions = file(PERMISSIONS_FILE);
            output.line(format!(
                "  klamm apply {definitions} --execute --profile {name}"
            ))?;
        }

        let next = plan.rotation.next_step();
        if next != Step::Add {
            let directory = self.directory.display();
            output.line(format!(
                "  klamm cluster init {directory} --rotate-ca {}",
                next.name()
            ))?;
        }
        let trust_store = file(TRUST_FILE);
        output.line(match (next, &plan.company_ca) {
            (Step::Switch, None) => format!(
                "Before the next step of the CA rotation, give every client the new {trust_store}, or it will \
                 reject the brokers."
            ),
            _ => format!("Clients connect with SASL_SSL and SCRAM-SHA-512, and trust {trust_store}."),
        })?;
        output.flush()
    }
}

fn absolute(path: &Path) -> Result<String, Failure> {
    let absolute = path::absolute(path).context(|| path.display().to_string())?;
    Ok(absolute.to_string_lossy().into_owned())
}

fn host(text: &str) -> Result<String, &'static str> {
    let is_label = |label: &str| {
        label.starts_with(|c: char| c.is_ascii_alphanumeric())
            && label
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    match text.parse::<IpAddr>() {
        Ok(address) if !address.is_unspecified() => Ok(address.to_string()),
        Err(_) if text.len() <= 200 && text.split('.').all(is_label) => {
            Ok(text.to_ascii_lowercase())
        }
        _ => Err("use the machine's host name or IP address, without a port"),
    }
}

fn rack(text: &str) -> Result<(String, String), String> {
    let (name, rack) = key_value(text)?;
    Ok((host(&name)?, plain_text(&rack)?))
}

fn port(text: &str) -> Result<(Port, u16), String> {
    let (name, number) = key_value(text)?;
    let number = number.parse().ok().filter(|number| *number > 0);
    let name = Port::from_str(&name, /* ignore_case */ true).ok();
    name.zip(number).ok_or_else(|| {
        "use client, controller, internal, metrics, registry, connect or console, and a port number".to_owned()
    })
}

fn store_setting(text: &str) -> Result<(String, String), String> {
    key_value(&plain_text(text)?)
}

fn backup_location(text: &str) -> Result<String, &'static str> {
    if text.contains("://") {
        plain_text(text)
    } else {
        super::absolute_path(text)
    }
}
