//! Which crate may use which. The workspace's manifest lists the groups, the lowest first.

use std::fs;

use super::workspace::{METADATA, Member};
use super::{assert_none, members, root, sources};

/// The crates of the proof that other proofs and the tests of any crate may use.
const FOR_TESTS: &[&str] = &["harness", "peers", "random", "features", "own-features"];

const OWN_CONVERSIONS: &str = "a comparison cannot see a fault that it shares with the pipeline";
const SHORT_BUILD: &str = "backlog has the modules that it needs, and compiles much sooner";

/// Arrows that the order would allow, and why they must not exist.
const FORBIDDEN: &[(&str, &str, &str)] = &[
    (
        "client",
        "serdes",
        "a program without a registry compiles none of it",
    ),
    ("streams", "serdes", "streams-serdes joins the two"),
    ("connectors", "iceberg", "the binary composes the plug-ins"),
    ("capture", "connectors", "the binary composes the plug-ins"),
    ("scheduler", "operations", SHORT_BUILD),
    ("iceberg", "operations", SHORT_BUILD),
    ("reader", "operations", SHORT_BUILD),
    ("verify", "columns", OWN_CONVERSIONS),
    ("verify", "connectors", OWN_CONVERSIONS),
    ("verify", "converters", OWN_CONVERSIONS),
    ("iceberg", "capture", "the binary composes the plug-ins"),
    ("iceberg", "connectors", "the binary composes the plug-ins"),
];

/// The crates that run a registry's server or replay its topic. All others have the client of `serdes`.
const WITH_REGISTRY: &[&str] = &["backup", "node", "cli"];

struct Group {
    name: &'static str,
    /// The lowest first.
    crates: Vec<&'static str>,
}

fn groups() -> Vec<Group> {
    let listed = METADATA["metadata"]["groups"].as_array().unwrap();
    listed
        .iter()
        .map(|group| Group {
            name: group["name"].as_str().unwrap(),
            crates: group["crates"]
                .as_array()
                .unwrap()
                .iter()
                .map(|name| name.as_str().unwrap())
                .collect(),
        })
        .collect()
}

/// Returns why one crate of the product may not use another; `None` if it may.
fn objection(groups: &[Group], user: &str, used: &str) -> Option<&'static str> {
    let order: Vec<(&str, &str)> = groups
        .iter()
        .flat_map(|group| group.crates.iter().map(|name| (*name, group.name)))
        .collect();
    let rank = |wanted: &str| order.iter().position(|(name, _)| *name == wanted);
    let (Some(user_rank), Some(used_rank)) = (rank(user), rank(used)) else {
        return Some("one of them is in no group");
    };
    let (_, user_group) = order[user_rank];
    let (_, used_group) = order[used_rank];

    if used_rank > user_rank {
        return Some("it stands above");
    }
    if used_group == "broker" && !["broker", "program"].contains(&user_group) {
        return Some("only the program uses the broker's group");
    }
    if used == "registry" && !WITH_REGISTRY.contains(&user) {
        return Some("the registry's client is in serdes");
    }
    FORBIDDEN
        .iter()
        .find(|(from, to, _)| *from == user && *to == used)
        .map(|(_, _, reason)| *reason)
}

fn find<'m>(members: &'m [Member], name: &str) -> Option<&'m Member> {
    members.iter().find(|member| member.name == name)
}

#[test]
fn each_crate_is_in_one_group() {
    let members = members();
    let mut crates: Vec<_> = members
        .iter()
        .filter(|member| member.is_product())
        .map(|member| member.name.as_str())
        .collect();
    let mut listed: Vec<_> = groups()
        .into_iter()
        .flat_map(|group| group.crates)
        .collect();
    crates.sort_unstable();
    listed.sort_unstable();
    assert_eq!(
        listed, crates,
        "list each crate once in the groups of Cargo.toml"
    );
}

#[test]
fn arrows_go_downwards_only() {
    let members = members();
    let groups = groups();
    let mut broken = Vec::new();
    for member in members.iter().filter(|member| member.is_product()) {
        for used in member
            .dependencies
            .iter()
            .filter(|name| find(&members, name).is_some())
        {
            if let Some(reason) = objection(&groups, &member.name, used) {
                broken.push(format!("{} depends on {used}: {reason}", member.name));
            }
        }
    }
    assert_none(broken, "a crate may use only those below it");
}

#[test]
fn each_kind_of_wrong_arrow_is_found() {
    let groups = groups();
    for (user, used) in [
        ("remote", "log"),
        ("backup", "log"),
        ("client", "broker"),
        ("broker", "client"),
        ("backup", "connect"),
        ("protocol", "records"),
        ("console", "registry"),
        ("streams", "serdes"),
        ("client", "harness"),
    ] {
        assert!(
            objection(&groups, user, used).is_some(),
            "{user} uses {used}"
        );
    }
    for (user, used) in [("node", "broker"), ("broker", "log"), ("mirror", "exact")] {
        assert_eq!(objection(&groups, user, used), None, "{user} uses {used}");
    }
}

/// Tests may start the crates above their own as servers, but use no instrument.
#[test]
fn instruments_are_used_by_nobody() {
    let members = members();
    let mut broken = Vec::new();
    for member in &members {
        for name in member.dependencies.iter().chain(&member.dev_dependencies) {
            let is_proof = find(&members, name).is_some_and(Member::is_proof);
            let is_for_users = !member.is_proof() && member.dependencies.contains(name);
            if is_proof && (is_for_users || !FOR_TESTS.contains(&name.as_str())) {
                broken.push(format!("{} depends on {name}", member.name));
            }
        }
    }
    assert_none(
        broken,
        "only tests depend on the proof, and only on its libraries",
    );
}

/// The order of the groups keeps Connect from the libraries of these commands.
#[test]
fn the_commands_for_backup_and_migration_do_not_use_connect() {
    let members = members();
    let mut commands = sources(find(&members, "cli").unwrap());
    commands.retain(|path, _| {
        path.contains("/commands/backup/") || path.contains("/commands/migrate/")
    });
    assert!(!commands.is_empty(), "the commands have moved");

    commands.retain(|_, text| text.contains("klamm_connect") || text.contains("klamm_mirror"));
    assert_none(
        commands.into_keys().collect(),
        "backups and migrations stand on exact mirrors alone",
    );
}

#[test]
fn the_architecture_shows_each_crate_in_its_group() {
    let page = fs::read_to_string(root().join("ARCHITECTURE.md")).unwrap();
    let (_, table) = page.split_once("| Group | Crate |").unwrap();

    // A row names its group only where a new one begins.
    let mut shown = Vec::new();
    let mut group = "";
    for row in table
        .lines()
        .skip(2)
        .take_while(|line| line.starts_with('|'))
    {
        let cells: Vec<_> = row
            .split('|')
            .map(|cell| cell.trim_matches([' ', '`', '*']))
            .collect();
        if !cells[1].is_empty() {
            group = cells[1];
        }
        shown.push((group, cells[2]));
    }
    shown.reverse();

    let groups = groups();
    let listed: Vec<_> = groups
        .iter()
        .flat_map(|group| group.crates.iter().map(|name| (group.name, *name)))
        .collect();
    assert_eq!(
        shown, listed,
        "the table has the crates of Cargo.toml, the highest first"
    );
}
