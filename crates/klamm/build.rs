//! Tells the binary how it was built, lists the pages of the manual for it, and has the linker make an
//! optimised build smaller.

#![allow(
    clippy::print_stdout,
    reason = "cargo reads a build script's standard output"
)]

use std::path::{Path, PathBuf};
use std::process::Command;

/// Each crate compiles its own instances of generic functions, and many of them are the same machine code.
const MERGE_IDENTICAL_FUNCTIONS: &str = "-Wl,--icf=all";

/// The loader reads all relocations at each start, and their pages stay in the process. Packed, they take 33 kB in place
/// of 2.9 MB. The loader of glibc knows this form since 2.36.
const PACK_RELOCATIONS: &str = "-Wl,-z,pack-relative-relocs";

/// An unoptimised binary has hundreds of thousands of relocations, which take half the CPU time of
/// a short command. Optimised builds stay position-independent, for address randomisation.
const FIXED_ADDRESSES: &str = "-no-pie";

fn main() {
    name_commit();
    list_pages();

    let opt_level = std::env::var("OPT_LEVEL").unwrap_or_default();
    println!("cargo::rustc-env=KLAMM_OPT_LEVEL={opt_level}");
    if opt_level == "0" {
        link_with_if_it_runs(FIXED_ADDRESSES);
        return;
    }

    if link_probe(MERGE_IDENTICAL_FUNCTIONS).is_some() {
        println!("cargo::rustc-link-arg-bins={MERGE_IDENTICAL_FUNCTIONS}");
    }

    link_with_if_it_runs(PACK_RELOCATIONS);
}

/// Only this machine's loader can be tested, so a binary for another target stays as it is.
fn link_with_if_it_runs(argument: &str) {
    let is_native = std::env::var_os("TARGET") == std::env::var_os("HOST");
    if is_native && link_probe(argument).is_some_and(|probe| runs(&probe)) {
        println!("cargo::rustc-link-arg-bins={argument}");
    }
}

/// Writes the table of `klamm manual`: each page of the manual's summary, in its order.
///
/// The folder `manual` is a link to `docs`, so that a packed crate has the pages too.
fn list_pages() {
    const SUMMARY: &str = "manual/SUMMARY.md";
    println!("cargo::rerun-if-changed={SUMMARY}");
    let summary = std::fs::read_to_string(SUMMARY).unwrap_or_else(|error| {
        panic!("{SUMMARY}: {error}; the build needs the folder docs, and symbolic links")
    });

    let mut table = "&[\n".to_owned();
    for (title, path) in summary.lines().filter_map(link_in) {
        let file = format!("/manual/{path}");
        let text = format!("include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {file:?}))");
        table += &format!("Page {{ path: {path:?}, title: {title:?}, text: {text} }},\n");
    }
    table.push(']');

    let folder = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    std::fs::write(folder.join("pages.rs"), table).expect("OUT_DIR can be written");
}

/// Returns the title and the path of a line that ends with `[title](path)`.
fn link_in(line: &str) -> Option<(&str, &str)> {
    let (_, link) = line.split_once('[')?;
    link.trim_end().strip_suffix(')')?.split_once("](")
}

fn runs(program: &Path) -> bool {
    Command::new(program)
        .output()
        .is_ok_and(|output| output.status.success())
}

/// Returns an empty program that is linked with this argument. `None` if the linker refuses it, as GNU's does with some
/// options of LLVM's.
fn link_probe(argument: &str) -> Option<PathBuf> {
    let folder = PathBuf::from(std::env::var_os("OUT_DIR")?);
    std::fs::write(folder.join("probe.rs"), "fn main() {}").ok()?;

    let mut rustc = Command::new(std::env::var_os("RUSTC")?);
    rustc
        .arg(folder.join("probe.rs"))
        .arg("--out-dir")
        .arg(&folder);
    rustc.arg("--target").arg(std::env::var_os("TARGET")?);
    let flags = std::env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    rustc.args(std::env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));

    let is_linked = rustc
        .arg(format!("-Clink-arg={argument}"))
        .output()
        .ok()?
        .status
        .success();
    is_linked.then(|| folder.join("probe"))
}

/// Tells the binary its commit: `KLAMM_COMMIT` if that is set, and otherwise git's.
fn name_commit() {
    println!("cargo::rerun-if-env-changed=KLAMM_COMMIT");
    let mut commit = std::env::var("KLAMM_COMMIT")
        .ok()
        .filter(|commit| !commit.is_empty());

    // A copy of these sources inside another repository must not take that one's commit.
    if commit.is_none() && git(&["ls-files", "--error-unmatch", "build.rs"]).is_some() {
        commit = git(&["rev-parse", "--short=8", "HEAD"]);
        let branch = git(&["symbolic-ref", "HEAD"]).unwrap_or_else(|| "HEAD".to_owned());
        let paths =
            ["HEAD", "logs/HEAD", &branch].map(|name| git(&["rev-parse", "--git-path", name]));
        for path in paths
            .iter()
            .flatten()
            .filter(|path| Path::new(path).exists())
        {
            println!("cargo::rerun-if-changed={path}");
        }
    }

    if let Some(commit) = commit {
        println!("cargo::rustc-env=KLAMM_BUILT_FROM={commit}");
    }
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .args(arguments)
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
