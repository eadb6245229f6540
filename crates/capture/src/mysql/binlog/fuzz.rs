//! Entry points for the fuzz targets. A binlog and statements pass through the same code as in a
//! task, without a server. No input may make them panic.

use std::collections::HashMap;
use std::sync::LazyLock;

use bytes::Bytes;
use klamm_connect_api::Error;
use klamm_connect_api::config::Config;

use super::{
    Begin, Event, FilePosition, GtidSet, Log, MappedColumn, Query, ReadOptions, RowChange,
    RowsEvent, Storage, TableMap, json_text, kind,
};
use crate::engine::Name;
use crate::mysql::ddl::{self, Session, Statement};
use crate::mysql::schema::catalog::Catalog;
use crate::mysql::schema::definition::Definition;
use crate::mysql::settings::Capture;
use crate::mysql::table::Table;
use crate::mysql::types::cell::{Cell, code};
use crate::mysql::types::charset::Charsets;
use crate::mysql::wire::{Connection, Cursor, DecodeError, is_set};
use crate::parsers::{BinlogCell, BinlogRows, BinlogValue, Parsers};

/// The answers to the two statements of [`Log::open`]: one column, one row with `NONE`, and then OK.
const OPENING: &[u8] = b"\x01\0\0\0\x01\x01\0\0\0\xfe\x05\0\0\0\x04NONE\x01\0\0\0\xfe\x01\0\0\0\0";

/// A compressed event can hold millions of rows, and a witness gets its values all at once.
const WITNESSED_IMAGES_MAX: usize = 100;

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
    /// `witness` sees each event with rows, for a comparison with another reader.
    pub async fn read_binlog(
        packets: &[u8],
        is_mariadb: bool,
        witness: &mut dyn FnMut(&BinlogRows<'_>),
    ) -> Result<usize, Error> {
        let received = std::io::Cursor::new([OPENING, packets].concat());
        let mut connection =
            Connection::new(Box::new(tokio::io::join(received, tokio::io::sink())));
        connection.is_mariadb = is_mariadb;
        let mut log = Log::open(
            connection,
            &FilePosition::default(),
            None,
            ReadOptions::default(),
        )
        .await?;

        let mut tables = Tables::new(is_mariadb);
        let mut images = 0;
        while let Some(event) = log.next().await? {
            images += tables.read(&event, witness)?;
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

        let mut has_table = false;
        for text in statements.lines() {
            has_table |= tables.apply(text, &session);
        }
        has_table
    }
}

/// The tables that the events so far have described.
struct Tables {
    is_mariadb: bool,
    catalog: Catalog,
    mapped: HashMap<u64, MappedTable>,
}

struct MappedTable {
    name: Name,
    map: TableMap,
    body: Bytes,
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

    /// Returns the number of row images in the event. Some results are dropped, since their calls only have to run
    /// without a panic.
    fn read(
        &mut self,
        event: &Event,
        witness: &mut dyn FnMut(&BinlogRows<'_>),
    ) -> Result<usize, Error> {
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
                let map = TableMap::parse(rest, self.is_mariadb)?.ok_or(DecodeError)?;
                Definition::of_map(&map, &Charsets::default());
                let body = event.body.clone();
                self.mapped.insert(id, MappedTable { name, map, body });
            }
            other if RowChange::of(other).is_some() => {
                let rows = RowsEvent::parse(other, &event.body)?;
                let mapped = self.mapped.get(&rows.table_id).ok_or(DecodeError)?;
                witness(&BinlogRows {
                    table_map: &mapped.body,
                    kind: event.kind,
                    body: &event.body,
                    images: first_images(&mapped.map, &rows),
                });
                return self.read_rows(mapped, rows);
            }
            _ => {}
        }
        Ok(0)
    }

    fn read_rows(&self, mapped: &MappedTable, mut event: RowsEvent<'_>) -> Result<usize, Error> {
        let MappedTable { name, map, .. } = mapped;
        let charsets = Charsets::default();
        let definition = self
            .catalog
            .definition(name)
            .filter(|known| known.fits(map, self.is_mariadb, &charsets));
        let table = Table::new(&CAPTURE, name, definition.ok_or(DecodeError)?, &charsets)?;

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
        ddl::cascading_keys(text, session);
        let statement = ddl::parse(text, session);
        if self.catalog.apply(&CAPTURE, &statement).is_err() {
            return false;
        }
        let (Statement::Create { name, .. } | Statement::Alter { name, .. }) = &statement else {
            return false;
        };
        let Some(definition) = self.catalog.definition(name) else {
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

/// Reads row images up to the first malformed one, with nothing but the table map to go by.
fn first_images<'a>(map: &TableMap, event: &RowsEvent<'a>) -> Vec<Vec<BinlogCell<'a>>> {
    // A task refuses these events before it reads a value.
    let is_readable = event.is_full
        && event.change != RowChange::PartialUpdate
        && event.column_count == map.columns.len();

    let mut images = Vec::new();
    let mut rest = event.rows;
    while is_readable && !rest.is_empty() && images.len() < WITNESSED_IMAGES_MAX {
        let Ok(image) = image(map, &mut rest) else {
            break;
        };
        images.push(image);
    }
    images
}

fn image<'a>(map: &TableMap, rest: &mut Cursor<'a>) -> Result<Vec<BinlogCell<'a>>, DecodeError> {
    let nulls = rest.take(map.columns.len().div_ceil(8))?;
    let mut cells = Vec::new();
    for (index, column) in map.columns.iter().enumerate() {
        let start = rest.0;
        let value = if is_set(nulls, index) {
            BinlogValue::Null
        } else {
            value(column, rest)?
        };
        let bytes = &start[..start.len() - rest.0.len()];
        cells.push(BinlogCell { bytes, value });
    }
    Ok(cells)
}

fn value(column: &MappedColumn, rest: &mut Cursor<'_>) -> Result<BinlogValue, DecodeError> {
    let is_json = matches!(
        column.storage,
        Storage::Large {
            code: code::JSON,
            ..
        }
    );
    let is_unsigned = column.is_unsigned.unwrap_or(false);

    Ok(match column.storage.read(rest, is_unsigned)? {
        Cell::Null => BinlogValue::Null,
        Cell::Signed(number) => BinlogValue::Integer(number.into()),
        Cell::Unsigned(number) => BinlogValue::Integer(number.into()),
        Cell::Float(number) => BinlogValue::Float(number),
        Cell::Decimal(decimal) => BinlogValue::Decimal(decimal.to_plain_string()),
        Cell::Civil(civil) => BinlogValue::Civil(civil.parts, civil.us),
        Cell::Time(us) => BinlogValue::Time(us),
        Cell::Instant(us) => BinlogValue::Instant(us),
        Cell::Stored(bytes) if is_json => BinlogValue::Json(json_text(bytes)?),
        Cell::Stored(bytes) | Cell::Sent(bytes) => BinlogValue::Bytes(bytes.to_vec()),
    })
}
