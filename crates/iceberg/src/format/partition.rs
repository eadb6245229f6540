//! Partition specs, and the transforms that give a row its partition.

use std::fmt;

use klamm_connect_api::Error;
use klamm_connect_api::data::{DAY_MS, civil_from_ms};
use serde::{Deserialize, Serialize};

use super::row::{Cell, Fields, decimal_to_bytes};
use super::schema::{Primitive, Schema};

/// The values of a partition, as cells.
pub(crate) type Partition = Vec<u8>;

const HOUR_US: i64 = 3_600_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) enum Transform {
    Identity,
    Bucket(u32),
    Truncate(u32),
    Year,
    Month,
    Day,
    Hour,
    Void,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Spec {
    pub(crate) spec_id: i32,
    pub(crate) fields: Vec<SpecField>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct SpecField {
    pub(crate) source_id: i32,
    pub(crate) field_id: i32,
    pub(crate) name: String,
    pub(crate) transform: Transform,
}

/// A spec with the types of its columns.
pub(crate) struct Partitioner {
    pub(crate) spec: Spec,
    sources: Vec<(Vec<i32>, Primitive)>,
}

impl Partitioner {
    /// A column has its type from the first schema that has it. An old spec may name a dropped one.
    pub(crate) fn new<'s>(
        spec: &Spec,
        schemas: impl Iterator<Item = &'s Schema> + Clone,
    ) -> Result<Self, Error> {
        let source = |field: &SpecField| {
            let found = schemas
                .clone()
                .flat_map(Schema::scalars)
                .find(|column| column.id == field.source_id);
            let found = found.filter(|column| field.transform.takes(column.of));
            found.map(|column| (column.path, column.of)).ok_or_else(|| {
                Error::halt(format!(
                    "the partition field {} has no column that fits its transform",
                    field.name
                ))
            })
        };

        Ok(Self {
            sources: spec.fields.iter().map(source).collect::<Result<_, _>>()?,
            spec: spec.clone(),
        })
    }

    /// Returns each field with the type of its values.
    pub(crate) fn fields(&self) -> impl Iterator<Item = (&SpecField, Primitive)> {
        self.spec
            .fields
            .iter()
            .zip(&self.sources)
            .map(|(field, (_, of))| (field, field.transform.result(*of)))
    }

    /// Whether all readers order the partitions' values alike. Java orders UUIDs with a sign, unlike the
    /// specification, so any range of them would make some reader skip a manifest wrongly.
    pub(crate) fn has_one_order(&self) -> bool {
        self.fields().all(|(_, of)| of != Primitive::Uuid)
    }

    pub(crate) fn write(&self, row: Fields<'_>, out: &mut Partition) {
        for (field, (path, of)) in self.spec.fields.iter().zip(&self.sources) {
            field.transform.apply(*of, row.at(path)).write(out);
        }
    }
}

impl Transform {
    pub(crate) fn takes(self, of: Primitive) -> bool {
        use Primitive as P;
        match self {
            Self::Identity | Self::Void => true,
            Self::Bucket(_) => !matches!(of, P::Boolean | P::Float | P::Double),
            Self::Truncate(_) => matches!(
                of,
                P::Int | P::Long | P::Decimal { .. } | P::String | P::Binary
            ),
            Self::Year | Self::Month | Self::Day => {
                matches!(of, P::Date | P::Timestamp | P::Timestamptz)
            }
            Self::Hour => matches!(of, P::Timestamp | P::Timestamptz),
        }
    }

    fn result(self, source: Primitive) -> Primitive {
        match self {
            Self::Identity | Self::Truncate(_) | Self::Void => source,
            Self::Day => Primitive::Date,
            Self::Bucket(_) | Self::Year | Self::Month | Self::Hour => Primitive::Int,
        }
    }

    /// Results at the ends of a type's range wrap around as in Java, whose readers compute them too.
    pub(crate) fn apply(self, of: Primitive, cell: Cell<'_>) -> Cell<'_> {
        // The specification drops the hash's sign bit, and hashes an int as a long.
        let bucket =
            |count: u32, bytes: &[u8]| Cell::Long(((murmur3(bytes) & 0x7fff_ffff) % count).into());
        // A date counts days since 1970, and a timestamp microseconds.
        let days = |time: i64| {
            if of == Primitive::Date {
                time
            } else {
                time.div_euclid(24 * HOUR_US)
            }
        };
        let civil = |time: i64| civil_from_ms(days(time) * DAY_MS);

        match (self, cell) {
            (Self::Identity, _) => cell,
            (Self::Bucket(count), Cell::Long(number)) => bucket(count, &number.to_le_bytes()),
            (Self::Bucket(count), Cell::Decimal(number)) => {
                bucket(count, &decimal_to_bytes(number))
            }
            (Self::Bucket(count), Cell::Bytes(bytes)) => bucket(count, bytes),
            (Self::Truncate(width), Cell::Long(number)) => {
                let cut = number.wrapping_sub(number.rem_euclid(width.into()));
                Cell::Long(if of == Primitive::Int {
                    (cut as i32).into()
                } else {
                    cut
                })
            }
            (Self::Truncate(width), Cell::Decimal(number)) => {
                Cell::Decimal(number - number.rem_euclid(width.into()))
            }
            (Self::Truncate(width), Cell::Bytes(bytes)) => {
                Cell::Bytes(prefix(of, bytes, width as usize))
            }
            (Self::Year, Cell::Long(time)) => Cell::Long(civil(time).year - 1970),
            (Self::Month, Cell::Long(time)) => {
                let day = civil(time);
                Cell::Long((day.year - 1970) * 12 + i64::from(day.month) - 1)
            }
            (Self::Day, Cell::Long(time)) => Cell::Long(days(time)),
            (Self::Hour, Cell::Long(time)) => Cell::Long((time.div_euclid(HOUR_US) as i32).into()),
            // This is a null or the transform `void`, since `takes` excludes all other pairs.
            _ => Cell::Null,
        }
    }
}

/// Returns the first characters of a text, or the first bytes of anything else.
pub(crate) fn prefix(of: Primitive, bytes: &[u8], count: usize) -> &[u8] {
    let mut starts =
        (0..bytes.len()).filter(|at| of != Primitive::String || bytes[*at] & 0xc0 != 0x80);
    &bytes[..starts.nth(count).unwrap_or(bytes.len())]
}

/// The 32-bit variant for x86, with the seed 0.
fn murmur3(bytes: &[u8]) -> u32 {
    let scramble = |word: u32| {
        word.wrapping_mul(0xcc9e_2d51)
            .rotate_left(15)
            .wrapping_mul(0x1b87_3593)
    };

    let (words, tail) = bytes.as_chunks::<4>();
    let mut hash = words.iter().fold(0_u32, |hash, word| {
        (hash ^ scramble(u32::from_le_bytes(*word)))
            .rotate_left(13)
            .wrapping_mul(5)
            .wrapping_add(0xe654_6b64)
    });
    hash ^= scramble(
        tail.iter()
            .rfold(0, |word, byte| word << 8 | u32::from(*byte)),
    ) ^ bytes.len() as u32;
    hash = (hash ^ hash >> 16).wrapping_mul(0x85eb_ca6b);
    hash = (hash ^ hash >> 13).wrapping_mul(0xc2b2_ae35);
    hash ^ hash >> 16
}

impl TryFrom<String> for Transform {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let number = |name: &str| {
            let number: i32 = text
                .strip_prefix(name)?
                .strip_prefix('[')?
                .strip_suffix(']')?
                .parse()
                .ok()?;
            (number > 0).then_some(number as u32)
        };

        let plain = [
            Self::Identity,
            Self::Year,
            Self::Month,
            Self::Day,
            Self::Hour,
            Self::Void,
        ];
        let found = plain.into_iter().find(|known| known.to_string() == text);
        let found = found
            .or(number("bucket").map(Self::Bucket))
            .or(number("truncate").map(Self::Truncate));
        found.ok_or_else(|| format!("{text} is not a partition transform"))
    }
}

impl From<Transform> for String {
    fn from(transform: Transform) -> Self {
        transform.to_string()
    }
}

impl fmt::Display for Transform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bucket(count) => write!(f, "bucket[{count}]"),
            Self::Truncate(width) => write!(f, "truncate[{width}]"),
            plain => f.write_str(&format!("{plain:?}").to_lowercase()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_those_of_the_specification() {
        for (bytes, hash) in [
            (&34_i64.to_le_bytes()[..], 2_017_239_379),
            (&decimal_to_bytes(1420), -500_754_589),
            (b"iceberg", 1_210_000_089),
            (&[0, 1, 2, 3], -188_683_207),
        ] {
            assert_eq!(murmur3(bytes) as i32, hash);
        }
    }

    #[test]
    fn values_below_zero_are_rounded_down() {
        for transform in [
            Transform::Year,
            Transform::Month,
            Transform::Day,
            Transform::Hour,
        ] {
            assert_eq!(
                transform.apply(Primitive::Timestamp, Cell::Long(-1)),
                Cell::Long(-1)
            );
        }
        assert_eq!(
            Transform::Truncate(10).apply(Primitive::Int, Cell::Long(-1)),
            Cell::Long(-10)
        );
        assert_eq!(
            prefix(Primitive::String, "äöü".as_bytes(), 2),
            "äö".as_bytes()
        );
    }
}
