//! `klamm acl check`: the broker's own authorizer, run here on the cluster's ACLs.

use std::net::IpAddr;

use clap::Args;
use klamm_client::{Admin, ConfigResource, PatternFilter, Principal};
use klamm_security::Groups;
use klamm_security::acl::{Authorizer, Operation, WILDCARD, services};
use serde_json::json;

use super::list::find;
use super::rules::{Resources, filters, operation};
use crate::connection::Connection;
use crate::terminal::arguments::principal;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

/// Show which operations the ACLs allow a principal, and which ACL applies; super.users is not considered
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm acl check bob --operation read --topic orders")]
pub(crate) struct Check {
    /// The principal, such as alice or User:alice
    #[arg(value_parser = principal)]
    principal: Principal,

    /// The groups that the principal belongs to, as listed in its OAuth token
    #[arg(long, value_name = "GROUP", value_delimiter = ',')]
    member_of: Vec<String>,

    /// Check only these operations; exit with 1 unless all are allowed
    #[arg(long, value_delimiter = ',', value_parser = operation)]
    operation: Vec<Operation>,

    #[command(flatten)]
    resources: Resources,

    /// The client's IP address; required if the principal's ACLs are restricted to hosts
    #[arg(long, value_name = "ADDRESS")]
    host: Option<IpAddr>,

    /// Assume that the brokers have allow.everyone.if.no.acl.found=true
    #[arg(long)]
    allow_if_no_acl: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Check {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let authorizer = self.authorizer().await?;
        let groups = self.groups();
        // Without `--host`, `authorizer` has checked that no ACL of the principal names a host.
        let host = self.host.unwrap_or(IpAddr::from([0; 4]));

        let mut table = Table::new(&["RESOURCE", "NAME", "OPERATION", "DECISION", "RULE"]);
        let mut documents = Vec::new();
        let mut is_all_allowed = true;
        for (kind, name) in self.resources.named() {
            let operations = if self.operation.is_empty() {
                kind.operations()
            } else {
                &self.operation
            };
            for operation in operations {
                let decision = authorizer.decide_with_groups(
                    &self.principal,
                    &groups,
                    host,
                    *operation,
                    kind,
                    name,
                );

                let kind = kind.name();
                let operation = operation.name();
                let rule = decision.rule.to_string();
                let verdict = if decision.allowed {
                    "allowed"
                } else {
                    "denied"
                };
                table.row([kind, name, operation, verdict, &rule].map(str::to_owned));
                documents.push(json!({
                    "resource": kind, "name": name, "operation": operation,
                    "allowed": decision.allowed, "rule": rule,
                }));
                is_all_allowed &= decision.allowed;
            }
        }

        if self.json {
            output.json(&documents.into())?
        } else {
            output.bytes(table.render().as_bytes())?
        }

        if is_all_allowed || self.operation.is_empty() {
            Ok(())
        } else {
            Err(Failure::new(format!(
                "the ACLs deny {} at least one of these operations, unless that principal is in super.users",
                self.principal
            )))
        }
    }

    fn groups(&self) -> Groups {
        self.member_of.iter().map(String::as_str).collect()
    }

    /// Returns an authorizer with the cluster's ACLs that apply to the named resources.
    async fn authorizer(&self) -> Result<Authorizer, Failure> {
        let filters = filters(&self.resources.required()?, PatternFilter::Match);
        let admin = self.connection.admin()?;
        let acls = find(&admin, &filters).await?;

        let groups = self.groups();
        let mut own = acls.iter().filter(|acl| {
            acl.principal == self.principal
                || groups.include(&acl.principal)
                || *acl.principal.name == *WILDCARD
        });
        if self.host.is_none()
            && let Some(acl) = own.find(|acl| *acl.host != *WILDCARD)
        {
            return Err(Failure::usage(format!(
                "an ACL applies only to connections from {}: specify the client's address with --host",
                acl.host
            )));
        }

        // Subjects and connectors are topic resources whose names begin with `/`. A setting of the brokers says
        // whether `*` matches them, and it is read only if that matters.
        let mut is_of_service = false;
        for (kind, name) in self.resources.named() {
            is_of_service |= services::is_resource(kind, name);
        }
        let has_wildcard = acls.iter().any(|acl| *acl.resource_name == *WILDCARD);
        let is_for_topics_only = is_of_service && has_wildcard && has_topics_only(&admin).await?;

        // Only an invalid super user makes `new` fail.
        let super_users = "";
        Ok(Authorizer::new(super_users, self.allow_if_no_acl)
            .unwrap_or_default()
            .with_wildcard_for_topics_only(is_for_topics_only)
            .with_entries(acls))
    }
}

/// Returns whether all brokers have [`services::TOPICS_ONLY`]. A service may ask any of them.
async fn has_topics_only(admin: &Admin) -> Result<bool, Failure> {
    let brokers = admin.describe_cluster(false).await?.brokers;
    let resources = Vec::from_iter(
        brokers
            .iter()
            .map(|node| ConfigResource::broker(Some(node.broker.id))),
    );

    for (_, described) in admin.describe_configs(&resources, false).await? {
        let Ok(entries) = described else {
            return Err(Failure::new(format!(
                "the decision depends on the brokers' setting {}, which cannot be read; this requires \
                 DESCRIBE_CONFIGS on the cluster",
                services::TOPICS_ONLY
            )));
        };
        let entry = entries
            .iter()
            .find(|entry| entry.name == services::TOPICS_ONLY);
        if entry.and_then(|entry| entry.value.as_deref()) != Some("true") {
            return Ok(false);
        }
    }
    Ok(true)
}
