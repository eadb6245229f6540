//! Jobs that one crate does for all others, so that its bounds and guards hold everywhere.

use super::workspace::{Member, production_sources};
use super::{assert_none, code, members, names};

/// Returns the lines outside of the owner that name one of these words.
fn lines_outside(owner: &str, words: &[&str], is_checked: fn(&Member) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    for member in members()
        .iter()
        .filter(|member| member.name != owner && is_checked(member))
    {
        for (path, text) in &production_sources(member) {
            let lines = code(text).filter(|(_, line)| words.iter().any(|word| names(line, word)));
            found.extend(lines.map(|(number, _)| format!("{path}:{number}")));
        }
    }
    found
}

#[test]
fn only_net_uses_rustls() {
    let others = members()
        .into_iter()
        .filter(|member| !member.is_proof() && member.name != "net")
        .filter(|member| {
            member
                .dependencies
                .iter()
                .chain(&member.dev_dependencies)
                .any(|name| name == "rustls")
        });
    assert_none(
        others.map(|member| member.name).collect(),
        "klamm-net has Java's rules for certificates",
    );
}

#[test]
fn only_http_serves_http() {
    let servers = [
        "axum::serve",
        "serve_connection",
        "serve_connection_with_upgrades",
    ];
    assert_none(
        lines_outside("http", &servers, |member| !member.is_proof()),
        "the server of klamm-http has the caps, time limits and guards that every face needs",
    );
}

#[test]
fn only_remote_opens_a_bucket() {
    let openers = [
        "AmazonS3Builder",
        "GoogleCloudStorageBuilder",
        "MicrosoftAzureBuilder",
        "LocalFileSystem",
    ];
    assert_none(
        lines_outside("remote", &openers, |_| true),
        "klamm-remote has the credentials, retries and guards that every store needs",
    );
}
