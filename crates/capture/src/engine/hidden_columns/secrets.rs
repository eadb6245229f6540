//! Remembers the columns that the settings hide, so that a new name does not publish them.
//!
//! Masks, truncations and column lists go by names. A connector shows each version of a table here before it sends a
//! row of it, and halts if more of a column would be published than before. A halt loses no change. A database
//! copy [leaves such a column out](super::withheld) instead, and remembers it as a hidden one.
//!
//! A column is known by a label: its name, or a number that outlasts a rename. A new label is suspect while a hidden
//! one has vanished, since a rename looks like that. So is a new table's column that has the name of a hidden one,
//! since a copy looks like that.

use std::collections::{BTreeMap, BTreeSet};

use klamm_connect_api::{Error, Warnings};
use serde::{Deserialize, Serialize};

use crate::engine::{CommonSettings, Name};
use crate::limits::DROPPED_TABLES_MAX;

/// The columns of the tables that have hidden ones, under keys that the connector chooses. This is a stored format.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Secrets(BTreeMap<String, Columns>);

/// By label; `None` for a column that is published whole.
type Columns = BTreeMap<String, Option<HiddenColumn>>;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct HiddenColumn {
    /// The `SCHEMA.TABLE.COLUMN` under which the settings hid it.
    name: String,
    /// The number of its characters that events showed.
    chars: usize,
}

impl Secrets {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    /// Compares a version of a table with the last one under `key`, and remembers it. After an error it remembers only
    /// the new hidden columns.
    ///
    /// `columns` are labels with their names. A column may lose its mask under the same name if it `exists` in the
    /// database today, since the user has then decided so.
    pub(crate) fn check<'a>(
        &mut self,
        common: &CommonSettings,
        key: &str,
        name: &Name,
        columns: impl IntoIterator<Item = (String, &'a str)>,
        exists: impl Fn(&str) -> bool,
    ) -> Result<(), Error> {
        self.compare(common, key, name, columns, Some(&exists))
    }

    /// Like [`Self::check`], without knowing today's columns. A failure may then be needless, so a copy fails too,
    /// and leaves no column out.
    #[cfg(feature = "mysql")]
    pub(crate) fn try_check<'a>(
        &mut self,
        common: &CommonSettings,
        key: &str,
        name: &Name,
        columns: impl IntoIterator<Item = (String, &'a str)>,
    ) -> Result<(), Error> {
        self.compare(common, key, name, columns, None)
    }

    fn compare<'a>(
        &mut self,
        common: &CommonSettings,
        key: &str,
        (namespace, table): &Name,
        columns: impl IntoIterator<Item = (String, &'a str)>,
        exists: Option<&dyn Fn(&str) -> bool>,
    ) -> Result<(), Error> {
        let withholds = common.coverage.is_copy() && exists.is_some();
        let columns = Vec::from_iter(columns);
        let none = Columns::new();
        let known = self.0.get(key).unwrap_or(&none);

        let has_vanished = |label: &String| columns.iter().all(|(other, _)| other != label);
        let vanished = known
            .iter()
            .filter(|(label, _)| has_vanished(label))
            .filter_map(|(_, hidden)| hidden.as_ref());
        // A new column may be any of the vanished ones, so it is held to the strictest of them.
        let vanished = vanished.min_by_key(|hidden| hidden.chars);

        let mut now = Columns::new();
        let mut failure = None;
        for (label, column) in &columns {
            let name = format!("{namespace}.{table}.{column}");
            let chars = common.shown_chars(&name)?;
            // The column is exposed if events would show more of it than before (`None` is all of it), unless the user
            // has removed its mask or named it in `column.reveal.list`.
            if let Some(former) = known.get(label).map_or(vanished, Option::as_ref)
                && chars.is_none_or(|chars| chars > former.chars)
                && !(former.name == name && exists.is_some_and(|exists| exists(column)))
                && !common.revealed.matches(&name)?
            {
                if withholds {
                    common.withheld.add(&name, &former.name, &common.warnings);
                    now.insert(label.clone(), Some(former.clone()));
                    continue;
                }
                failure.get_or_insert_with(|| exposure(&name, &former.name));
                // A suspect that is only truncated must not become known, or the next check would pass.
                continue;
            }
            now.insert(
                label.clone(),
                chars.map(|chars| HiddenColumn { name, chars }),
            );
        }

        if let Some(failure) = failure {
            // Columns that were hidden keep their entries, so that the next check fails in the same way.
            now.retain(|label, hidden| {
                hidden.is_some() && known.get(label).is_none_or(Option::is_none)
            });
            self.0.entry(key.to_owned()).or_default().extend(now);
            return Err(failure);
        }

        if now.values().any(Option::is_some) {
            self.0.insert(key.to_owned(), now);
        } else {
            self.0.remove(key);
        }
        Ok(())
    }

    /// Gives the table `to` the columns of `from`, if that has hidden ones.
    pub(crate) fn inherit(&mut self, from: &str, to: &str) {
        if let Some(columns) = self.0.get(from).cloned() {
            self.0.insert(to.to_owned(), columns);
        }
    }

    /// Holds each column of a new table to the strictest hidden column of its name in any table.
    /// `columns` are labels with their names.
    pub(crate) fn suspect_copy<'a>(
        &mut self,
        common: &CommonSettings,
        key: &str,
        columns: impl IntoIterator<Item = (String, &'a str)>,
    ) -> Result<(), Error> {
        let mut suspects = Vec::new();
        for (label, column) in columns {
            let ending = format!(".{}", column.to_lowercase());
            let mut namesakes = Vec::new();
            for hidden in self.0.values().flat_map(Columns::values).flatten() {
                // The entry of a dropped table outlasts the setting that hid its column.
                if hidden.name.to_lowercase().ends_with(&ending)
                    && common.shown_chars(&hidden.name)?.is_some()
                {
                    namesakes.push(hidden);
                }
            }
            if let Some(strictest) = namesakes.into_iter().min_by_key(|hidden| hidden.chars) {
                suspects.push((label, strictest.clone()));
            }
        }

        // A table that replaces another keeps what is known of that one's columns.
        for (label, hidden) in suspects {
            let known = self.0.entry(key.to_owned()).or_default();
            known.entry(label).or_insert(Some(hidden));
        }
        Ok(())
    }

    /// Holds a partition's column to what the settings hide of it in the partitioned table.
    pub(crate) fn suspect_partition(
        &mut self,
        common: &CommonSettings,
        key: &str,
        (schema, table): &Name,
        label: String,
        column: &str,
    ) -> Result<(), Error> {
        let name = format!("{schema}.{table}.{column}");
        if let Some(chars) = common.shown_chars_of_root(&name)? {
            let known = self.0.entry(key.to_owned()).or_default();
            known
                .entry(label)
                .or_insert(Some(HiddenColumn { name, chars }));
        }
        Ok(())
    }

    /// Holds a generated column to what is hidden of one of its inputs, which is a label with its
    /// `SCHEMA.TABLE.COLUMN`.
    #[cfg(feature = "mysql")]
    pub(crate) fn suspect_generated(
        &mut self,
        common: &CommonSettings,
        key: &str,
        label: String,
        (input, name): (&str, String),
    ) -> Result<(), Error> {
        let by_settings = common.shown_chars(&name)?;
        let by_settings = by_settings.map(|chars| HiddenColumn { name, chars });
        let remembered = || self.0.get(key)?.get(input)?.clone();
        if let Some(hidden) = by_settings.or_else(remembered) {
            let known = self.0.entry(key.to_owned()).or_default();
            known.entry(label).or_default().get_or_insert(hidden);
        }
        Ok(())
    }

    /// Notes a column that exists beside the suspects under `key`, so that it does not seem new once they are gone.
    pub(crate) fn note_column(&mut self, key: &str, label: String) {
        if let Some(known) = self.0.get_mut(key) {
            known.entry(label).or_insert(None);
        }
    }

    /// Whether the table had a column with this label, hidden or not.
    pub(crate) fn knows(&self, key: &str, label: &str) -> bool {
        self.0
            .get(key)
            .is_some_and(|columns| columns.contains_key(label))
    }

    /// Whether the column with this label was hidden.
    pub(crate) fn hid(&self, key: &str, label: &str) -> bool {
        self.0
            .get(key)
            .and_then(|columns| columns.get(label))
            .is_some_and(Option::is_some)
    }

    /// Changes labels all at once. A column without a new one is dropped.
    pub(crate) fn relabel(&mut self, key: &str, changes: &[(String, Option<String>)]) {
        let Some(columns) = self.0.get_mut(key) else {
            return;
        };
        // All old labels are removed before a new one is added, since two columns may swap their
        // names.
        let moved = changes
            .iter()
            .filter_map(|(old, new)| columns.remove(old).zip(new.clone()));
        for (column, label) in Vec::from_iter(moved) {
            columns.insert(label, column);
        }
    }

    pub(crate) fn forget(&mut self, key: &str) {
        self.0.remove(key);
    }

    /// Forgets the tables that are not `live`, once there are many. Until then they are kept, since
    /// a dropped table may come back.
    pub(crate) fn prune(&mut self, live: &BTreeSet<String>) {
        if self.0.keys().filter(|key| !live.contains(*key)).count() > DROPPED_TABLES_MAX {
            self.0.retain(|key, _| live.contains(key));
        }
    }
}

impl CommonSettings {
    /// Whether any setting hides columns.
    pub(crate) fn hides_columns(&self) -> bool {
        !self.columns().includes_all()
            || self.hiding_patterns().any(|patterns| !patterns.is_empty())
    }

    /// Fails if a setting hides a column of a partitioned table, but not that of its partition.
    pub(crate) fn check_partition(
        &self,
        root: &Name,
        partition: &Name,
        column: &str,
    ) -> Result<(), Error> {
        let [former, name] =
            [root, partition].map(|(schema, table)| format!("{schema}.{table}.{column}"));
        let Some(allowed) = self.shown_chars_of_root(&former)? else {
            return Ok(());
        };

        if self
            .shown_chars(&name)?
            .is_some_and(|chars| chars <= allowed)
            || self.revealed.matches(&name)?
        {
            return Ok(());
        }
        Err(Error::halt(format!(
            "the settings mask or exclude {former}, but the topic of a table partition would expose it as {name}. To \
             continue without a gap, add that name to the same setting, or to column.reveal.list if it may be published"
        )))
    }

    /// Keeps a warning in the status while a pattern that hides matches none of these `SCHEMA.TABLE.COLUMN`.
    pub(crate) fn warn_of_idle_patterns(&self, columns: &[String], warnings: &Warnings) {
        const SUBJECT: &str = "idle patterns";
        let idle = Vec::from_iter(
            self.hiding_patterns()
                .flat_map(|patterns| patterns.unmatched(columns)),
        );
        if idle.is_empty() {
            return warnings.clear(SUBJECT);
        }
        let message = format!(
            "these masking or exclusion patterns match no captured column, so they hide nothing: {}",
            idle.join(", ")
        );
        warnings.set(SUBJECT, &message);
    }

    fn hiding_patterns(&self) -> impl Iterator<Item = &crate::engine::Patterns> {
        self.masks.patterns().chain([self.columns().excluded()])
    }

    /// Returns how many characters of a partitioned table's column its partitions may show; `None` for all.
    fn shown_chars_of_root(&self, column: &str) -> Result<Option<usize>, Error> {
        // An include list may well name only the partitions, so only the exclude list and the masks count.
        if self.columns().excluded().matches(column)? {
            Ok(Some(0))
        } else {
            self.masks.shown_chars(column)
        }
    }

    /// Returns how many characters of `SCHEMA.TABLE.COLUMN` events show; `None` if they show all.
    fn shown_chars(&self, column: &str) -> Result<Option<usize>, Error> {
        if self.columns().includes(column)? {
            self.masks.shown_chars(column)
        } else {
            Ok(Some(0))
        }
    }
}

fn exposure(name: &str, former: &str) -> Error {
    let (cause, remedy) = if name == former {
        (
            "the database's log still has changes from before the column was renamed or dropped"
                .to_owned(),
            "hide it again",
        )
    } else {
        (
            format!(
                "that column may be the masked or excluded column {former} under a new name, or a copy of it"
            ),
            "add the new name to the setting that masks, truncates or excludes the column, and keep the old name",
        )
    };
    Error::halt(format!(
        "the settings would publish {name}, but {cause}. To continue without a gap, {remedy} until the task has \
         caught \
         up; or name it in column.reveal.list if it may be published"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::tests::{common, name};

    const MASK: (&str, &str) = ("column.mask.with.3.chars", "public.t.card");

    /// Checks the columns of a table that had `id` and `card` under the settings `before`. `gone` exists no longer.
    fn after(
        before: (&str, &str),
        now: &[(&str, &str)],
        table: &str,
        columns: &str,
    ) -> Result<(), String> {
        let mut secrets = Secrets::default();
        let mut check = |settings: &[(&str, &str)], table, columns: &str| {
            let labels = columns.split(' ').map(|it| (it.to_owned(), it));
            secrets.check(
                &common(settings).unwrap(),
                "key",
                &name(table),
                labels,
                |it| it != "gone",
            )
        };
        check(&[before], "t", "id card gone").unwrap();
        let first = check(now, table, columns).inspect_err(|error| assert!(error.is_halt()));
        assert_eq!(
            check(now, table, columns).is_ok(),
            first.is_ok(),
            "a restart gets past it"
        );
        first.map_err(|error| error.to_string())
    }

    #[test]
    fn each_way_to_hide_halts_at_a_new_name() {
        for setting in [
            "column.mask.with.3.chars",
            "column.mask.hash.MD5.with.salt.x",
            "column.truncate.to.2.chars",
            "column.exclude.list",
        ] {
            let hiding = (setting, "public.t.card");
            assert!(
                after(hiding, &[hiding], "t", "id pan")
                    .unwrap_err()
                    .contains("excluded column public.t.card")
            );
            assert!(
                after(hiding, &[hiding], "u", "id card")
                    .unwrap_err()
                    .contains("publish public.u.card")
            );
            assert_eq!(
                after(hiding, &[(setting, "public.t.card,.*pan")], "t", "id pan"),
                Ok(())
            );
        }
        assert!(
            after(
                MASK,
                &[MASK, ("column.truncate.to.99.chars", ".*")],
                "t",
                "id pan"
            )
            .is_err()
        );
    }

    #[test]
    fn other_changes_and_the_users_decisions_pass() {
        for columns in ["id card gone more", "id", "key card"] {
            assert_eq!(after(MASK, &[MASK], "t", columns), Ok(()));
        }
        assert_eq!(after(MASK, &[], "t", "id card"), Ok(()));
        assert_eq!(
            after(
                MASK,
                &[MASK, ("column.reveal.list", "public.t.pan")],
                "t",
                "id pan"
            ),
            Ok(())
        );
    }

    #[test]
    fn an_old_name_stays_hidden_while_the_log_has_it() {
        let halted = after(("column.exclude.list", ".*gone"), &[], "t", "id card gone");
        assert!(halted.unwrap_err().contains("hide it again"));
    }

    #[test]
    fn a_copy_leaves_a_suspect_out_through_renames_and_restarts_until_it_is_revealed() {
        let mut secrets = Secrets::default();
        let mut copied = |revealed: &str, columns: &str| {
            let settings = [
                ("database.copy", "shop"),
                ("column.exclude.list", "public.t.card"),
                ("column.reveal.list", revealed),
            ];
            let common = common(&settings).unwrap();
            let labels = columns.split(' ').map(|column| (column.to_owned(), column));
            let checked = secrets.check(&common, "key", &name("t"), labels, |_| true);
            assert_eq!(checked, Ok(()));

            let is_copied = |column: &&str| common.includes_column("public", "t", column).unwrap();
            Vec::from_iter(columns.split(' ').filter(is_copied)).join(" ")
        };

        assert_eq!(copied("", "id card"), "id");
        assert_eq!(copied("", "id pan"), "id");
        assert_eq!(copied("", "id pan note"), "id note");
        assert_eq!(copied("", "id number note"), "id note");
        assert_eq!(
            copied("public.t.number", "id number note"),
            "id number note"
        );
    }

    #[test]
    fn a_partition_needs_the_mask_of_its_table() {
        let check = |setting| {
            common(&[setting])
                .unwrap()
                .check_partition(&name("t"), &name("t1"), "card")
        };
        assert!(check(MASK).is_err() && check(("column.exclude.list", "public.t.card")).is_err());
        assert!(
            check((MASK.0, ".*card")).is_ok()
                && check(("column.include.list", "public.t1.*")).is_ok()
        );
    }
}
