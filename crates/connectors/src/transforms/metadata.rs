//! The items of `add.fields` and `add.headers`: parts of the envelope that stay with the unwrapped row.

use klamm_connect_api::Error;
use klamm_connect_api::config::Config;
use klamm_connect_api::data::{Schema, Struct, Value};

#[derive(PartialEq)]
pub(super) struct Metadata {
    /// The field of the envelope that holds it; `None` for the envelope itself.
    parent: Option<String>,
    field: String,
    pub(super) new_name: String,
}

impl Metadata {
    /// Reads the list `setting`, whose items get the prefix `SETTING.prefix`.
    pub(super) fn list(config: &Config, setting: &str) -> Result<Vec<Self>, Error> {
        let prefix: String = config.get(&format!("{setting}.prefix"))?;
        let read = |item: &String| {
            Self::parse(item, &prefix).ok_or_else(|| {
                Error::invalid_value(
                    setting,
                    item,
                    "write FIELD or STRUCT.FIELD, with :NAME to rename it",
                )
            })
        };
        config
            .get::<Vec<String>>(setting)?
            .iter()
            .map(read)
            .collect()
    }

    /// Returns an item of the older settings, whose prefix is fixed.
    pub(super) fn fixed(parent: Option<&str>, field: &str) -> Self {
        Self {
            parent: parent.map(str::to_owned),
            field: field.to_owned(),
            new_name: format!("__{field}"),
        }
    }

    fn parse(item: &str, prefix: &str) -> Option<Self> {
        let (path, name) = match item.split(':').collect::<Vec<_>>()[..] {
            [path] => (path, path.replace('.', "_")),
            [path, name] => (path, name.to_owned()),
            _ => return None,
        };

        let (parent, field) = match path.split('.').collect::<Vec<_>>()[..] {
            [field @ ("op" | "ts_ms" | "ts_us" | "ts_ns")] => (None, field),
            [field @ ("id" | "data_collection_order" | "total_order")] => {
                (Some("transaction"), field)
            }
            [field] => (Some("source"), field),
            [parent, field] => (Some(parent), field),
            _ => return None,
        };

        let parent = parent.map(str::to_owned);
        let new_name = format!("{prefix}{name}");
        (!field.is_empty() && !name.is_empty()).then(|| Self {
            parent,
            field: field.to_owned(),
            new_name,
        })
    }

    pub(super) fn is_operation(&self) -> bool {
        self.field == "op"
    }

    /// Returns the schema and the value; `None` if the envelope has no such field. A field that its parent
    /// lacks is looked for in the envelope, where an earlier transform may have put it.
    pub(super) fn find<'e>(&self, envelope: &'e Struct) -> Option<(&'e Schema, &'e Value)> {
        let nested = || {
            let parent = self.parent.as_deref()?;
            let schema = envelope
                .schema()
                .field_schema(parent)?
                .field_schema(&self.field)?;
            let holder = envelope.get_without_default(parent)?.as_struct();
            Some((
                schema,
                holder
                    .and_then(|holder| holder.get_without_default(&self.field))
                    .unwrap_or(&Value::Null),
            ))
        };
        nested().or_else(|| {
            envelope
                .schema()
                .field_schema(&self.field)
                .zip(envelope.get_without_default(&self.field))
        })
    }
}
