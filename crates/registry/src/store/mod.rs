//! The state that the topic replays to. It changes only in `replay`, and a clone costs the same whatever its
//! size.

pub(crate) mod record;
mod replay;
pub(crate) mod replayed;
pub(crate) mod subject;

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use serde_json::Value;

use self::record::Setting;
pub use self::replay::UnknownRecord;
use self::subject::{DEFAULT_CONTEXT, context};
use klamm_serdes::unstable::hash_order;
use klamm_serdes::{Guid, Schema};

/// The version number that stands for the latest.
pub(crate) const LATEST: i32 = -1;

#[derive(Clone, Default)]
pub(crate) struct Store {
    /// Every version, under each of its [`Version::indexes`] with its subject and number.
    versions: OrdMap<(Index, String, i32), Arc<Version>>,
    /// By subject.
    settings: OrdMap<(Setting, String), Value>,
    /// By the key of their record.
    associations: OrdMap<String, Value>,
    contexts: Arc<BTreeMap<String, Context>>,
    /// Subjects and versions whose last record came with an id that was taken, as from a deposed leader; with
    /// its timestamp.
    late: Arc<BTreeMap<(String, i32), i64>>,
}

/// A way to find a version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Index {
    Subject,
    /// By context and id.
    Id(String, i32),
    /// By context and guid.
    Guid(String, Guid),
    /// By the subject and version that it refers to.
    Refers(String, i32),
}

#[derive(Clone, Default)]
struct Context {
    is_listed: bool,
    id_max: i32,
}

/// A version of a subject.
#[derive(Clone)]
pub(crate) struct Version {
    pub(crate) subject: String,
    pub(crate) number: i32,
    pub(crate) id: i32,
    pub(crate) guid: Guid,
    pub(crate) schema: Schema,
    pub(crate) timestamp_ms: i64,
    pub(crate) is_deleted: bool,
}

impl Version {
    fn indexes(&self) -> impl Iterator<Item = (Index, String, i32)> {
        let context = context(&self.subject);
        let own = [
            Index::Subject,
            Index::Id(context.to_owned(), self.id),
            Index::Guid(context.to_owned(), self.guid),
        ];
        let references = self.schema.references.iter();
        let refers = references.map(|reference| {
            Index::Refers(
                subject::beside(&self.subject, &reference.subject),
                reference.version,
            )
        });
        own.into_iter()
            .chain(refers)
            .map(|index| (index, self.subject.clone(), self.number))
    }

    pub(crate) fn is_visible(&self, with_deleted: bool) -> bool {
        with_deleted || !self.is_deleted
    }
}

impl Store {
    /// Returns the versions under an index, deleted ones too, by subject and number.
    pub(crate) fn find(&self, index: Index) -> impl Iterator<Item = &Version> {
        let from = self
            .versions
            .range((index.clone(), String::new(), i32::MIN)..);
        from.take_while(move |(key, _)| key.0 == index)
            .map(|(_, version)| &**version)
    }

    /// Returns a subject's versions, the oldest first.
    pub(crate) fn versions(
        &self,
        subject: &str,
        with_deleted: bool,
    ) -> impl DoubleEndedIterator<Item = &Version> + use<'_> {
        let key = |number| (Index::Subject, subject.to_owned(), number);
        let all = self
            .versions
            .range(key(i32::MIN)..=key(i32::MAX))
            .map(|(_, version)| &**version);
        all.filter(move |version| version.is_visible(with_deleted))
    }

    pub(crate) fn has_subject(&self, subject: &str, with_deleted: bool) -> bool {
        self.versions(subject, with_deleted).next().is_some()
    }

    /// The latest version is never a deleted one.
    pub(crate) fn version(
        &self,
        subject: &str,
        number: i32,
        with_deleted: bool,
    ) -> Option<&Version> {
        if number == LATEST {
            return self.versions(subject, false).next_back();
        }
        let version: &Version = self
            .versions
            .get(&(Index::Subject, subject.to_owned(), number))?;
        version.is_visible(with_deleted).then_some(version)
    }

    /// Returns the newest version of each subject that has an id, in Confluent's order.
    pub(crate) fn uses_of(&self, context: &str, id: i32) -> Vec<&Version> {
        let all = || self.find(Index::Id(context.to_owned(), id));
        let newest: BTreeMap<_, _> = all()
            .map(|version| (version.subject.as_str(), version))
            .collect();
        hash_order(all().map(|version| &version.subject))
            .into_iter()
            .map(|subject| newest[subject])
            .collect()
    }

    /// Returns the last written version with this content. An import can give one content several ids.
    pub(crate) fn with_guid(&self, context: &str, guid: Guid) -> Option<&Version> {
        self.find(Index::Guid(context.to_owned(), guid))
            .max_by_key(|version| version.timestamp_ms)
    }

    pub(crate) fn referrers(&self, version: &Version, with_deleted: bool) -> Vec<&Version> {
        let all = self.find(Index::Refers(version.subject.clone(), version.number));
        all.filter(|referrer| referrer.is_visible(with_deleted))
            .collect()
    }

    pub(crate) fn id_max(&self, context: &str) -> i32 {
        self.contexts
            .get(context)
            .map_or(0, |context| context.id_max)
    }

    pub(crate) fn contexts(&self) -> impl Iterator<Item = &str> {
        let listed = self
            .contexts
            .iter()
            .filter(|(_, context)| context.is_listed);
        [DEFAULT_CONTEXT]
            .into_iter()
            .chain(listed.map(|(name, _)| name.as_str()))
    }

    /// Returns the subjects that a read tries: a name without a context is looked for in all of them.
    pub(crate) fn namesakes(&self, name: &str) -> Vec<String> {
        match context(name) {
            DEFAULT_CONTEXT => self
                .contexts()
                .map(|context| subject::join(context, name))
                .collect(),
            _ => vec![name.to_owned()],
        }
    }

    pub(crate) fn setting(&self, setting: Setting, subject: &str) -> Option<&Value> {
        self.settings.get(&(setting, subject.to_owned()))
    }

    pub(crate) fn settings(&self, setting: Setting) -> impl Iterator<Item = (&str, &Value)> {
        self.settings
            .iter()
            .filter(move |(key, _)| key.0 == setting)
            .map(|(key, value)| (key.1.as_str(), value))
    }

    /// Returns the subject that a name stands for, if it is an alias.
    pub(crate) fn aliased(&self, name: &str) -> Option<String> {
        let alias = self.setting(Setting::Config, name)?["alias"].as_str()?;
        (!alias.is_empty()).then(|| subject::beside(name, alias))
    }

    pub(crate) fn associations(&self) -> impl Iterator<Item = &Value> {
        self.associations.values()
    }
}
