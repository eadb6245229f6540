//! `klamm database copy`.
//!
//! A copy is a source connector that captures a database, and a sink connector for each SQL or Iceberg target.

use std::path::Path;

use clap::Args;
use klamm_operations::databases::{BUDGET, CopyDefinition, Password};

use super::changes::Changes;
use super::worker;
use crate::commands::connect::Api;
use crate::connection::Connection;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  # with klamm dev: into its Iceberg tables
  klamm database copy shop --from postgresql://ann@db/shop --to iceberg
  klamm database copy shop --from mysql://ann@db/shop --from-password-file ann.txt \\
    --to postgresql://bob@reports/shop --to-password-variable BOB
  klamm database copy shop --from mongodb://db1,db2/shop --to topics --exclude-tables 'shop.logs'
  klamm database copy shop --from postgresql://ann@db/shop --to iceberg:https://lake.example.com \\
    --set iceberg.iceberg.catalog.warehouse=main";

/// Check a database, and start a copy that replicates its rows and schema changes
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct CreateCopy {
    /// A name for the database copy: lower-case letters, digits and underscores
    name: String,

    /// The source: postgresql://, mysql://, mariadb:// or mongodb://USER@HOST:PORT/DATABASE
    #[arg(long, value_name = "URL")]
    from: String,

    /// The target: the URL of a PostgreSQL or MySQL database, iceberg, iceberg:CATALOG_URL, or topics; may be repeated
    #[arg(long, value_name = "URL", required = true)]
    to: Vec<String>,

    /// A file with the source's password
    #[arg(long, value_name = "FILE")]
    from_password_file: Option<String>,

    /// An environment variable with the source's password
    #[arg(long, value_name = "NAME", conflicts_with = "from_password_file")]
    from_password_variable: Option<String>,

    /// A file with the password of the SQL target
    #[arg(long, value_name = "FILE")]
    to_password_file: Option<String>,

    /// An environment variable with the password of the SQL target
    #[arg(long, value_name = "NAME", conflicts_with = "to_password_file")]
    to_password_variable: Option<String>,

    /// Only these tables: patterns for SCHEMA.TABLE, separated by commas
    #[arg(long, value_name = "LIST")]
    tables: Option<String>,

    /// Tables to exclude
    #[arg(long, value_name = "LIST", conflicts_with = "tables")]
    exclude_tables: Option<String>,

    /// Columns to leave out: patterns for SCHEMA.TABLE.COLUMN
    #[arg(long, value_name = "LIST")]
    exclude_columns: Option<String>,

    /// The maximum number of rows per hour that are read from the source after the initial snapshot, for example by
    /// comparisons [default: 36000000]
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(i64).range(1..))]
    budget: Option<i64>,

    /// A connector setting, prefixed with source., sql. or iceberg.; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,

    /// Change the copy if it exists with other options; it keeps its passwords unless you give new ones
    #[arg(long)]
    replace: bool,

    /// With --replace, allow the new options to copy columns that are excluded or masked now
    #[arg(long, requires = "replace")]
    reveal: bool,

    /// Only check the databases, without starting or changing the copy
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    api: Api,

    #[command(flatten)]
    connection: Connection,
}

impl CreateCopy {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let name = &self.name;
        let copies = worker::all(&self.api).await?;
        let existing = copies.iter().find(|copy| copy.name == *name);
        // A relative path of a password file starts at the working folder.
        let working_folder = Path::new("");
        let changes = Changes::plan(name, &self.definition(), existing, working_folder).await?;
        if changes.is_empty() {
            return output.line(format!(
                "database copy {name} already exists with these options"
            ));
        }
        // Adding connectors needs no `--replace`, so an interrupted command can be repeated as it was.
        if !changes.only_creates() && !self.replace {
            return Err(Failure::new(format!(
                "database copy {name} exists with other options; add --replace to change it"
            )));
        }

        // The worker checks the databases' settings and rights. The cluster must have no topic of a new copy yet.
        let obstacles = changes.check(&self.api, &self.connection.admin()?).await?;
        if !obstacles.is_empty() {
            return Err(Failure::new(format!(
                "{}\nklamm: nothing was changed; fix the problems above, and run this command again",
                obstacles.join("\nklamm: ")
            )));
        }
        if existing.is_some() {
            output.line(changes.line())?;
        }
        if self.dry_run {
            return output.line(format!(
                "database copy {name} can start; nothing was changed"
            ));
        }

        // A value cannot be taken back out of a topic, so neither a script nor KLAMM_YES reveals one by accident.
        if !changes.revealed.is_empty() && !self.reveal {
            return Err(Failure::new(format!(
                "these options would copy columns that are hidden now: {}. Nothing was changed; repeat the options \
                 that exclude or mask them, or add --reveal",
                changes.revealed.join(", ")
            )));
        }

        changes.make(&self.api).await?;
        let done = if existing.is_some() {
            "changed"
        } else {
            "started"
        };
        output.line(format!(
            "{done} copy {name}; klamm database status {name} shows its tables"
        ))
    }

    fn definition(&self) -> CopyDefinition {
        let place = |file: &Option<String>, variable: &Option<String>| {
            file.clone()
                .map(Password::File)
                .or(variable.clone().map(Password::Variable))
        };
        let mut definition = CopyDefinition::default();
        definition.from.clone_from(&self.from);
        definition.to.clone_from(&self.to);
        definition.from_password = place(&self.from_password_file, &self.from_password_variable);
        definition.to_password = place(&self.to_password_file, &self.to_password_variable);

        let (table, column) = if self.from.starts_with("mongodb") {
            ("collection", "field")
        } else {
            ("table", "column")
        };
        let options = [
            (format!("{table}.include.list"), self.tables.clone()),
            (format!("{table}.exclude.list"), self.exclude_tables.clone()),
            (
                format!("{column}.exclude.list"),
                self.exclude_columns.clone(),
            ),
            (BUDGET.to_owned(), self.budget.map(|rows| rows.to_string())),
        ];
        for (setting, value) in options {
            definition
                .settings
                .extend(value.map(|value| (format!("source.{setting}"), value)));
        }
        // `--set` comes last, so it overrides the options above.
        definition.settings.extend(self.set.iter().cloned());
        definition
    }
}
