//! `klamm user`: the users that log in by SCRAM.

use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use klamm_broker::environment::{Random, SystemRandom};
use klamm_client::{Admin, ScramCredentialInfo, ScramMechanism};
use klamm_operations::logins::BrokerLogins;
use klamm_security::sasl::scram::ITERATIONS_MIN;
use klamm_text::encoding::{TextReader, read_file};
use serde_json::json;

use crate::connection::Connection;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;
use crate::terminal::question::Caution;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm user create alice                      # prints a random password
  klamm user create bob --password-file bob.txt
  klamm user create bob --replace              # a new password
  klamm user delete bob

A new user has no permissions; grant them with klamm acl add.";

/// Create, list and delete SCRAM users
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum UserCommand {
    Create(Create),
    List(List),
    Delete(Delete),
}

impl UserCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let result = match self {
            Self::Create(command) => command.run(&mut output).await,
            Self::List(command) => command.run(&mut output).await,
            Self::Delete(command) => command.run(&mut output).await,
        };
        result.and(output.flush())
    }
}

/// Create a user, with a random password unless one is given
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  # prints a random password
  klamm user create alice
  klamm user create bob --password-file bob.txt")]
pub(crate) struct Create {
    /// The user's name, without User:
    #[arg(value_parser = user_name)]
    name: String,

    /// The password; other users of this machine can see it while the command runs
    #[arg(long, conflicts_with = "password_file", allow_hyphen_values = true)]
    password: Option<String>,

    /// A file with the password as its only line; - for standard input
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,

    /// SCRAM-SHA-256 or SCRAM-SHA-512 [default: both]
    #[arg(long, value_parser = mechanism)]
    mechanism: Option<ScramMechanism>,

    /// The number of SCRAM hash iterations, up to 16384
    #[arg(long, value_name = "N", default_value_t = ITERATIONS_MIN)]
    iterations: u32,

    /// Replace the password if the user already exists
    #[arg(long)]
    replace: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    connection: Connection,
}

/// List users and their mechanisms
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm user list")]
pub(crate) struct List {
    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Delete a user and its delegation tokens, and close its connections; its ACLs remain
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm user delete bob")]
pub(crate) struct Delete {
    /// The user's name
    name: String,

    /// Delete only the credential for this mechanism
    #[arg(long, value_parser = mechanism)]
    mechanism: Option<ScramMechanism>,

    /// Delete the user even if the brokers use it to authenticate to each other
    #[arg(long)]
    force: bool,

    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    connection: Connection,
}

impl Create {
    async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let given = self
            .password_file
            .as_deref()
            .map(read_password)
            .transpose()?
            .or(self.password.clone());
        let generated = given
            .is_none()
            .then(|| format!("{:032x}", SystemRandom.next_u128()));
        let password = given.or(generated.clone()).unwrap_or_default();

        let admin = self.connection.admin()?;
        let name = &self.name;
        let exists = !mechanisms_of(&admin, name, self.mechanism)
            .await?
            .is_empty();
        if exists && !self.replace {
            return Err(Failure::new(format!(
                "user {name} already exists; use --replace to set a new password"
            )));
        }
        // A dry run ends in `confirm` or else in `announce`, which does nothing in a real run.
        if exists {
            self.caution
                .confirm(|| format!("The current password of user {name} will stop working."))?;
        }
        self.caution
            .announce(|| format!("User {name} will be created."))?;

        for &mechanism in self
            .mechanism
            .as_ref()
            .map_or(ScramMechanism::ALL, std::slice::from_ref)
        {
            let info = ScramCredentialInfo {
                mechanism,
                iterations: self.iterations,
            };
            admin
                .set_user_scram_credential(name, info, &password)
                .await?;
        }

        let done = if exists { "replaced" } else { "created" };
        match generated {
            _ if self.json => {
                output.json(&json!({ "user": name, "generated_password": generated }))
            }
            Some(password) => output.line(format!("{done} {name} with password {password}")),
            None => output.line(format!("{done} {name}")),
        }
    }
}

impl List {
    async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let users = self
            .connection
            .admin()?
            .describe_user_scram_credentials(&[])
            .await?;
        let rows = users.iter().flat_map(|(user, infos)| {
            infos
                .iter()
                .map(move |info| (user, info.mechanism.mechanism_name(), info.iterations))
        });

        if self.json {
            let as_json = |(user, mechanism, count)| json!({ "user": user, "mechanism": mechanism, "iterations": count });
            return output.json(&rows.map(as_json).collect());
        }

        let mut table = Table::new(&["USER", "MECHANISM", ">ITERATIONS"]);
        for (user, mechanism, count) in rows {
            table.row([user.clone(), mechanism.to_owned(), count.to_string()]);
        }
        output.bytes(table.render().as_bytes())
    }
}

impl Delete {
    async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let name = &self.name;
        let mechanisms = mechanisms_of(&admin, name, self.mechanism).await?;
        if mechanisms.is_empty() {
            return Err(Failure::new(format!(
                "user {name} has no password to delete; klamm user list shows the users"
            )));
        }

        if !self.force {
            let logins = BrokerLogins::read(&admin).await?;
            if let Some(reason) = logins.dependence_on_user(name, &mechanisms) {
                return Err(Failure::new(format!(
                    "{reason}; switch the nodes to another user first, or add --force"
                )));
            }
        }

        self.caution
            .confirm(|| format!("The password of user {name} will be deleted."))?;
        for mechanism in mechanisms {
            admin.delete_user_scram_credential(name, mechanism).await?;
            output.line(format!("deleted {name} for {}", mechanism.mechanism_name()))?;
        }
        Ok(())
    }
}

/// Returns the mechanisms that a user has a password for.
async fn mechanisms_of(
    admin: &Admin,
    user: &str,
    only: Option<ScramMechanism>,
) -> Result<Vec<ScramMechanism>, Failure> {
    let infos = admin
        .describe_user_scram_credentials(&[user])
        .await?
        .into_values()
        .flatten();
    Ok(infos
        .map(|info| info.mechanism)
        .filter(|mechanism| only.is_none_or(|only| only == *mechanism))
        .collect())
}

pub(crate) fn read_password(path: &Path) -> Result<String, Failure> {
    let text = if path == Path::new("-") {
        io::read_to_string(TextReader::new(io::stdin()))
    } else {
        read_file(path)
    };
    let text = text.context(|| path.display().to_string())?;

    match text
        .split(['\r', '\n'])
        .filter(|line| !line.is_empty())
        .collect::<Vec<_>>()[..]
    {
        [password] => Ok(password.to_owned()),
        _ => Err(Failure::new(format!(
            "{}: expected one line, with the password",
            path.display()
        ))),
    }
}

fn user_name(text: &str) -> Result<String, &'static str> {
    match text {
        _ if text.starts_with("User:") => Err("specify the name without the User: prefix"),
        _ if !text.is_ascii() => Err("SCRAM supports only ASCII user names"),
        _ => Ok(text.to_owned()),
    }
}

fn mechanism(text: &str) -> Result<ScramMechanism, &'static str> {
    let found = ScramMechanism::ALL
        .iter()
        .find(|mechanism| mechanism.mechanism_name().eq_ignore_ascii_case(text));
    found
        .copied()
        .ok_or("expected SCRAM-SHA-256 or SCRAM-SHA-512")
}
