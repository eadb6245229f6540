//! Notices two topics that a sink writes into one table, where rows with the same key overwrite each other.
//!
//! `${table}` gives `eu.orders` and `us.orders` one name, and so may a transform. A merge that the
//! user has asked for gets no warning: a name without a variable, or a transform that gives topics of
//! different tables one name.

use std::collections::HashMap;
use std::sync::Arc;

use klamm_connect_api::config::{Config, Setting};
use klamm_connect_api::{Error, SinkRecord, SinkTaskContext};

use crate::names::last_part;

pub const ENABLED: &str = "table.merge.enabled";

/// The tables that a task's topics go to.
pub struct Merges {
    /// Whether the settings ask for merges, so that none gets a warning.
    is_meant: bool,
    /// By the names of the topics before any transform.
    routes: HashMap<Arc<str>, Route>,
}

struct Route {
    /// The topic's name after the transforms.
    topic: Arc<str>,
    table: String,
}

impl Merges {
    pub fn setting() -> Setting {
        Setting::boolean(ENABLED)
            .default("false")
            .doc("Whether topics whose names end in the same table name may be written to one destination without a \
                warning.")
    }

    /// `template` is the setting that names a topic's table.
    pub fn new(config: &Config, template: &str) -> Result<Self, Error> {
        let varies = ["${topic}", "${table}", "${schema}", "${source."]
            .iter()
            .any(|variable| template.contains(variable));
        Ok(Self {
            is_meant: config.get::<bool>(ENABLED)? || !varies,
            routes: HashMap::new(),
        })
    }

    /// Whether [`Self::note`] needs this record. That is rare, so a sink need not name each record's table twice.
    pub fn needs(&self, record: &SinkRecord) -> bool {
        !self.is_meant && !self.routes.contains_key(&record.original_topic)
    }

    /// Warns if another topic goes to the record's table. `table_of` returns the table of a topic,
    /// or `None` if its name alone does not tell.
    pub fn note(
        &mut self,
        context: &SinkTaskContext,
        record: &SinkRecord,
        table: String,
        table_of: impl Fn(&str) -> Option<String>,
    ) {
        if !self.needs(record) {
            return;
        }

        // Topics that a transform has given one name are merged on purpose, unless their original names are equal
        // after the last dot, as `eu.orders` and `us.orders` are.
        let own = &record.original_topic;
        let is_accidental = |original: &str, route: &Route| {
            route.table == table
                && (route.topic != record.topic || last_part(original) == last_part(own))
        };
        let mut seen = self.routes.iter();
        let mut other = seen
            .find(|(original, route)| is_accidental(original, route))
            .map(|(original, _)| Arc::clone(original));

        // After a restart the other topic may be quiet, and its rows are overwritten all the same.
        // Its table can only be predicted from its name, so this is skipped once a transform renames the record.
        if other.is_none() && record.topic == *own {
            let mut assigned = context
                .assignment()
                .into_iter()
                .map(|assigned| assigned.topic);
            other = assigned.find(|topic| {
                topic != own
                    && !self.routes.contains_key(topic)
                    && table_of(topic).as_ref() == Some(&table)
            });
        }

        if let Some(other) = other {
            let message = format!(
                "the topics {other} and {own} both go to {table}, where rows with the same key overwrite each other. \
                 Give each topic its own table, with a name such as ${{schema}}_${{table}}, and consume the topics \
                 again; or set {ENABLED}=true"
            );
            context
                .warnings()
                .set(&format!("merge into {table}"), &message);
        }

        let topic = Arc::clone(&record.topic);
        self.routes.insert(Arc::clone(own), Route { topic, table });
    }

    /// Like [`Self::note`], for a sink that names each table by its topic alone.
    pub fn note_all(
        &mut self,
        context: &SinkTaskContext,
        records: &[SinkRecord],
        table_of: impl Fn(&str) -> String,
    ) {
        for record in records {
            if self.needs(record) {
                let table = table_of(&record.topic);
                self.note(context, record, table, |topic| Some(table_of(topic)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_connect_api::TopicPartition;
    use klamm_connect_api::config::ConfigDef;
    use klamm_connect_api::data::SchemaAndValue;

    use super::*;
    use crate::names::expand;

    const TWINS: [&str; 2] = ["shop.eu.orders", "shop.us.orders"];

    /// Whether records of these topics leave a warning. A transform may give them all the name `routed`.
    fn warns(template: &str, topics: &[&str], routed: Option<&str>, assigned: &[&str]) -> bool {
        let config = Config::new(ConfigDef::new().define(Merges::setting()), [].into()).unwrap();
        let context = SinkTaskContext::detached();
        context.wishes().lock().assignment = assigned
            .iter()
            .map(|topic| TopicPartition::new(topic, 0))
            .collect();

        let records = Vec::from_iter(topics.iter().map(|topic| {
            let mut record = SinkRecord::new(topic, 0, 0, SchemaAndValue::null());
            record.topic = routed.unwrap_or(topic).into();
            record
        }));
        let mut merges = Merges::new(&config, template).unwrap();
        merges.note_all(&context, &records, |topic| expand(template, topic));
        !context.warnings().messages().is_empty()
    }

    #[test]
    fn tables_of_one_name_in_two_schemas_leave_a_warning() {
        assert!(warns("${table}", &TWINS, None, &[]));
        assert!(warns("${table}", &TWINS[..1], None, &TWINS));
        assert!(warns("${topic}", &TWINS, Some("orders"), &TWINS));
    }

    #[test]
    fn distinct_names_and_a_merge_on_purpose_leave_none() {
        assert!(!warns("${schema}_${table}", &TWINS, None, &TWINS));
        assert!(!warns("orders", &TWINS, None, &TWINS));
        assert!(!warns(
            "${topic}",
            &["clicks", "views"],
            Some("events"),
            &[]
        ));
    }
}
