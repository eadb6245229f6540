//! Draws a schema together with a later version of it, and values in the encodings of both.
//!
//! The expected bytes follow from how the version was made, and not from any resolution.

use klamm_formats::avro::Encode;
use klamm_random::Random;
use serde_json::{Value, json};

const DEPTH_MAX: usize = 3;

/// A type in both versions.
pub(super) struct Evolution {
    pub written: Value,
    pub read: Value,
    shape: Shape,
}

enum Shape {
    /// Primitive types by their names, or a logical type that stays.
    Leaf {
        written: &'static str,
        read: &'static str,
    },
    /// For each written symbol, its index in the reader's enum.
    Enum(Vec<usize>),
    Array(Box<Evolution>),
    Map(Box<Evolution>),
    /// `places` has the index of each branch in the reader's union.
    Union {
        branches: Vec<Evolution>,
        places: Vec<usize>,
    },
    /// The reader has made a type optional.
    Optional(Box<Evolution>),
    Record {
        fields: Vec<Evolution>,
        read: Vec<Source>,
    },
}

/// The origin of the value in a reader's field.
enum Source {
    Written(usize),
    Default(Vec<u8>),
}

/// A value in both encodings.
#[derive(Default)]
pub(super) struct Encodings {
    pub written: Vec<u8>,
    pub read: Vec<u8>,
}

pub(super) struct Drawing {
    pub random: Random,
    /// Whether a union of several types or an alias was drawn. `apache-avro` resolves a
    /// value without its writer's type, so it cannot judge those.
    pub needs_writers_type: bool,
    names: usize,
}

impl Drawing {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            needs_writers_type: false,
            names: 0,
        }
    }

    pub(super) fn root(&mut self) -> Evolution {
        self.record(0)
    }

    fn any(&mut self, depth: usize) -> Evolution {
        match self.random.below(if depth < DEPTH_MAX { 10 } else { 4 }) {
            0..3 => self.leaf(true),
            3 => self.enumeration(),
            4 => self.collection("array", depth),
            5 => self.collection("map", depth),
            6 => self.record(depth + 1),
            7 => {
                let inner = self.record(depth + 1);
                Evolution {
                    written: inner.written.clone(),
                    read: json!(["null", inner.read]),
                    shape: Shape::Optional(Box::new(inner)),
                }
            }
            _ => self.union(depth + 1),
        }
    }

    fn name(&mut self) -> String {
        self.names += 1;
        format!("N{}", self.names)
    }

    fn order(&mut self, count: usize) -> Vec<usize> {
        let mut order: Vec<_> = (0..count).collect();
        order.sort_by_cached_key(|_| self.random.next_u64());
        order
    }

    fn leaf(&mut self, may_promote: bool) -> Evolution {
        let family: &[&'static str] = self.random.pick::<&[&str]>(&[
            &["null"],
            &["boolean"],
            &["int", "long", "float", "double"],
            &["long", "float", "double"],
            &["float", "double"],
            &["double"],
            &["string", "bytes"],
            &["bytes"],
            &["date"],
            &["timestamp-micros"],
            &["decimal"],
            &["fixed"],
        ]);
        let written = family[0];
        let read = if may_promote {
            *self.random.pick(family)
        } else {
            written
        };

        let name = self.name();
        let definition = |kind| match kind {
            "date" => json!({"type": "int", "logicalType": kind}),
            "timestamp-micros" => json!({"type": "long", "logicalType": kind}),
            "decimal" => json!({"type": "bytes", "logicalType": kind, "precision": 9, "scale": 2}),
            "fixed" => json!({"type": "fixed", "name": name, "size": 2}),
            _ => json!(kind),
        };
        Evolution {
            written: definition(written),
            read: definition(read),
            shape: Shape::Leaf { written, read },
        }
    }

    /// The reader has lost a symbol, and has the others in another order. Its default is its first.
    fn enumeration(&mut self) -> Evolution {
        const SYMBOLS: [&str; 3] = ["a", "b", "NaN"];
        let name = self.name();
        let kept = &self.order(SYMBOLS.len())[1..];
        let symbols: Vec<_> = kept.iter().map(|index| SYMBOLS[*index]).collect();
        let place = |index| kept.iter().position(|kept| *kept == index).unwrap_or(0);
        Evolution {
            written: json!({"type": "enum", "name": name, "symbols": SYMBOLS}),
            read: json!({"type": "enum", "name": name, "symbols": symbols, "default": symbols[0]}),
            shape: Shape::Enum((0..SYMBOLS.len()).map(place).collect()),
        }
    }

    fn collection(&mut self, kind: &str, depth: usize) -> Evolution {
        let inner = Box::new(self.any(depth + 1));
        let attribute = if kind == "map" { "values" } else { "items" };
        Evolution {
            written: json!({"type": kind, attribute: inner.written}),
            read: json!({"type": kind, attribute: inner.read}),
            shape: if kind == "map" {
                Shape::Map(inner)
            } else {
                Shape::Array(inner)
            },
        }
    }

    fn union(&mut self, depth: usize) -> Evolution {
        let label = |of: &Value| match of {
            Value::Object(members) => members.get("name").unwrap_or(&of["type"]).clone(),
            _ => of.clone(),
        };
        let mut branches: Vec<Evolution> = Vec::new();
        for _ in 0..self.random.within(1..7) {
            let branch = match self.random.below(8) {
                0..4 => self.leaf(false),
                4 => self.enumeration(),
                5 => {
                    let kind = *self.random.pick(&["array", "map"]);
                    self.collection(kind, depth)
                }
                _ => self.record(depth),
            };
            if branches
                .iter()
                .all(|other| label(&other.written) != label(&branch.written))
            {
                branches.push(branch);
            }
        }
        self.needs_writers_type |= branches.iter().filter(|of| of.written != "null").count() > 1;

        let places = self.order(branches.len());
        let mut read = vec![Value::Null; branches.len()];
        for (branch, place) in branches.iter().zip(&places) {
            read[*place] = branch.read.clone();
        }
        Evolution {
            written: branches
                .iter()
                .map(|branch| branch.written.clone())
                .collect(),
            read: read.into(),
            shape: Shape::Union { branches, places },
        }
    }

    /// Fields have few names and mostly one type, so that records of a union look alike. One name is also
    /// that of a branch.
    fn record(&mut self, depth: usize) -> Evolution {
        let names = &["long", "b", "c", "d"][..self.random.index(4) + usize::from(depth == 0)];
        let fields: Vec<_> = names.iter().map(|_| self.field_type(depth)).collect();
        let written = names.iter().zip(&fields);
        let written: Value = written
            .map(|(name, of)| json!({"name": name, "type": of.written}))
            .collect();

        let mut read = Vec::new();
        let mut read_fields = Vec::new();
        for index in self.order(fields.len()) {
            let mut field = json!({"name": names[index], "type": fields[index].read});
            match self.random.below(8) {
                0 => continue,
                1 => {
                    self.needs_writers_type = true;
                    field["aliases"] = json!([names[index]]);
                    field["name"] = format!("new_{index}").into();
                }
                _ => {}
            }
            read.push(Source::Written(index));
            read_fields.push(field);
        }
        if self.random.percent(30) {
            let place = self.random.index(read.len() + 1);
            let Added { field, encoded } = self.added_field();
            read.insert(place, Source::Default(encoded));
            read_fields.insert(place, field);
        }

        let name = format!("shop.{}", self.name());
        let mut read_record = json!({"type": "record", "name": name, "fields": read_fields});
        if self.random.percent(15) {
            self.needs_writers_type = true;
            read_record["name"] = format!("shop.{}", self.name()).into();
            read_record["aliases"] = json!([name]);
        }
        Evolution {
            written: json!({"type": "record", "name": name, "fields": written}),
            read: read_record,
            shape: Shape::Record { fields, read },
        }
    }

    fn field_type(&mut self, depth: usize) -> Evolution {
        if depth == 0 || self.random.percent(50) {
            return self.any(depth);
        }
        Evolution {
            written: "long".into(),
            read: "long".into(),
            shape: Shape::Leaf {
                written: "long",
                read: "long",
            },
        }
    }

    fn added_field(&mut self) -> Added {
        let added = |of: Value, default: Value, encoded: &[u8]| Added {
            field: json!({"name": "added", "type": of, "default": default}),
            encoded: encoded.to_vec(),
        };
        match self.random.below(5) {
            0 => added(json!("int"), json!(1), &[2]),
            1 => added(json!(["null", "string"]), json!(null), &[0]),
            2 => added(json!(["string", "null"]), json!("a"), &[0, 2, b'a']),
            3 => added(json!("double"), json!(0.5), &0.5_f64.to_le_bytes()),
            _ => added(
                json!({"type": "array", "items": "long"}),
                json!([-1]),
                &[2, 1, 0],
            ),
        }
    }

    /// Appends a value to both encodings.
    pub(super) fn value(&mut self, of: &Evolution, out: &mut Encodings) {
        match &of.shape {
            Shape::Leaf { written, read } => self.leaf_value(written, read, out),
            Shape::Enum(places) => {
                let index = self.random.index(places.len());
                out.written.put_long(index as i64);
                out.read.put_long(places[index] as i64);
            }
            Shape::Array(inner) | Shape::Map(inner) => {
                let keys = &["b", "long", "map"][self.random.index(4)..];
                let keys = &keys[..keys.len().min(self.random.index(2) + 1)];
                out.both(|out| out.begin_items(keys.len()));
                for key in keys {
                    if matches!(of.shape, Shape::Map(_)) {
                        out.both(|out| out.put_bytes(key.as_bytes()));
                    }
                    self.value(inner, out);
                }
                out.both(Encode::end_items);
            }
            Shape::Union { branches, places } => {
                let index = self.random.index(branches.len());
                out.written.put_long(index as i64);
                out.read.put_long(places[index] as i64);
                self.value(&branches[index], out);
            }
            Shape::Optional(inner) => {
                out.read.put_long(1);
                self.value(inner, out);
            }
            Shape::Record { fields, read } => {
                let mut values = Vec::new();
                for field in fields {
                    let mut value = Encodings::default();
                    self.value(field, &mut value);
                    out.written.extend(value.written);
                    values.push(value.read);
                }
                for source in read {
                    out.read.extend(match source {
                        Source::Written(index) => &values[*index],
                        Source::Default(encoded) => encoded,
                    });
                }
            }
        }
    }

    fn leaf_value(&mut self, written: &str, read: &str, out: &mut Encodings) {
        let any = self.random.next_u64();
        let small = i64::from(any as i16);
        let specials = [
            0.1,
            -0.0,
            0.5,
            5.0,
            f64::NAN,
            f64::INFINITY,
            f64::NEG_INFINITY,
        ];
        let special = self
            .random
            .percent(60)
            .then(|| *self.random.pick(&specials));
        let text = *self
            .random
            .pick(&["", "a", "NaN", "ab", "ä€", "1.25", "1970-01-02"]);

        match written {
            "null" => {}
            "boolean" => out.both(|out| out.put_boolean(small > 0)),
            "int" | "long" => {
                let wide = if written == "int" {
                    (any as i32).into()
                } else {
                    any as i64
                };
                let number = *self.random.pick(&[5, small, wide]);
                out.written.put_long(number);
                match read {
                    "float" => out.read.put_float(number as f32),
                    "double" => out.read.put_double(number as f64),
                    _ => out.read.put_long(number),
                }
            }
            "float" => {
                let number =
                    special.map_or(f32::from_bits(any as u32 & !(1 << 23)), |wide| wide as f32);
                out.written.put_float(number);
                match read {
                    "double" => out.read.put_double(number.into()),
                    _ => out.read.put_float(number),
                }
            }
            "double" => {
                out.both(|out| out.put_double(special.unwrap_or(f64::from_bits(any & !(1 << 52)))))
            }
            "string" | "bytes" => out.both(|out| out.put_bytes(text.as_bytes())),
            "date" => out.both(|out| out.put_long(small)),
            "timestamp-micros" => out.both(|out| out.put_long(small * 1_000_000_007)),
            "decimal" => {
                // `apache-avro` wants as many bytes as the precision could need.
                let unscaled = (small as i32 | 1).signum() * 100_000_000 + small as i32;
                out.both(|out| out.put_bytes(&unscaled.to_be_bytes()));
            }
            _ => out.both(|out| out.extend(b"ab")),
        }
    }
}

struct Added {
    field: Value,
    encoded: Vec<u8>,
}

impl Encodings {
    fn both(&mut self, put: impl Fn(&mut Vec<u8>)) {
        put(&mut self.written);
        put(&mut self.read);
    }
}
