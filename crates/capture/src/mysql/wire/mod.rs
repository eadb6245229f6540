//! A connection in MySQL's client protocol: packets, queries, and rows that are read as they arrive.
//!
//! The SQL drivers cannot receive a binlog, and allocate for each value of a row.

mod cursor;
mod login;
mod rows;

use bytes::{Buf, Bytes, BytesMut};
use klamm_connect_api::{Context, Error};
use klamm_dial::Socket;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub(super) use self::cursor::{Cursor, DecodeError, is_set, text};
pub(super) use self::login::Server;
pub(super) use self::rows::Rows;
use crate::limits::REQUEST_TIMEOUT;

const LOST: &str = "the connection to the database is lost";
const READ_BYTES: usize = 128 << 10;
/// A packet of this size is continued by the next one.
const PIECE_BYTES: usize = 0xff_ffff;
/// The server's own limit, and room for an event's header.
pub(super) const PACKET_BYTES_MAX: usize = (1 << 30) + 1024;
const QUIT: u8 = 1;
const QUERY: u8 = 3;

/// A row of a query as text. NULL is empty.
pub(super) type Row = Vec<String>;

pub(super) struct Connection {
    socket: Box<dyn Socket>,
    input: BytesMut,
    /// The pieces so far of a packet of 16 MiB or more.
    pieces: BytesMut,
    sequence: u8,
    /// The server's code for the error of the last command, or 0.
    pub(super) error_code: u16,
    pub(super) is_mariadb: bool,
}

impl Connection {
    pub(super) fn new(socket: Box<dyn Socket>) -> Self {
        Self {
            socket,
            input: BytesMut::new(),
            pieces: BytesMut::new(),
            sequence: 0,
            error_code: 0,
            is_mariadb: false,
        }
    }

    /// Runs one statement and returns all its rows.
    pub(super) async fn query(&mut self, statement: &str) -> Result<Vec<Row>, Error> {
        let asking = async {
            self.command(QUERY, statement.as_bytes()).await?;
            let count = Cursor(&self.packet().await?).packed()?;
            let mut rows = Vec::new();
            if count > 0 {
                // The descriptions of the columns are skipped.
                while self.item().await?.is_some() {}
                while let Some(row) = self.item().await? {
                    rows.push(text_row(&row, count)?);
                }
            }
            Ok(rows)
        };
        tokio::time::timeout(REQUEST_TIMEOUT, asking)
            .await
            .context(LOST)?
    }

    /// Returns the first `N` values of a statement's first row. Missing ones are empty.
    pub(super) async fn first<const N: usize>(
        &mut self,
        statement: &str,
    ) -> Result<[String; N], Error> {
        Ok(columns(
            self.query(statement)
                .await?
                .into_iter()
                .next()
                .unwrap_or_default(),
        ))
    }

    /// Ends the session properly, so that the server counts no aborted client.
    pub(super) async fn close(mut self) {
        let _ = self.command(QUIT, &[]).await;
    }

    pub(super) async fn command(&mut self, code: u8, arguments: &[u8]) -> Result<(), Error> {
        self.sequence = 0;
        self.error_code = 0;
        self.send(&[&[code], arguments].concat()).await
    }

    async fn send(&mut self, payload: &[u8]) -> Result<(), Error> {
        if payload.len() >= PIECE_BYTES {
            return Err(Error::new(
                "a statement for the database has more than 16 MiB",
            ));
        }
        let packet = framed(self.sequence, payload);
        self.sequence = self.sequence.wrapping_add(1);
        self.socket.write_all(&packet).await.context(LOST)?;
        self.socket.flush().await.context(LOST)
    }

    /// Returns the next packet of a list, or `None` at the list's end. It is safe to cancel.
    pub(super) async fn item(&mut self) -> Result<Option<Bytes>, Error> {
        let packet = self.packet().await?;
        // The end is a short packet that starts with 0xfe. A row that starts so has at least 9
        // bytes.
        Ok((packet.first() != Some(&0xfe) || packet.len() >= 9).then_some(packet))
    }

    /// Whether the next packet has arrived whole.
    pub(super) fn has_packet(&self) -> bool {
        Cursor(&self.input)
            .little(3)
            .is_ok_and(|length| self.input.len() >= 4 + length as usize)
    }

    /// Returns the next packet, or the error that it holds. It is safe to cancel.
    async fn packet(&mut self) -> Result<Bytes, Error> {
        loop {
            while !self.has_packet() {
                // The buffer grows only when it is nearly full, which avoids both tiny reads and an allocation for
                // each.
                if self.input.capacity() - self.input.len() < READ_BYTES / 8 {
                    self.input.reserve(READ_BYTES);
                }
                if self.socket.read_buf(&mut self.input).await.context(LOST)? == 0 {
                    return Err(Error::new(LOST));
                }
            }

            // The header has three bytes of length, and a sequence number that the answer continues.
            let length = self.input.get_uint_le(3) as usize;
            self.sequence = self.input.get_u8().wrapping_add(1);
            let mut packet = self.input.split_to(length);
            if length == PIECE_BYTES || !self.pieces.is_empty() {
                if self.pieces.len() + length > PACKET_BYTES_MAX {
                    return Err(DecodeError.into());
                }
                self.pieces.extend_from_slice(&packet);
                if length == PIECE_BYTES {
                    continue;
                }
                packet = std::mem::take(&mut self.pieces);
            }

            // An error packet starts with 0xff.
            return if packet.first() == Some(&0xff) {
                Err(self.refusal(&packet))
            } else {
                Ok(packet.freeze())
            };
        }
    }

    fn refusal(&mut self, packet: &[u8]) -> Error {
        let mut packet = Cursor(&packet[1..]);
        self.error_code = packet.little(2).unwrap_or(0) as u16;
        // `#` and the SQLSTATE of five characters may precede the message.
        let message = packet
            .0
            .strip_prefix(b"#")
            .and_then(|rest| rest.get(5..))
            .unwrap_or(packet.0);
        Error::of_class(
            "java.sql.SQLException",
            format!("{} (error {})", text(message), self.error_code),
        )
    }
}

fn framed(sequence: u8, payload: &[u8]) -> Vec<u8> {
    [
        &(payload.len() as u32).to_le_bytes()[..3],
        &[sequence],
        payload,
    ]
    .concat()
}

fn text_row(packet: &[u8], count: usize) -> Result<Row, DecodeError> {
    let mut packet = Cursor(packet);
    let mut value = || match packet.0.first() {
        Some(0xfb) => packet.byte().map(|_| String::new()),
        _ => packet.counted().map(text),
    };
    (0..count).map(|_| value()).collect()
}

/// Returns the first `N` values of a row. Missing ones are empty.
pub(super) fn columns<const N: usize>(row: Row) -> [String; N] {
    let mut values = row.into_iter();
    std::array::from_fn(|_| values.next().unwrap_or_default())
}

pub(super) fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Returns a string literal. The session's `sql_mode` lets a backslash escape.
pub(super) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}
