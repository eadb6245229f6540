//! `klamm token`: delegation tokens. Only `create` prints a token's password.

use base64::prelude::{BASE64_STANDARD, Engine};
use clap::{Args, Subcommand};
use klamm_backlog::time::{format_time, parse_duration};
use klamm_client::{Admin, DelegationToken, NewDelegationToken, Principal};
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::terminal::arguments::principal;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::Caution;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm token create --max-life 12h >> job.properties
  klamm token list
  klamm token renew $ID
  klamm token expire $ID

A token authenticates as its owner through SCRAM. Every node must have the same
delegation.token.secret.key.";

/// Create, list, renew and expire delegation tokens
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum TokenCommand {
    Create(Create),
    List(List),
    Renew(Renew),
    Expire(Expire),
}

impl TokenCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let result = match self {
            Self::Create(command) => command.run(&mut output).await,
            Self::List(command) => command.run(&mut output).await,
            Self::Renew(command) => command.run(&mut output).await,
            Self::Expire(command) => command.run(&mut output).await,
        };
        result.and(output.flush())
    }
}

/// Create a token, and print the client setting that authenticates with it
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm token create --max-life 12h >> job.properties")]
pub(crate) struct Create {
    /// The token's owner [default: the current user]
    #[arg(long, value_name = "PRINCIPAL", value_parser = principal)]
    owner: Option<Principal>,

    /// Another user that may renew and expire it; may be repeated
    #[arg(long, value_name = "PRINCIPAL", value_parser = principal)]
    renewer: Vec<Principal>,

    /// The maximum lifetime including renewals, such as 12h [default: the cluster's limit]
    #[arg(long, value_name = "DURATION", value_parser = period_ms)]
    max_life: Option<i64>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// List the tokens that you own, may renew or may describe
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm token list")]
pub(crate) struct List {
    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Renew a token
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm token renew $ID --for 12h")]
pub(crate) struct Renew {
    /// The token's id
    #[arg(allow_hyphen_values = true)]
    id: String,

    /// The renewal period, such as 1h [default and limit: delegation.token.expiry.time.ms]
    #[arg(long = "for", value_name = "DURATION", value_parser = period_ms)]
    period: Option<i64>,

    #[command(flatten)]
    connection: Connection,
}

/// Expire a token
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm token expire $ID")]
pub(crate) struct Expire {
    /// The token's id
    #[arg(allow_hyphen_values = true)]
    id: String,

    /// Expire it after this duration, such as 10m [default: immediately]
    #[arg(long = "in", value_name = "DURATION", value_parser = period_ms)]
    period: Option<i64>,

    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    connection: Connection,
}

impl Create {
    async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        const MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
        let new = NewDelegationToken {
            owner: self.owner.clone(),
            renewers: self.renewer.clone(),
            max_lifetime_ms: self.max_life,
        };
        let token = self
            .connection
            .admin()?
            .create_delegation_token(&new)
            .await?;

        let id = &token.id;
        let hmac = BASE64_STANDARD.encode(&token.hmac);
        if self.json {
            let mut document = as_json(&token);
            document["hmac"] = hmac.into();
            return output.json(&document);
        }

        output.line(format!(
            "# token {id} expires at {}",
            format_time(token.expires_ms)
        ))?;
        output.line(format!(
            r#"sasl.jaas.config={MODULE} required username="{id}" password="{hmac}" tokenauth="true";"#
        ))
    }
}

impl List {
    async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let tokens = self
            .connection
            .admin()?
            .describe_delegation_tokens()
            .await?;
        if self.json {
            return output.json(&tokens.iter().map(as_json).collect());
        }

        let mut table = Table::new(&["ID", "OWNER", "EXPIRES", "RENEWABLE UNTIL", "RENEWERS"]);
        for token in &tokens {
            let [expires, latest] = [token.expires_ms, token.max_expires_ms].map(format_time);
            table.row([
                token.id.clone(),
                token.owner.to_string(),
                expires,
                latest,
                renewers(token).join(" "),
            ]);
        }
        output.bytes(table.render().as_bytes())
    }
}

impl Renew {
    async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let expires_ms = admin
            .renew_delegation_token(&hmac_of(&admin, &self.id).await?, self.period)
            .await?;
        output.line(format!(
            "token {} expires at {}",
            self.id,
            format_time(expires_ms)
        ))
    }
}

impl Expire {
    async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let hmac = hmac_of(&admin, &self.id).await?;
        self.caution
            .confirm(|| format!("Token {} cannot be renewed once it has expired.", self.id))?;
        let expires_ms = admin.expire_delegation_token(&hmac, self.period).await?;
        output.line(format!(
            "token {} expires at {}",
            self.id,
            format_time(expires_ms)
        ))
    }
}

/// Returns a token's password. Requests name a token by it, but it should not appear on a command
/// line.
async fn hmac_of(admin: &Admin, id: &str) -> Result<Vec<u8>, Failure> {
    let token = admin
        .describe_delegation_tokens()
        .await?
        .into_iter()
        .find(|token| token.id == id);
    token
        .map(|token| token.hmac)
        .ok_or_else(|| Failure::new("you have no token with this id; klamm token list shows yours"))
}

fn renewers(token: &DelegationToken) -> Vec<String> {
    token.renewers.iter().map(Principal::to_string).collect()
}

fn as_json(token: &DelegationToken) -> Value {
    json!({
        "id": token.id,
        "owner": token.owner.to_string(),
        "renewers": renewers(token),
        "issued_ms": token.issued_ms,
        "expires_ms": token.expires_ms,
        "max_expires_ms": token.max_expires_ms,
    })
}

/// Parses a period, and refuses 0, which on the wire means the longest possible one.
fn period_ms(text: &str) -> Result<i64, String> {
    let ms = parse_duration(text).map_err(|error| error.to_string())?;
    Some(ms)
        .filter(|ms| *ms > 0)
        .ok_or_else(|| "expected a duration above 0".to_owned())
}
