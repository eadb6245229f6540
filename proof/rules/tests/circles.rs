//! No top-level folders or files of a crate import each other, directly or by way of others.

use std::collections::{BTreeMap, BTreeSet};

use super::imports::{named_at_root, sources, tokens};
use super::workspace::without_tests;
use super::{assert_none, members, root};

/// For each top-level module, the others that it uses.
type Uses<'t> = BTreeMap<&'t str, BTreeSet<&'t str>>;

fn module_of(path: &str) -> &str {
    path.split(['/', '.']).next().unwrap()
}

/// Returns the items that the crate's root imports from its modules, each with its module.
fn exported<'t>(root: &'t str, modules: &BTreeSet<&str>) -> BTreeMap<&'t str, &'t str> {
    let tokens = tokens(root);
    let mut items = BTreeMap::new();
    for statement in tokens.split(|token| *token == ";") {
        let Some(at) = statement.iter().position(|token| *token == "use") else {
            continue;
        };
        let path = match &statement[at + 1..] {
            ["crate" | "self", "::", rest @ ..] => rest,
            whole => whole,
        };
        let [module, "::", names @ ..] = path else {
            continue;
        };
        let is_item = |at: usize| {
            names
                .get(at + 1)
                .is_none_or(|next| [",", "}"].contains(next))
        };
        let named = (0..names.len()).filter(|at| is_item(*at) && modules.contains(module));
        items.extend(named.map(|at| (names[at], *module)));
    }
    items
}

/// Tests may use everything, so they are left out.
fn uses(files: &[(String, String)]) -> Uses<'_> {
    let all = files.iter().map(|(path, _)| module_of(path));
    let modules: BTreeSet<_> = all
        .filter(|module| !["lib", "main", "bin"].contains(module))
        .collect();
    let root = ["lib.rs", "main.rs"]
        .iter()
        .find_map(|name| files.iter().find(|(path, _)| path == name));
    let exported = exported(&root.unwrap().1, &modules);
    let mut uses = Uses::new();
    for (path, text) in files {
        let module = module_of(path);
        if !modules.contains(module) || path.split(['/', '.']).any(|part| part == "tests") {
            continue;
        }
        let named = named_at_root(path, without_tests(text)).into_iter();
        let used = named.filter_map(|name| modules.get(name).or(exported.get(name)).copied());
        uses.entry(module)
            .or_default()
            .extend(used.filter(|used| *used != module));
    }
    uses
}

/// Returns the modules that reach themselves.
fn in_circles<'t>(uses: &Uses<'t>) -> Vec<&'t str> {
    let reaches_itself = |start: &&str| {
        let mut reached = BTreeSet::new();
        let mut next = vec![*start];
        while let Some(module) = next.pop() {
            next.extend(
                uses.get(module)
                    .into_iter()
                    .flatten()
                    .filter(|used| reached.insert(**used)),
            );
        }
        reached.contains(start)
    };
    uses.keys().copied().filter(reaches_itself).collect()
}

#[test]
fn no_crate_has_a_circle_between_its_folders() {
    let mut broken = Vec::new();
    for member in members() {
        let root = member.folder.join("src");
        if !root.exists() {
            continue;
        }
        let files = sources(&root, &root);
        let modules = in_circles(&uses(&files));
        broken.extend(
            (!modules.is_empty()).then(|| format!("{}: {}", member.name, modules.join(", "))),
        );
    }
    assert_none(
        broken,
        "move what these modules need of each other into a module below them",
    );
}

/// The commands are checked as if their folder were a crate.
#[test]
fn no_commands_of_the_binary_use_each_other_in_a_circle() {
    let folder = root().join("crates/cli/src/commands");
    let mut files = sources(&folder, &folder);
    for (path, text) in &mut files {
        *text = text.replace("crate::commands::", "crate::");
        if path == "mod.rs" {
            *path = "lib.rs".to_owned();
        }
    }

    let uses = uses(&files);
    assert!(uses["topic"].contains("config"), "imports are not found");
    assert_none(
        in_circles(&uses).into_iter().map(str::to_owned).collect(),
        "move what these commands need of each other into a library, or below `commands`",
    );
}

#[test]
fn a_circle_is_found_also_behind_an_export_of_the_root() {
    let files = |third: &str| {
        let files = [
            ("lib.rs", "mod a;\npub use a::{First, Second};"),
            ("a/mod.rs", "use crate::b::Thing;"),
            ("b.rs", "fn f() { super::c::g() }"),
            ("c.rs", third),
            ("d.rs", "use crate::First;"),
        ];
        files.map(|(path, text)| (path.to_owned(), text.to_owned()))
    };
    assert_eq!(
        in_circles(&uses(&files("use crate::Second;"))),
        ["a", "b", "c"]
    );
    let only_in_tests = files("fn g() {}\n#[cfg(test)]\nmod tests {\n    use crate::Second;\n}");
    assert_eq!(in_circles(&uses(&only_in_tests)), [] as [&str; 0]);
}
