//! Compaction of message sets with magic 0 and 1, which logs from before Kafka 0.11 can contain.

use super::{assert_verified, compact_at, config, kept, new_log, record, roll};

const UNCOMPRESSED: u8 = 0;
const SNAPPY: u8 = 2;

/// Message sets use the CRC-32 of IEEE 802.3, unlike record batches.
fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = u32::MAX;
    for byte in bytes {
        crc ^= u32::from(*byte);
        for _ in 0..8 {
            crc = (crc >> 1) ^ ((crc & 1) * 0xedb8_8320);
        }
    }
    !crc
}

fn message(magic: u8, codec: u8, offset: i64, key: Option<&[u8]>, value: Option<&[u8]>) -> Vec<u8> {
    let mut body = vec![magic, codec];
    if magic == 1 {
        let timestamp_ms = 10_i64;
        body.extend(timestamp_ms.to_be_bytes());
    }
    for field in [key, value] {
        body.extend(field.map_or(-1, |bytes| bytes.len() as i32).to_be_bytes());
        body.extend(field.unwrap_or_default());
    }

    let crc = crc32(&body).to_be_bytes();
    let length = (crc.len() + body.len()) as i32;
    [
        &offset.to_be_bytes()[..],
        &length.to_be_bytes(),
        &crc,
        &body,
    ]
    .concat()
}

/// Returns a Snappy block that consists of one literal.
fn snappy(bytes: &[u8]) -> Vec<u8> {
    const LITERAL_WITH_LENGTH_BYTE: u8 = 60 << 2;
    assert!(bytes.len() < 128, "the length must fit one varint byte");
    let length = bytes.len() as u8;
    [&[length, LITERAL_WITH_LENGTH_BYTE, length - 1], bytes].concat()
}

#[test]
fn legacy_messages_keep_the_newest_value_of_each_key_and_their_offsets() {
    for magic in [0, 1] {
        let plain = |offset, key: &str, value: Option<&str>| {
            message(
                magic,
                UNCOMPRESSED,
                offset,
                Some(key.as_bytes()),
                value.map(str::as_bytes),
            )
        };
        // These are the offsets 2 to 4. Inside a compressed set of magic 1, offsets are relative.
        let first = if magic == 0 { 2 } else { 0 };
        let compressed = [
            plain(first, "c", Some("old")),
            plain(first + 1, "c", Some("new")),
            plain(first + 2, "a", None),
        ];
        let messages = [
            plain(0, "a", Some("old")),
            plain(1, "b", Some("only")),
            message(magic, SNAPPY, 4, None, Some(&snappy(&compressed.concat()))),
        ];
        let (disk, log) = new_log(config());
        log.append_as_follower(&messages.concat(), 0, 0).unwrap();

        // The first compaction starts the tombstone's retention of one second.
        let newest = [
            record(1, "b", Some("only")),
            record(3, "c", Some("new")),
            record(4, "a", None),
        ];
        for (now_ms, count) in [(5000, 3), (5999, 3), (6000, 2)] {
            roll(&log);
            compact_at(&log, now_ms);
            assert_eq!(kept(&log), newest[..count], "magic {magic} at {now_ms}");
            assert_verified(&disk, &log);
        }
    }
}
