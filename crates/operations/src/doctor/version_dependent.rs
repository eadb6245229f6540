//! ACL hosts and principal mapping rules whose meaning depends on a broker's version.
//!
//! The checks read only what every broker describes, so they work before an upgrade.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{Acl, AclFilter, AdminError, ErrorCode};
use klamm_security::acl::{host_address, java_text};

use super::Severity::Notice;
use super::{Finding, Patient, Report, have, names};
use crate::definitions::Settings;

/// The name of the setting, which may have a listener's prefix.
const RULES: &str = "ssl.principal.mapping.rules";

/// `brokers` has the settings of each broker.
pub(super) async fn examine(
    patient: &Patient<'_>,
    brokers: &BTreeMap<String, Settings>,
    report: &mut Report,
) {
    report.findings.extend(judge_rules(brokers));
    match patient.admin.describe_acls(&AclFilter::default()).await {
        Ok(acls) => report.findings.extend(judge_hosts(&acls)),
        Err(AdminError::Refused { refusal, .. })
            if refusal.code == ErrorCode::SECURITY_DISABLED => {}
        Err(error) => report.missed("the hosts of the ACLs", Some(error.into())),
    }
}

fn judge_hosts(acls: &[Acl]) -> Option<Finding> {
    let is_respelled =
        |acl: &&Acl| host_address(&acl.host).is_some_and(|address| java_text(address) != *acl.host);
    let respelled: Vec<&Acl> = acls.iter().filter(is_respelled).collect();
    if respelled.is_empty() {
        return None;
    }

    let hosts = BTreeSet::from_iter(respelled.iter().map(|acl| &*acl.host));
    let what = format!(
        "{} a host that older brokers do not match: {}",
        have(respelled.len(), "ACL"),
        Vec::from_iter(hosts).join(", ")
    );
    let finding = Finding::new(Notice, "acl-host-spelling", what)
        .because("Such an ACL has no effect before Klamm 0.5.0 and Kafka 4.4.1. It allows or denies its host from those releases on.")
        .step("remove each of these ACLs; add those that you need again with `klamm acl add`, which writes hosts as all brokers match them")
        .run("klamm acl list");
    Some(finding)
}

fn judge_rules(brokers: &BTreeMap<String, Settings>) -> Option<Finding> {
    let mut affected = BTreeSet::new();
    let mut unanchored = BTreeSet::new();
    for (broker, settings) in brokers {
        let rules = settings.iter().filter(|(name, _)| name.ends_with(RULES));
        for pattern in rules.flat_map(|(_, rules)| patterns(rules)) {
            if !is_anchored(pattern) {
                affected.insert(broker);
                unanchored.insert(pattern);
            }
        }
    }
    if affected.is_empty() {
        return None;
    }

    let what = format!(
        "Broker {} has patterns in {RULES} that are not anchored: {}",
        names(&Vec::from_iter(affected)),
        Vec::from_iter(unanchored).join("  ")
    );
    let finding = Finding::new(Notice, "principal-rule-unanchored", what)
        .because("Before Klamm 0.5.0 and Kafka 4.5, such a rule may give a certificate another principal than from those releases on.")
        .step("write each pattern as ^(?:PATTERN)$, for which all brokers give the newer principal")
        .step("before you restart the brokers, make sure that the ACLs and super.users have that principal:")
        .run("klamm cert check CERTIFICATE --config server.properties");
    Some(finding)
}

/// Returns the pattern of each `RULE:pattern/replacement/`.
fn patterns(rules: &str) -> impl Iterator<Item = &str> {
    rules.split("RULE:").skip(1).filter_map(|rule| {
        let (end, _) = unescaped(rule).find(|(_, character)| *character == '/')?;
        Some(&rule[..end])
    })
}

/// Whether a search for the pattern can only find the whole name.
fn is_anchored(pattern: &str) -> bool {
    let pattern = pattern.strip_prefix("(?i)").unwrap_or(pattern);
    let mut depth = 0;
    let mut is_in_class = false;
    let mut ends_with_anchor = false;
    for (index, character) in unescaped(pattern) {
        match character {
            '[' => is_in_class = true,
            ']' => is_in_class = false,
            _ if is_in_class => {}
            '(' => depth += 1,
            ')' => depth -= 1,
            // Each anchor then belongs to only one alternative.
            '|' if depth == 0 => return false,
            '$' => ends_with_anchor = index + 1 == pattern.len(),
            _ => {}
        }
    }
    pattern.starts_with('^') && ends_with_anchor
}

/// Returns the characters that no backslash escapes, with their byte indexes.
fn unescaped(text: &str) -> impl Iterator<Item = (usize, char)> {
    let mut is_escaped = false;
    text.char_indices().filter(move |(_, character)| {
        let was_escaped = is_escaped;
        is_escaped = !was_escaped && *character == '\\';
        !was_escaped && !is_escaped
    })
}

#[cfg(test)]
mod tests {
    use klamm_security::Principal;
    use klamm_security::acl::{Operation, PatternType, Permission, ResourceType};

    use super::*;

    #[test]
    fn only_addresses_that_java_spells_differently_are_reported() {
        let deny = |host| {
            let topic = (ResourceType::Topic, PatternType::Literal, "t");
            Acl::new(
                Permission::Deny,
                Principal::user("bob"),
                host,
                Operation::Read,
                topic,
            )
        };
        let usual = ["*", "10.0.0.1", "2001:db8::/32", "2001:db8:0:0:0:0:0:1"].map(deny);
        assert_eq!(judge_hosts(&usual), None);

        let finding = judge_hosts(&["*", "2001:db8::1", "010.0.0.1"].map(deny)).unwrap();
        assert_eq!(
            finding.what,
            "2 ACLs have a host that older brokers do not match: 010.0.0.1, 2001:db8::1"
        );
    }

    #[test]
    fn only_rules_that_may_match_part_of_a_name_are_reported() {
        let is_reported = |rules: &str| {
            let settings = [(format!("listener.name.a.{RULES}"), rules.to_owned())];
            judge_rules(&[("1".to_owned(), settings.into())].into()).is_some()
        };
        for rules in [
            "DEFAULT",
            r"RULE:^CN=([^,|]*),OU=(a|b)\/.*$/$1/L,DEFAULT",
            "RULE:(?i)^cn=(.*)$/$1/",
        ] {
            assert!(!is_reported(rules), "{rules}");
        }
        for rules in [
            "RULE:^a$/b/,RULE:CN=(.*?)/$1/",
            "RULE:^CN=(.*?)/$1/",
            "RULE:^a|b$/c/",
            r"RULE:^a\$/b/",
        ] {
            assert!(is_reported(rules), "{rules}");
        }
    }
}
