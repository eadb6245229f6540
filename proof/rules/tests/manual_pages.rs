//! A message names a page of the manual as `klamm manual PAGE`, since its reader may have no clone.

use std::fs;

use super::workspace::production_sources;
use super::{assert_none, code, members, root};

const COMMAND: &str = "`klamm manual ";

/// Returns what is wrong with the pages that a line of code names. `summary` lists the pages in the binary.
fn faults(line: &str, summary: &str) -> Vec<String> {
    let mut faults = Vec::new();
    if line.contains("docs/") && line.contains(".md") {
        faults.push("names a file of docs".to_owned());
    }

    for rest in line.split(COMMAND).skip(1) {
        let page = rest.split_once('`').map_or(rest, |(page, _)| page);
        let links = [format!("({page}.md)"), format!("({page}/README.md)")];
        if !links.iter().any(|link| summary.contains(link.as_str())) {
            faults.push(format!("the manual has no page {page}"));
        }
    }
    faults
}

#[test]
fn each_page_that_a_message_names_is_in_the_binary() {
    let summary = fs::read_to_string(root().join("docs/SUMMARY.md")).unwrap();
    let members = members();
    let products = members.iter().filter(|member| member.is_product());

    let mut broken = Vec::new();
    for (path, text) in products.flat_map(production_sources) {
        for (number, line) in code(&text) {
            for fault in faults(line, &summary) {
                broken.push(format!("{path}:{number}: {fault}"));
            }
        }
    }
    assert_none(broken, "a message says `klamm manual PAGE`, on one line");
}

#[test]
fn a_missing_page_and_a_path_are_found() {
    let summary = "- [TLS](tls.md)\n- [Client](client/README.md)";
    for (line, count) in [
        ("see `klamm manual tls` or `klamm manual client`", 0),
        ("`klamm manual` lists the pages", 0),
        ("see `klamm manual tls` or `klamm manual ssl`", 1),
        ("see `klamm manual \\", 1),
        ("see docs/tls.md", 1),
    ] {
        assert_eq!(faults(line, summary).len(), count, "{line}");
    }
}
