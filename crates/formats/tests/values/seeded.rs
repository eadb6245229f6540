//! Random schemas, values and evolutions: a copy keeps its bytes, and a later version reads what the
//! specification says.
//!
//! `apache-avro` judges here. `KLAMM_AVRO_CASES` names a file to which the cases are written, so that
//! fastavro can judge them too, in `proof/systems/schemas`.

use apache_avro::Schema;
use apache_avro::reader::datum::GenericDatumReader;
use klamm_formats::avro::{Form, Reading};
use serde_json::{Value, json};

use super::evolutions::{Drawing, Encodings, Evolution};
use super::{BYTES_MAX, read, schema, write};

const FEW_SEEDS: u64 = 80;
const MANY_SEEDS: u64 = 800;
const VALUES_PER_SEED: usize = 4;

fn each_case(seed_count: u64, mut check: impl FnMut(&Evolution, &Encodings, &mut Drawing)) {
    for seed in 0..seed_count {
        let mut drawing = Drawing::new(seed);
        let evolution = drawing.root();
        for _ in 0..VALUES_PER_SEED {
            let mut value = Encodings::default();
            drawing.value(&evolution, &mut value);
            check(&evolution, &value, &mut drawing);
        }
    }
}

#[test]
fn every_form_is_written_back_to_the_same_bytes() {
    write_back(FEW_SEEDS);
}

#[test]
#[ignore = "stress: many seeds"]
fn stress_every_form_is_written_back_to_the_same_bytes() {
    write_back(MANY_SEEDS);
}

fn write_back(seed_count: u64) {
    let mut marked = 0;
    each_case(seed_count, |evolution, value, _| {
        let avro = schema(&evolution.written);
        for form in [Form::Underlying, Form::Logical, Form::ForPeople] {
            let reading = Reading::new(form, BYTES_MAX);
            let shown = avro.decode(&value.written, reading).unwrap();
            let context = format!("{shown} of {}", evolution.written);
            assert_eq!(
                write(&avro, &shown).expect(&context),
                value.written,
                "{context}"
            );
            assert_eq!(
                avro.deserialize::<Value>(&value.written, reading).unwrap(),
                shown
            );
            marked += usize::from(context.contains("$branch:"));
        }
    });
    assert!(marked > 0, "no case needed the mark");
}

#[test]
fn a_later_version_reads_what_the_specification_says() {
    read_with_later_version(FEW_SEEDS);
}

#[test]
#[ignore = "stress: many seeds"]
fn stress_a_later_version_reads_what_the_specification_says() {
    read_with_later_version(MANY_SEEDS);
}

fn read_with_later_version(seed_count: u64) {
    let mut cases = String::new();
    let mut judged = 0;
    each_case(seed_count, |evolution, value, drawing| {
        let writer = schema(&evolution.written);
        let reader = schema(&evolution.read);
        let resolved: Value = read(&writer, &reader, &value.written).unwrap();
        let context = format!("{resolved} of {} as {}", evolution.written, evolution.read);
        let copy = write(&reader, &resolved).expect(&context);
        assert_eq!(copy, value.read, "{context}");

        let own = judge(&evolution.read, None, &copy).expect(&context);
        if !drawing.needs_writers_type {
            let theirs = judge(&evolution.written, Some(&evolution.read), &value.written);
            assert_eq!(theirs.expect(&context), own, "{context}");
            judged += 1;
        }

        let case = json!({"writer": evolution.written, "reader": evolution.read, "written": value.written, "copy": copy});
        cases += &format!("{case}\n");
    });

    assert!(judged > seed_count, "only {judged} cases were judged");
    if let Some(path) = std::env::var_os("KLAMM_AVRO_CASES") {
        std::fs::write(path, cases).unwrap();
    }
}

#[test]
fn damaged_bytes_cause_no_panic() {
    read_damaged(FEW_SEEDS);
}

#[test]
#[ignore = "stress: many seeds"]
fn stress_damaged_bytes_cause_no_panic() {
    read_damaged(MANY_SEEDS);
}

fn read_damaged(seed_count: u64) {
    each_case(seed_count, |evolution, value, drawing| {
        let mut bytes = value.written.clone();
        bytes.push(0);
        let place = drawing.random.index(bytes.len());
        bytes[place] = drawing.random.next_u64() as u8;
        drop(read::<Value>(
            &schema(&evolution.written),
            &schema(&evolution.read),
            &bytes,
        ));
    });
}

/// Returns what `apache-avro` reads, as a text in which NaN equals itself and maps are sorted.
fn judge(
    writer: &Value,
    reader: Option<&Value>,
    mut bytes: &[u8],
) -> apache_avro::AvroResult<String> {
    let writer = Schema::parse(writer.clone())?;
    let reader = reader.cloned().map(Schema::parse).transpose()?;
    let datums = GenericDatumReader::builder(&writer).maybe_reader_schema(reader.as_ref());
    Ok(outline(&datums.build()?.read_value(&mut bytes)?))
}

fn outline(value: &apache_avro::types::Value) -> String {
    use apache_avro::types::Value as Judged;
    let named = |name: &String, value| format!("{name}: {}", outline(value));
    let parts: Vec<_> = match value {
        Judged::Union(index, value) => vec![index.to_string(), outline(value)],
        Judged::Array(items) => items.iter().map(outline).collect(),
        Judged::Record(fields) => fields
            .iter()
            .map(|(name, value)| named(name, value))
            .collect(),
        Judged::Map(entries) => {
            let mut entries: Vec<_> = entries
                .iter()
                .map(|(key, value)| named(key, value))
                .collect();
            entries.sort();
            entries
        }
        leaf => return format!("{leaf:?}"),
    };
    format!("[{}]", parts.join(", "))
}
