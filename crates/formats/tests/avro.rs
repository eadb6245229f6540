//! Avro's binary encoding against the examples of its specification, and container files.

use klamm_formats::avro::{Codec, Datum, Encode, FileWriter, read_file, take_long};

const SCHEMA: &str = r#"{"type":"record","name":"R","fields":[
    {"name":"n","type":"long"},{"name":"tags","type":{"type":"array","items":["null","string"]}}]}"#;

fn file(codec: Codec, count: i64) -> Vec<u8> {
    let mut file = FileWriter::new(SCHEMA, codec, &[("note", "x".to_owned())]);
    for number in 0..count {
        let out = file.next_record();
        out.put_long(number);
        out.put_items(&[None, Some("a tag of some length")], |out, tag| {
            out.put_optional(tag.map(str::as_bytes), Encode::put_bytes);
        });
    }
    file.finish()
}

#[test]
fn numbers_have_the_bytes_of_the_specification() {
    let lowest = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
    let examples: [(i64, &[u8]); 6] = [
        (0, &[0]),
        (-1, &[1]),
        (1, &[2]),
        (-64, &[0x7f]),
        (64, &[0x80, 1]),
        (i64::MIN, &lowest),
    ];
    for (number, mut bytes) in examples {
        let mut out = Vec::<u8>::new();
        out.put_long(number);
        assert_eq!(out, bytes);
        assert_eq!((take_long(&mut bytes), bytes.len()), (Some(number), 0));
    }
    for wrong in [vec![0x80], vec![0x80; 11], [&lowest[..9], &[2]].concat()] {
        assert_eq!(take_long(&mut &wrong[..]), None);
    }
}

#[test]
fn a_file_of_several_blocks_gives_its_records_back() {
    for (codec, count) in [
        (Codec::Null, 0),
        (Codec::Null, 6000),
        (Codec::Deflate, 6000),
    ] {
        let mut seen = 0;
        let mut check = |record: &Datum<'_>| {
            let tags = Datum::Array(vec![Datum::Null, Datum::Text("a tag of some length")]);
            assert_eq!(
                *record,
                Datum::Record(vec![("n", Datum::Long(seen)), ("tags", tags)])
            );
            seen += 1;
            Ok::<(), String>(())
        };
        read_file(&file(codec, count), &mut check).unwrap();
        assert_eq!(seen, count);
    }
}

#[test]
fn a_cut_file_is_refused_and_no_changed_byte_causes_a_panic() {
    for codec in [Codec::Null, Codec::Deflate] {
        let (whole, header_bytes) = (file(codec, 2), file(codec, 0).len());
        for place in 0..whole.len() {
            assert_eq!(
                read_file(&whole[..place], &mut |_| Ok(())).is_ok(),
                place == header_bytes
            );
            for byte in [0, 0x7f, 0xff] {
                let mut changed = whole.clone();
                changed[place] = byte;
                let _ = read_file(&changed, &mut |_| Ok(()));
            }
        }
    }
}
