//! `klamm acl list`, and how ACLs are found and printed.

use clap::Args;
use klamm_client::{Acl, AclFilter, Admin, PatternFilter, Principal};
use serde_json::Value;

use super::rules::{Pattern, Resources, filters};
use crate::connection::Connection;
use crate::terminal::arguments::principal;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

const COLUMNS: [&str; 7] = [
    "RESOURCE",
    "NAME",
    "PATTERN",
    "PRINCIPAL",
    "HOST",
    "PERMISSION",
    "OPERATION",
];

/// List all ACLs, or those that apply to the given resources
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm acl list\n  klamm acl list --topic orders")]
pub(crate) struct List {
    /// Only ACLs for this principal
    #[arg(long, value_parser = principal)]
    principal: Vec<Principal>,

    #[command(flatten)]
    resources: Resources,

    #[command(flatten)]
    pattern: Pattern,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl List {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let filters = filters(
            &self.resources.named(),
            self.pattern.given().unwrap_or(PatternFilter::Match),
        );
        let acls = find(&self.connection.admin()?, &filters).await?;
        let is_wanted =
            |acl: &&Acl| self.principal.is_empty() || self.principal.contains(&acl.principal);
        print(output, acls.iter().filter(is_wanted), self.json)
    }
}

/// Returns the ACLs that any of the filters selects, sorted and each once.
pub(crate) async fn find(admin: &Admin, filters: &[AclFilter]) -> Result<Vec<Acl>, Failure> {
    let mut acls = Vec::new();
    for filter in filters {
        acls.extend(admin.describe_acls(filter).await?);
    }
    acls.sort_by_cached_key(cells);
    acls.dedup();
    Ok(acls)
}

pub(super) fn print<'a>(
    output: &mut Output,
    acls: impl Iterator<Item = &'a Acl>,
    as_json: bool,
) -> Result<(), Failure> {
    if as_json {
        let object = |acl| {
            COLUMNS
                .map(str::to_lowercase)
                .into_iter()
                .zip(cells(acl))
                .collect::<Value>()
        };
        return output.json(&acls.map(object).collect());
    }

    let mut table = Table::new(&COLUMNS);
    for acl in acls {
        table.row(cells(acl));
    }
    output.bytes(table.render().as_bytes())
}

fn cells(acl: &Acl) -> [String; 7] {
    let kind = acl.resource_type.name();
    let pattern = acl.pattern_type.name();
    let principal = acl.principal.to_string();
    [
        kind,
        &acl.resource_name,
        pattern,
        &principal,
        &acl.host,
        acl.permission.name(),
        acl.operation.name(),
    ]
    .map(str::to_owned)
}
