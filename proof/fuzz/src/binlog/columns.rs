//! First inputs for the column types that the recorded binlogs lack or have few values of.
//!
//! Each has one column, so most changes of it hit a value.

use mysql_common::binlog::consts::EventType;
use mysql_common::constants::ColumnType::{self, *};

const TABLE_ID: [u8; 6] = [1, 0, 0, 0, 0, 0];
const HEADER_BYTES: usize = 19;

/// A column, and the stored form of its values.
pub(super) struct Sample {
    pub(super) definition: &'static str,
    pub(super) kind: ColumnType,
    pub(super) metadata: &'static [u8],
    pub(super) values: Vec<Vec<u8>>,
}

pub(crate) fn first_inputs() -> Vec<(String, Vec<u8>)> {
    let little = |width: usize, numbers: [i64; 3]| {
        Vec::from(numbers.map(|number| number.to_le_bytes()[..width].to_vec()))
    };
    let big = |width: usize, numbers: [i64; 3]| {
        Vec::from(numbers.map(|number| number.to_be_bytes()[8 - width..].to_vec()))
    };
    let with_lengths = |values: Vec<Vec<u8>>| {
        let with_length =
            |value: Vec<u8>| [&(value.len() as u32).to_le_bytes()[..], &value].concat();
        values.into_iter().map(with_length).collect()
    };
    let vectors = [0.0_f32, 1.5, -3e20].map(|number| number.to_le_bytes().repeat(2));
    let points = [0.0_f64, 1.5, -80.0].map(|number| {
        // No reference system, little-endian, a point.
        [
            &[0, 0, 0, 0, 1, 1, 0, 0, 0][..],
            &number.to_le_bytes().repeat(2),
        ]
        .concat()
    });

    let samples: [(_, _, &[u8], _); _] = [
        (
            "TIME",
            MYSQL_TYPE_TIME,
            &[],
            little(3, [0, 123_456, 2_555_959]),
        ),
        (
            "DATETIME",
            MYSQL_TYPE_DATETIME,
            &[],
            little(
                8,
                [10_000_101_000_000, 20_240_229_123_456, 99_991_231_235_959],
            ),
        ),
        (
            "TIMESTAMP",
            MYSQL_TYPE_TIMESTAMP,
            &[],
            little(4, [1, 1_700_000_000, 0x7fff_ffff]),
        ),
        (
            "SMALLINT",
            MYSQL_TYPE_SHORT,
            &[],
            little(2, [-0x8000, -1, 0x7fff]),
        ),
        (
            "MEDIUMINT",
            MYSQL_TYPE_INT24,
            &[],
            little(3, [0, 1, 0x7f_ffff]),
        ),
        ("YEAR", MYSQL_TYPE_YEAR, &[], little(1, [1, 124, 255])),
        (
            "DATE",
            MYSQL_TYPE_DATE,
            &[],
            little(3, [0x07_d021, 0x0f_d05d, 0x4e_1f9f]),
        ),
        (
            "TIME(4)",
            MYSQL_TYPE_TIME2,
            &[4],
            big(5, [0x80_c8b8_270f, 0x7f_ffff_ffff, 0x7f_3747_d8f1]),
        ),
        (
            "DATETIME(2)",
            MYSQL_TYPE_DATETIME2,
            &[2],
            big(6, [0x8cb2_4200_0000, 0x99b2_bb7e_fb01, 0xfef3_ff7e_fb63]),
        ),
        (
            "TIMESTAMP(6)",
            MYSQL_TYPE_TIMESTAMP2,
            &[6],
            big(7, [0x0100_0000, 0x65_53f1_0000_0001, 0x7f_ffff_ff0f_423f]),
        ),
        (
            "VECTOR(2)",
            MYSQL_TYPE_VECTOR,
            &[4],
            with_lengths(vectors.into()),
        ),
        (
            "POINT",
            MYSQL_TYPE_GEOMETRY,
            &[4],
            with_lengths(points.into()),
        ),
        ("JSON", MYSQL_TYPE_JSON, &[4], with_lengths(documents())),
    ];
    let input = |(definition, kind, metadata, values)| {
        let sample = Sample {
            definition,
            kind,
            metadata,
            values,
        };
        (
            format!("{kind:?}").replace("MYSQL_TYPE", "column"),
            binlog(&sample),
        )
    };
    samples.into_iter().map(input).collect()
}

/// Returns documents in MySQL's binary JSON: every kind of scalar, alone and in each kind of container.
fn documents() -> Vec<Vec<u8>> {
    let opaque =
        |kind: ColumnType, bytes: &[u8]| [&[15, kind as u8, bytes.len() as u8], bytes].concat();
    let day: i64 = ((2024 * 13 + 2) << 5 | 29) << 41;
    let time: i64 = (12 << 12 | 34 << 6 | 56) << 24 | 789;
    let scalars = [
        vec![4, 1],
        vec![5, 0xfe, 0xff],
        vec![6, 0xfe, 0xff],
        vec![7, 1, 2, 3, 0xf4],
        vec![8, 1, 2, 3, 0xf4],
        [&[9][..], &i64::MIN.to_le_bytes()].concat(),
        [&[10][..], &u64::MAX.to_le_bytes()].concat(),
        [&[11][..], &1.25e-9_f64.to_le_bytes()].concat(),
        b"\x0c\x05a\"\n\xc3\xa4".to_vec(),
        opaque(MYSQL_TYPE_NEWDECIMAL, &[4, 2, 0x8c, 34]),
        opaque(MYSQL_TYPE_DATE, &day.to_le_bytes()),
        opaque(MYSQL_TYPE_DATETIME, &(day | time).to_le_bytes()),
        opaque(MYSQL_TYPE_TIME, &(-time).to_le_bytes()),
        opaque(MYSQL_TYPE_BLOB, b"\0\xff"),
    ];

    let nested = container(0, &[container(2, &[]), container(3, &scalars[..2])]);
    let containers = [container(1, &scalars[..5]), container(2, &scalars), nested];
    [&containers[..], &scalars].concat()
}

/// Kinds 0 and 1 are objects, and 2 and 3 arrays. The odd ones have offsets of four bytes.
fn container(kind: u8, members: &[Vec<u8>]) -> Vec<u8> {
    let width = if kind & 1 == 0 { 2 } else { 4 };
    let number = |number: usize| number.to_le_bytes()[..width].to_vec();
    let key_count = if kind < 2 { members.len() } else { 0 };
    let data_start = 2 * width + key_count * (width + 2) + members.len() * (width + 1);

    let mut entries = Vec::new();
    let mut data = Vec::new();
    for key in (b'a'..).take(key_count) {
        entries.extend(number(data_start + data.len()));
        entries.extend([1, 0]);
        data.push(key);
    }
    for member in members {
        let (kind, value) = member.split_first().expect("a kind");
        entries.push(*kind);
        // A literal or an integer stands in its entry if it fits.
        if (4..=8).contains(kind) && value.len() <= width {
            entries.extend(value.iter().chain(&[0; 4]).take(width));
        } else {
            entries.extend(number(data_start + data.len()));
            data.extend(value);
        }
    }
    [
        vec![kind],
        number(members.len()),
        number(data_start + data.len()),
        entries,
        data,
    ]
    .concat()
}

/// Returns an input in which MySQL creates a table with the column, and inserts the values.
pub(super) fn binlog(sample: &Sample) -> Vec<u8> {
    // A thread and a duration, the length of the database's name, and neither an error nor variables.
    let statement = format!("test\0CREATE TABLE t (c {})", sample.definition);
    let query = [&[0; 8][..], &[4], &[0; 4], statement.as_bytes()].concat();

    // No flags, the names, and one column that may be NULL.
    let column = [1, sample.kind as u8, sample.metadata.len() as u8];
    let map = [
        &TABLE_ID[..],
        b"\0\0\x04test\0\x01t\0",
        &column,
        sample.metadata,
        &[1],
    ]
    .concat();

    // No flags, no extra data, and one column that is present. Each row begins with its bitmap of NULLs.
    let mut rows = [&TABLE_ID[..], &[0, 0, 2, 0, 1, 1]].concat();
    for value in &sample.values {
        rows.push(0);
        rows.extend(value);
    }

    let is_mariadb = vec![0];
    let end = packet(&[0xfe]);
    [
        is_mariadb,
        event(EventType::QUERY_EVENT, &query),
        event(EventType::TABLE_MAP_EVENT, &map),
        event(EventType::WRITE_ROWS_EVENT, &rows),
        end,
    ]
    .concat()
}

fn event(kind: EventType, body: &[u8]) -> Vec<u8> {
    let mut header = [0; HEADER_BYTES];
    header[4] = kind as u8;
    header[9..13].copy_from_slice(&((HEADER_BYTES + body.len()) as u32).to_le_bytes());
    packet(&[&[0][..], &header, body].concat())
}

/// The highest byte of the length stands for the sequence number.
fn packet(payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_le_bytes(), payload].concat()
}
