//! Accounts whose grants on the topic `*` reach more than the applications' topics.
//!
//! Connectors, subjects, secrets, plug-ins and masks are topic resources whose names begin with a
//! slash. Connect's config topic is a real one, so no setting takes it out of `*`.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::AclOperation::{
    self, All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write,
};
use klamm_client::{
    Acl, AclFilter, AclResourceType, AdminError, ErrorCode, PatternType, Permission, Principal,
};

use super::Severity::{Notice, Warning};
use super::{Finding, Patient, Report, have, topic_option};
use crate::definitions::Settings;

/// With this setting, `*` does not match the names that begin with a slash.
const TOPICS_ONLY: &str = "klamm.acl.wildcard.topics.only";
const ANY: &str = "*";

/// A right on all resources below a prefix, and what an account does with it.
const GAINS: [(AclOperation, &str, &str); 12] = [
    (Describe, "/connectors/", "list connectors"),
    (DescribeConfigs, "/connectors/", "read connector settings"),
    (AlterConfigs, "/connectors/", "edit connectors"),
    (Alter, "/connectors/", "stop connectors"),
    (Delete, "/connectors/", "delete connectors"),
    (Describe, "/subjects/", "read schemas"),
    (Write, "/subjects/", "register schemas"),
    (AlterConfigs, "/subjects/", "configure subjects"),
    (Delete, "/subjects/", "delete subjects"),
    (Alter, "/secrets/", "use every secret"),
    (Alter, "/connector-plugins/", "use every plug-in"),
    (Alter, "/masks/", "see masked data"),
];

/// `brokers` has the settings of each broker.
pub(super) async fn examine(
    patient: &Patient<'_>,
    brokers: &BTreeMap<String, Settings>,
    report: &mut Report,
) {
    let filter = AclFilter {
        resource_type: Some(AclResourceType::Topic),
        ..AclFilter::default()
    };
    let acls = match patient.admin.describe_acls(&filter).await {
        Ok(acls) => acls,
        Err(AdminError::Refused { refusal, .. })
            if refusal.code == ErrorCode::SECURITY_DISABLED =>
        {
            return;
        }
        Err(error) => return report.missed("the wildcard topic ACLs", Some(error.into())),
    };

    report.findings.extend(judge_services(&acls, brokers));
    // The cluster does not say which topic that is, so its usual names decide.
    for topic in &patient.picture.topics {
        let name = topic.name.to_lowercase();
        if name.contains("connect") && name.trim_end_matches('s').ends_with("config") {
            report
                .findings
                .extend(judge_config_topic(&acls, &topic.name));
        }
    }
}

/// Reports the accounts that have rights in Connect, the registry or the console only through `*`.
fn judge_services(acls: &[Acl], brokers: &BTreeMap<String, Settings>) -> Option<Finding> {
    // A service may ask any broker, so one without the setting is enough.
    let lacking = brokers.iter().filter(|(_, settings)| {
        settings
            .get(TOPICS_ONLY)
            .is_none_or(|value| value != "true")
    });
    let lacking = Vec::from_iter(lacking.map(|(id, _)| id.as_str()));

    let mut accounts: BTreeMap<&Principal, Vec<&str>> = BTreeMap::new();
    let mut can_change = false;
    for (operation, prefix, gain) in GAINS {
        for account in gainers(acls, operation, prefix) {
            accounts.entry(account).or_default().push(gain);
            can_change |= !matches!(operation, Describe | DescribeConfigs);
        }
    }
    if lacking.is_empty() || accounts.is_empty() {
        return None;
    }

    // Without such an ACL, the cluster may have no service that checks rights.
    let is_in_use = acls.iter().any(|acl| acl.resource_name.starts_with('/'));
    let severity = if can_change && is_in_use {
        Warning
    } else {
        Notice
    };
    let what = format!(
        "{} permissions on connectors, subjects, secrets or masks through the wildcard topic *: {}",
        have(accounts.len(), "account"),
        listed(accounts.keys().copied())
    );
    let gains = accounts
        .iter()
        .map(|(account, gains)| format!("{account} may {}.", gains.join(", ")));
    let why = format!(
        "Klamm's Connect, schema registry and console derive their permissions from topic ACLs. {}",
        Vec::from_iter(gains).join(" ")
    );
    let finding = Finding::new(severity, "wildcard-grants", what)
        .because(why)
        .step(
            "first grant these principals what they need by name, such as the subjects that producers and consumers \
             use",
        );

    // Only a broker that knows the setting shows it. With any other, a denial has to do its work.
    if brokers
        .values()
        .all(|settings| settings.contains_key(TOPICS_ONLY))
    {
        let step = format!(
            "then set {TOPICS_ONLY}=true on these brokers, and restart them: {}",
            lacking.join(", ")
        );
        return Some(finding.step(step));
    }
    let finding = finding.step(
        "these brokers have no setting to restrict the wildcard; for each account that needs none of these services, \
         run:",
    );
    Some(finding.step("klamm acl add --deny ACCOUNT --operation all --prefixed --topic /"))
}

fn judge_config_topic(acls: &[Acl], topic: &str) -> Option<Finding> {
    let accounts = &gainers(acls, Read, topic) | &gainers(acls, Write, topic);
    if accounts.is_empty() {
        return None;
    }

    let what = format!(
        "{} READ or WRITE on {topic} through the wildcard topic *: {}",
        have(accounts.len(), "account"),
        listed(accounts.into_iter())
    );
    let option = topic_option(topic);
    let finding = Finding::new(Notice, "config-topic-open", what)
        .because("Connect stores the settings of all connectors in that topic, including their passwords.")
        .step("grant workers, backups and mirrors access to the topic by name; for every other account, run:")
        .step(format!("klamm acl add --deny ACCOUNT --operation read,write {option}"));
    Some(finding)
}

/// Returns the accounts that have a right on a name only through `*`.
fn gainers<'a>(acls: &'a [Acl], operation: AclOperation, name: &str) -> BTreeSet<&'a Principal> {
    let applies = |acl: &&Acl| {
        let matches = match acl.pattern_type {
            PatternType::Literal => {
                *acl.resource_name == *ANY || (*acl.resource_name == *name && !name.ends_with('/'))
            }
            _ => name.starts_with(&*acl.resource_name),
        };
        let is_implied = acl.permission == Permission::Allow && acl.operation.implies(operation);
        matches && (is_implied || [All, operation].contains(&acl.operation))
    };
    let (grants, others): (Vec<&Acl>, Vec<&Acl>) = acls
        .iter()
        .filter(applies)
        .partition(|acl| acl.permission == Permission::Allow && *acl.resource_name == *ANY);

    // A denial takes the right away, and a grant by name shows that it is meant.
    let everybody = Principal::user(ANY);
    let is_settled = |grant: &Acl| {
        others.iter().any(|other| {
            (other.principal == grant.principal || other.principal == everybody)
                && (other.host == grant.host || *other.host == *ANY)
        })
    };
    let open = grants.into_iter().filter(|grant| !is_settled(grant));
    open.map(|grant| &grant.principal).collect()
}

/// Lists every account, however many they are.
fn listed<'a>(accounts: impl Iterator<Item = &'a Principal>) -> String {
    Vec::from_iter(accounts.map(ToString::to_string)).join(", ")
}
