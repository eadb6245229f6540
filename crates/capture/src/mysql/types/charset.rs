//! Text in the server's character sets.
//!
//! Unicode is decoded here. For any other set the server itself says what each sequence of bytes means, so the
//! binlog gives the same text as a query does.

use std::collections::HashMap;
use std::sync::Arc;

use klamm_connect_api::Error;

use crate::mysql::wire::{Connection, columns, quoted};
use crate::types::from_hex;

#[derive(Debug, Clone)]
pub(crate) enum Charset {
    Utf8,
    Utf16 { is_little: bool },
    Utf32,
    Table(Arc<Characters>),
}

/// The characters of a set, by their bytes as a number. No character's bytes begin another's.
#[derive(Debug)]
pub(crate) struct Characters {
    single: [Option<char>; 256],
    longer: HashMap<u32, char>,
    /// ASCII is itself, as in all sets but `swe7`.
    has_ascii: bool,
    is_gb18030: bool,
}

impl Charset {
    /// `None` if the bytes are no text in this set, or if Unicode lacks one of its characters.
    pub(crate) fn decode(&self, bytes: &[u8]) -> Option<String> {
        match self {
            Self::Table(table) if !table.has_ascii || !bytes.is_ascii() => table.decode(bytes),
            // Pure ASCII needs no table, since it is valid UTF-8.
            Self::Utf8 | Self::Table(_) => match std::str::from_utf8(bytes) {
                Ok(text) => Some(text.to_owned()),
                Err(_) => join_surrogates(bytes),
            },
            Self::Utf16 { is_little } => {
                let (units, []) = bytes.as_chunks() else {
                    return None;
                };
                let read = if *is_little {
                    u16::from_le_bytes
                } else {
                    u16::from_be_bytes
                };
                char::decode_utf16(units.iter().copied().map(read))
                    .map(Result::ok)
                    .collect()
            }
            Self::Utf32 => {
                let (units, []) = bytes.as_chunks() else {
                    return None;
                };
                units
                    .iter()
                    .map(|unit| char::from_u32(u32::from_be_bytes(*unit)))
                    .collect()
            }
        }
    }
}

/// Reads UTF-8 in which a character is a pair of surrogates of three bytes each, as the servers accept it.
fn join_surrogates(mut bytes: &[u8]) -> Option<String> {
    let unit =
        |middle: u8, last: u8| 0xd000 | u16::from(middle & 0x3f) << 6 | u16::from(last & 0x3f);
    let mut text = String::with_capacity(bytes.len());
    while let Some(valid) = bytes.utf8_chunks().next().map(|chunk| chunk.valid()) {
        text.push_str(valid);
        bytes = match &bytes[valid.len()..] {
            [] => break,
            [
                0xed,
                high @ 0xa0..=0xaf,
                high_end @ 0x80..=0xbf,
                0xed,
                low @ 0xb0..=0xbf,
                low_end @ 0x80..=0xbf,
                rest @ ..,
            ] => {
                text.push(
                    char::decode_utf16([unit(*high, *high_end), unit(*low, *low_end)])
                        .next()?
                        .ok()?,
                );
                rest
            }
            _ => return None,
        };
    }
    Some(text)
}

impl Characters {
    fn decode(&self, bytes: &[u8]) -> Option<String> {
        let mut text = String::with_capacity(bytes.len());
        let mut pending = 0u32;
        for byte in bytes {
            pending = pending.checked_mul(256)? + u32::from(*byte);
            let found = match self.single.get(pending as usize) {
                Some(single) => *single,
                None => self
                    .longer
                    .get(&pending)
                    .copied()
                    .or_else(|| self.supplementary(pending)),
            };
            if let Some(character) = found {
                text.push(character);
                pending = 0;
            }
        }
        (pending == 0).then_some(text)
    }

    /// GB 18030 counts through the planes beyond the first.
    fn supplementary(&self, sequence: u32) -> Option<char> {
        let [
            a @ 0x90..=0xe3,
            b @ 0x30..=0x39,
            c @ 0x81..=0xfe,
            d @ 0x30..=0x39,
        ] = sequence.to_be_bytes().map(u32::from)
        else {
            return None;
        };
        let index = (((a - 0x90) * 10 + b - 0x30) * 126 + c - 0x81) * 10 + d - 0x30;
        if !self.is_gb18030 {
            return None;
        }
        char::from_u32(0x1_0000 + index)
    }
}

/// The server's character sets, each fetched at its first use.
#[derive(Default)]
pub(crate) struct Charsets {
    by_collation: HashMap<u16, String>,
    known: HashMap<String, Charset>,
}

impl Charsets {
    pub(crate) async fn new(connection: &mut Connection) -> Result<Self, Error> {
        let list = |table| {
            format!("SELECT id, character_set_name FROM information_schema.{table} WHERE id > 0")
        };
        let mut rows = connection.query(&list("collations")).await?;

        if connection.is_mariadb {
            // Since 10.10, only this table has the ids of collations that serve several sets. Older servers have no
            // ids in it, so a failure is ignored.
            rows.extend(
                connection
                    .query(&list("collation_character_set_applicability"))
                    .await
                    .unwrap_or_default(),
            );
        }

        let entry = |[id, name]: [String; 2]| Some((id.parse().ok()?, name));
        let by_collation = rows.into_iter().map(columns).filter_map(entry).collect();

        let unicode = [
            ("utf8", Charset::Utf8),
            ("utf8mb3", Charset::Utf8),
            ("utf8mb4", Charset::Utf8),
            ("binary", Charset::Utf8),
            ("ucs2", Charset::Utf16 { is_little: false }),
            ("utf16", Charset::Utf16 { is_little: false }),
            ("utf16le", Charset::Utf16 { is_little: true }),
            ("utf32", Charset::Utf32),
        ];
        Ok(Self {
            by_collation,
            known: unicode
                .map(|(name, charset)| (name.to_owned(), charset))
                .into(),
        })
    }

    pub(crate) fn name_of(&self, collation: u16) -> Option<&str> {
        self.by_collation.get(&collation).map(String::as_str)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Charset> {
        self.known.get(name)
    }

    /// Asks the server for all characters of a set, and remembers them.
    pub(crate) async fn fetch(
        &mut self,
        connection: &mut Connection,
        name: &str,
    ) -> Result<(), Error> {
        let is_gb18030 = name == "gb18030";
        let mut table = Characters {
            single: [None; 256],
            longer: HashMap::new(),
            has_ascii: false,
            is_gb18030,
        };

        for (byte, character) in translate(connection, name, "b.n", "TRUE").await? {
            table.single[byte as usize & 0xff] = Some(character);
        }
        table.has_ascii =
            (0..128u8).all(|byte| table.single[usize::from(byte)] == Some(byte.into()));

        // These sets have sequences of two bytes, whose first byte is above ASCII.
        if [
            "big5", "cp932", "eucjpms", "euckr", "gb18030", "gb2312", "gbk", "sjis", "ujis",
        ]
        .contains(&name)
        {
            table
                .longer
                .extend(translate(connection, name, "a.n * 256 + b.n", "a.n > 127").await?);
        }
        if ["eucjpms", "ujis"].contains(&name) {
            // Their sequences of three bytes start with 0x8f (9371648 is 0x8f0000), and continue above 0xa0.
            table.longer.extend(
                translate(connection, name, "9371648 + a.n * 256 + b.n", "a.n > 160").await?,
            );
        } else if is_gb18030 {
            // The four-byte sequences of the first plane: 0x81 to 0x84, a digit, one of 126 high bytes, a digit.
            // `a.n * 256 + b.n` counts through them, and 155 * 256 covers all 39,420.
            let sequence = "(129 + (a.n * 256 + b.n) DIV 12600) * 16777216 + (48 + (a.n * 256 + b.n) DIV 1260 % 10) * 65536 \
                            + (129 + (a.n * 256 + b.n) DIV 10 % 126) * 256 + 48 + (a.n * 256 + b.n) % 10";
            table
                .longer
                .extend(translate(connection, name, sequence, "a.n < 155").await?);
        }

        self.known
            .insert(name.to_owned(), Charset::Table(Arc::new(table)));
        Ok(())
    }
}

/// Asks for the characters of the sequences that an expression makes of the bytes `a.n` and `b.n`.
async fn translate(
    connection: &mut Connection,
    charset: &str,
    sequence: &str,
    condition: &str,
) -> Result<Vec<(u32, char)>, Error> {
    let bytes = Vec::from_iter((0..256).map(|byte| format!("SELECT {byte} n"))).join(" UNION ALL ");
    // An expression of one byte needs only one row of `a`.
    let first = if sequence.contains("a.n") {
        &bytes
    } else {
        "SELECT 0 n"
    };
    let text = format!(
        "CONVERT(CONVERT(CHAR({sequence}) USING {}) USING utf8mb4)",
        quoted(charset)
    );
    let query =
        format!("SELECT {sequence}, HEX({text}) FROM ({first}) a, ({bytes}) b WHERE {condition}");

    let entry = |[sequence, digits]: [String; 2]| {
        let sequence: u32 = sequence.parse().ok()?;
        // A sequence that does not give exactly one character is left out.
        let character: char = String::from_utf8(from_hex(&digits)?).ok()?.parse().ok()?;
        // The server puts a question mark for a character that it does not know.
        (character != '?' || sequence == u32::from(b'?')).then_some((sequence, character))
    };

    Ok(connection
        .query(&query)
        .await?
        .into_iter()
        .map(columns)
        .filter_map(entry)
        .collect())
}
