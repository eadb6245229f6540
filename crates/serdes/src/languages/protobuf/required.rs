//! The required fields of proto2.

use prost_reflect::{Cardinality, DynamicMessage, ReflectMessage};

/// prost writes a proto2 message without its required fields, which consumers in Java then cannot parse.
pub(crate) fn check_required(message: &DynamicMessage) -> Result<(), String> {
    for field in message.descriptor().fields() {
        if field.cardinality() == Cardinality::Required && !message.has_field(&field) {
            return Err(format!(
                "the required field {} is missing",
                field.full_name()
            ));
        }
    }

    message.fields().try_for_each(|(_, value)| {
        let items = value
            .as_list()
            .into_iter()
            .flatten()
            .chain(value.as_map().into_iter().flat_map(|map| map.values()));
        items
            .chain([value])
            .filter_map(prost_reflect::Value::as_message)
            .try_for_each(check_required)
    })
}
