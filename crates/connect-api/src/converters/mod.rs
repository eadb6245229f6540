//! Kafka's converters, under Kafka's class names. They write the same bytes and fail with the same messages.

mod binary;
pub(crate) mod json;
mod text;

use self::binary::{BooleanConverter, ByteArrayConverter, NumberConverter};
use self::json::JsonConverter;
use self::text::SimpleHeaderConverter;
use crate::Plugin;
use crate::config::{ConfigDef, Importance, Setting};

pub(crate) fn plugins() -> Vec<Plugin> {
    let class = |name| format!("org.apache.kafka.connect.{name}Converter");
    vec![
        Plugin::converter::<JsonConverter>(&class("json.Json")),
        Plugin::converter::<text::StringConverter>(&class("storage.String")),
        Plugin::converter::<SimpleHeaderConverter>(&class("storage.SimpleHeader")),
        Plugin::converter::<ByteArrayConverter>(&class("converters.ByteArray")),
        Plugin::converter::<BooleanConverter>(&class("converters.Boolean")),
        Plugin::converter::<NumberConverter<i16>>(&class("converters.Short")),
        Plugin::converter::<NumberConverter<i32>>(&class("converters.Integer")),
        Plugin::converter::<NumberConverter<i64>>(&class("converters.Long")),
        Plugin::converter::<NumberConverter<f32>>(&class("converters.Float")),
        Plugin::converter::<NumberConverter<f64>>(&class("converters.Double")),
    ]
}

/// The setting that all of Kafka's converters for keys and values list.
fn base_config() -> ConfigDef {
    let role = Setting::string("converter.type")
        .one_of(&["key", "value", "header"])
        .importance(Importance::Low);
    ConfigDef::new().define(role.doc(
        "Whether the converter handles the key, the value or a header. The worker sets \
        this.",
    ))
}
