//! Converters for bytes as they are, for booleans, and for big-endian numbers.

use std::marker::PhantomData;

use super::base_config;
use crate::config::{Config, ConfigDef};
use crate::data::java_text::{class_cast, class_name, serialization};
use crate::data::{Schema, SchemaAndValue, Type, Value};
use crate::{Converter, ConverterPlugin, Error};

pub(super) struct ByteArrayConverter(Schema);

impl ConverterPlugin for ByteArrayConverter {
    fn config() -> ConfigDef {
        base_config()
    }

    fn new(_: &Config, _: bool) -> Result<Self, Error> {
        Ok(Self(Schema::bytes().optional()))
    }
}

impl Converter for ByteArrayConverter {
    fn encode(&self, _: &str, data: &SchemaAndValue) -> Result<Option<Vec<u8>>, Error> {
        require_type("ByteArrayConverter", Type::Bytes, data)?;
        Ok(data.value.as_bytes().map(<[u8]>::to_vec))
    }

    fn decode(&self, _: &str, bytes: Option<&[u8]>) -> Result<SchemaAndValue, Error> {
        Ok(SchemaAndValue::new(self.0.clone(), bytes))
    }
}

pub(super) struct BooleanConverter(Schema);

impl ConverterPlugin for BooleanConverter {
    fn config() -> ConfigDef {
        base_config()
    }

    fn new(_: &Config, _: bool) -> Result<Self, Error> {
        Ok(Self(Schema::boolean().optional()))
    }
}

impl Converter for BooleanConverter {
    fn encode(&self, _: &str, data: &SchemaAndValue) -> Result<Option<Vec<u8>>, Error> {
        require_type("BooleanConverter", Type::Boolean, data)?;
        Ok(data.value.as_bool().map(|truth| vec![truth.into()]))
    }

    fn decode(&self, _: &str, bytes: Option<&[u8]>) -> Result<SchemaAndValue, Error> {
        let problem = match bytes {
            None | Some([0 | 1]) => {
                return Ok(SchemaAndValue::new(
                    self.0.clone(),
                    bytes.map(|bytes| bytes == [1]),
                ));
            }
            Some([byte]) => format!(
                "Unexpected byte received by BooleanDeserializer: {}",
                *byte as i8
            ),
            Some(_) => "Size of data received by BooleanDeserializer is not 1".to_owned(),
        };
        Err(Error::data("Failed to deserialize boolean: ").caused_by(serialization(problem)))
    }
}

fn require_type(converter: &str, kind: Type, data: &SchemaAndValue) -> Result<(), Error> {
    if let Some(schema) = data.schema.as_ref().filter(|schema| schema.kind() != kind) {
        return Err(Error::data(format!(
            "Invalid schema type for {converter}: {}",
            schema.kind()
        )));
    }
    if !data.value.is_null() && data.value.kind() != Some(kind) {
        let class = class_name(&data.value);
        return Err(Error::data(format!(
            "{converter} is not compatible with objects of type class {class}"
        )));
    }
    Ok(())
}

pub(super) struct NumberConverter<N>(Schema, PhantomData<N>);

macro_rules! number_converters {
    ($($number:ident $variant:ident $class:literal),*) => {$(
        impl ConverterPlugin for NumberConverter<$number> {
            fn config() -> ConfigDef {
                base_config()
            }

            fn new(_: &Config, _: bool) -> Result<Self, Error> {
                Ok(Self(Schema::new(Type::$variant).optional(), PhantomData))
            }
        }

        impl Converter for NumberConverter<$number> {
            fn encode(&self, _: &str, data: &SchemaAndValue) -> Result<Option<Vec<u8>>, Error> {
                match &data.value {
                    Value::Null => Ok(None),
                    Value::$variant(number) => Ok(Some(number.to_be_bytes().to_vec())),
                    other => Err(wrong_class($class, other)),
                }
            }

            fn decode(&self, _: &str, bytes: Option<&[u8]>) -> Result<SchemaAndValue, Error> {
                let number = bytes.map(|bytes| bytes.try_into().map($number::from_be_bytes)).transpose();
                let number = number.map_err(|_| wrong_size($class, size_of::<$number>()))?;
                Ok(SchemaAndValue::new(self.0.clone(), number))
            }
        }
    )*};
}

number_converters!(i16 Int16 "Short", i32 Int32 "Integer", i64 Int64 "Long", f32 Float32 "Float", f64 Float64 "Double");

fn wrong_class(class: &str, value: &Value) -> Error {
    Error::data(format!(
        "Failed to serialize to {} (was class {}): ",
        class.to_lowercase(),
        class_name(value)
    ))
    .caused_by(class_cast(value, &format!("java.lang.{class}")))
}

fn wrong_size(class: &str, size: usize) -> Error {
    Error::data(format!("Failed to deserialize {}: ", class.to_lowercase())).caused_by(
        serialization(format!(
            "Size of data received by {class}Deserializer is not {size}"
        )),
    )
}
