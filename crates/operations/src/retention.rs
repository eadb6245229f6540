//! Finds the changes of settings that delete records, since those cannot be taken back.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use klamm_backlog::Operation;
use klamm_backlog::error::all;
use klamm_client::{Admin, AlterConfig, ConfigChange, ConfigEntry, ConfigResource, ResourceType};
use klamm_config::setting::Scope;
use klamm_config::table;

/// Whether a setting decides which records are kept.
pub fn concerns(name: &str) -> bool {
    // Each such setting keeps less for at least one of these changes of its value.
    [
        ("2", "1"),
        ("compact", "delete"),
        ("false", "true"),
        ("true", "false"),
    ]
    .iter()
    .any(|(old, new)| keeps_less(name, old, new))
}

/// Whether a topic or a broker keeps fewer records once a setting goes from one value to another.
pub fn keeps_less(name: &str, old: &str, new: &str) -> bool {
    // A negative limit means no limit.
    let limit = |text: &str| text.trim().parse().unwrap_or(u64::MAX);
    let has =
        |policies: &str, policy: &str| policies.split(',').any(|listed| listed.trim() == policy);
    let is_true = |text: &str| text.trim().eq_ignore_ascii_case("true");

    match name.strip_prefix("log.").unwrap_or(name) {
        "retention.ms" | "retention.bytes" => limit(new) < limit(old),
        "cleanup.policy" => ["delete", "compact"]
            .iter()
            .any(|policy| has(new, policy) && !has(old, policy)),
        "remote.log.delete.on.disable" => new.trim().eq_ignore_ascii_case("true") && old != new,
        "unclean.leader.election.enable" => is_true(new) && !is_true(old),
        "remote.storage.enable" => is_true(old) && !is_true(new),
        name => is_of_compaction(name) && limit(new) < limit(old),
    }
}

/// Whether a setting says how long compaction spares replaced values and tombstones.
fn is_of_compaction(name: &str) -> bool {
    let name = name
        .trim_start_matches("log.")
        .trim_start_matches("cleaner.");
    matches!(
        name,
        "min.compaction.lag.ms" | "max.compaction.lag.ms" | "delete.retention.ms"
    )
}

/// Returns those of the changes that delete records, each as `NAME: OLD -> NEW`.
#[inline(never)]
pub fn deleting<'a>(
    admin: &'a Admin,
    resource: &'a ConfigResource,
    changes: &'a [AlterConfig],
) -> Operation<'a, Vec<String>> {
    Box::pin(async move {
        let scope = match resource.kind {
            ResourceType::Topic => Scope::Topic,
            ResourceType::Broker => Scope::Broker,
            _ => return Ok(Vec::new()),
        };

        // The default of all brokers, whose name is empty, shows only what is set there. So any broker is asked for the
        // values that apply.
        let mut shown = resource.clone();
        if shown.name.is_empty() {
            let brokers = admin
                .describe_cluster(/* include_fenced */ false)
                .await?
                .brokers;
            shown = ConfigResource::broker(brokers.first().map(|node| node.broker.id));
        }
        let described = all(
            admin
                .describe_configs(&[shown], /* include_documentation */ false)
                .await?,
            |resource| resource.name.clone(),
        )?;
        let entries: Vec<_> = described
            .into_iter()
            .flat_map(|(_, entries)| entries)
            .collect();

        // Compaction's settings delete nothing in a topic that is not compacted. A change of
        // `cleanup.policy` is reported by itself.
        let is_never_compacted = entries.iter().any(|entry| {
            entry.name == "cleanup.policy"
                && entry
                    .value
                    .as_ref()
                    .is_some_and(|policy| !policy.contains("compact"))
        });
        let relevant = changes
            .iter()
            .filter(|change| !is_never_compacted || !is_of_compaction(&change.name));

        // A change is not reported if its old or its new value is unknown.
        let deleting = relevant.filter_map(|change| {
            let entry = entries.iter().find(|entry| entry.name == change.name)?;
            let old = entry.value.clone().or_else(|| inherited(scope, entry))?;
            let new = match &change.change {
                ConfigChange::Set(value) => value.clone(),
                ConfigChange::Delete => inherited(scope, entry)?,
                ConfigChange::Append(items) => format!("{old},{items}"),
                // Removing a policy from `cleanup.policy` deletes no records.
                ConfigChange::Subtract(_) => return None,
            };
            keeps_less(&change.name, &old, &new).then(|| format!("{}: {old} -> {new}", change.name))
        });
        Ok(deleting.collect())
    })
}

/// Returns the value that applies without the entry's own.
fn inherited(scope: Scope, entry: &ConfigEntry) -> Option<String> {
    let own = usize::from(entry.is_set() && entry.value.is_some());
    let synonym = entry
        .synonyms
        .iter()
        .skip(own)
        .find_map(|synonym| Some((&synonym.name, synonym.value.as_ref()?)));
    let Some((name, value)) = synonym else {
        let week = || entry.name.ends_with("retention.ms").then_some("604800000");
        return table::find(scope, &entry.name)?
            .default_text()
            .or_else(week)
            .map(str::to_owned);
    };

    let unit_ms = match name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => return Some(value.clone()),
    };
    Some(
        value
            .parse::<i64>()
            .ok()?
            .saturating_mul(unit_ms)
            .to_string(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_limit_and_a_new_policy_keep_less() {
        let table = [
            ("retention.ms", "1000", "999", true),
            ("retention.ms", "-1", "999", true),
            ("retention.ms", "1000", "-1", false),
            ("log.retention.bytes", "-1", "5", true),
            ("cleanup.policy", "compact", "delete", true),
            ("cleanup.policy", "delete", "compact, delete", true),
            ("cleanup.policy", "compact,delete", "compact", false),
            ("local.retention.ms", "1000", "1", false),
            ("min.compaction.lag.ms", "86400000", "0", true),
            ("log.cleaner.delete.retention.ms", "1000", "999", true),
            ("log.cleaner.max.compaction.lag.ms", "1000", "1001", false),
            ("unclean.leader.election.enable", "false", "TRUE", true),
            ("unclean.leader.election.enable", "true", "false", false),
            ("remote.storage.enable", "true", "false", true),
        ];
        for (name, old, new, expected) in table {
            assert_eq!(
                keeps_less(name, old, new),
                expected,
                "{name}: {old} -> {new}"
            );
        }
    }
}
