//! A binlog event, and the bodies of those that begin a transaction, hold a statement or hold rows.

use std::io::Read;

use bytes::Bytes;

use super::{Gtid, HEADER_BYTES};
use crate::mysql::wire::{Cursor, DecodeError, PACKET_BYTES_MAX, is_set, text};

/// The server's numbers for events.
pub(crate) mod kind {
    pub(crate) const QUERY: u8 = 2;
    pub(crate) const ROTATE: u8 = 4;
    pub(crate) const FORMAT: u8 = 15;
    pub(crate) const XID: u8 = 16;
    pub(crate) const LOAD_QUERY: u8 = 18;
    pub(crate) const TABLE_MAP: u8 = 19;
    pub(crate) const WRITE_1: u8 = 23;
    pub(crate) const UPDATE_1: u8 = 24;
    pub(crate) const DELETE_1: u8 = 25;
    pub(crate) const INCIDENT: u8 = 26;
    pub(crate) const HEARTBEAT: u8 = 27;
    pub(crate) const ROWS_QUERY: u8 = 29;
    pub(crate) const WRITE: u8 = 30;
    pub(crate) const UPDATE: u8 = 31;
    pub(crate) const DELETE: u8 = 32;
    pub(crate) const GTID: u8 = 33;
    pub(crate) const ANONYMOUS_GTID: u8 = 34;
    pub(crate) const PREVIOUS_GTIDS: u8 = 35;
    pub(crate) const XA_PREPARE: u8 = 38;
    pub(crate) const PARTIAL_UPDATE: u8 = 39;
    pub(crate) const PAYLOAD: u8 = 40;
    pub(crate) const HEARTBEAT_2: u8 = 41;
    pub(crate) const TAGGED_GTID: u8 = 42;
    pub(crate) const ANNOTATION: u8 = 160;
    pub(crate) const MARIADB_GTID: u8 = 162;
    pub(crate) const START_ENCRYPTION: u8 = 164;
    pub(crate) const COMPRESSED_QUERY: u8 = 165;
    pub(crate) const COMPRESSED_WRITE_1: u8 = 166;
    pub(crate) const COMPRESSED_DELETE_1: u8 = 168;
}

/// The flag of events that a reader may skip if it does not know them.
const IGNORABLE: u64 = 0x80;
/// Known events that change no row: stop, the context of statements, group replication, MariaDB's bookkeeping.
const HARMLESS: &[u8] = &[
    3, 4, 5, 9, 11, 13, 14, 15, 17, 27, 28, 35, 36, 37, 41, 161, 163, 164,
];

/// The bytes of a GTID event's logical clock: its type, `last_committed` and `sequence_number`.
const LOGICAL_CLOCK_BYTES: usize = 17;
/// The bytes that the event of `LOAD DATA` adds to the header of a statement.
const LOAD_HEADER_BYTES: usize = 13;

// The flags of MariaDB's GTID event.
const STANDALONE: u8 = 1;
const GROUP_COMMIT_ID: u8 = 2;
const PREPARED_XA: u8 = 64;
const COMPLETED_XA: u8 = 128;

// The extra flags of that event.
const START_ALTER: u8 = 2;
const ROLLBACK_ALTER: u8 = 8;

// The codes of a statement's status variables.
const STATUS_FLAGS: u8 = 0;
const STATUS_SQL_MODE: u8 = 1;
const STATUS_AUTO_INCREMENT: u8 = 3;
const STATUS_CHARSET: u8 = 4;
const STATUS_CATALOG: u8 = 6;

#[derive(Debug, Clone)]
pub(crate) struct Event {
    pub(crate) kind: u8,
    pub(crate) time_s: u32,
    pub(crate) server_id: u32,
    pub(crate) is_harmless: bool,
    /// Its position. An event within a compressed transaction has that transaction's position.
    pub(crate) start: u64,
    /// The file has these very bytes at `start`.
    pub(crate) is_in_file: bool,
    pub(crate) body: Bytes,
}

impl Event {
    /// `bytes` are the header and the body, without a checksum.
    pub(crate) fn new(mut bytes: Bytes) -> Result<Self, DecodeError> {
        let mut header = Cursor(&bytes);
        let time_s = header.little(4)? as u32;
        let kind = header.byte()?;
        let server_id = header.little(4)? as u32;
        // The event's size and its end position are skipped.
        header.take(8)?;
        let is_harmless = header.little(2)? & IGNORABLE != 0 || HARMLESS.contains(&kind);

        let body = bytes.split_off(HEADER_BYTES);
        Ok(Self {
            kind,
            time_s,
            server_id,
            is_harmless,
            start: 0,
            is_in_file: false,
            body,
        })
    }

    /// Returns a number that tells this event from another one at the same position.
    pub(crate) fn fingerprint(&self) -> i64 {
        let seed = u64::from(self.time_s) << 8 | u64::from(self.kind);
        // JSON readers keep 53 bits.
        (twox_hash::XxHash3_64::oneshot_with_seed(seed, &self.body) >> 11) as i64
    }

    /// Returns the plain form of an event that MariaDB has compressed, and any other as it is.
    pub(crate) fn inflated(self) -> Result<Self, DecodeError> {
        // Only the statement's text or the rows are compressed. Parsing the event as a plain one finds their start,
        // and `rest` is moved there.
        let mut rest = Cursor(&self.body);
        let kind = match self.kind {
            kind::COMPRESSED_QUERY => {
                rest.0 = Query::parse(&Self {
                    kind: kind::QUERY,
                    ..self.clone()
                })
                .map(|query| &self.body[self.body.len() - query.text.len()..])?;
                kind::QUERY
            }
            kind::COMPRESSED_WRITE_1..=kind::COMPRESSED_DELETE_1 => {
                // Both ranges have the order write, update, delete.
                let kind = self.kind - kind::COMPRESSED_WRITE_1 + kind::WRITE_1;
                rest = RowsEvent::parse(kind, &self.body)?.rows;
                kind
            }
            _ => return Ok(self),
        };

        // The head stays as it is. The compressed part starts with a byte whose low three bits are the width of the
        // plain length, and then that length.
        let mut body = self.body[..self.body.len() - rest.0.len()].to_vec();
        let width = rest.byte()? & 7;
        let length = rest.big(width.into())?.min(PACKET_BYTES_MAX as u64);
        let read = flate2::bufread::ZlibDecoder::new(rest.0)
            .take(length)
            .read_to_end(&mut body);
        if read.ok() != Some(length as usize) {
            return Err(DecodeError);
        }

        Ok(Self {
            kind,
            body: body.into(),
            ..self
        })
    }
}

/// The first event of a transaction.
#[derive(Default)]
pub(crate) struct Begin {
    pub(crate) gtid: Option<Gtid>,
    /// The time of the commit on the server where it began.
    pub(crate) time_us: Option<i64>,
    /// It stands for BEGIN too, as in MariaDB.
    pub(crate) is_open: bool,
    /// The transaction is prepared now and decided later.
    pub(crate) is_xa: bool,
    /// MariaDB announces or withdraws an ALTER TABLE, which changes nothing.
    pub(crate) is_notice: bool,
}

impl Begin {
    /// `None` if the event is of another kind.
    pub(crate) fn parse(event: &Event) -> Result<Option<Self>, DecodeError> {
        let mut body = Cursor(&event.body);
        Ok(Some(match event.kind {
            kind::GTID | kind::ANONYMOUS_GTID => {
                let _flags = body.byte()?;
                // The origin is the server's UUID and a tag, which is empty in this event.
                let gtid = Gtid::MySql {
                    origin: (body.array()?, String::new()),
                    number: body.little(8)?,
                };

                // The commit time on this server has seven bytes. Its highest bit says that the time on the original
                // server follows. MySQL 5.7 has neither, so a short event is no error. A time of 0 is unknown.
                let time = body.take(LOGICAL_CLOCK_BYTES).and_then(|_| body.little(7));
                let time = time.and_then(|time| {
                    if time >> 55 == 1 {
                        body.little(7)
                    } else {
                        Ok(time)
                    }
                });
                let time_us = time.ok().filter(|time| *time > 0).map(|time| time as i64);
                Self {
                    gtid: (event.kind == kind::GTID).then_some(gtid),
                    time_us,
                    ..Self::default()
                }
            }
            kind::TAGGED_GTID => Self::tagged(body)?,
            kind::MARIADB_GTID => Self::mariadb(body, event.server_id)?,
            _ => return Ok(None),
        }))
    }

    /// Parses a GTID event with a tag. Its fields are numbered: 1 is the server's UUID, 2 the
    /// transaction's number, 3 the tag, and 6 and 7 are the commit times on this and on the
    /// original server.
    fn tagged(mut body: Cursor<'_>) -> Result<Self, DecodeError> {
        let mut uuid = [0; 16];
        let mut tag = String::new();
        let mut number = 0;
        let mut time_us = None;

        // A version, a size and the last needed field precede the numbered fields.
        for _ in 0..3 {
            body.varying()?;
        }

        while !body.is_empty() {
            match body.varying()? {
                1 => {
                    for byte in &mut uuid {
                        *byte = body.varying()? as u8;
                    }
                }
                // The number is signed, and has its sign in the lowest bit.
                2 => number = body.varying()? >> 1,
                3 => {
                    let length = body.varying()?;
                    tag = text(body.take(length as usize)?);
                }
                // A time has 55 bits. The original one comes second, so it wins if the event has it.
                6 | 7 => time_us = Some((body.varying()? & ((1 << 55) - 1)) as i64),
                // No later field is needed.
                8.. => break,
                _ => drop(body.varying()?),
            }
        }

        Ok(Self {
            gtid: Some(Gtid::MySql {
                origin: (uuid, tag),
                number,
            }),
            time_us,
            ..Self::default()
        })
    }

    /// Parses MariaDB's GTID event: the number, the domain, the flags, perhaps the id of a group
    /// commit, and then the extra flags. An XA transaction has its id before those.
    fn mariadb(mut body: Cursor<'_>, server: u32) -> Result<Self, DecodeError> {
        let number = body.little(8)?;
        let domain = body.little(4)? as u32;
        let flags = body.byte()?;
        let [is_standalone, has_group, is_xa, ends_xa] =
            [STANDALONE, GROUP_COMMIT_ID, PREPARED_XA, COMPLETED_XA].map(|flag| flags & flag != 0);
        if has_group {
            body.take(8)?;
        }
        let is_notice = !is_xa
            && !ends_xa
            && body
                .byte()
                .is_ok_and(|extra| extra & (START_ALTER | ROLLBACK_ALTER) != 0);

        let gtid = Some(Gtid::MariaDb {
            domain,
            server,
            number,
        });
        Ok(Self {
            gtid,
            time_us: None,
            is_open: !is_standalone,
            is_xa,
            is_notice,
        })
    }
}

/// A statement, with the part of its session that decides what it means.
pub(crate) struct Query<'a> {
    pub(crate) thread: u32,
    pub(crate) database: &'a [u8],
    pub(crate) sql_mode: u64,
    /// The ids of the client's collation and of the server's.
    pub(crate) collations: Option<(u16, u16)>,
    pub(crate) text: &'a [u8],
}

impl<'a> Query<'a> {
    pub(crate) fn parse(event: &'a Event) -> Result<Self, DecodeError> {
        let mut body = Cursor(&event.body);
        // The cast drops the execution time, which follows the thread's id.
        let thread = body.little(8)? as u32;
        let database_length = body.byte()?;
        let _error_code = body.take(2)?;
        let status_length = body.little(2)?;
        if event.kind == kind::LOAD_QUERY {
            body.take(LOAD_HEADER_BYTES)?;
        }

        let mut status = Cursor(body.take(status_length as usize)?);
        let database = body.take(database_length.into())?;
        let _terminator = body.byte()?;

        let mut query = Self {
            thread,
            database,
            sql_mode: 0,
            collations: None,
            text: body.0,
        };

        // Variables have no lengths. Both servers write the needed ones before any that is unknown here.
        loop {
            match status.byte() {
                Ok(STATUS_FLAGS | STATUS_AUTO_INCREMENT) => drop(status.take(4)?),
                Ok(STATUS_SQL_MODE) => query.sql_mode = status.little(8)?,
                Ok(STATUS_CATALOG) => drop(status.prefixed(1)?),
                Ok(STATUS_CHARSET) => {
                    // The cast drops the connection's collation, which follows the client's.
                    let client = status.little(4)? as u16;
                    let server = status.little(2)? as u16;
                    query.collations = Some((client, server));
                }
                _ => return Ok(query),
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum RowChange {
    Insert,
    Update,
    Delete,
    /// An update with differences in place of JSON documents.
    PartialUpdate,
}

impl RowChange {
    pub(crate) fn of(kind: u8) -> Option<Self> {
        match kind {
            kind::WRITE | kind::WRITE_1 => Some(Self::Insert),
            kind::UPDATE | kind::UPDATE_1 => Some(Self::Update),
            kind::DELETE | kind::DELETE_1 => Some(Self::Delete),
            kind::PARTIAL_UPDATE => Some(Self::PartialUpdate),
            _ => None,
        }
    }
}

pub(crate) struct RowsEvent<'a> {
    pub(crate) change: RowChange,
    pub(crate) table_id: u64,
    pub(crate) column_count: usize,
    /// Every image has all columns.
    pub(crate) is_full: bool,
    pub(crate) rows: Cursor<'a>,
}

impl<'a> RowsEvent<'a> {
    pub(crate) fn parse(kind: u8, body: &'a [u8]) -> Result<Self, DecodeError> {
        let change = RowChange::of(kind).ok_or(DecodeError)?;
        let mut body = Cursor(body);
        let table_id = body.little(6)?;
        let _flags = body.take(2)?;
        // Version 2 of the event has extra data, whose length counts its own two bytes.
        if kind >= kind::WRITE {
            let extra = body.little(2)?.checked_sub(2).ok_or(DecodeError)?;
            body.take(extra as usize)?;
        }

        let column_count = body.packed()?;
        // An update has a before and an after image. Each image has a bitmap of the columns that it contains.
        let image_count = if matches!(change, RowChange::Insert | RowChange::Delete) {
            1
        } else {
            2
        };
        let mut is_full = true;
        for _ in 0..image_count {
            let present = body.take(column_count.div_ceil(8))?;
            is_full &= (0..column_count).all(|column| is_set(present, column));
        }

        Ok(Self {
            change,
            table_id,
            column_count,
            is_full,
            rows: body,
        })
    }
}
