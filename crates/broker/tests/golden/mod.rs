//! Conversations with Apache Kafka, played to a node of Klamm: each answer has to be the same.
//!
//! `flows/KIND/NAME.txt` holds one conversation; `flows/README.md` describes the format. A folder is
//! played whole. `GOLDEN_DIR` names another folder to read instead, `GOLDEN_FLOW` plays only the
//! flows whose name contains its text.

mod base64;
mod connection;
mod controller_listeners;
mod expectation;
mod layout;
mod logins;
mod node;
#[allow(dead_code)]
#[path = "../../../protocol/generator/parse.rs"]
mod parse;
mod player;
mod records;
mod samples;
#[allow(dead_code)]
#[path = "../../../protocol/generator/schema.rs"]
mod schema;
mod steps;
mod throttles;
mod without_rights;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use layout::Layouts;

/// One test for each folder.
macro_rules! kinds {
    ($($kind:ident)*) => {
        const KINDS: &[&str] = &[$(stringify!($kind)),*];

        $(#[test]
        fn $kind() {
            play_folder(stringify!($kind));
        })*
    };
}

kinds! { classic consumer security share streams txn }

/// Flows that are played to one node at the same time: most of their time is waiting.
const AT_ONCE: usize = 4;

struct Flow {
    name: String,
    text: String,
}

impl Flow {
    fn settings(&self) -> &str {
        self.text
            .lines()
            .find_map(|line| line.strip_prefix("broker "))
            .expect("a `broker` line")
    }
}

fn folder() -> PathBuf {
    let own = || Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/flows");
    std::env::var_os("GOLDEN_DIR").map_or_else(own, PathBuf::from)
}

/// The flows of a folder by the settings of the node that they are for.
fn flows(kind: &str) -> BTreeMap<String, Vec<Flow>> {
    let only = std::env::var("GOLDEN_FLOW").unwrap_or_default();
    let mut flows: BTreeMap<String, Vec<Flow>> = BTreeMap::new();
    for entry in std::fs::read_dir(folder().join(kind)).unwrap() {
        let path = entry.unwrap().path();
        let name = format!("{kind}-{}", path.file_stem().unwrap().to_str().unwrap());
        if name.contains(&only) {
            let flow = Flow {
                name,
                text: std::fs::read_to_string(path).unwrap(),
            };
            flows
                .entry(flow.settings().to_owned())
                .or_default()
                .push(flow);
        }
    }
    flows
}

fn play_folder(kind: &str) {
    let layouts = Layouts::load();
    let failures = Mutex::new(Vec::new());
    for (settings, flows) in flows(kind) {
        let node = node::start(&settings, &layouts);
        let waiting = Mutex::new(flows);
        std::thread::scope(|scope| {
            for _ in 0..AT_ONCE {
                scope.spawn(|| {
                    while let Some(flow) = next(&waiting) {
                        let played =
                            catch_unwind(AssertUnwindSafe(|| player::play(&node, &layouts, &flow)));
                        if played.is_err() {
                            failures.lock().unwrap().push(flow.name);
                        }
                    }
                });
            }
        });
    }
    let failures = failures.into_inner().unwrap();
    assert!(
        failures.is_empty(),
        "answered differently: {}",
        failures.join(", ")
    );
}

fn next(waiting: &Mutex<Vec<Flow>>) -> Option<Flow> {
    waiting.lock().unwrap().pop()
}

/// A folder without a test would be skipped in silence.
#[test]
fn every_folder_has_its_test() {
    let folders =
        std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/flows"))
            .unwrap();
    let folders = folders
        .map(|entry| entry.unwrap())
        .filter(|entry| entry.path().is_dir());
    let mut names: Vec<_> = folders
        .map(|entry| entry.file_name().into_string().unwrap())
        .collect();
    names.sort();
    assert_eq!(names, KINDS);
}
