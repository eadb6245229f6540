//! `klamm profile list` and `describe`. Neither prints a secret.

use clap::Args;
use serde_json::{Value, json};

use crate::connection::service::{Login, Service, without_login};
use crate::connection::{Connection, Profile, choice};
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::table::Table;

/// List the profiles; a star marks the one in use
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm profile list")]
pub(crate) struct List {
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Show a profile's addresses and authentication settings, without its secrets
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm profile describe staging")]
pub(crate) struct Describe {
    /// The profile [default: the one in use]
    #[arg(value_name = "PROFILE")]
    name: Option<String>,

    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// What may be shown of a profile.
pub(super) struct Summary {
    name: String,
    brokers: String,
    protocol: String,
    mechanism: Option<String>,
    user: Option<String>,
    registry: Option<String>,
    worker: Option<String>,
    catalog: Option<String>,
    is_read_only: bool,
    /// The names of all its settings.
    settings: Vec<String>,
    file: String,
}

impl List {
    pub(super) fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let mut summaries = Vec::new();
        let mut outcome = Ok(());
        // One damaged file does not hide the others.
        for name in Profile::names()? {
            match Profile::named(&name).and_then(|profile| Summary::of(&profile)) {
                Ok(summary) => summaries.push(summary),
                Err(failure) => {
                    note(&failure.to_string());
                    outcome = Err(Failure::new("not all profiles can be used"));
                }
            }
        }

        if self.json {
            output.json(&summaries.iter().map(Summary::as_json).collect())?;
            return outcome;
        }

        let mut table = Table::new(&["PROFILE", "BROKERS", "USER", "ACCESS"]);
        for summary in summaries {
            let star = if summary.is_chosen() { "*" } else { "" };
            let access = summary.access().to_owned();
            let user = summary.user.unwrap_or_else(|| "-".to_owned());
            table.row([summary.name + star, summary.brokers, user, access]);
        }
        output.bytes(table.render().as_bytes())?;
        outcome
    }
}

impl Describe {
    pub(super) fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let name = match &self.name {
            Some(name) => Some(name.clone()),
            None => choice::profile_name(None)?,
        };
        let name = name.ok_or_else(|| {
            Failure::usage("no profile is in use; specify one, or run klamm profile use NAME")
        })?;
        let summary = Summary::of(&Profile::named(&name)?)?;
        if self.json {
            return output.json(&summary.as_json());
        }
        summary.print(output)
    }
}

impl Summary {
    pub(super) fn of(profile: &Profile) -> Result<Self, Failure> {
        let connection = Connection::of_profile(profile);
        let security = connection.consumer_config(&[])?.client.security;
        let url = |service: Service| {
            let address = service.named(None, &connection)?;
            Ok::<_, Failure>(address.map(|address| without_login(&address.url)))
        };

        let protocol = security.get("security.protocol").unwrap_or("PLAINTEXT");
        Ok(Self {
            name: profile.name().to_owned(),
            brokers: profile.brokers().to_owned(),
            protocol: protocol.to_owned(),
            mechanism: security.get("sasl.mechanism").map(str::to_owned),
            user: Login::of(&security).map(|login| login.user),
            registry: url(Service::Registry)?,
            worker: url(Service::Worker)?,
            catalog: url(Service::Catalog)?,
            is_read_only: profile.is_read_only(),
            settings: profile.setting_names().map(str::to_owned).collect(),
            file: Profile::path(profile.name())?.display().to_string(),
        })
    }

    pub(super) fn print(&self, output: &mut Output) -> Result<(), Failure> {
        let lines = [
            ("brokers", Some(self.brokers.as_str())),
            ("protocol", Some(&self.protocol)),
            ("mechanism", self.mechanism.as_deref()),
            ("user", self.user.as_deref()),
            ("registry", self.registry.as_deref()),
            ("connect", self.worker.as_deref()),
            ("catalog", self.catalog.as_deref()),
            ("access", Some(self.access())),
            ("file", Some(&self.file)),
        ];
        for (label, value) in lines {
            output.line(format!("  {label:9}  {}", value.unwrap_or("-")))?;
        }
        Ok(())
    }

    fn as_json(&self) -> Value {
        json!({
            "name": self.name,
            "brokers": self.brokers,
            "protocol": self.protocol,
            "mechanism": self.mechanism,
            "user": self.user,
            "registry": self.registry,
            "connect": self.worker,
            "catalog": self.catalog,
            "read_only": self.is_read_only,
            "chosen": self.is_chosen(),
            "settings": self.settings,
            "file": self.file,
        })
    }

    fn is_chosen(&self) -> bool {
        choice::profile_name(None).is_ok_and(|name| name.as_ref() == Some(&self.name))
    }

    fn access(&self) -> &'static str {
        if self.is_read_only {
            "read-only"
        } else {
            "read-write"
        }
    }
}
