//! `klamm quota`: bounds on users, client ids and addresses.

use clap::{Args, Subcommand};
use klamm_client::{QuotaEntity, QuotaName};
use klamm_operations::units::{QUOTAS, parse_quota};
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::{end_dry_run, listed};
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm quota set --user alice producer_byte_rate=10MB
  klamm quota set --default-user consumer_byte_rate=50MB request_percentage=50
  klamm quota set --default-ip connection_creation_rate=100
  klamm quota delete --user alice

Rates are per second and per broker.";

/// Set, list and delete quotas of users, client ids and addresses
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum QuotaCommand {
    Set(Set),
    List(List),
    Delete(Delete),
}

impl QuotaCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let result = match self {
            Self::Set(command) => command.run(&mut output).await,
            Self::List(command) => command.run(&mut output).await,
            Self::Delete(command) => command.run(&mut output).await,
        };
        result.and(output.flush())
    }
}

/// Set quotas
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm quota set --user alice producer_byte_rate=10MB")]
pub(crate) struct Set {
    /// The quotas to set: producer_byte_rate, consumer_byte_rate, request_percentage or controller_mutation_rate; for
    /// IP addresses, connection_creation_rate
    #[arg(required = true, value_name = "NAME=VALUE", value_parser = quota)]
    quotas: Vec<(&'static str, f64)>,

    #[command(flatten)]
    entity: Entity,

    #[command(flatten)]
    connection: Connection,
}

/// List all quotas, or those of a user, client id or IP address
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm quota list --user alice")]
pub(crate) struct List {
    #[command(flatten)]
    entity: Entity,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Delete quotas
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm quota delete --user alice producer_byte_rate")]
pub(crate) struct Delete {
    /// The quotas to delete [default: all quotas of the entity]
    #[arg(value_name = "NAME", value_parser = quota_name)]
    names: Vec<&'static str>,

    /// Only show what would be done
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    entity: Entity,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Args, Debug)]
struct Entity {
    /// This user
    #[arg(long, value_name = "NAME")]
    user: Option<String>,

    /// The default for users without their own quota
    #[arg(long, conflicts_with = "user")]
    default_user: bool,

    /// This client id
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,

    /// The default for client ids without their own quota
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,

    /// This IP address
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<String>,

    /// The default for IP addresses without their own quota
    #[arg(long, conflicts_with = "ip")]
    default_ip: bool,
}

impl Entity {
    fn named(&self) -> QuotaEntity {
        let part = |name: Option<&str>, is_default: bool| {
            name.map(|name| QuotaName::Named(name.to_owned()))
                .or(is_default.then_some(QuotaName::Default))
        };
        // A quota for `User:alice` would be stored, and apply to nobody.
        let user = self
            .user
            .as_deref()
            .map(|user| user.strip_prefix("User:").unwrap_or(user));

        QuotaEntity {
            user: part(user, self.default_user),
            client_id: part(self.client_id.as_deref(), self.default_client_id),
            ip: part(self.ip.as_deref(), self.default_ip),
        }
    }

    fn required(&self) -> Result<QuotaEntity, Failure> {
        let named = Some(self.named()).filter(|entity| *entity != QuotaEntity::default());
        named.ok_or_else(|| {
            Failure::usage(
                "specify the quota's entity with --user, --client-id, --ip, or a --default-… option",
            )
        })
    }
}

impl Set {
    async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let entity = self.entity.required()?;
        let changes: Vec<_> = self
            .quotas
            .iter()
            .map(|(name, value)| (*name, Some(*value)))
            .collect();
        self.connection
            .admin()?
            .alter_client_quotas(&entity, &changes)
            .await?;

        for (name, value) in &self.quotas {
            output.line(format!("set {name}={value} for {entity}"))?;
        }
        Ok(())
    }
}

impl List {
    async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let wanted = self.entity.named();
        let mut entities = self.connection.admin()?.describe_client_quotas().await?;
        entities.retain(|entity, _| {
            wanted
                .parts()
                .all(|wanted| entity.parts().any(|part| part == wanted))
        });

        if self.json {
            let entries = entities.iter().map(
                |(entity, quotas)| json!({ "entity": entity.parts().collect::<Value>(), "quotas": quotas }),
            );
            return output.json(&entries.collect());
        }

        let mut table = Table::new(&["ENTITY", "QUOTA", ">VALUE"]);
        for (entity, quotas) in entities {
            for (name, value) in quotas {
                table.row([entity.to_string(), name, value.to_string()]);
            }
        }
        output.bytes(table.render().as_bytes())
    }
}

impl Delete {
    async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let entity = self.entity.required()?;
        let admin = self.connection.admin()?;
        let present = admin
            .describe_client_quotas()
            .await?
            .remove(&entity)
            .unwrap_or_default();

        let names = present
            .keys()
            .map(String::as_str)
            .filter(|name| self.names.is_empty() || self.names.contains(name));
        let changes: Vec<_> = names.map(|name| (name, None)).collect();
        if changes.is_empty() {
            return Err(Failure::new(format!(
                "{entity} has no such quota; klamm quota list shows the quotas"
            )));
        }

        if self.dry_run {
            let names = listed(changes.iter().map(|(name, _)| name));
            return end_dry_run(&format!("These quotas of {entity} will be deleted:{names}"));
        }
        admin.alter_client_quotas(&entity, &changes).await?;
        for (name, _) in &changes {
            output.line(format!("deleted {name} of {entity}"))?;
        }
        Ok(())
    }
}

fn quota_name(text: &str) -> Result<&'static str, String> {
    QUOTAS
        .into_iter()
        .find(|name| *name == text)
        .ok_or_else(|| format!("quotas are {}", QUOTAS.join(", ")))
}

fn quota(text: &str) -> Result<(&'static str, f64), String> {
    let (name, value) = key_value(text)?;
    let name = quota_name(&name)?;
    Ok((name, parse_quota(name, &value)?))
}
