//! The part of a plan that concerns a schema registry.
//!
//! A registered version never changes, and an id never gets another schema: records name it. The order is
//! settings, versions after those that they refer to, deletions, and last the modes that forbid changes.
//!
//! A wanted version with an id is imported under that id. Every registered version has an id and a number.

use std::collections::BTreeMap;

use klamm_serdes::unstable::subject::beside;
use klamm_serdes::{Schema, SchemaType};

use super::plan::differences;
use super::registry::{COMPATIBILITY, GLOBAL_CONTEXT, MODE, READ_WRITE};
use super::{Change, Plan, Schemas, Settings, Subject, Version};

impl Plan {
    pub(super) fn schemas(&mut self, have: &Schemas, want: &Schemas) {
        let none = Subject::default();
        let mut locks = Vec::new();
        // The empty name stands for the registry itself, which keeps the settings that `want` does not name.
        let mut present = have.settings.clone();
        present.retain(|name, _| want.settings.contains_key(name));
        self.subject_settings("", &present, &want.settings, &mut locks);

        // The subject and the schema that hold each id of each context. Wanted ids are added below, so that they cannot
        // collide with each other either.
        let mut ids = BTreeMap::new();
        for (name, subject) in &have.subjects {
            ids.extend(subject.versions.iter().filter_map(|version| {
                Some(((context(name), version.id?), (name, &version.schema)))
            }));
        }

        let mut new = Vec::new();
        let mut deleted: Vec<(Option<i32>, &String, i32)> = Vec::new();
        for (name, wanted) in &want.subjects {
            let present = have.subjects.get(name).unwrap_or(&none);
            self.subject_settings(name, &present.settings, &wanted.settings, &mut locks);
            for version in &wanted.versions {
                if let Some(id) = version.id {
                    let (other, schema) = *ids
                        .entry((context(name), id))
                        .or_insert((name, &version.schema));
                    if !are_same(schema, &version.schema) {
                        self.obstacles.push(format!(
                            "subject {name}: id {id} belongs to a different schema, in subject {other}; add a \
                             changed schema as a new version without an id"
                        ));
                        continue;
                    }
                }

                match find(present, version) {
                    Err(obstacle) => self.obstacles.push(format!("subject {name}: {obstacle}")),
                    // Registering it again would not help, since the registry drops the rules of a request.
                    Ok(Some(found)) if has_rules(&version.schema) && !has_rules(&found.schema) => {
                        self.obstacles.push(format!(
                            "subject {name}: the registry has this schema without its rules (ruleSet), and registering \
                             it again would not add them"
                        ))
                    }
                    Ok(Some(found)) if found.is_deleted == version.is_deleted => {}
                    Ok(Some(found)) if version.is_deleted => {
                        deleted.extend(found.version.map(|number| (found.id, name, number)))
                    }
                    // The version is missing, or is soft-deleted and wanted back. A missing one that is wanted as
                    // deleted is registered and then deleted.
                    Ok(_) => new.push((name, version)),
                }
            }
        }

        self.register(have, new);
        self.delete_new_versions();

        // A schema must be deleted before those that it refers to, which have lower ids.
        deleted.extend(self.prune_subjects(have, want));
        deleted.sort();
        for (_, name, number) in deleted.into_iter().rev() {
            let deletion = Change::DeleteSchema(name.clone(), number);
            if want.subjects.contains_key(name) {
                self.changes.push(deletion);
            } else {
                self.prune(deletion);
            }
        }

        // In reverse order, the registry's own mode comes last.
        self.changes.extend(locks.into_iter().rev());
    }

    /// Adds an obstacle for each change that its subject's mode refuses, after the earlier changes of the plan.
    /// `context_modes` has modes by the name of their context, and counts where `have` shows none.
    pub(super) fn check_modes(&mut self, have: &Schemas, context_modes: &Settings) {
        let mut modes = BTreeMap::from([("", have.settings.get(MODE))]);
        for (name, subject) in &have.subjects {
            modes.insert(name.as_str(), subject.settings.get(MODE));
        }
        for (name, mode) in context_modes {
            modes.entry(name.as_str()).or_default().get_or_insert(mode);
        }

        for change in &self.changes {
            let name = match change {
                Change::SubjectSettings(name, differences) => {
                    // A mode can change in any mode, and is set before the other settings.
                    if let Some(mode) = differences
                        .iter()
                        .find(|difference| difference.name == MODE)
                    {
                        modes.insert(name.as_str(), mode.new.as_ref());
                    }
                    if differences.iter().all(|difference| difference.name == MODE) {
                        continue;
                    }
                    name
                }
                // A version with an id is imported, which sets the mode that it needs.
                Change::RegisterSchema(name, Version { id: None, .. })
                | Change::DeleteSchema(name, _) => name,
                _ => continue,
            };

            let scopes = [name.as_str(), context(name), GLOBAL_CONTEXT];
            let Some((scope, mode)) = scopes.into_iter().find_map(|scope| {
                let mode = modes.get(scope).copied().flatten()?;
                Some((scope, mode.to_ascii_uppercase()))
            }) else {
                continue;
            };

            let is_refused = match mode.as_str() {
                "READONLY" | "READONLY_OVERRIDE" => true,
                "IMPORT" | "FORWARD" => matches!(change, Change::RegisterSchema(..)),
                _ => false,
            };
            if is_refused {
                let owner = match scope {
                    "" => "the registry".to_owned(),
                    subject => format!("subject {subject}"),
                };
                self.obstacles.push(format!(
                    "{owner} is in mode {mode}, which does not allow `{change}`; set its mode to {READ_WRITE} first"
                ));
            }
        }
    }

    /// Adds the changes of a subject's settings. A change to a mode other than `READWRITE` goes to
    /// `locks`, which the plan makes last.
    fn subject_settings(
        &mut self,
        name: &str,
        have: &Settings,
        want: &Settings,
        locks: &mut Vec<Change>,
    ) {
        let mut differences = differences(have, want, |setting, a, b| match setting {
            MODE | COMPATIBILITY => a.eq_ignore_ascii_case(b),
            _ => without_spaces(a) == without_spaces(b),
        });

        // Two differences are only apparent. A subject with any config shows a level, also if none was set. The
        // registry's own mode is left out of `have` while it is `READWRITE`.
        let has_config = want.keys().any(|name| name != MODE);
        differences.retain(|difference| {
            match (difference.name.as_str(), &difference.old, &difference.new) {
                (COMPATIBILITY, _, None) => !has_config,
                (MODE, None, Some(mode)) => {
                    !(name.is_empty() && mode.eq_ignore_ascii_case(READ_WRITE))
                }
                _ => true,
            }
        });

        let (last, first): (Vec<_>, Vec<_>) = differences.into_iter().partition(|difference| {
            difference.name == MODE
                && difference
                    .new
                    .as_ref()
                    .is_some_and(|mode| !mode.eq_ignore_ascii_case(READ_WRITE))
        });
        for (changes, differences) in [(&mut self.changes, first), (locks, last)] {
            if !differences.is_empty() {
                changes.push(Change::SubjectSettings(name.to_owned(), differences));
            }
        }
    }

    /// Adds each version once the earlier ones of its subject, and those that it refers to, are added. Those
    /// with ids go first, so that the registry gives none of their ids away.
    fn register(&mut self, have: &Schemas, mut waiting: Vec<(&String, &Version)>) {
        while !waiting.is_empty() {
            // The first waiting version of each subject. In reverse order it is the last to be
            // inserted.
            let mut heads: BTreeMap<&str, &Version> = BTreeMap::new();
            heads.extend(
                waiting
                    .iter()
                    .rev()
                    .map(|(name, version)| (name.as_str(), *version)),
            );

            // A version is ready if it is its subject's head, and none of its references may still be waiting.
            let is_ready = |name: &str, version: &Version| {
                let mut references = version.schema.references.iter();
                std::ptr::eq(heads[name], version)
                    && !references.any(|reference| {
                        // A reference is in its referrer's context, unless it names one itself.
                        let subject = beside(name, &reference.subject);
                        if is_live(have, &subject, reference.version) {
                            return false;
                        }

                        let head = heads.get(subject.as_str());
                        // A head without a number may become the referenced version. A negative reference means the
                        // latest version.
                        head.is_some_and(|head| {
                            !std::ptr::eq(*head, version)
                                && head
                                    .version
                                    .is_none_or(|n| n <= reference.version || reference.version < 0)
                        })
                    })
            };

            let is_round_of_imports = waiting
                .iter()
                .any(|(name, version)| version.id.is_some() && is_ready(name, version));
            let (ready, rest): (Vec<_>, Vec<_>) = waiting.iter().partition(|(name, version)| {
                version.id.is_some() == is_round_of_imports && is_ready(name, version)
            });
            if ready.is_empty() {
                return self.obstacles.push(format!(
                    "the references of subject {} form a cycle",
                    waiting[0].0
                ));
            }

            self.changes.extend(
                ready
                    .into_iter()
                    .map(|(name, version): (&String, &Version)| {
                        Change::RegisterSchema(name.clone(), version.clone())
                    }),
            );
            waiting = rest;
        }
    }

    /// Deletes the versions that the plan registers and that are wanted as deleted. They may have no id yet. Only a
    /// version that is registered later can refer to one, so the last goes first.
    fn delete_new_versions(&mut self) {
        let mut deletions = Vec::new();
        for change in self.changes.iter().rev() {
            if let Change::RegisterSchema(name, version) = change
                && version.is_deleted
                && let Some(number) = version.version
            {
                deletions.push(Change::DeleteSchema(name.clone(), number));
            }
        }
        self.changes.extend(deletions);
    }

    /// Prunes the settings of unwanted subjects, and returns the id, subject and number of each of their live versions.
    /// Only whole subjects are pruned. Producers add versions by themselves.
    fn prune_subjects<'s>(
        &mut self,
        have: &'s Schemas,
        want: &Schemas,
    ) -> Vec<(Option<i32>, &'s String, i32)> {
        let mut live = Vec::new();
        for (name, subject) in have
            .subjects
            .iter()
            .filter(|(name, _)| !want.subjects.contains_key(*name))
        {
            let differences = differences(&subject.settings, &Settings::new(), |_, _, _| false);
            if !differences.is_empty() {
                self.prune(Change::SubjectSettings(name.clone(), differences));
            }
            live.extend(
                subject
                    .versions
                    .iter()
                    .filter(|version| !version.is_deleted)
                    .filter_map(|version| Some((version.id, name, version.version?))),
            );
        }

        live
    }
}

/// Returns the registered version that stands for a wanted one, or why there cannot be one.
fn find<'s>(subject: &'s Subject, wanted: &Version) -> Result<Option<&'s Version>, String> {
    let Some(number) = wanted.version else {
        let same = subject
            .versions
            .iter()
            .filter(|version| are_same(&version.schema, &wanted.schema));
        return Ok(same.min_by_key(|version| version.is_deleted));
    };
    match subject
        .versions
        .iter()
        .find(|version| version.version == Some(number))
    {
        Some(found) if !are_same(&found.schema, &wanted.schema) => Err(format!(
            "version {number} has a different schema; add a changed schema as a new version"
        )),
        Some(Version { id: Some(id), .. }) if wanted.id.is_some_and(|wanted| wanted != *id) => Err(
            format!("version {number} has the id {id}, which cannot change"),
        ),
        found => Ok(found),
    }
}

/// Whether the version with this number is registered and not soft-deleted.
fn is_live(have: &Schemas, name: &str, number: i32) -> bool {
    have.subjects.get(name).is_some_and(|subject| {
        let mut versions = subject.versions.iter();
        versions.any(|version| version.version == Some(number) && !version.is_deleted)
    })
}

/// Returns `:.NAME:` of a subject in a context, which has ids of its own.
pub(super) fn context(subject: &str) -> &str {
    let end = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    &subject[..end.map_or(0, |end| end + 3)]
}

/// Whether a schema has a rule. Klamm's registry and Confluent's community edition drop those of a request.
pub(crate) fn has_rules(schema: &Schema) -> bool {
    let mut lists = schema
        .rule_set
        .iter()
        .filter_map(|rule_set| rule_set.as_object())
        .flat_map(|rule_set| rule_set.values());
    lists.any(|list| list.as_array().is_some_and(|rules| !rules.is_empty()))
}

/// Whether two schemas are the same, apart from the spaces in their JSON.
pub fn are_same(a: &Schema, b: &Schema) -> bool {
    let has_same_text = || match a.schema_type {
        SchemaType::Avro | SchemaType::Json => without_spaces(&a.text) == without_spaces(&b.text),
        _ => a.text.trim() == b.text.trim(),
    };
    (&a.schema_type, &a.references, &a.metadata) == (&b.schema_type, &b.references, &b.metadata)
        && has_same_text()
}

/// Returns each character of JSON with whether it belongs to a string.
pub(super) fn json_characters(json: &str) -> impl Iterator<Item = (char, bool)> {
    let mut is_inside = false;
    let mut is_escaped = false;
    json.chars().map(move |c| {
        let was_inside = is_inside;
        is_inside ^= c == '"' && !is_escaped;
        is_escaped = is_inside && c == '\\' && !is_escaped;
        (c, was_inside || is_inside)
    })
}

pub(super) fn without_spaces(json: &str) -> String {
    json_characters(json)
        .filter(|(c, is_text)| *is_text || !c.is_ascii_whitespace())
        .map(|(c, _)| c)
        .collect()
}
