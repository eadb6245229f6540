//! The order of the broker's folders: each uses only those before it, so no circle of imports crosses one.

use super::imports::{named_at_root, sources};

/// The folders and files of `crates/broker/src`, the lowest first.
const ORDER: &[&str] = &[
    "limits",
    "log_level",
    "dropped_lines",
    "version",
    "environment",
    "worker_load",
    "worker_threads",
    "internal_topics",
    "connection_count",
    "memory_budget",
    "open_connections",
    "refused_batches",
    "events",
    "condition",
    "balancer_status",
    "faults",
    "response",
    "encoded_topics",
    "node",
    "peers",
    "controller",
    "stored_settings",
    "replicas",
    "schemas",
    "validation",
    "tier",
    "coordinators",
    "share",
    "security",
    "metrics",
    "broker",
    "observer",
    "requests",
    "handlers",
    "connections",
    "server",
];

/// Returns a line for each name in a file that its folder may not use. Items that the root exports again count
/// as above everything, since they hide where they come from.
fn wrong_imports(path: &str, text: &str) -> Vec<String> {
    let place = |name: &str| ORDER.iter().position(|known| *known == name);
    let folder = path.split(['/', '.']).next().unwrap();
    let Some(own) = place(folder) else {
        return vec![format!("{folder} has no place in the order")];
    };
    let wrong = named_at_root(path, text)
        .into_iter()
        .filter(|name| place(name).is_none_or(|used| used > own));
    wrong.map(|name| format!("{path} uses {name}")).collect()
}

#[test]
fn the_brokers_folders_use_only_those_below_them() {
    let root = super::root().join("crates/broker/src");
    let sources = sources(&root, &root);
    assert!(sources.len() > ORDER.len());
    let modules = sources.iter().filter(|(path, _)| path != "lib.rs");
    let wrong: Vec<_> = modules
        .flat_map(|(path, text)| wrong_imports(path, text))
        .collect();
    assert!(
        wrong.is_empty(),
        "a folder of the broker uses only those below it:\n  {}",
        wrong.join("\n  ")
    );
}

#[test]
fn a_wrong_import_is_found_however_it_is_written() {
    let planted = [
        ("replicas/a.rs", "use crate::tier::Tier;"),
        (
            "replicas/a.rs",
            "use crate::{node::Node, peers::{Dialer, Peers},\n tier::{self, Tier},\n};",
        ),
        (
            "replicas/a.rs",
            "fn f() { let tier = crate::tier::Tier::new(); }",
        ),
        ("replicas/a.rs", "use super::super::tier;"),
        (
            "replicas/a.rs",
            "use super::{partition, super::tier::Tier};",
        ),
        ("replicas/mod.rs", "use super::{node, tier};"),
        (
            "replicas/a/b.rs",
            "mod tests { use super::super::super::super::tier::Tier; }",
        ),
        ("node.rs", "use super::tier::Tier;"),
    ];
    for (path, text) in planted {
        assert_eq!(
            wrong_imports(path, text),
            [format!("{path} uses tier")],
            "{text}"
        );
    }
    assert_eq!(
        wrong_imports("replicas/a.rs", "use crate::Server;"),
        ["replicas/a.rs uses Server"]
    );
    assert_eq!(
        wrong_imports("new/a.rs", ""),
        ["new has no place in the order"]
    );
}

#[test]
fn imports_from_below_and_from_the_same_folder_pass() {
    let allowed = [
        (
            "tier/a.rs",
            "use crate::replicas::{Replicas, partition::Partition};\nuse crate::tier::b;",
        ),
        (
            "metrics/scrape.rs",
            "pub(crate) fn f() { super::server::g() }",
        ),
        ("node.rs", "mod tests { use super::*; }"),
        ("node.rs", "/// See [`crate::server`]."),
    ];
    for (path, text) in allowed {
        assert_eq!(wrong_imports(path, text), [] as [String; 0], "{text}");
    }
}
