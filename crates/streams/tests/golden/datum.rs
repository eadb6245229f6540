//! Values whose type is known at run time, and their serdes: the cases name serdes as Java does.

use std::fmt;
use std::sync::Arc;

use klamm_streams::{
    HasSerde, List, Serde, SerdeError, SessionWindowed, SharedSerde, TimeWindowed, Uuid, Windowed,
};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Datum {
    Text(String),
    Long(i64),
    Int(i32),
    Short(i16),
    Float(f32),
    Double(f64),
    Boolean(bool),
    Uuid(Uuid),
    Bytes(Vec<u8>),
    Texts(Vec<String>),
    Ints(Vec<i32>),
}

impl fmt::Display for Datum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Long(number) => number.fmt(f),
            Self::Int(number) => number.fmt(f),
            Self::Short(number) => number.fmt(f),
            Self::Float(number) => write!(f, "{number:?}"),
            Self::Double(number) => write!(f, "{number:?}"),
            Self::Boolean(value) => value.fmt(f),
            Self::Uuid(uuid) => uuid.fmt(f),
            Self::Bytes(bytes) => String::from_utf8_lossy(bytes).fmt(f),
            Self::Texts(texts) => write!(f, "[{}]", texts.join(", ")),
            Self::Ints(numbers) => write!(f, "{numbers:?}"),
        }
    }
}

/// Types that keys and values of a case have.
pub(crate) trait Cell: HasSerde + Clone + PartialEq + fmt::Display + Send + Sync {
    fn datum(&self) -> Datum;

    /// The other way round.
    fn of(datum: Option<Datum>) -> Option<Self>;

    /// The serde that a case names.
    fn serde_named(name: &str) -> SharedSerde<Self>;
}

impl Cell for Datum {
    fn datum(&self) -> Datum {
        self.clone()
    }

    fn of(datum: Option<Datum>) -> Option<Self> {
        datum
    }

    fn serde_named(name: &str) -> SharedSerde<Self> {
        Arc::new(DatumSerde(name.to_owned()))
    }
}

impl Cell for i64 {
    fn datum(&self) -> Datum {
        Datum::Long(*self)
    }

    fn of(datum: Option<Datum>) -> Option<Self> {
        datum.map(|datum| datum.to_string().parse().expect("a number"))
    }

    fn serde_named(name: &str) -> SharedSerde<Self> {
        assert_eq!(name, "long", "counts are long");
        i64::serde()
    }
}

impl Cell for Windowed<Datum> {
    fn datum(&self) -> Datum {
        Datum::Text(format!(
            "{}@{}/{}",
            self.key, self.window.start, self.window.end
        ))
    }

    fn of(datum: Option<Datum>) -> Option<Self> {
        panic!("no function of the cases makes windowed keys, as of {datum:?}")
    }

    fn serde_named(name: &str) -> SharedSerde<Self> {
        match name.split_once(':') {
            Some((inner, size)) => {
                let inner =
                    Datum::serde_named(inner.strip_prefix("window-").expect("a windowed serde"));
                Arc::new(TimeWindowed::new(inner, size.parse().expect("a size")))
            }
            None => {
                let inner = name.strip_prefix("session-").expect("a windowed serde");
                Arc::new(SessionWindowed::new(Datum::serde_named(inner)))
            }
        }
    }
}

/// Java's text of a value.
pub(crate) fn text(value: Option<&Datum>) -> String {
    value.map_or_else(|| "null".to_owned(), ToString::to_string)
}

impl HasSerde for Datum {
    /// The cases' default serde is that of strings.
    fn serde() -> SharedSerde<Self> {
        Self::serde_named("string")
    }
}

/// A serde by its name; values of other types are refused, as a cast in Java does.
struct DatumSerde(String);

macro_rules! by_name {
    ($self:ident, $use:ident) => {
        match $self.0.as_str() {
            "string" => $use!(Text, String::serde()),
            "long" => $use!(Long, i64::serde()),
            "int" => $use!(Int, i32::serde()),
            "short" => $use!(Short, i16::serde()),
            "float" => $use!(Float, f32::serde()),
            "double" => $use!(Double, f64::serde()),
            "boolean" => $use!(Boolean, bool::serde()),
            "uuid" => $use!(Uuid, Uuid::serde()),
            "bytes" => $use!(Bytes, Vec::<u8>::serde()),
            "list-string" => $use!(Texts, List::<String>::of()),
            "list-int" => $use!(Ints, List::<i32>::fixed()),
            name => panic!("serde {name}"),
        }
    };
}

impl Serde<Datum> for DatumSerde {
    fn serialize(&self, value: &Datum, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        macro_rules! write {
            ($kind:ident, $serde:expr) => {
                match value {
                    Datum::$kind(value) => $serde.serialize(value, bytes),
                    _ => Err(SerdeError::Unwritable(format!(
                        "{value:?} is no {}",
                        self.0
                    ))),
                }
            };
        }
        by_name!(self, write)
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<Datum, SerdeError> {
        macro_rules! read {
            ($kind:ident, $serde:expr) => {
                Ok(Datum::$kind($serde.deserialize(bytes)?))
            };
        }
        by_name!(self, read)
    }
}
