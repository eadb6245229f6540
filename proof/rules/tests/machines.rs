//! What the deterministic crates never touch: time, chance, the outside world, and the order of a hash map.

use std::collections::BTreeMap;

use super::workspace::production_sources;
use super::{assert_none, code, members, names};

/// Data and rules on data.
const VOCABULARY: &[&str] = &[
    "protocol", "records", "metadata", "layout", "text", "config",
];

/// No clock, no randomness, no input or output of their own.
const MACHINES: &[&str] = &["quorum", "controller", "replica", "coordinator", "security"];

/// Crates from elsewhere that bring time, chance, threads or the outside world with them.
const WORLDLY: &[&str] = &[
    "tokio",
    "hyper",
    "hyper-util",
    "mio",
    "socket2",
    "rustix",
    "rustls",
    "rand",
    "getrandom",
];

/// What a machine never names.
const NOT_IN_MACHINES: &[&str] = &[
    "tokio",
    "std::fs",
    "std::io",
    "std::net",
    "std::thread",
    "std::env",
    "Instant",
    "SystemTime",
    "rand::",
    "println!",
];

/// What a crate of the vocabulary never names.
const NOT_IN_VOCABULARY: &[&str] = &["tokio", "std::thread", "Instant", "SystemTime", "rand::"];

/// How a map is walked from end to end. The order of a `HashMap` differs from run to run, and so would
/// outputs.
const WALKS: &[&str] = &[
    ".iter()",
    ".iter_mut()",
    ".keys()",
    ".values()",
    ".values_mut()",
    ".into_iter()",
    ".into_values()",
    ".drain(",
];

/// What, within a few lines of a walk, makes its order not matter.
const ORDER_FREE: &[&str] = &[
    ".sort", ".min", ".max", ".sum()", ".count()", ".any(", ".all(",
];

/// Files whose walks of a `HashMap` have no order that could be seen, and why.
const SEEN_IN_NO_ORDER: &[(&str, &str)] = &[(
    "crates/coordinator/src/offsets/store.rs",
    "the end of a transaction settles each offset by itself",
)];

/// The statements, from a walk on, among which one of [`ORDER_FREE`] must be.
const NEAR_STATEMENTS: usize = 8;

/// Returns the fields that a crate declares as hash maps or sets.
fn hashed_fields(sources: &BTreeMap<String, String>) -> Vec<&str> {
    sources
        .values()
        .flat_map(|text| code(text))
        .filter_map(|(_, line)| {
            line.split_once(": HashMap<")
                .or(line.split_once(": HashSet<"))
        })
        .filter_map(|(before, _)| before.split([' ', '(', '&']).next_back())
        .filter(|name| !name.is_empty())
        .collect()
}

/// Returns the lines of code with their numbers, and a chain of calls as one line however rustfmt has broken it.
fn statements(text: &str) -> Vec<(usize, String)> {
    let mut statements: Vec<(usize, String)> = Vec::new();
    for (number, line) in code(text) {
        match statements.last_mut() {
            Some((_, chain)) if line.trim_start().starts_with('.') => {
                chain.push_str(line.trim_start())
            }
            _ => statements.push((number, line.to_owned())),
        }
    }
    statements
}

fn walks(statement: &str, field: &str) -> bool {
    let is_loop = ["in &self", "in &mut self"]
        .iter()
        .any(|start| statement.contains(&format!("{start}.{field} ")));
    is_loop
        || WALKS
            .iter()
            .any(|walk| statement.contains(&format!("self.{field}{walk}")))
}

/// Whether a file declares a field of this name as an ordered map, and none as a hashed one. Another file of its crate
/// may have a hash map of the same name.
fn is_ordered_in(text: &str, field: &str) -> bool {
    let declares = |kind: &str| text.contains(&format!("\n    {field}: {kind}"));
    declares("BTreeMap<") && !text.contains(&format!("{field}: Hash"))
}

/// Returns the walks of hash maps whose order may be seen in what follows. Invariants are checked in any order.
fn unordered_walks(text: &str, hashed: &[&str]) -> Vec<usize> {
    let statements = statements(text);
    let mut found = Vec::new();
    let mut checks_invariants = false;
    for (index, (number, statement)) in statements.iter().enumerate() {
        checks_invariants |= statement.contains("fn check_invariants");

        let is_hashed_walk = hashed
            .iter()
            .any(|field| walks(statement, field) && !is_ordered_in(text, field));
        if !checks_invariants && is_hashed_walk {
            let is_order_free = statements[index..]
                .iter()
                .take(NEAR_STATEMENTS)
                .any(|(_, near)| ORDER_FREE.iter().any(|word| near.contains(word)));
            if !is_order_free {
                found.push(*number);
            }
        }

        checks_invariants &= statement != "    }";
    }
    found
}

#[test]
fn vocabulary_and_machines_stay_away_from_the_world() {
    let members = members();
    let mut broken = Vec::new();
    for member in &members {
        let forbidden = match member.name.as_str() {
            name if MACHINES.contains(&name) => NOT_IN_MACHINES,
            name if VOCABULARY.contains(&name) => NOT_IN_VOCABULARY,
            _ => continue,
        };

        // Machines never use each other either: their driver carries what one tells another.
        for used in &member.dependencies {
            let is_own = members.iter().any(|other| other.name == *used);
            if WORLDLY.contains(&used.as_str()) || is_own && !VOCABULARY.contains(&used.as_str()) {
                broken.push(format!("{} depends on {used}", member.name));
            }
        }

        for (path, text) in &production_sources(member) {
            for (number, line) in code(text) {
                let words = forbidden.iter().filter(|word| names(line, word));
                broken.extend(words.map(|word| format!("{path}:{number} names {word}")));
            }
        }
    }
    assert_none(
        broken,
        "these crates take time, chance and input from their callers",
    );
}

#[test]
fn no_order_of_a_hash_map_gets_out_of_a_machine() {
    let mut broken = Vec::new();
    for member in members()
        .iter()
        .filter(|member| MACHINES.contains(&&*member.name))
    {
        let sources = production_sources(member);
        let hashed = hashed_fields(&sources);
        for (path, text) in &sources {
            if SEEN_IN_NO_ORDER.iter().all(|(known, _)| known != path) {
                let numbers = unordered_walks(text, &hashed);
                broken.extend(numbers.iter().map(|number| format!("{path}:{number}")));
            }
        }
    }
    assert_none(
        broken,
        "what a machine says does not depend on the order of a HashMap: sort it, or use a BTreeMap",
    );
}

#[test]
fn an_ordered_map_may_have_the_name_of_a_hash_map_in_another_file() {
    let walk = "fn f(&self) {\n    say(self.map.keys());\n}\n";
    let ordered = "struct S {\n    map: BTreeMap<u8, u8>,\n}\n";
    let hashed = "struct T {\n    map: HashMap<u8, u8>,\n}\n";
    let found = |parts: &[&str]| unordered_walks(&parts.concat(), &["map"]);

    assert!(found(&[walk, ordered]).is_empty());
    assert_eq!(found(&[walk]), [2]);
    assert_eq!(found(&[walk, ordered, hashed]), [2]);
}

#[test]
fn a_walk_in_no_order_is_found() {
    let text = "struct S {\n    map: HashMap<u8, u8>,\n}\n\nfn f(&self) {\n    for x in &self.map {\n        say(x);\n    }\n}\n";
    let sources = BTreeMap::from([("s".to_owned(), text.to_owned())]);
    assert_eq!(hashed_fields(&sources), ["map"]);
    assert_eq!(unordered_walks(text, &["map"]), [6]);
    let sorted = text.replace("say(x);", "list.push(x);\n    }\n    list.sort();");
    assert_eq!(unordered_walks(&sorted, &["map"]), [] as [usize; 0]);
}

#[test]
fn a_walk_is_found_in_a_chain_over_several_lines() {
    let text = "fn f(&self) {\n    self.map\n        .keys()\n        .for_each(say);\n}\n";
    assert_eq!(unordered_walks(text, &["map"]), [2]);
}
