//! Checks the promise on the libraries: every line of `released/CRATE.txt` still describes the crate.
//!
//! `klamm-api DOCS` compares, and `klamm-api DOCS --release` adds today's items to the released ones. `DOCS`
//! is a folder with rustdoc's JSON. A line is a public item with its signature, as `public-api` lists it, or
//! the whole shape of a type that programs may match, build or implement in full.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;
use std::process::ExitCode;
use std::{env, fs};

mod items;
mod reexports;
mod shapes;

/// The libraries under the promise, each with the crates whose items it re-exports.
const LIBRARIES: [(&str, &[&str]); 8] = [
    (
        "klamm_client",
        &[
            "klamm_net",
            "klamm_protocol",
            "klamm_records",
            "klamm_security",
        ],
    ),
    ("klamm_streams", &[]),
    ("klamm_embedded", &[]),
    ("klamm_connect", &["klamm_connect_api"]),
    ("klamm_connect_api", &[]),
    ("klamm_registry", &["klamm_serdes"]),
    ("klamm_operations", &["klamm_backlog"]),
    ("klamm_streams_serdes", &[]),
];

/// A library, and a crate whose types it exports from a hidden module. Rustdoc's JSON leaves such a module out, so
/// only the shapes of these types are checked.
const HIDDEN: [(&str, &str); 1] = [("klamm_registry", "klamm_callers")];

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<ExitCode> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let (docs, is_release) = match &arguments[..] {
        [docs] => (Path::new(docs), false),
        [docs, flag] if flag == "--release" => (Path::new(docs), true),
        _ => return Err("usage: klamm-api DOCS [--release]".into()),
    };
    let mut is_kept = true;
    for (library, inner) in LIBRARIES {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("released/{library}.txt"));
        let released =
            fs::read_to_string(&file).map_err(|error| format!("{}: {error}", file.display()))?;
        let today = describe(docs, library, inner)?;
        let normalised: BTreeSet<_> = today.iter().map(|line| items::normalise(line)).collect();
        let broken: Vec<&str> = released
            .lines()
            .filter(|line| !normalised.contains(&items::normalise(line)))
            .collect();
        broken
            .iter()
            .for_each(|line| println!("{library} has changed or lost: {line}"));
        println!(
            "{library}: {} of {} released lines are broken",
            broken.len(),
            released.lines().count()
        );
        is_kept &= broken.is_empty();
        if is_release && broken.is_empty() {
            fs::write(
                file,
                today
                    .iter()
                    .map(|line| format!("{line}\n"))
                    .collect::<String>(),
            )?;
        }
    }
    Ok(if is_kept {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Returns the lines of a library. Rustdoc's JSON only names items of other crates, so they are read there.
fn describe(docs: &Path, library: &str, inner: &[&str]) -> Result<BTreeSet<String>> {
    let json = |name: &str| docs.join(format!("{name}.json"));
    let lines_of =
        |name: &str| -> Result<_> { Ok(&items::list(&json(name))? | &shapes::list(&json(name))?) };
    let mut lines = lines_of(library)?;
    for name in inner {
        let reached = reexports::reached((library, &lines), (name, &lines_of(name)?));
        lines.extend(reached);
    }
    for (_, hidden) in HIDDEN.iter().filter(|(name, _)| *name == library) {
        lines.extend(shapes::list(&json(hidden))?);
    }
    Ok(lines)
}
