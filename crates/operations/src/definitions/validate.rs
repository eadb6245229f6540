//! Makes a plan for a running cluster, which checks as many of its changes as it can without making them.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::collections::{BTreeMap, BTreeSet};

use klamm_backlog::{Error, Operation};
use klamm_client::{ConfigResource, ErrorCode};
use klamm_serdes::Client;
use klamm_serdes::unstable::subject::beside;

use super::apply::{alterations, batches, make};
use super::change::name_of;
use super::rule_plan::RuleSettings;
use super::schema_plan::are_same;
use super::{Change, Cluster, Definitions, Options, Plan, Schemas, Settings, registry};
use crate::{retention, topic_rules};

impl Plan {
    /// Reads the cluster, and returns the changes that lead to `want`. A change that the cluster would refuse is
    /// an obstacle. ACLs and quotas cannot be checked in advance.
    #[inline(never)]
    pub fn make<'a>(
        cluster: Cluster<'a>,
        want: &'a Definitions,
        options: &'a Options,
    ) -> Operation<'a, Self> {
        Self::make_with_rules(cluster, want, None, options)
    }

    /// Like [`Plan::make`], with a file's [rules for topics](super::File::topic_rules).
    #[inline(never)]
    pub fn make_with_rules<'a>(
        cluster: Cluster<'a>,
        want: &'a Definitions,
        wanted_rules: Option<&'a Settings>,
        options: &'a Options,
    ) -> Operation<'a, Self> {
        Box::pin(async move {
            let have = Definitions::read_like(cluster, want).await?;
            let mut want = want.clone();
            if let (Some(client), Some(have), Some(want)) =
                (cluster.registry, &have.schemas, &mut want.schemas)
            {
                adopt_spellings(client, have, want).await?;
            }

            // Rules for topics are stored as default settings of all brokers. A file has them among those, or in a part
            // of their own. Only with such a part does pruning remove rules.
            let mut rules = RuleSettings::among_defaults(&have, &want);
            if let Some(wanted) = wanted_rules {
                rules = RuleSettings {
                    have: topic_rules::stored(cluster.admin).await?,
                    want: wanted.clone(),
                    is_part: true,
                };
            } else if have.brokers.is_none() && want.topics.is_some() && options.prunes {
                // The brokers' settings were not read, but a rule among them may protect a topic that is to be pruned.
                rules.have = topic_rules::stored_if_shown(cluster.admin).await?;
            }

            let mut plan = Self::with_rules(&have, &want, &rules, options);
            plan.check_topic_rules(cluster.admin, &rules.have).await?;
            // The cluster's dry run goes by its present rules and defaults. If the plan changes those first, its policy
            // violations are ignored, and the check above stands in for them.
            let outdated = plan
                .outdates_rule_checks(&rules.have)
                .then_some(ErrorCode::POLICY_VIOLATION);
            for batch in batches(&plan.changes) {
                match make(cluster, batch, /* validate_only */ true).await {
                    Err(Error::Refused(refused)) => plan.obstacles.extend(
                        refused
                            .iter()
                            .filter(|(_, refusal)| Some(refusal.code) != outdated)
                            .map(|(item, refusal)| format!("{item}: {refusal}")),
                    ),
                    outcome => outcome?,
                }
            }
            if let Some((client, have)) = cluster.registry.zip(have.schemas.as_ref()) {
                let context_modes = registry::context_modes(client, &plan.changes).await?;
                plan.check_modes(have, &context_modes);
                plan.obstacles
                    .extend(check_schemas(client, have, &plan.changes).await?);
            }

            for change in &plan.changes {
                let consequence = consequence(cluster, change).await?;
                // New partitions cannot be taken back, but destroy no records.
                if !matches!(change, Change::AddPartitions(..)) {
                    plan.destructive.extend(consequence.clone());
                }
                plan.irreversible.extend(consequence);
            }
            Ok(plan)
        })
    }
}

/// Replaces each wanted schema that the registry has in another spelling with the registry's.
async fn adopt_spellings(client: &Client, have: &Schemas, want: &mut Schemas) -> Result<(), Error> {
    for (name, wanted) in &mut want.subjects {
        let Some(present) = have.subjects.get(name) else {
            continue;
        };
        for version in &mut wanted.versions {
            if !present
                .versions
                .iter()
                .any(|registered| are_same(&registered.schema, &version.schema))
                && let Some(stored) = registry::stored(client, name, &version.schema).await?
            {
                version.schema = stored;
            }
        }
    }
    Ok(())
}

/// Returns why new versions would be refused, as far as that does not depend on earlier changes of the plan.
pub(super) async fn check_schemas(
    client: &Client,
    have: &Schemas,
    changes: &[Change],
) -> Result<Vec<String>, Error> {
    let mut obstacles = Vec::new();
    // The subjects whose settings the plan has changed so far. The empty name is the registry itself.
    let mut changed = BTreeSet::new();
    // The highest version number of each subject that the plan has added to so far.
    let mut added = BTreeMap::new();

    for change in changes {
        match change {
            Change::SubjectSettings(name, _) => {
                changed.insert(name.as_str());
            }
            Change::RegisterSchema(name, version) => {
                let earlier = have
                    .subjects
                    .get(name)
                    .and_then(|subject| subject.versions.last()?.version)
                    .unwrap_or(0);
                let last = added.get(name.as_str()).copied().unwrap_or(earlier);
                let next = last.saturating_add(1);
                // Only an import, which is a version with an id, may choose its number.
                if let Some(number) = version
                    .version
                    .filter(|number| version.id.is_none() && *number != next)
                {
                    obstacles.push(format!(
                        "subject {name}: the next version is {next}, not {number}"
                    ));
                }

                // The registry cannot parse a schema whose references are not registered yet.
                let has_its_references =
                    !version.schema.references.iter().any(|reference| {
                        added.contains_key(beside(name, &reference.subject).as_str())
                    });
                let has_new_settings = changed.contains("") || changed.contains(name.as_str());
                // An import is not checked for compatibility. For others, today's verdict holds only if the plan
                // changes neither the subject's settings nor its versions first.
                let checks_history = version.id.is_none() && !has_new_settings && last == earlier;
                if has_its_references && version.id.is_none() {
                    match client.incompatibilities(name, &version.schema).await {
                        Ok(reasons) if checks_history && !reasons.is_empty() => obstacles.push(
                            format!("subject {name} rejects the new schema: {}", reasons[0]),
                        ),
                        // The codes 422xx mean an invalid request, and 404xx a subject that does not exist yet.
                        Err(klamm_serdes::Error::Refused {
                            code: 42200..42300,
                            message,
                        }) => obstacles.push(format!("subject {name}: {message}")),
                        Ok(_)
                        | Err(klamm_serdes::Error::Refused {
                            code: 40400..40500, ..
                        }) => {}
                        Err(error) => return Err(error.into()),
                    }
                }

                added.insert(name.as_str(), version.version.unwrap_or(next).max(last));
            }
            _ => {}
        }
    }
    Ok(obstacles)
}

/// Returns the consequence of a change that cannot be taken back.
async fn consequence(cluster: Cluster<'_>, change: &Change) -> Result<Option<String>, Error> {
    let topic = |name: &String| name_of(&ConfigResource::topic(name));
    Ok(match change {
        Change::DeleteTopic(name) => Some(format!(
            "{} will be deleted with all its records",
            topic(name)
        )),
        Change::AddPartitions(name, _, to) => Some(format!(
            "{} will have {to} partitions, so keys will map to different partitions",
            topic(name)
        )),
        Change::Settings(resource, differences)
            if differences
                .iter()
                .any(|difference| retention::concerns(&difference.name)) =>
        {
            let deleting =
                retention::deleting(cluster.admin, resource, &alterations(differences)).await?;
            (!deleting.is_empty()).then(|| {
                format!(
                    "{} will retain fewer records ({})",
                    name_of(resource),
                    deleting.join(", ")
                )
            })
        }
        _ => None,
    })
}
