//! Records that are read and copied in pieces come out as if they had been held whole.

use klamm_random::Random;
use klamm_records::{
    Batch, BatchBuilder, BatchRewriter, Bounded, Compression, DecompressLimits, Header, Headers,
    NewRecord, Records, RewriteError,
};

/// Larger than what a rewriter collects before it compresses.
const LARGE_BYTES: usize = 5 << 20;

fn pattern(size: usize) -> Vec<u8> {
    let period: Vec<u8> = (0..251).collect();
    period.repeat(size.div_ceil(period.len()))[..size].to_vec()
}

fn header(value: &[u8]) -> Header<'_> {
    Header {
        key: b"h",
        value: Some(value),
    }
}

/// A small record, a large value, a large key, large headers, and a small record.
fn mixed(codec: Compression) -> Vec<u8> {
    let large = pattern(LARGE_BYTES);
    let medium = pattern(200_000);

    let mut builder = BatchBuilder::new(100).codec(codec).producer(7, 1, 20);
    let records = [
        (&b"a"[..], Some(&b"small"[..]), header(b"1")),
        (&b"b"[..], Some(&large[..]), header(b"2")),
        (&medium[..], None, header(b"3")),
        (&b"d"[..], Some(&b"v"[..]), header(&medium)),
        (&b""[..], Some(&b"last"[..]), header(b"5")),
    ];
    for (timestamp, (key, value, header)) in (1000..).step_by(700).zip(records) {
        builder.append(&NewRecord {
            timestamp,
            key: Some(key),
            value,
            headers: &[header],
        });
    }
    builder.build()
}

fn records(bytes: &[u8]) -> Records<'_> {
    let batch = Batch::parse(bytes).unwrap();
    batch.check_crc().unwrap();
    batch.records(DecompressLimits::default()).unwrap()
}

#[test]
fn a_rewriter_writes_the_records_that_a_builder_would() {
    for codec in Compression::ALL {
        let bytes = mixed(codec);
        let header = *Batch::parse(&bytes).unwrap().header();
        for kept in [[101, 102, 103], [100, 101, 104], [100, 103, 104]] {
            let builder = || BatchBuilder::rewriting(&header);
            let mut whole = builder();
            let mut rewriter = BatchRewriter::new(builder(), usize::MAX);
            let mut held = records(&bytes);
            let mut streamed = records(&bytes);
            while let Some(record) = held.next_record().unwrap() {
                if kept.contains(&record.offset) {
                    whole.retain(&record);
                    assert_eq!(rewriter.retain_next(&mut streamed), Ok(true));
                } else {
                    streamed.next_summary().unwrap();
                }
            }
            assert_eq!(rewriter.retain_next(&mut streamed), Ok(false));

            let [expected, actual] = [whole.build(), rewriter.finish().into_bytes()];
            let [expected, actual] = [&expected, &actual].map(|bytes| Batch::parse(bytes).unwrap());
            actual.check_crc().unwrap();
            let mut comparable = *actual.header();
            comparable.length = expected.header().length;
            comparable.crc = expected.header().crc;
            assert_eq!(comparable, *expected.header(), "{codec} {kept:?}");
            let limits = DecompressLimits::default();
            assert!(
                actual.decompress(limits).unwrap() == expected.decompress(limits).unwrap(),
                "{codec} {kept:?}"
            );
        }
    }
}

#[test]
fn a_rewriter_gives_up_within_a_record_that_outgrows_its_limit() {
    // Only zstd's window reaches the previous repetition.
    let mut random = Random::new(1);
    let noise: Vec<u8> = (0..100_000).map(|_| random.next_u64() as u8).collect();
    let mut builder = BatchBuilder::new(0).codec(Compression::Zstd);
    builder.append(&NewRecord {
        value: Some(&noise.repeat(200)),
        ..NewRecord::default()
    });
    let bytes = builder.build();

    for codec in [Compression::None, Compression::Lz4] {
        let mut rewriter = BatchRewriter::new(BatchBuilder::new(0).codec(codec), 1 << 20);
        let result = rewriter.retain_next(&mut records(&bytes));
        assert!(
            matches!(result, Err(RewriteError::TooLarge { size }) if size < 5 << 20),
            "{codec}: {result:?}"
        );
    }
}

#[test]
fn a_key_is_cut_into_the_same_pieces_under_every_codec() {
    let pieces = |codec| {
        let bytes = mixed(codec);
        let mut records = records(&bytes);
        let mut pieces = Vec::new();
        let mut summaries = Vec::new();
        while let Some(summary) = records
            .next_summary_with_key(|offset, piece| pieces.push((offset, piece.to_vec())))
            .unwrap()
        {
            summaries.push(summary);
        }
        (pieces, summaries)
    };

    let expected = pieces(Compression::None);
    let offsets: Vec<i64> = expected.0.iter().map(|(offset, _)| *offset).collect();
    assert_eq!(offsets, [100, 101, 102, 102, 102, 102, 103]);
    for codec in Compression::ALL {
        assert!(pieces(codec) == expected, "{codec}");
    }
}

#[test]
fn an_abridged_record_keeps_its_small_parts() {
    let bytes = mixed(Compression::Lz4);
    let mut records = records(&bytes);
    let mut seen = Vec::new();
    while let Some(bounded) = records.next_within(100_000).unwrap() {
        let (Bounded::Whole(record) | Bounded::Abridged(record)) = bounded;
        assert_eq!(record.value.is_some(), bounded == Bounded::Whole(record));
        let header = Headers::last(&record.headers, "h").and_then(|header| header.value);
        let text = |bytes: Option<&[u8]>| String::from_utf8(bytes.unwrap_or(b"-").to_vec());
        let parts = [record.key, record.value, header].map(|part| text(part).unwrap());
        seen.push(parts.join(","));
    }
    assert_eq!(seen, ["a,small,1", "b,-,2", "-,-,3", "d,-,-", ",last,5"]);
}
