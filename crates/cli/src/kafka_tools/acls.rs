//! `kafka-acls`, with the rules of `klamm acl`.

use std::collections::BTreeMap;
use std::io;

use clap::Parser;
use klamm_client::{
    Acl, AclFilter, AclOperation, AclResourceType, Admin, PatternFilter, PatternType,
};
use klamm_security::acl::CLUSTER_NAME;

use super::flags::Flags;
use super::print;
use super::topics::all_done;
use crate::commands::acl::list::find;
use crate::commands::acl::rules::{Pattern, Resources, Rules, filters};
use crate::terminal::failure::{Context, Failure};

pub(super) const OPTIONS: &str = "add remove list force topic= group= cluster transactional-id= delegation-token= \
    user-principal= resource-pattern-type= principal= allow-principal= deny-principal= allow-host= deny-host= \
    operation= producer consumer idempotent";

const OF_RESOURCES: [&str; 6] = [
    "topic",
    "group",
    "cluster",
    "transactional-id",
    "delegation-token",
    "user-principal",
];
const OF_RIGHTS: [&str; 7] = [
    "allow-principal",
    "deny-principal",
    "allow-host",
    "deny-host",
    "operation",
    "producer",
    "consumer",
];
const PATTERN: &str = "resource-pattern-type";

#[derive(Parser)]
struct Entries {
    #[command(flatten)]
    rules: Rules,
}

#[derive(Parser)]
struct Selection {
    #[command(flatten)]
    resources: Resources,

    #[command(flatten)]
    pattern: Pattern,
}

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    let action = flags.action(&["list", "add", "remove"])?;
    flags.only_with(&["principal"], &["list"])?;
    flags.only_with(&["idempotent"], &["producer"])?;
    flags.only_with(&["allow-principal", "deny-principal"], &["add", "remove"])?;
    if action == "remove" {
        flags.only_with(&OF_RIGHTS, &["allow-principal", "deny-principal"])?;
    }

    let Selection { resources, pattern } = parse(flags, &[&OF_RESOURCES, &[PATTERN]], None)?;
    let pattern = pattern
        .given()
        .or((!resources.named().is_empty()).then_some(PatternFilter::Only(PatternType::Literal)));
    let selected = filters(&resources.named(), pattern.unwrap_or_default());

    let admin = flags.connection()?.admin()?;
    match action {
        "list" => list(flags, &find(&admin, &selected).await?),
        "add" => {
            let acls = entries(flags, &[PATTERN])?;
            all_done(admin.create_acls(&acls).await?)?;
            print(by_resource("Adding ACLs", " ", acls.iter()))
        }
        _ => {
            resources.required()?;
            remove(&admin, flags, selected).await
        }
    }
}

fn list(flags: &Flags, acls: &[Acl]) -> Result<(), Failure> {
    let principals = flags.values(&["principal"]);
    if principals.is_empty() {
        return print(by_resource("Current ACLs", "", acls.iter()));
    }

    for principal in principals {
        print([format!("ACLs for principal `{principal}`")])?;
        let own = acls
            .iter()
            .filter(|acl| acl.principal.to_string() == principal);
        print(by_resource("Current ACLs", "", own))?;
    }
    Ok(())
}

/// Removes ACLs. Without a principal, it removes all ACLs of the resources.
/// `selected` has a filter for each resource. There is at least one, and all have the same pattern type.
async fn remove(admin: &Admin, flags: &Flags, mut selected: Vec<AclFilter>) -> Result<(), Failure> {
    if flags.has("allow-principal") || flags.has("deny-principal") {
        // `entries` does not get the pattern type, since an ACL cannot have a filter's `any` or `match`. So it is put
        // back here. The cluster's ACLs are always literal.
        let pattern = |acl: &Acl| match acl.resource_type {
            AclResourceType::Cluster => PatternFilter::Only(PatternType::Literal),
            _ => selected[0].pattern,
        };
        selected = entries(flags, &[])?
            .iter()
            .map(|acl| AclFilter {
                pattern: pattern(acl),
                ..acl.into()
            })
            .collect();
    }

    if !flags.has("force") {
        print(by_resource(
            "Removing ACLs",
            " ",
            find(admin, &selected).await?.iter(),
        ))?;
        print(["Are you sure you want to remove these ACLs? (y/n)"])?;
        let mut answer = String::new();
        io::stdin()
            .read_line(&mut answer)
            .context(|| "cannot read the answer".to_owned())?;
        if !answer.trim().eq_ignore_ascii_case("y") {
            return Err(Failure::new(
                "nothing was removed; --force removes without asking",
            ));
        }
    }

    all_done(admin.delete_acls(&selected).await?).map(drop)
}

/// Returns the ACLs that the options spell. As in Kafka's tool, no operation means all.
fn entries(flags: &Flags, more: &[&str]) -> Result<Vec<Acl>, Failure> {
    let has_operation = ["operation", "producer", "consumer"]
        .iter()
        .any(|name| flags.has(name));
    let all = (!has_operation).then_some("--operation=all");
    let mut acls = parse::<Entries>(flags, &[&OF_RESOURCES, &OF_RIGHTS, more], all)?
        .rules
        .acls()?;

    if flags.has("idempotent") && flags.has("producer") {
        let cluster = (AclResourceType::Cluster, PatternType::Literal, CLUSTER_NAME);
        let on_cluster = |acl: &Acl| {
            Acl::new(
                acl.permission,
                acl.principal.clone(),
                &acl.host,
                AclOperation::IdempotentWrite,
                cluster,
            )
        };
        for acl in acls.iter().map(on_cluster).collect::<Vec<_>>() {
            if !acls.contains(&acl) {
                acls.push(acl);
            }
        }
    }
    Ok(acls)
}

/// Gives the named options to the parser of `klamm acl`.
fn parse<T: Parser>(flags: &Flags, names: &[&[&str]], more: Option<&str>) -> Result<T, Failure> {
    let names = names.concat();
    let words =
        flags
            .iter()
            .filter(|(name, _)| names.contains(name))
            .map(|(name, value)| match name {
                "cluster" | "producer" | "consumer" => format!("--{name}"),
                _ => format!("--{name}={}", value.trim()),
            });
    let words = ["kafka-acls".to_owned()]
        .into_iter()
        .chain(words)
        .chain(more.map(str::to_owned));

    T::try_parse_from(words).map_err(|error| {
        let text = error.to_string();
        Failure::new(
            text.split("\n\n")
                .next()
                .unwrap_or_default()
                .trim_start_matches("error: "),
        )
    })
}

fn by_resource<'a>(title: &str, padding: &str, acls: impl Iterator<Item = &'a Acl>) -> Vec<String> {
    let mut resources: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for acl in acls {
        let kind = constant(acl.resource_type.name());
        let pattern = constant(acl.pattern_type.name());
        let operation = constant(acl.operation.name());
        let permission = constant(acl.permission.name());
        let resource = format!(
            "ResourcePattern(resourceType={kind}, name={}, patternType={pattern})",
            acl.resource_name
        );
        let entry = format!(
            "\t(principal={}, host={}, operation={operation}, permissionType={permission})",
            acl.principal, acl.host
        );
        resources.entry(resource).or_default().push(entry);
    }

    let block = |(resource, entries): (String, Vec<String>)| {
        format!(
            "{title} for resource `{resource}`:{padding}\n{padding}{}\n",
            entries.join("\n")
        )
    };
    resources.into_iter().map(block).collect()
}

/// Turns `TransactionalId` into `TRANSACTIONAL_ID`.
fn constant(name: &str) -> String {
    let mut text = String::new();
    for (before, letter) in " ".chars().chain(name.chars()).zip(name.chars()) {
        if before.is_lowercase() && letter.is_uppercase() {
            text.push('_');
        }
        text.push(letter.to_ascii_uppercase());
    }
    text
}
