//! Entry points for the fuzz targets: a binlog and statements take the ways that they take in a task, without a
//! server. No input may make them panic.

use std::collections::HashMap;
use std::sync::LazyLock;

use klamm_connect_api::Error;
use klamm_connect_api::config::Config;

use super::{
    Begin, Event, GtidSet, Log, Place, Query, Reading, RowChange, RowsEvent, TableMap, kind,
};
use crate::engine::Name;
use crate::mysql::catalog::Catalog;
use crate::mysql::charset::Charsets;
use crate::mysql::ddl::{self, Session, Statement};
use crate::mysql::definition::Definition;
use crate::mysql::settings::Capture;
use crate::mysql::table::Table;
use crate::mysql::wire::{Connection, Cursor, Malformed};
use crate::unstable::Parsers;

/// The answers to the two statements of [`Log::open`]: one column, one row with `NONE`, and then OK.
const OPENING: &[u8] = b"\x01\0\0\0\x01\x01\0\0\0\xfe\x05\0\0\0\x04NONE\x01\0\0\0\xfe\x01\0\0\0\0";

static CAPTURE: LazyLock<Capture> = LazyLock::new(|| {
    let settings = [
        ("database.hostname", "host"),
        ("database.user", "user"),
        ("topic.prefix", "prefix"),
    ];
    let settings = settings
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
    let config =
        Config::new(Capture::config("disabled"), settings).expect("the settings are complete");
    Capture::new(&config, "mysql").expect("the settings are valid")
});

impl Parsers {
    /// Reads the packets of a binlog to their end, and returns the number of row images that became values.
    pub async fn read_binlog(packets: &[u8], is_mariadb: bool) -> Result<usize, Error> {
        let received = std::io::Cursor::new([OPENING, packets].concat());
        let mut connection =
            Connection::new(Box::new(tokio::io::join(received, tokio::io::sink())));
        connection.is_mariadb = is_mariadb;
        let mut log = Log::open(connection, &Place::default(), None, Reading::default()).await?;
        let mut tables = Tables::new(is_mariadb);
        let mut images = 0;
        while let Some(event) = log.next().await? {
            images += tables.read(&event)?;
        }
        Ok(images)
    }

    /// Applies one statement from each line. Returns whether one of them defines a table that can be captured.
    pub fn apply_ddl(statements: &str, is_mariadb: bool) -> bool {
        let session = Session {
            database: "test".to_owned(),
            is_mariadb,
            ..Session::default()
        };
        let mut tables = Tables::new(is_mariadb);
        statements
            .lines()
            .filter(|text| tables.apply(text, &session))
            .count()
            > 0
    }
}

/// The tables that the events so far have described.
struct Tables {
    is_mariadb: bool,
    catalog: Catalog,
    mapped: HashMap<u64, (Name, TableMap)>,
}

impl Tables {
    fn new(is_mariadb: bool) -> Self {
        let mut tables = Self {
            is_mariadb,
            catalog: Catalog::default(),
            mapped: HashMap::new(),
        };
        // A task learns this from the server. Without it, no row with a text column fits its table.
        tables.apply(
            "CREATE DATABASE test CHARACTER SET utf8mb4",
            &Session::default(),
        );
        tables
    }

    /// Returns the number of row images in the event.
    fn read(&mut self, event: &Event) -> Result<usize, Error> {
        if let Some(gtid) = Begin::parse(event)?.and_then(|begin| begin.gtid) {
            GtidSet::default().add(&gtid);
        }
        match event.kind {
            kind::PREVIOUS_GTIDS => drop(GtidSet::decode(Cursor(&event.body))?.to_string()),
            kind::QUERY | kind::LOAD_QUERY => {
                let query = Query::parse(event)?;
                let session = Session {
                    database: String::from_utf8_lossy(query.database).into_owned(),
                    sql_mode: query.sql_mode,
                    is_mariadb: self.is_mariadb,
                    ..Session::default()
                };
                self.apply(&String::from_utf8_lossy(query.text), &session);
            }
            kind::TABLE_MAP => {
                let (id, description) = TableMap::split(&event.body)?;
                let mut rest = Cursor(description);
                let name = TableMap::name(&mut rest)?;
                let map = TableMap::parse(rest, self.is_mariadb)?.ok_or(Malformed)?;
                Definition::of_map(&map, &Charsets::default());
                self.mapped.insert(id, (name, map));
            }
            other if RowChange::of(other).is_some() => {
                return self.read_rows(RowsEvent::parse(other, &event.body)?);
            }
            _ => {}
        }
        Ok(0)
    }

    fn read_rows(&self, mut event: RowsEvent<'_>) -> Result<usize, Error> {
        let (name, map) = self.mapped.get(&event.table_id).ok_or(Malformed)?;
        let charsets = Charsets::default();
        let definition = self
            .catalog
            .definition(name)
            .filter(|known| known.fits(map, self.is_mariadb, &charsets));
        let table = Table::new(&CAPTURE, name, definition.ok_or(Malformed)?, &charsets)?;
        let storages: Vec<_> = map.columns.iter().map(|column| column.storage).collect();
        let mut images = 0;
        while !event.rows.is_empty() && !storages.is_empty() {
            table.image(&CAPTURE, &storages, &mut event.rows)?;
            images += 1;
        }
        Ok(images)
    }

    /// Returns whether the statement leaves its table with a definition that can be captured.
    fn apply(&mut self, text: &str, session: &Session) -> bool {
        let statement = ddl::parse(text, session);
        let is_applied = self.catalog.apply(&CAPTURE, &statement).is_ok();
        let (Statement::Create { name, .. } | Statement::Alter { name, .. }) = &statement else {
            return false;
        };
        let Some(definition) = self.catalog.definition(name).filter(|_| is_applied) else {
            return false;
        };
        // Definitions are stored with the offsets, and must be the same after a restart.
        let stored = serde_json::to_string(definition).expect("a definition can be stored");
        assert_eq!(
            &serde_json::from_str::<Definition>(&stored).expect("and read again"),
            definition
        );
        Table::new(&CAPTURE, name, definition, &Charsets::default()).is_ok()
    }
}
