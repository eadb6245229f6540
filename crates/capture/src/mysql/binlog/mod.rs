//! The binlog as a stream of events: checksums are verified, and compressed transactions and events unpacked.

mod event;
mod fuzz;
mod gtid;
mod json;
mod storage;
mod table_map;

use std::io::Read;

use bytes::{Buf, Bytes};
use klamm_connect_api::{Context, Error};

pub(super) use self::event::{Begin, Event, Query, RowChange, RowsEvent, kind};
pub(super) use self::gtid::{Gtid, GtidSet, Uuid};
pub(super) use self::json::json_text;
pub(super) use self::storage::Storage;
pub(super) use self::table_map::{MappedColumn, TableMap};
use super::wire::{Connection, Cursor, DecodeError, PACKET_BYTES_MAX, text};

const DUMP: u8 = 0x12;
const DUMP_GTID: u8 = 0x1e;
const NON_BLOCKING: u16 = 1;
const SEND_ANNOTATIONS: u16 = 2;
const THROUGH_GTID: u16 = 4;
const HEADER_BYTES: usize = 19;
/// The offsets of the event's kind, its size and its end position in the header.
const KIND_OFFSET: usize = 4;
const SIZE_OFFSET: usize = 9;
const END_OFFSET: usize = 13;
const CHECKSUM_BYTES: usize = 4;
/// The flag of events that the server makes up for a replica.
const ARTIFICIAL: u64 = 0x20;
/// The position of a file's first event.
pub(super) const FIRST: u64 = 4;
/// The server's code for a position that it cannot serve.
pub(super) const CANNOT_READ: u16 = 1236;

/// A position in the binlog of one server.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct FilePosition {
    pub(super) file: String,
    pub(super) pos: u64,
}

impl FilePosition {
    /// Returns the file's number and the position, by which positions are ordered. Names would not
    /// do, since a file's number may outgrow its six digits.
    pub(super) fn rank(&self) -> (u64, u64) {
        (file_number(&self.file), self.pos)
    }
}

impl std::fmt::Display for FilePosition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.file, self.pos)
    }
}

pub(super) fn file_number(file: &str) -> u64 {
    file.rsplit('.')
        .next()
        .and_then(|number| number.parse().ok())
        .unwrap_or(0)
}

/// How to read the binlog. The default reads to its present end, and displaces no replica.
#[derive(Clone, Copy, Default)]
pub(super) struct ReadOptions {
    /// With an id, the log waits for new events.
    pub(super) replica_id: u32,
    /// MariaDB also sends the statement of each change.
    pub(super) wants_statements: bool,
}

pub(super) struct Log {
    pub(super) connection: Connection,
    /// The end of the last event.
    pub(super) place: FilePosition,
    /// The start and fingerprint of the latest event that was read with `is_in_file`. Both are 0 until there is one.
    /// A restart checks that this event is still at its position.
    pub(super) last: (u64, i64),
    has_checksums: bool,
    /// The rest of a compressed transaction, and its start.
    unpacking: Option<(zstd::Decoder<'static, bytes::buf::Reader<Bytes>>, u64)>,
}

impl Log {
    /// Starts after `gtids` if there are any, and else at `place`.
    pub(super) async fn open(
        mut connection: Connection,
        place: &FilePosition,
        gtids: Option<&GtidSet>,
        reading: ReadOptions,
    ) -> Result<Self, Error> {
        let [checksum] = connection.first("SELECT @@global.binlog_checksum").await?;
        // The session declares that it reads checksums, and asks for a heartbeat every 500 ms (in nanoseconds), each
        // under its old and its new name. The capability 4 tells MariaDB that it reads GTID events.
        let mut session = format!(
            "SET @master_binlog_checksum = '{checksum}', @source_binlog_checksum = '{checksum}', \
             @master_heartbeat_period = 500000000, @source_heartbeat_period = 500000000, @mariadb_slave_capability = 4"
        );
        // MariaDB takes the GTIDs from the session, and MySQL from the request.
        if let Some(gtids) = gtids
            && connection.is_mariadb
        {
            session += &format!(", @slave_connect_state = '{gtids}', @slave_gtid_strict_mode = 1");
        }
        connection.query(&session).await?;

        let (command, arguments) = request(connection.is_mariadb, place, gtids, reading)?;
        connection.command(command, &arguments).await?;
        // After GTIDs, the server's first event says where that is.
        let place = if gtids.is_some() {
            FilePosition::default()
        } else {
            place.clone()
        };
        Ok(Self {
            connection,
            place,
            last: (0, 0),
            has_checksums: checksum != "NONE",
            unpacking: None,
        })
    }

    /// Whether [`Log::next`] would not wait.
    pub(super) fn has_event(&self) -> bool {
        self.unpacking.is_some() || self.connection.has_packet()
    }

    /// Returns the next event, or `None` at the end. It is safe to cancel.
    pub(super) async fn next(&mut self) -> Result<Option<Event>, Error> {
        loop {
            if let Some(event) = self
                .next_unpacked()
                .context("a compressed transaction cannot be unpacked")?
            {
                return Ok(Some(event));
            }

            let Some(mut packet) = self.connection.item().await? else {
                return Ok(None);
            };
            packet.try_get_u8().map_err(|_| DecodeError)?;
            let event = self.accept(packet)?;
            if event.kind != kind::PAYLOAD {
                return Ok(Some(event.inflated()?));
            }

            // Fields of a type and a counted value precede the compressed events. The type 0 ends
            // them.
            let mut fields = Cursor(&event.body);
            while fields.packed()? != 0 {
                fields.counted()?;
            }
            let packed = event.body.slice_ref(fields.0).reader();
            self.unpacking = Some((zstd::Decoder::with_buffer(packed)?, event.start));
        }
    }

    /// Verifies an event's checksum, parses its header, and moves the position past it.
    fn accept(&mut self, mut bytes: Bytes) -> Result<Event, Error> {
        let kind = *bytes.get(KIND_OFFSET).ok_or(DecodeError)?;
        let length = bytes.len() as u64;
        let covered = bytes
            .len()
            .checked_sub(CHECKSUM_BYTES)
            .filter(|covered| *covered > KIND_OFFSET)
            .ok_or(DecodeError)?;
        if kind == kind::FORMAT {
            // The byte before the checksum names the file's algorithm, and 1 is CRC-32. This event itself is not
            // verified, since the server changes its flags after it has computed the checksum.
            self.has_checksums = bytes[covered - 1] == 1;
        } else if self.has_checksums {
            let mut checksum = flate2::Crc::new();
            checksum.update(&bytes[..covered]);
            if checksum.sum().to_le_bytes() != bytes[covered..] {
                return Err(Error::data(format!(
                    "the binlog event after {} has a wrong checksum",
                    self.place
                )));
            }
            bytes.truncate(covered);
        }

        let mut header = Cursor(bytes.get(END_OFFSET..HEADER_BYTES).ok_or(DecodeError)?);
        let end = header.little(4)?;
        let flags = header.little(2)?;
        let mut event = Event::new(bytes)?;
        event.start = self.place.pos;

        // The server makes up or alters the other events while it sends them.
        let is_as_stored = flags & ARTIFICIAL == 0
            && ![kind::HEARTBEAT, kind::HEARTBEAT_2, kind::FORMAT].contains(&kind);
        if kind == kind::ROTATE {
            let mut body = Cursor(&event.body);
            self.place = FilePosition {
                pos: body.little(8)?,
                file: text(body.0),
            };
        } else if end > 0 {
            let end = widened_end(kind, end, self.place.pos);
            // The server may repeat the head of a file, which must not move the position back.
            self.place.pos = self.place.pos.max(end);
            event.start = end.saturating_sub(length);
            event.is_in_file = is_as_stored;
            if event.is_in_file {
                self.last = (event.start, event.fingerprint());
            }
        } else if is_as_stored {
            // MariaDB 11.4 gives no positions within a transaction.
            self.place.pos += length;
        }
        Ok(event)
    }

    /// Unpacks one event at a time, so that a large transaction takes only the memory of its compressed form.
    fn next_unpacked(&mut self) -> Result<Option<Event>, Error> {
        let Some((decoder, start)) = &mut self.unpacking else {
            return Ok(None);
        };
        let mut bytes = Vec::new();
        if decoder.take(HEADER_BYTES as u64).read_to_end(&mut bytes)? == 0 {
            self.unpacking = None;
            return Ok(None);
        }

        let length = Cursor(bytes.get(SIZE_OFFSET..).ok_or(DecodeError)?).little(4)? as usize;
        decoder
            .take(length.clamp(HEADER_BYTES, PACKET_BYTES_MAX) as u64 - HEADER_BYTES as u64)
            .read_to_end(&mut bytes)?;
        if bytes.len() != length {
            return Err(DecodeError.into());
        }

        Ok(Some(Event {
            start: *start,
            ..Event::new(bytes.into())?
        }))
    }
}

/// Returns the position in its file at which an event ends that is read at `pos`. The `end` in its header has only
/// 32 bits, and one large transaction can take a file beyond that.
fn widened_end(kind: u8, end: u64, pos: u64) -> u64 {
    // These occur only at the head of a file, however far the reader is.
    if [kind::FORMAT, kind::PREVIOUS_GTIDS, kind::START_ENCRYPTION].contains(&kind) {
        return end;
    }

    // An end that is more than 2 GiB behind the position has wrapped around.
    let has_wrapped = end + (1 << 31) < pos & 0xffff_ffff;
    ((pos >> 32) + u64::from(has_wrapped)) << 32 | end
}

/// Returns the command that asks for the binlog, and its arguments.
fn request(
    is_mariadb: bool,
    place: &FilePosition,
    gtids: Option<&GtidSet>,
    reading: ReadOptions,
) -> Result<(u8, Vec<u8>), Error> {
    let id = reading.replica_id.to_le_bytes();
    let mut flags = if reading.replica_id == 0 {
        NON_BLOCKING
    } else {
        0
    };
    if is_mariadb && reading.wants_statements {
        flags |= SEND_ANNOTATIONS;
    }

    let (file, pos) = match gtids {
        Some(gtids) if !is_mariadb => {
            let set = gtids.encode();
            let flags = (flags | THROUGH_GTID).to_le_bytes();
            let size = (set.len() as u32).to_le_bytes();
            // The four zeros are the length of an empty file name, since the GTIDs choose the file.
            return Ok((
                DUMP_GTID,
                [&flags[..], &id, &[0; 4], &FIRST.to_le_bytes(), &size, &set].concat(),
            ));
        }
        // MariaDB has got the GTIDs through the session, and ignores the file and the position.
        Some(_) => ("", FIRST),
        None => (place.file.as_str(), place.pos.max(FIRST)),
    };

    let pos =
        u32::try_from(pos).context(format!("without GTIDs, the server cannot start at {place}"))?;
    Ok((
        DUMP,
        [
            &pos.to_le_bytes()[..],
            &flags.to_le_bytes(),
            &id,
            file.as_bytes(),
        ]
        .concat(),
    ))
}

#[cfg(test)]
mod tests {
    use super::{kind, widened_end};

    #[test]
    fn a_repeated_head_of_a_large_file_has_not_wrapped() {
        const GIB: u64 = 1 << 30;
        assert_eq!(widened_end(kind::FORMAT, 126, 3 * GIB), 126);
        assert_eq!(widened_end(kind::START_ENCRYPTION, 296, 5 * GIB), 296);
        assert_eq!(widened_end(kind::WRITE, 126, 4 * GIB - 9), 4 * GIB + 126);
    }
}
