//! The settings of a source that is part of a database copy. `klamm database` sets most of them.

use std::time::Duration;

use klamm_columns::copy;
use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, ConfigDef, Setting};

use super::Coverage;
use crate::engine::{Name, Patterns, choice, chosen};

const BUDGET: &str = "database.copy.rows.per.hour";
const GENERATION: &str = "database.copy.generation";
const NEW: &str = "database.copy.new";
const REBUILT: &str = "database.copy.rebuilt.tables";
const RELEASE: &str = "database.copy.release";
const TYPES: &str = "database.copy.types";
const VERIFY_INTERVAL: &str = "database.copy.verify.interval.ms";

const DAY_MS: i64 = 86_400_000;

pub(super) struct CopySettings {
    pub(super) name: String,
    pub(super) rows_per_hour: u64,
    /// `None` if tables are not verified in the background.
    pub(super) verify_interval: Option<Duration>,
    /// `Some(false)` once the copy has given up a position, so that its topics are older than its offsets.
    pub(super) release: Option<bool>,
    /// The check is that of a copy which does not exist yet.
    pub(super) is_new: bool,
    /// Release 0.3.0 created the copy, so it keeps its tables, and their types until they are rebuilt.
    is_first_generation: bool,
    rebuilt: Patterns,
    types: TypeFidelity,
}

/// How much of the source's types a table's records carry.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum TypeFidelity {
    /// Only Connect's types.
    Portable,
    /// The fields also name their [native](klamm_columns::native) types.
    Native,
    /// Like `Native`, with arrays and decimals as text, which can express all their values.
    Text,
}

impl CopySettings {
    pub(super) fn config() -> ConfigDef {
        ConfigDef::new()
            .define(
                Setting::string(copy::NAME)
                    .default("")
                    .doc("The database copy that this connector belongs to; klamm database copy sets it."),
            )
            .define(
                Setting::long(BUDGET)
                    .default("36000000")
                    .at_least(1)
                    .doc("Maximum number of rows per hour that a database copy reads in snapshots while it streams \
                        changes."),
            )
            .define(Setting::long(VERIFY_INTERVAL).optional().doc(
                "How often a database copy verifies each table in the background; 0 disables this. The default is one \
                 day, or 0 for a copy created by Klamm 0.3.0.",
            ))
            .define(
                Setting::int(GENERATION)
                    .default("1")
                    .at_least(1)
                    .doc("Format version of the database copy: 2 if it was created by Klamm 0.4.0 or later. Set by \
                        klamm database."),
            )
            .define(Setting::list(REBUILT).default("").doc(
                "Patterns for the tables that were rebuilt in a database copy created by Klamm 0.3.0. Set by klamm \
                 database.",
            ))
            .define(choice(TYPES, &["portable", "native", "text"]).doc(
                "How the records of a database copy represent the source's column types. Set by klamm database.",
            ))
            .define(
                Setting::boolean(RELEASE)
                    .optional()
                    .doc("If true, the task of a database copy drops its replication slot and stops reading. Set by \
                        klamm database."),
            )
            .define(Setting::boolean(NEW).default("false").doc(
                "If true, validation rejects leftovers from an earlier database copy with the same name. Set by klamm \
                 database.",
            ))
    }

    /// `None` for a connector that is no part of a copy.
    pub(super) fn new(config: &Config) -> Result<Option<Self>, Error> {
        let name: String = config.get(copy::NAME)?;
        if name.is_empty() {
            return Ok(None);
        }

        let is_first_generation = config.get::<usize>(GENERATION)? == 1;
        let interval_ms = config.get::<Option<i64>>(VERIFY_INTERVAL)?;
        let interval_ms = interval_ms.or((!is_first_generation).then_some(DAY_MS));
        Ok(Some(Self {
            rows_per_hour: config.get::<usize>(BUDGET)? as u64,
            name,
            verify_interval: interval_ms
                .filter(|ms| *ms > 0)
                .map(|ms| Duration::from_millis(ms.unsigned_abs())),
            release: config.get(RELEASE)?,
            is_new: config.get(NEW)?,
            is_first_generation,
            rebuilt: Patterns::of_setting(config, REBUILT)?,
            types: match chosen(config, TYPES)?.as_str() {
                "native" => TypeFidelity::Native,
                "text" => TypeFidelity::Text,
                _ => TypeFidelity::Portable,
            },
        }))
    }
}

impl Coverage {
    /// Whether the connector is the source of a database copy (`klamm database copy`).
    pub(crate) fn is_copy(&self) -> bool {
        self.copy.is_some()
    }

    pub(crate) fn is_new_copy(&self) -> bool {
        self.copy.as_ref().is_some_and(|copy| copy.is_new)
    }

    /// Whether the task is to free what it holds in the database, and then call [`Self::rest`].
    pub(crate) fn is_released(&self) -> bool {
        let release = self.copy.as_ref().and_then(|copy| copy.release);
        release == Some(true)
    }

    /// Whether the tables that belong to PostgreSQL's extensions are left out.
    #[cfg(feature = "postgres")]
    pub(crate) fn skips_extensions(&self) -> bool {
        let copy = self.copy.as_ref();
        copy.is_some_and(|copy| !copy.is_first_generation)
    }

    /// Whether hidden values are also kept out of keys and generated columns. A copy of 0.3.0 keeps what it has.
    pub(crate) fn hides_strictly(&self) -> bool {
        let copy = self.copy.as_ref();
        copy.is_some_and(|copy| !copy.is_first_generation)
    }

    /// Whether a table has the state of another copy, whose target is this one's source.
    pub(crate) fn is_state_of_sink(&self, table: &str) -> bool {
        self.is_copy() && table.starts_with(copy::OWN_TABLES)
    }

    pub(crate) fn type_fidelity(&self, (namespace, table): &Name) -> Result<TypeFidelity, Error> {
        let Some(copy) = &self.copy else {
            return Ok(TypeFidelity::Portable);
        };
        if copy.is_first_generation && !copy.rebuilt.matches(&format!("{namespace}.{table}"))? {
            return Ok(TypeFidelity::Portable);
        }
        Ok(copy.types)
    }
}
