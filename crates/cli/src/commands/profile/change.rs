//! `klamm profile create`, `use`, `alter` and `delete`.
//!
//! A profile is a stored file with one cluster's addresses and logins. A draft has its settings until they are stored.

use std::path::PathBuf;

use clap::Args;

use super::show::Summary;
use crate::commands::user::read_password;
use crate::connection::service::Service;
use crate::connection::{Draft, Profile, READ_ONLY, choice, with_ports};
use crate::terminal::arguments::key_value;
use crate::terminal::failure::{Context, Failure, note};
use crate::terminal::output::Output;
use crate::terminal::question::{Caution, ask_secret};

const CREATE_EXAMPLES: &str = "\
Examples:
  # import a Java or librdkafka client file, with its registry and credentials
  klamm profile create staging --from client.properties
  # prompts for the password, which is also used for the registry and Connect
  klamm profile create prod -b kafka-1:9093 --user ann --read-only \\
    --registry https://registry:8081 --connect https://connect:8083";

/// Store a new profile; no server is contacted
#[derive(Args, Debug)]
#[command(after_help = CREATE_EXAMPLES)]
pub(crate) struct Create {
    /// The profile name: letters, digits, - and _
    name: String,

    #[command(flatten)]
    settings: Settings,
}

/// Make a profile the default for all later commands
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  klamm profile use staging
  klamm profile use --none

--profile, KLAMM_PROFILE, KLAMM_BOOTSTRAP and the address of another cluster
take precedence.")]
pub(crate) struct Use {
    /// The profile
    #[arg(value_name = "PROFILE", required_unless_present = "none")]
    name: Option<String>,

    /// Use no profile by default
    #[arg(long, conflicts_with = "name")]
    none: bool,
}

/// Change some settings of a profile; an empty value removes the setting
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  klamm profile alter staging --registry https://registry:8081
  klamm profile alter prod --read-only=false")]
pub(crate) struct Alter {
    /// The profile
    #[arg(value_name = "PROFILE")]
    name: String,

    #[command(flatten)]
    settings: Settings,
}

/// Delete a profile with its stored password; the cluster is not touched
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm profile delete staging")]
pub(crate) struct Delete {
    /// The profile
    #[arg(value_name = "PROFILE")]
    name: String,

    #[command(flatten)]
    caution: Caution,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
struct Settings {
    /// A client's properties file, whose addresses and credentials are copied; the other options override it
    #[arg(long, value_name = "FILE", alias = "command-config")]
    from: Option<PathBuf>,

    /// Bootstrap servers, separated by commas
    #[arg(short, long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,

    /// Authenticate as this user; defaults to SCRAM-SHA-512, with TLS unless the brokers are on this machine
    #[arg(long, value_name = "NAME")]
    user: Option<String>,

    /// A file with the password as its only line; - for standard input [default: prompt on the terminal]
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,

    /// The schema registry, with user:password@ if it has its own credentials
    #[arg(long, value_name = "URL")]
    registry: Option<String>,

    /// A Connect worker, with user:password@ if it has its own credentials
    #[arg(long, value_name = "URL")]
    connect: Option<String>,

    /// An Iceberg REST catalog
    #[arg(long, value_name = "URL")]
    catalog: Option<String>,

    /// Refuse every command that would change the cluster
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    read_only: Option<bool>,

    /// A Kafka client setting, such as sasl.mechanism=PLAIN or ssl.truststore.location=ca.pem
    #[arg(long, value_name = "NAME=VALUE", value_parser = key_value)]
    property: Vec<(String, String)>,
}

impl Create {
    pub(super) fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let name = &self.name;
        if Profile::path(name)?.exists() {
            return Err(Failure::new(format!(
                "profile {name} already exists; change it with klamm profile alter"
            )));
        }

        let profile = self.settings.applied_to(Draft::default())?.store(name)?;
        output.line(format!("created profile {name}"))?;
        Summary::of(&profile)?.print(output)
    }
}

impl Use {
    pub(super) fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let Some(name) = &self.name else {
            Profile::set_default(None)?;
            return output.line("no profile is used by default");
        };

        let profile = Profile::named(name)?;
        Profile::set_default(Some(name))?;
        if choice::profile_name(None)?.as_ref() != Some(name) {
            note(
                "warning: KLAMM_PROFILE or KLAMM_BOOTSTRAP is set, and takes precedence in this shell",
            );
        }
        output.line(format!("using profile {name} ({})", profile.brokers()))
    }
}

impl Alter {
    pub(super) fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let stored = Draft::of_stored(&self.name)?;
        let changed = self.settings.applied_to(stored.clone())?;
        let profile = changed.store(&self.name)?;
        for service in changed.services_left_behind(&stored) {
            let flag = service.profile_flag();
            note(&format!(
                "warning: the brokers have changed, but {flag} still refers to the old cluster; change \
                 it, or remove it with klamm profile alter {} {flag}=",
                self.name
            ));
        }

        output.line(format!("changed profile {}", self.name))?;
        Summary::of(&profile)?.print(output)
    }
}

impl Delete {
    pub(super) fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let name = &self.name;
        let path = Profile::existing_path(name)?;
        self.caution
            .confirm(|| format!("Profile {name} and its stored credentials will be deleted."))?;
        if Profile::default_name()?.as_ref() == Some(name) {
            Profile::set_default(None)?;
            note("this was the default profile, so commands now use no profile by default");
        }
        std::fs::remove_file(&path).context(|| format!("cannot delete {}", path.display()))?;
        output.line(format!("deleted profile {name}"))
    }
}

impl Settings {
    fn applied_to(&self, mut draft: Draft) -> Result<Draft, Failure> {
        if let Some(path) = &self.from {
            let left_out = draft.import(path)?;
            if !left_out.is_empty() {
                note(&format!(
                    "these settings were ignored, because a profile stores only addresses, credentials and \
                     timeouts: {}",
                    left_out.join(", ")
                ));
            }
        }

        let options = [
            (
                "bootstrap.servers",
                self.bootstrap_server.as_deref().map(with_ports),
            ),
            (Service::Registry.setting(), self.registry.clone()),
            (Service::Worker.setting(), self.connect.clone()),
            (Service::Catalog.setting(), self.catalog.clone()),
            (READ_ONLY, self.read_only.map(|is_set| is_set.to_string())),
        ];
        for (name, value) in options {
            if let Some(value) = value {
                draft.set(name, &value)?;
            }
        }
        for (name, value) in &self.property {
            draft.set(name, value)?;
        }

        // The login comes last, because it depends on the brokers, the protocol and the mechanism.
        if let Some(user) = &self.user {
            let password = match &self.password_file {
                Some(path) => read_password(path)?,
                None => ask_secret(&format!("Password of {user}: "))?.ok_or_else(|| {
                    Failure::usage(
                        "--user needs a terminal to prompt for the password, or --password-file",
                    )
                })?,
            };
            draft.log_in(user, &password);
        }
        Ok(draft)
    }
}
