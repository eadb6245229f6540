//! Has a copy read the tables again that cascading foreign keys may have changed.
//!
//! In MariaDB, and in MySQL before 9.6, the binlog has only the change of the parent. The keys are
//! those that the server shows today. A stream that is behind may so miss a key that was dropped
//! since, or whose parent was renamed. Those statements therefore count as changes too.

use std::collections::{BTreeMap, BTreeSet};

use klamm_connect_api::Error;

use super::Stream;
use crate::engine::Name;
use crate::mysql::ddl::{self, Action, ForeignKey, Statement};
use crate::mysql::schema::catalog::renamed;
use crate::mysql::schema::past_definitions;
use crate::mysql::table::dotted;

/// The cascading keys of the captured tables and of their ancestors, by the table that has them.
#[derive(Default)]
pub(super) struct Cascades(BTreeMap<Name, Vec<ForeignKey>>);

/// The tables that the changes of one table reach, as `DATABASE.TABLE`.
#[derive(Default)]
pub(super) struct CascadeTargets {
    pub(super) of_delete: BTreeSet<String>,
    pub(super) of_update: BTreeSet<String>,
    /// An update reaches its tables only if it changes one of these columns.
    pub(super) columns: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause<'k> {
    Delete,
    Update { columns: &'k [String] },
}

impl Cascades {
    fn reach(&self, parent: &Name) -> CascadeTargets {
        let mut columns = Vec::new();
        for (_, key) in self.keys_to(parent) {
            if key.on_update.is_some() {
                columns.extend_from_slice(&key.parent_columns);
            }
        }
        CascadeTargets {
            of_delete: self.descendants(parent, Cause::Delete),
            of_update: self.descendants(parent, Cause::Update { columns: &columns }),
            columns,
        }
    }

    fn descendants<'k>(&'k self, parent: &'k Name, cause: Cause<'k>) -> BTreeSet<String> {
        let mut reached = BTreeSet::new();
        let mut due = vec![(parent, cause)];
        while let Some((parent, cause)) = due.pop() {
            for (child, key) in self.keys_to(parent) {
                // Keys may form a circle.
                if let Some(effect) = cause.through(key)
                    && reached.insert((child, effect))
                {
                    due.push((child, effect));
                }
            }
        }
        reached.into_iter().map(|(name, _)| dotted(name)).collect()
    }

    /// Returns each key that refers to a table, after the table that has it.
    fn keys_to<'k>(&'k self, parent: &'k Name) -> impl Iterator<Item = (&'k Name, &'k ForeignKey)> {
        let tables = self.0.iter();
        tables
            .flat_map(|(child, keys)| keys.iter().map(move |key| (child, key)))
            .filter(move |(_, key)| key.parent == *parent)
    }
}

impl<'k> Cause<'k> {
    /// Returns what this change of a key's parent does to the table that has the key.
    fn through(self, key: &'k ForeignKey) -> Option<Self> {
        let update = Self::Update {
            columns: &key.columns,
        };
        match self {
            Self::Delete if key.on_delete == Some(Action::Cascade) => Some(Self::Delete),
            Self::Delete => key.on_delete.map(|_| update),
            Self::Update { columns } => {
                let is_referred_to = |column: &String| key.parent_columns.contains(column);
                (key.on_update.is_some() && columns.iter().any(is_referred_to)).then_some(update)
            }
        }
    }
}

impl Stream<'_> {
    /// Returns the tables that a copy has to read again after changes of this one, which need not be captured.
    pub(super) async fn reach(&mut self, name: &Name) -> Result<CascadeTargets, Error> {
        if !self.follows_cascades() {
            return Ok(CascadeTargets::default());
        }

        let known = &mut self.cascades.0;
        let parents = known.values().flatten().map(|key| &key.parent);
        let wanted = self.catalog.tables.keys().chain(parents);
        let mut due = Vec::from_iter(wanted.filter(|table| !known.contains_key(*table)).cloned());
        while let Some(table) = due.pop() {
            if known.contains_key(&table) {
                continue;
            }
            let keys = self.database.cascading_keys(&table).await?;
            due.extend(keys.iter().map(|key| key.parent.clone()));
            known.insert(table, keys);
        }
        Ok(self.cascades.reach(name))
    }

    /// Follows a statement, after the definitions have.
    pub(super) async fn follow_foreign_keys(
        &mut self,
        text: &str,
        statement: &Statement,
    ) -> Result<(), Error> {
        if !self.follows_cascades() {
            return Ok(());
        }

        // The cached keys from and to these tables may be outdated. `reach` asks the server for them again.
        let redefined = past_definitions::redefined(statement);
        self.cascades.0.retain(|child, keys| {
            !redefined.contains(&child) && keys.iter().all(|key| !redefined.contains(&&key.parent))
        });

        let capture = self.capture;
        let coverage = &capture.common.coverage;
        // Only a dropped key or a rename can hide earlier cascades. Then the tables below are read again too.
        match statement {
            Statement::Alter { name, .. } if ddl::may_drop_foreign_key(text) => {
                coverage.note_cascade(&dotted(name));
            }
            Statement::Alter { name, changes } if renamed(name, changes.as_deref()) != name => {}
            Statement::Rename(_) => {}
            _ => return Ok(()),
        }
        for name in redefined {
            let reach = self.reach(name).await?;
            for table in reach.of_delete.union(&reach.of_update) {
                coverage.note_cascade(table);
            }
        }
        Ok(())
    }

    fn follows_cascades(&self) -> bool {
        self.capture.common.coverage.is_copy() && !self.database.logs_cascades()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mysql::ddl::Session;

    #[test]
    fn a_change_reaches_only_the_tables_whose_keys_pass_it_on() {
        let session = Session {
            database: "d".to_owned(),
            ..Session::default()
        };
        let name = |table: &str| ("d".to_owned(), table.to_owned());
        let mut cascades = Cascades::default();
        for (table, reference) in [
            ("posts", "`users` (`id`) ON DELETE CASCADE"),
            ("likes", "`d`.`posts` (`id`) ON DELETE SET NULL"),
            (
                "of_likes",
                "`likes` (`id`) ON DELETE CASCADE ON UPDATE CASCADE",
            ),
            (
                "mails",
                "`users` (`Mail`) ON DELETE NO ACTION ON UPDATE CASCADE",
            ),
            ("of_mails", "`mails` (`up`) ON UPDATE SET NULL"),
            ("bills", "`users` (`id`) ON DELETE RESTRICT"),
            ("foreign", "`other`.`users` (`id`) ON DELETE CASCADE"),
            ("tree", "`tree` (`id`) ON DELETE CASCADE"),
        ] {
            let text = format!(
                "CREATE TABLE t (CONSTRAINT `c` FOREIGN KEY (`up`) REFERENCES {reference})"
            );
            cascades
                .0
                .insert(name(table), ddl::cascading_keys(&text, &session));
        }

        let users = cascades.reach(&name("users"));
        assert_eq!(Vec::from_iter(users.of_delete), ["d.likes", "d.posts"]);
        assert_eq!(Vec::from_iter(users.of_update), ["d.mails", "d.of_mails"]);
        assert_eq!(users.columns, ["mail"]);
        assert_eq!(
            Vec::from_iter(cascades.reach(&name("tree")).of_delete),
            ["d.tree"]
        );
    }
}
