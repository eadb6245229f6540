//! The work tables of pt-online-schema-change and gh-ost.
//!
//! Both tools fill an altered copy of a table, keep it current, and swap it in. The copy has all
//! rows under a name that no mask knows, so work tables are not captured. The swap is no gap, unless
//! the copy's ALTER TABLE may have changed values or refused rows.
//!
//! A name alone does not prove that a copy has its table's rows. gh-ost's names are its own, but a
//! person may call a table `_orders_new`. So that one counts only with the tool's triggers.
//!
//! A copy's *origin* is the table that it will replace.

use klamm_connect_api::Error;
use serde::{Deserialize, Serialize};

use super::catalog::{Catalog, renamed};
use super::definition::Definition;
use crate::engine::Name;
use crate::mysql::database::Database;
use crate::mysql::ddl::{self, Change, Statement};
use crate::mysql::settings::Capture;
use crate::mysql::table::{dotted, qualified};

const PERCONA_COPY: &str = "_new";
const GHOST_COPY: &str = "_gho";
/// The copies, the retired tables, and gh-ost's changelog and checkpoints.
const SUFFIXES: [&str; 6] = [PERCONA_COPY, GHOST_COPY, "_old", "_del", "_ghc", "_ghk"];
const PERCONA_TRIGGER: &str = "pt_osc_";
/// gh-ost may put a time such as 20260131235959 before its suffix.
const TIME_DIGITS: usize = 14;
/// Both tools copy with INSERT IGNORE, which cuts values as a session without a strict mode does.
const LENIENT_MODE: u64 = 0;

/// A copy that a tool is filling. This is a stored format.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct WorkCopy {
    origin: Name,
    /// The tool is known to repeat the origin's changes in it.
    is_current: bool,
    /// The columns in which its rows may have other values than the origin's.
    pub(crate) changed_columns: Vec<String>,
    /// The new names of the columns that it has renamed.
    #[serde(default)]
    pub(crate) renamed_columns: Vec<String>,
    /// It has a new constraint, and the tools drop the rows that violate one.
    pub(crate) may_lack_rows: bool,
    /// It has a new cascading foreign key.
    pub(crate) has_cascade: bool,
}

pub(crate) fn is_work_table(name: &Name) -> bool {
    !origins(name).is_empty()
}

/// Returns the tables whose work table this may be. pt-online-schema-change adds underscores until
/// it finds a free name.
fn origins((database, table): &Name) -> Vec<Name> {
    let Some(stem) = SUFFIXES
        .iter()
        .find_map(|suffix| table.strip_suffix(suffix))
    else {
        return Vec::new();
    };
    let is_time =
        |text: &str| text.len() == TIME_DIGITS && text.bytes().all(|digit| digit.is_ascii_digit());
    let mut rest = match stem.rsplit_once('_') {
        Some((before, time)) if is_time(time) => before,
        _ => stem,
    };

    let mut names = Vec::new();
    while let Some(shorter) = rest.strip_prefix('_').filter(|name| !name.is_empty()) {
        names.push((database.clone(), shorter.to_owned()));
        rest = shorter;
    }
    names
}

/// Warns of each table that is left out as a work table, although there is no table that it could
/// belong to.
pub(crate) async fn warn_of_orphans(database: &mut Database<'_>) -> Result<(), Error> {
    let capture = database.capture;
    let all = database.tables(|_, _| Ok(true)).await?;
    for name in all.keys().filter(|name| capture.is_work_table(name)) {
        if !origins(name).iter().any(|origin| all.contains_key(origin)) {
            warn_of_orphan(capture, name)?;
        }
    }
    Ok(())
}

fn warn_of_orphan(capture: &Capture, name: &Name) -> Result<(), Error> {
    if capture.lists(name)? {
        let message = format!(
            "{} is not captured, since pt-online-schema-change and gh-ost use such names for their work tables; \
             give its exact name in table.include.list to capture it, or put it into table.exclude.list",
            dotted(name)
        );
        capture.warnings.set(&orphan_subject(name), &message);
    }
    Ok(())
}

fn orphan_subject(name: &Name) -> String {
    format!("work table {}", dotted(name))
}

/// Returns the old and the new name of each table that a statement renames.
fn renames(statement: &Statement) -> Vec<(&Name, &Name)> {
    match statement {
        Statement::Rename(pairs) => pairs.iter().map(|(old, new)| (old, new)).collect(),
        Statement::Alter { name, changes } if renamed(name, changes.as_deref()) != name => {
            vec![(name, renamed(name, changes.as_deref()))]
        }
        _ => Vec::new(),
    }
}

impl Catalog {
    /// Notes a new table if it is a work table, and returns the definition to keep for it.
    pub(crate) fn begin_copy(
        &mut self,
        capture: &Capture,
        name: &Name,
        definition: Option<Definition>,
    ) -> Result<Option<Definition>, Error> {
        self.copies.remove(&qualified(name));
        if !capture.is_work_table(name) {
            return Ok(definition);
        }

        let origins = origins(name);
        let Some(origin) = origins.iter().find(|name| self.tables.contains_key(name)) else {
            // The catalog lacks the tables that the settings exclude, so such an origin may exist all the same.
            let may_exist = |origin: &Name| !capture.reads(origin).unwrap_or(true);
            if !origins.iter().any(may_exist) {
                warn_of_orphan(capture, name)?;
            }
            return Ok(definition);
        };

        let is_copy = name.1.ends_with(PERCONA_COPY) || name.1.ends_with(GHOST_COPY);
        let copy = match (self.definition(origin), definition) {
            // A copy must start with its origin's columns. The tool has taken them from the server, which shows
            // BOOLEAN as TINYINT, so `corrected_by` restores those types.
            (Some(known), Some(copy)) if is_copy && known.agrees_with(&copy) => {
                known.corrected_by(copy)
            }
            (_, other) => return Ok(other),
        };

        // The origin's masked and excluded columns must stay hidden in the copy, also if it renames them.
        self.secrets.inherit(&qualified(origin), &qualified(name));
        self.copies.insert(
            qualified(name),
            WorkCopy {
                origin: origin.clone(),
                is_current: name.1.ends_with(GHOST_COPY),
                changed_columns: Vec::new(),
                renamed_columns: Vec::new(),
                may_lack_rows: false,
                has_cascade: false,
            },
        );
        Ok(Some(copy))
    }

    /// Returns the current copy that a statement puts in the place of the table `name`.
    pub(crate) fn swapped_in(&self, statement: &Statement, name: &Name) -> Option<&WorkCopy> {
        let (old, _) = renames(statement)
            .into_iter()
            .rfind(|(_, new)| *new == name)?;
        self.copies
            .get(&qualified(old))
            .filter(|copy| copy.is_current && copy.origin == *name)
    }

    /// Whether a statement moves the table `name` aside for its current copy. gh-ost may swap the
    /// copy in with a second statement.
    pub(crate) fn is_retired(&self, statement: &Statement, name: &Name) -> bool {
        let is_moved = |(old, new): &(&Name, &Name)| *old == name && origins(new).contains(name);
        let is_successor = |copy: &WorkCopy| copy.is_current && copy.origin == *name;
        renames(statement).iter().any(is_moved) && self.copies.values().any(is_successor)
    }

    /// Follows what a statement does to the copies, and returns whether it did anything. Must be
    /// called after its gaps are found, and before the definitions follow it.
    pub(crate) fn follow_copies(
        &mut self,
        capture: &Capture,
        text: &str,
        statement: &Statement,
    ) -> bool {
        let before = self.copies.clone();
        // `ended` collects the tables that can no longer be a copy or an origin.
        let mut ended = Vec::from_iter(renames(statement).into_iter().map(|(old, _)| old));
        ended.retain(|name| !self.is_retired(statement, name));

        match statement {
            // This ALTER TABLE renames its table, which is handled above.
            Statement::Alter { name, .. }
                if !ended.is_empty() || self.is_retired(statement, name) => {}
            Statement::Alter { name, changes } => {
                let is_followed = self.alter_copy(name, text, changes.as_deref());
                ended.extend((!is_followed).then_some(name));
            }
            Statement::Drop(names) => ended.extend(names),
            Statement::Truncate(name) => ended.push(name),
            Statement::DropDatabase(database) => {
                self.copies.retain(|_, copy| copy.origin.0 != *database)
            }
            Statement::Unreadable => self.copies.clear(),
            // pt-online-schema-change creates a trigger that writes to the copy.
            Statement::Other if text.contains(PERCONA_TRIGGER) => {
                for (name, copy) in &mut self.copies {
                    copy.is_current |= text.contains(name.as_str());
                }
            }
            _ => {}
        }

        // A copy no longer stands for its origin once either has changed in another way.
        for name in ended {
            self.copies.remove(&qualified(name));
            self.copies.retain(|_, copy| copy.origin != *name);
            // The warning about a work table ends with its DROP or RENAME TABLE.
            if !matches!(statement, Statement::Alter { .. } | Statement::Truncate(_)) {
                capture.warnings.clear(&orphan_subject(name));
            }
        }
        self.copies != before
    }

    /// Returns false if the table is no copy, or if the effect on its rows is not known.
    fn alter_copy(&mut self, name: &Name, text: &str, changes: Option<&[Change]>) -> bool {
        let Some((old, changes)) = self.definition(name).zip(changes) else {
            return false;
        };
        let new = old.altered(changes, self.databases.get(&name.0));
        let changed = ddl::changed_columns(Some(old).zip(new.as_ref()), changes, LENIENT_MODE);

        let Some(copy) = self.copies.get_mut(&qualified(name)) else {
            return false;
        };
        copy.changed_columns.extend(changed);
        copy.renamed_columns.extend(ddl::renamed_columns(changes));
        copy.may_lack_rows |= ddl::may_refuse_rows(text);
        copy.has_cascade |= ddl::has_cascade(text);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mysql::tests::{capture_with, name, parse};

    const COLUMNS: &str = "(id int PRIMARY KEY, ssn text, n int)";
    const TRIGGER: &str = "CREATE TRIGGER `pt_osc_d_t_ins` AFTER INSERT ON `d`.`t` FOR EACH ROW \
                           REPLACE INTO `d`.`_t_new` (`id`) VALUES (NEW.`id`)";

    /// Returns the copy that the last of these statements swaps in for `d.t`.
    fn swapped(statements: &[&str]) -> Option<WorkCopy> {
        let capture = capture_with(&[]);
        let mut catalog = Catalog::default();
        let create = format!("CREATE TABLE t {COLUMNS}");
        let (last, earlier) = statements.split_last().unwrap();
        for text in [create.as_str()].iter().chain(earlier) {
            catalog.follow_copies(&capture, text, &parse(text));
            catalog.apply(&capture, &parse(text)).unwrap();
        }
        catalog.swapped_in(&parse(last), &name("t")).cloned()
    }

    #[test]
    fn work_tables_are_captured_only_by_their_own_names() {
        let all = capture_with(&[("table.include.list", "d[.].*,d._kept_old")]);
        for table in [
            "_t_new",
            "__t_old",
            "_t_gho",
            "_t_ghc",
            "_t_20260131235959_del",
        ] {
            assert_eq!(all.includes(&name(table)), Ok(false), "{table}");
            assert!(origins(&name(table)).contains(&name("t")), "{table}");
        }
        for table in ["t", "t_new", "_t", "_new", "__new", "_kept_old"] {
            assert_eq!(all.includes(&name(table)), Ok(true), "{table}");
        }
    }

    #[test]
    fn a_copy_takes_its_tables_place_only_if_a_tool_keeps_it_current() {
        let create = format!("CREATE TABLE _t_new {COLUMNS}");
        let swap = "RENAME TABLE t TO _t_old, _t_new TO t";
        let copy = swapped(&[&create, "ALTER TABLE _t_new ADD INDEX (n)", TRIGGER, swap]).unwrap();
        assert!(copy.changed_columns.is_empty() && !copy.may_lack_rows);

        assert_eq!(swapped(&[&create, swap]), None);
        assert_eq!(
            swapped(&["CREATE TABLE _t_new (id int)", TRIGGER, swap]),
            None
        );
        for between in ["TRUNCATE _t_new", "ALTER TABLE t ADD m int"] {
            assert_eq!(
                swapped(&[&create, TRIGGER, between, swap]),
                None,
                "{between}"
            );
        }
    }

    #[test]
    fn a_copy_remembers_what_its_statement_does_to_the_rows() {
        let altered = |clause: &str| {
            swapped(&[
                "create /* gh-ost */ table _t_gho like t",
                &format!("alter /* gh-ost */ table _t_gho {clause}"),
                "ALTER TABLE t RENAME _t_del",
                "ALTER TABLE _t_gho RENAME t",
            ])
            .unwrap()
        };

        assert_eq!(altered("ADD m int DEFAULT 1").changed_columns, ["m"]);
        assert_eq!(altered("MODIFY n tinyint").changed_columns, ["n"]);
        assert!(altered("MODIFY n bigint").changed_columns.is_empty());
        assert!(altered("ADD UNIQUE (n)").may_lack_rows);
    }

    #[test]
    fn a_table_that_only_looks_like_a_work_table_gets_a_warning() {
        let capture = capture_with(&[]);
        let mut catalog = Catalog::default();
        for table in ["t", "_t_new", "_prices_old"] {
            let statement = parse(&format!("CREATE TABLE {table} {COLUMNS}"));
            catalog.apply(&capture, &statement).unwrap();
        }
        let messages = capture.warnings.messages();
        assert!(
            matches!(&messages[..], [only] if only.starts_with("d._prices_old is not captured"))
        );

        catalog.follow_copies(&capture, "", &parse("DROP TABLE _prices_old"));
        assert!(capture.warnings.messages().is_empty());
    }
}
