//! Decoding of primitive types, and its bounds.

use klamm_protocol::{DecodeError, DecodeErrorKind, Reader, STRING_BYTES_MAX, Writer};

fn kind<T: std::fmt::Debug>(result: Result<T, DecodeError>) -> DecodeErrorKind {
    result.expect_err("an error").kind()
}

#[test]
fn varints_round_trip() {
    let cases: [(i64, &[u8]); 8] = [
        (0, &[0]),
        (-1, &[1]),
        (1, &[2]),
        (63, &[0x7e]),
        (-64, &[0x7f]),
        (64, &[0x80, 0x01]),
        (
            i64::MAX,
            &[0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
        ),
        (
            i64::MIN,
            &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
        ),
    ];
    for (number, bytes) in cases {
        assert_eq!(Reader::new(bytes).varlong(), Ok(number));
        let mut w = Writer::new();
        w.varlong(number);
        assert_eq!(w.as_bytes(), bytes);
        let Ok(small) = i32::try_from(number) else {
            continue;
        };
        assert_eq!(Reader::new(bytes).varint(), Ok(small));
    }
    for number in [i32::MIN, i32::MAX] {
        let mut w = Writer::new();
        w.varint(number);
        assert_eq!(w.as_bytes().len(), 5);
        assert_eq!(Reader::new(w.as_bytes()).varint(), Ok(number));
    }
}

#[test]
fn long_varints_are_refused() {
    let cases: [&[u8]; 3] = [
        &[0xff, 0xff, 0xff, 0xff, 0x10],
        &[0x80; 11],
        &[0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
    ];
    for bytes in cases {
        assert_eq!(
            kind(Reader::new(bytes).unsigned_varint()),
            DecodeErrorKind::VarintTooLong,
            "{bytes:?}"
        );
    }
    let past_64_bits = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02];
    assert_eq!(
        kind(Reader::new(&past_64_bits).unsigned_varlong()),
        DecodeErrorKind::VarintTooLong
    );
}

#[test]
fn lengths_are_checked_against_what_remains() {
    let truncated = |needed, remaining| DecodeErrorKind::Truncated { needed, remaining };
    assert_eq!(
        kind(Reader::new(&[0x7f, 0xff, 1]).string(false)),
        truncated(32767, 1)
    );
    assert_eq!(
        kind(Reader::new(&[0x7f, 0xff, 0xff, 0xff]).bytes(false)),
        truncated(0x7fff_ffff, 0)
    );
    let compact = [0xff, 0xff, 0xff, 0xff, 0x0f];
    assert_eq!(
        kind(Reader::new(&compact).bytes(true)),
        truncated(0xffff_fffe, 0)
    );
    assert_eq!(
        kind(Reader::new(&[0, 0, 0, 9, 1]).array(false, |r| r.i8())),
        truncated(9, 1)
    );
    assert_eq!(
        kind(Reader::new(&[0, 0, 0, 2, 0, 0, 0]).fixed_array::<i32>(false)),
        truncated(8, 3)
    );
}

#[test]
fn nulls_and_bad_text_are_refused() {
    assert_eq!(
        kind(Reader::new(&[0xff, 0xff]).string(false)),
        DecodeErrorKind::UnexpectedNull
    );
    assert_eq!(
        kind(Reader::new(&[0]).bytes(true)),
        DecodeErrorKind::UnexpectedNull
    );
    assert_eq!(
        kind(Reader::new(&[0]).fixed_array::<i32>(true)),
        DecodeErrorKind::UnexpectedNull
    );
    assert_eq!(
        kind(Reader::new(&[2, 0xff]).string(true)),
        DecodeErrorKind::InvalidUtf8
    );
}

#[test]
fn arrays_have_bounds() {
    let mut bytes = vec![0; 2_000_000];
    bytes[..4].copy_from_slice(&1_000_001_i32.to_be_bytes());
    let too_long = DecodeErrorKind::ArrayTooLong(1_000_001);
    assert_eq!(kind(Reader::new(&bytes).array(false, |r| r.i8())), too_long);
    assert_eq!(kind(Reader::new(&bytes).fixed_array::<i8>(false)), too_long);
}

/// Elements of one byte that take 256 in memory: fine in a small message, refused in a large one, and
/// all arrays of a message count together.
#[test]
fn memory_stays_in_proportion() {
    let mut element = |r: &mut Reader<'_>| r.u8().map(|byte| [u64::from(byte); 32]);
    let mut array = |bytes: &[u8]| {
        Reader::new(bytes)
            .array(false, &mut element)
            .map(|array| array.len())
    };
    let bytes_of = |count: i32| [&count.to_be_bytes()[..], &vec![0; count as usize]].concat();
    assert_eq!(array(&bytes_of(200)), Ok(200));
    assert_eq!(kind(array(&bytes_of(300))), DecodeErrorKind::TooMuchMemory);

    let twice = [bytes_of(200), bytes_of(200)].concat();
    let mut r = Reader::new(&twice);
    assert!(r.array(false, &mut element).is_ok());
    assert_eq!(
        kind(r.array(false, &mut element)),
        DecodeErrorKind::TooMuchMemory
    );
}

#[test]
fn stored_records_have_no_budget() {
    let bytes = [&1_000_001_i32.to_be_bytes()[..], &vec![0; 1_000_001]].concat();
    let array = Reader::stored(&bytes).array(false, |r| r.u8().map(|byte| [byte; 17]));
    assert_eq!(array.map(|array| array.len()), Ok(1_000_001));
}

#[test]
fn only_requests_refuse_strings_that_kafka_refuses() {
    for (length, is_long) in [(STRING_BYTES_MAX, false), (STRING_BYTES_MAX + 1, true)] {
        let mut w = Writer::new();
        w.string(true, &"x".repeat(length))
            .expect("a compact string");
        assert_eq!(w.has_long_string(), is_long);
        let refused = Reader::request(w.as_bytes())
            .string(true)
            .err()
            .map(|error| error.kind());
        assert_eq!(
            refused,
            is_long.then_some(DecodeErrorKind::StringTooLong(length))
        );
        assert!(Reader::stored(w.as_bytes()).string(true).is_ok());
    }
}

#[test]
fn a_long_string_lowers_the_limit_of_elements_wherever_it_stands() {
    let mut w = Writer::new();
    w.string(false, &"x".repeat(25_600)).expect("a string");
    let array = |count: i32| [&count.to_be_bytes()[..], &vec![0; count as usize]].concat();
    for (count, refusal) in [
        (10_000, None),
        (
            10_001,
            Some(DecodeErrorKind::TooManyElements {
                count: 10_001,
                max: 10_000,
            }),
        ),
    ] {
        let (before, behind) = (
            [w.as_bytes(), &array(count)[..]].concat(),
            [&array(count)[..], w.as_bytes()].concat(),
        );
        let (mut before, mut behind) = (Reader::request(&before), Reader::request(&behind));
        assert!(before.string(false).is_ok() && behind.fixed_array::<i8>(false).is_ok());
        assert_eq!(
            before
                .fixed_array::<i8>(false)
                .err()
                .map(|error| error.kind()),
            refusal
        );
        assert_eq!(
            behind.string(false).err().map(|error| error.kind()),
            refusal
        );
    }
}

#[test]
fn tagged_sections_have_bounds() {
    let mut w = Writer::new();
    w.unsigned_varint(10_001);
    w.raw(&[0; 30_000]);
    let error = kind(Reader::new(w.as_bytes()).skip_tagged_fields());
    assert_eq!(error, DecodeErrorKind::TooManyTaggedFields(10_001));
}

#[test]
fn errors_say_where() {
    let mut r = Reader::new(&[0, 1, 2]);
    assert_eq!(r.i16(), Ok(1));
    let error = r.i32().expect_err("too short");
    assert_eq!(error.to_string(), "byte 2: 4 bytes expected, 1 remain");
}
