//! `ByLogicalTableRouter`: sends the events of several tables to one topic, under that topic's schema names.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use klamm_connect_api::config::{Config, ConfigDef, Pattern, Setting};
use klamm_connect_api::data::{Schema, SchemaAndValue, Struct, Type, Value};
use klamm_connect_api::unstable::SchemaCache;
use klamm_connect_api::{Context, Error, Record, Transform, TransformPlugin};

use super::{envelope, text_of};
use crate::adjustment::Adjustment;
use crate::limits::ROUTES_MAX;

/// The class `ToLogicalTopicRouter` differs only in the default name of the key's new field.
pub(super) struct TableRouter<const IS_BY_TABLE: bool> {
    topic: Replacement,
    /// `None` leaves keys without a new field.
    key_field: Option<String>,
    key_text: Option<Replacement>,
    names: Adjustment,
    /// By the old topic; `None` for one that does not match.
    routes: Mutex<HashMap<Arc<str>, Option<Arc<Route>>>>,
}

struct Route {
    topic: Arc<str>,
    /// The value of the key's new field.
    origin: String,
    keys: SchemaCache,
    envelopes: SchemaCache,
}

/// A pattern for whole names, and the text that replaces a match.
pub(super) struct Replacement(Pattern, String);

impl Replacement {
    pub(super) fn new(config: &Config, pattern: &str, text: &str) -> Result<Self, Error> {
        let compiled = Pattern::new(&config.get::<String>(pattern)?)
            .context(format!("{pattern} is invalid"))?;
        let text = text_of(config, text)?
            .ok_or_else(|| Error::config(format!("{pattern} needs {text}")))?;
        Ok(Self(compiled, text))
    }

    /// `None` if the name does not match.
    pub(super) fn apply(&self, name: &str) -> Result<Option<String>, Error> {
        Ok(self
            .0
            .matches(name)?
            .then(|| self.0.replace_first(name, &self.1))
            .transpose()?)
    }
}

impl<const IS_BY_TABLE: bool> TransformPlugin for TableRouter<IS_BY_TABLE> {
    fn config() -> ConfigDef {
        let field = if IS_BY_TABLE {
            "__dbz__physicalTableIdentifier"
        } else {
            "__dbz__sourceIdentifier"
        };
        let cache = |name| Setting::int(name).default("16").doc("Has no effect.");
        [
            Setting::string("topic.regex")
                .non_empty()
                .doc("A pattern for the whole names of the topics to route."),
            Setting::string("topic.replacement")
                .non_empty()
                .doc("The new topic name; $1 stands for the first capture group."),
            Setting::boolean("key.enforce.uniqueness")
                .default("true")
                .doc("Whether keys get a field with the original topic name, so that they stay unique."),
            Setting::string("key.field.name")
                .default(field)
                .non_empty()
                .doc("The name of the key field that identifies the original topic."),
            Setting::string("key.field.regex")
                .optional()
                .doc("A regular expression that extracts the added key field's value from the original topic name."),
            Setting::string("key.field.replacement")
                .optional()
                .doc("The value of the added key field; $1 stands for the first capture group of key.field.regex."),
            Adjustment::setting("schema.name.adjustment.mode"),
            cache("logical.table.cache.size"),
            cache("logical.destination.cache.size"),
        ]
        .into_iter()
        .fold(ConfigDef::new(), ConfigDef::define)
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let key_text = text_of(config, "key.field.regex")?;
        let key_text =
            key_text.map(|_| Replacement::new(config, "key.field.regex", "key.field.replacement"));
        Ok(Self {
            topic: Replacement::new(config, "topic.regex", "topic.replacement")?,
            key_field: config
                .get::<bool>("key.enforce.uniqueness")?
                .then_some(config.get("key.field.name")?),
            key_text: key_text.transpose()?,
            names: Adjustment::new(config, "schema.name.adjustment.mode")?,
            routes: Mutex::default(),
        })
    }
}

impl<const IS_BY_TABLE: bool> Transform for TableRouter<IS_BY_TABLE> {
    fn apply(&self, mut record: Record, _: Option<i64>) -> Result<Option<Record>, Error> {
        let Some(route) = self.route(&record.topic)? else {
            return Ok(Some(record));
        };

        record.topic = Arc::clone(&route.topic);
        record.key = match record.key.value {
            Value::Null => SchemaAndValue::null(),
            Value::Struct(key) => self.key(key, &route)?.into(),
            _ => {
                return Err(Error::data(
                    "the key is not a struct; for such records use the transform RegexRouter",
                ));
            }
        };
        if envelope(&record).is_some()
            && let Value::Struct(event) = std::mem::take(&mut record.value.value)
        {
            record.value = self.event(event, &route)?.into();
        }
        Ok(Some(record))
    }
}

impl<const IS_BY_TABLE: bool> TableRouter<IS_BY_TABLE> {
    fn route(&self, old: &Arc<str>) -> Result<Option<Arc<Route>>, Error> {
        let mut routes = self.routes.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = routes.get(old) {
            return Ok(known.clone());
        }

        let topic = self.topic.apply(old)?.filter(|topic| !topic.is_empty());
        let origin = self
            .key_text
            .as_ref()
            .map(|replacement| replacement.apply(old))
            .transpose()?
            .flatten();
        let origin = origin.unwrap_or_else(|| old.to_string());
        let route = topic.map(|topic| {
            Arc::new(Route {
                topic: topic.into(),
                origin,
                keys: SchemaCache::default(),
                envelopes: SchemaCache::default(),
            })
        });

        if routes.len() >= ROUTES_MAX {
            routes.clear();
        }
        routes.insert(Arc::clone(old), route.clone());
        Ok(route)
    }

    fn key(&self, key: Struct, route: &Route) -> Result<Struct, Error> {
        let schema = route.keys.get(key.schema(), || {
            let schema = self.renamed(key.schema(), route, "Key");
            self.key_field.iter().try_fold(schema, |schema, name| {
                schema.try_field(name, Schema::string())
            })
        })?;
        let mut values = key.into_values();
        if self.key_field.is_some() {
            values.push(Value::from(route.origin.as_str()));
        }
        Ok(Struct::from_values(&schema, values))
    }

    /// Returns a change event whose envelope and rows have schemas that are named after the new topic.
    fn event(&self, event: Struct, route: &Route) -> Result<Struct, Error> {
        let old = event.schema().clone();
        let schema = route.envelopes.get(&old, || {
            // `described_as` copies the schema's description without its fields.
            let empty = old
                .described_as(Type::Struct)
                .set_optional(old.is_optional());
            Ok(old.fields().iter().fold(
                self.renamed(&empty, route, "Envelope"),
                |schema, field| {
                    let is_row = matches!(&*field.name, "before" | "after")
                        && field.schema.kind() == Type::Struct;
                    let kind = if is_row {
                        self.renamed(&field.schema, route, "Value")
                    } else {
                        field.schema.clone()
                    };
                    schema.field(&field.name, kind)
                },
            ))
        })?;

        // Each nested struct carries its own schema, so it is rebuilt with the new one. A struct with another
        // number of fields stays as it is, since `from_values` would panic.
        let values =
            event.into_values().into_iter().zip(schema.fields()).map(
                |(value, field)| match value {
                    Value::Struct(row) if row.values().len() == field.schema.fields().len() => {
                        Struct::from_values(&field.schema, row.into_values()).into()
                    }
                    value => value,
                },
            );
        Ok(Struct::from_values(&schema, values.collect()))
    }

    fn renamed(&self, schema: &Schema, route: &Route, part: &str) -> Schema {
        schema
            .clone()
            .named(self.names.schema_name(&format!("{}.{part}", route.topic)))
    }
}
