//! The lists that choose databases, collections and fields.

use std::collections::HashMap;

use bson::{RawArrayBuf, RawBson, RawBsonRef, RawDocument, RawDocumentBuf};
use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, ConfigDef, Setting, Settings};

use super::position::malformed;
use crate::engine::{Filter, Patterns};
use crate::limits::MONGODB_NAMES_MAX;
use crate::mongodb::FENCES;
use crate::mongodb::extended_json::{self, check_depth};

pub(super) struct Collections {
    databases: Filter,
    collections: Filter,
    /// The settings as JSON, for the offsets.
    pub(super) lists: String,
}

impl Collections {
    pub(super) fn config() -> ConfigDef {
        Filter::config("database", "DATABASE")
            .and(Filter::config("collection", "DATABASE.COLLECTION"))
    }

    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        let definition = Self::config();
        let mut lists = config.settings().clone();
        lists.retain(|name, _| definition.setting(name).is_some());
        Ok(Self {
            databases: Filter::new(config, "database")?,
            collections: Filter::new(config, "collection")?,
            lists: serde_json::to_string(&lists).expect("a map of texts is JSON"),
        })
    }

    pub(super) fn from_lists(lists: &str) -> Result<Self, Error> {
        let settings: Settings = serde_json::from_str(lists).map_err(|_| malformed())?;
        Self::new(&Config::new(Self::config(), settings)?)
    }

    pub(super) fn includes_database(&self, database: &str) -> Result<bool, Error> {
        Ok(!["admin", "config", "local"].contains(&database)
            && self.databases.includes(database)?)
    }

    pub(super) fn includes(&self, database: &str, collection: &str) -> Result<bool, Error> {
        // `$out` and map-reduce fill a collection of their own, and then rename it to their target.
        let is_temporary = ["tmp.agg_out.", "tmp.mr."]
            .iter()
            .any(|start| collection.starts_with(start));
        let is_internal = is_temporary || collection.starts_with("system.") || collection == FENCES;
        Ok(!is_internal
            && self.includes_database(database)?
            && self
                .collections
                .includes(&format!("{database}.{collection}"))?)
    }
}

pub(super) struct Fields {
    /// Of the top level only.
    included: Patterns,
    excluded: Patterns,
}

/// Remembers for the paths of one collection whether they stay.
pub(super) type Decisions = HashMap<String, bool>;

impl Fields {
    pub(super) fn config() -> ConfigDef {
        let list = |name| Setting::list(name).default("");
        ConfigDef::new()
            .define(
                list("field.include.list")
                    .doc("Regular expressions for the top-level fields to include, as DATABASE.COLLECTION.FIELD; if \
                        empty, all are included."),
            )
            .define(
                list("field.exclude.list").doc(
                    "Regular expressions for the fields to exclude at any depth, as DATABASE.COLLECTION.FIELD.FIELD.",
                ),
            )
    }

    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            included: Patterns::of_setting(config, "field.include.list")?,
            excluded: Patterns::of_setting(config, "field.exclude.list")?,
        })
    }

    /// Returns the document with the chosen fields; `None` if there are no lists.
    pub(super) fn apply(
        &self,
        namespace: &str,
        document: &RawDocument,
        known: &mut Decisions,
    ) -> Result<Option<RawDocumentBuf>, Error> {
        let has_lists = !self.included.is_empty() || !self.excluded.is_empty();
        has_lists
            .then(|| self.fields(namespace, document, 0, known))
            .transpose()
    }

    /// Whether an update's description may name this path, such as `items.0.card`.
    pub(super) fn keeps_path(
        &self,
        namespace: &str,
        path: &str,
        known: &mut Decisions,
    ) -> Result<bool, Error> {
        for path in spellings(path) {
            let ends = path
                .match_indices('.')
                .map(|(end, _)| end)
                .chain([path.len()]);
            for (depth, end) in ends.enumerate() {
                if !self.stays(&format!("{namespace}.{}", &path[..end]), depth == 0, known)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Returns the chosen part of an update's new values, whose names are such paths.
    pub(super) fn apply_to_paths(
        &self,
        namespace: &str,
        values: &RawDocument,
        known: &mut Decisions,
    ) -> Result<RawDocumentBuf, Error> {
        let mut kept = RawDocumentBuf::new();
        for field in values {
            let (path, value) = field.map_err(extended_json::malformed)?;
            if self.keeps_path(namespace, path.as_str(), known)? {
                let [first, second] =
                    spellings(path.as_str()).map(|path| format!("{namespace}.{path}"));
                let value = self.value(&first, value, 1, known)?;
                kept.append(
                    path,
                    self.value(&second, value.as_raw_bson_ref(), 1, known)?,
                );
            }
        }
        Ok(kept)
    }

    fn fields(
        &self,
        parent: &str,
        document: &RawDocument,
        depth: usize,
        known: &mut Decisions,
    ) -> Result<RawDocumentBuf, Error> {
        let mut kept = RawDocumentBuf::new();
        for field in document.iter_elements() {
            let field = field.map_err(extended_json::malformed)?;
            let path = format!("{parent}.{}", field.key());
            // A field that is left out is not decoded, so it may hold anything.
            if self.stays(&path, depth == 0, known)? {
                let value = field.value().map_err(extended_json::malformed)?;
                kept.append(field.key(), self.value(&path, value, depth + 1, known)?);
            }
        }
        Ok(kept)
    }

    /// Applies the lists inside a value. The items of an array have the array's path.
    fn value(
        &self,
        path: &str,
        value: RawBsonRef<'_>,
        depth: usize,
        known: &mut Decisions,
    ) -> Result<RawBson, Error> {
        check_depth(depth)?;
        Ok(match value {
            RawBsonRef::Document(fields) => self.fields(path, fields, depth, known)?.into(),
            RawBsonRef::Array(items) => {
                let item = |item: Result<_, _>| {
                    self.value(
                        path,
                        item.map_err(extended_json::malformed)?,
                        depth + 1,
                        known,
                    )
                };
                items
                    .into_iter()
                    .map(item)
                    .collect::<Result<RawArrayBuf, _>>()?
                    .into()
            }
            _ => value.into(),
        })
    }

    fn stays(&self, path: &str, is_top: bool, known: &mut Decisions) -> Result<bool, Error> {
        // A name may contain dots, so a path does not tell its level.
        let key = format!("{}{path}", u8::from(is_top));
        if let Some(stays) = known.get(&key) {
            return Ok(*stays);
        }

        let is_included = !is_top || self.included.is_empty() || self.included.matches(path)?;
        let stays = is_included && !self.excluded.matches(path)?;
        if known.len() < MONGODB_NAMES_MAX {
            known.insert(key, stays);
        }
        Ok(stays)
    }
}

/// A number in a path is a field's name or the index of an item, which the lists do not name. Returns both readings.
fn spellings(path: &str) -> [String; 2] {
    let names = path.split('.').filter(|step| step.parse::<u32>().is_err());
    [path.to_owned(), Vec::from_iter(names).join(".")]
}

/// Returns a pattern for exactly this text, which may stand in a list.
pub(super) fn literal(text: &str) -> String {
    let escaped = |c: char| {
        if c.is_ascii_alphanumeric() {
            c.into()
        } else {
            format!("\\x{{{:x}}}", u32::from(c))
        }
    };
    text.chars().map(escaped).collect()
}
