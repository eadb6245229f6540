//! Finds the tables that the JDBC source's settings choose.

use std::collections::HashMap;

use klamm_connect_api::config::{Config, ConfigDef, Pattern, Setting};
use klamm_connect_api::unstable::given;
use klamm_connect_api::{Error, Warnings};

use crate::names::topic_name;
use crate::sql::database::{Database, cell_text};
use crate::sql::dialect::{Dialect, TableName};

const TYPES: [&str; 5] = [
    "TABLE",
    "VIEW",
    "PARTITIONED TABLE",
    "MATERIALIZED VIEW",
    "FOREIGN TABLE",
];

pub(super) struct Filter {
    types: Vec<String>,
    /// Patterns for `LIKE`.
    schema: Option<String>,
    catalog: Option<String>,
    whitelist: Vec<String>,
    blacklist: Vec<String>,
    included: Vec<Pattern>,
    excluded: Vec<Pattern>,
}

/// A table with the names that JDBC drivers give it.
pub(super) struct Found {
    pub(super) table: TableName,
    /// The longest first. PostgreSQL's newer drivers put the database before the schema.
    pub(super) qualified: Vec<String>,
}

impl Filter {
    pub(super) fn config() -> ConfigDef {
        let list = |name: &str, doc: &str| Setting::list(name).default("").doc(doc);
        ConfigDef::new()
            .define(list("table.whitelist", "The only tables to poll, by name."))
            .define(list("table.blacklist", "Tables to leave out, by name."))
            .define(list(
                "table.include.list",
                "Regular expressions for the qualified names of the only tables to poll.",
            ))
            .define(list(
                "table.exclude.list",
                "Regular expressions for the qualified names of the tables to exclude.",
            ))
            .define(
                Setting::list("table.types")
                    .default("TABLE")
                    .doc("The kinds of tables, such as TABLE and VIEW."),
            )
            .define(
                Setting::string("schema.pattern")
                    .optional()
                    .doc("A LIKE pattern for PostgreSQL's schemas."),
            )
            .define(
                Setting::string("catalog.pattern")
                    .optional()
                    .doc("A LIKE pattern for MySQL's databases."),
            )
    }

    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        let patterns = |name: &str| -> Result<Vec<Pattern>, Error> {
            config
                .get::<Vec<String>>(name)?
                .iter()
                .map(|text| Ok(Pattern::new(text)?))
                .collect()
        };
        let types: Vec<_> = config
            .get::<Vec<String>>("table.types")?
            .iter()
            .map(|kind| kind.to_ascii_uppercase())
            .collect();
        if !types.iter().all(|kind| TYPES.contains(&kind.as_str())) {
            return Err(Error::config(format!(
                "table.types may have only {}",
                TYPES.join(", ")
            )));
        }

        Ok(Self {
            types,
            schema: given(config, "schema.pattern")?,
            catalog: given(config, "catalog.pattern")?,
            whitelist: config.get("table.whitelist")?,
            blacklist: config.get("table.blacklist")?,
            included: patterns("table.include.list")?,
            excluded: patterns("table.exclude.list")?,
        })
    }

    pub(super) fn names_tables(&self) -> bool {
        self.whitelist.len() + self.blacklist.len() + self.included.len() + self.excluded.len() > 0
    }

    /// Returns the chosen tables, and warns of each listed table that does not exist.
    pub(super) async fn find(
        &self,
        database: &mut Database,
        warnings: &Warnings,
    ) -> Result<Vec<Found>, Error> {
        let mut tables = Vec::<Found>::new();
        let mut by_topic = HashMap::new();
        for row in database.query(self.query(database.dialect)).await?.rows {
            let [catalog, schema, name, kind] = [0, 1, 2, 3].map(|index| cell_text(&row, index));
            let parts: Vec<_> = [&catalog, &schema, &name]
                .into_iter()
                .filter(|part| !part.is_empty())
                .cloned()
                .collect();
            // These are `catalog.schema.name` and `schema.name`. The bare name counts only if it is the sole part.
            // SQLite allows an empty name, which leaves no part.
            let qualified = (0..parts.len().saturating_sub(1).max(1))
                .map(|start| parts[start..].join("."))
                .collect();
            let found = Found {
                table: TableName(Some(schema).filter(|schema| !schema.is_empty()), name),
                qualified,
            };
            if !self.types.contains(&kind) || !self.takes(&found)? {
                continue;
            }

            // A topic is named after the table without its schema.
            let TableName(_, bare_name) = &found.table;
            let one = &found.qualified[0];
            if let Some(other) = by_topic.insert(topic_name(bare_name), one.clone()) {
                return Err(Error::new(format!(
                    "{one} and {other} would share a topic; name only one in table.whitelist"
                )));
            }
            tables.push(found);
        }

        let missing: Vec<_> = self
            .whitelist
            .iter()
            .filter(|name| !tables.iter().any(|found| found.is_named(name)))
            .cloned()
            .collect();
        match (missing.is_empty(), tables.is_empty()) {
            (false, _) => warnings.set(
                "tables",
                &format!(
                    "{} is not found, or its type is not in table.types",
                    missing.join(", ")
                ),
            ),
            (_, true) => warnings.set("tables", "no table matches the settings"),
            _ => warnings.clear("tables"),
        }
        Ok(tables)
    }

    fn takes(&self, found: &Found) -> Result<bool, Error> {
        let is_listed = |names: &[String]| names.iter().any(|name| found.is_named(name));
        Ok((self.whitelist.is_empty() || is_listed(&self.whitelist))
            && !is_listed(&self.blacklist)
            && (self.included.is_empty() || found.matches(&self.included)?)
            && !found.matches(&self.excluded)?)
    }

    /// Selects the catalog, schema, name and type of each table.
    fn query(&self, dialect: Dialect) -> String {
        let like = |pattern: &Option<String>| dialect.string(pattern.as_deref().unwrap_or("%"));
        match dialect {
            Dialect::Postgres => format!(
                "SELECT current_database()::text, nspname::text, relname::text,
                     CASE relkind WHEN 'r' THEN 'TABLE' WHEN 'v' THEN 'VIEW' WHEN 'p' THEN 'PARTITIONED TABLE'
                         WHEN 'm' THEN 'MATERIALIZED VIEW' ELSE 'FOREIGN TABLE' END
                 FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
                 WHERE relkind IN ('r', 'v', 'p', 'm', 'f') AND nspname !~ '^pg_' AND nspname <> 'information_schema'
                     AND nspname LIKE {} ORDER BY 2, 3",
                like(&self.schema)
            ),
            Dialect::MySql => {
                let is_wide = self.catalog.is_some()
                    || !self.included.is_empty()
                    || self.whitelist.iter().any(|name| name.contains('.'));
                format!(
                    "SELECT '', table_schema, table_name, IF(table_type = 'VIEW', 'VIEW', 'TABLE') FROM information_schema.tables
                     WHERE table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')
                         AND table_schema LIKE {} AND ({is_wide} OR table_schema = COALESCE(DATABASE(), table_schema))
                     ORDER BY 2, 3",
                    like(&self.catalog)
                )
            }
            Dialect::Sqlite => {
                "SELECT '', '', name, upper(type) FROM sqlite_master WHERE name NOT GLOB 'sqlite_*' ORDER BY 3".to_owned()
            }
        }
    }
}

impl Found {
    fn is_named(&self, name: &str) -> bool {
        let name = name.replace(['"', '`'], "");
        name == self.table.1 || self.qualified.contains(&name)
    }

    pub(super) fn matches(&self, patterns: &[Pattern]) -> Result<bool, Error> {
        for name in &self.qualified {
            if Pattern::any_matches(patterns, name)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

#[cfg(feature = "sqlite")]
#[cfg(test)]
mod tests {
    use klamm_connect_api::config::Settings;

    use super::*;

    #[tokio::test]
    async fn a_table_with_an_empty_name_does_not_stop_the_search() {
        let settings = Settings::from([("table.whitelist".to_owned(), "t".to_owned())]);
        let config = Config::new(Filter::config(), settings).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        let url = format!("sqlite:{}", file.path().display());
        let mut database = Database::at(&config, &url).unwrap();
        for name in ["", "t"] {
            let statement = format!("CREATE TABLE `{name}` (id INTEGER)");
            database.query(statement).await.unwrap();
        }

        let filter = Filter::new(&config).unwrap();
        let warnings = Warnings::default();
        let found = filter.find(&mut database, &warnings).await.unwrap();
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].qualified, ["t"]);
    }
}
