//! Writes definitions as YAML that every YAML reader parses to the same values.
//!
//! The first argument of `Writer::line`, `field`, `map` and `list` is the depth of the indentation. The fields of a
//! list's item are two deeper than the list's key, which leaves room for the `- `.

use std::collections::BTreeMap;
use std::fmt::Write;

use klamm_config::topic_rules::{FIELDS, by_rule};
use klamm_serdes::{Schema, SchemaType};
use serde_json::json;

use super::super::schema_plan::{json_characters, without_spaces};
use super::super::{
    AclEntry, Definitions, Quota, Schemas, Settings, TopicDefinition, Version, word,
};
use super::FirstRecord;
use crate::databases::{CopyDefinition, Password};

/// Words that some YAML readers do not parse as text.
const RESERVED: [&str; 9] = ["null", "y", "n", "yes", "no", "on", "off", "true", "false"];
const INDENT: &str = "  ";

#[derive(Default)]
struct Writer {
    text: String,
    /// Whether the next line begins an item of a list.
    begins_item: bool,
}

impl Definitions {
    /// Returns the text of a file. A part that is `None` is left out. The sentences of `unread`, on what the cluster
    /// did not show, come first as comments.
    pub fn to_yaml(&self) -> String {
        let mut out = Writer::default();
        for sentence in &self.unread {
            out.line(0, &format!("# {}", sentence.escape_debug()));
        }

        if let Some(topics) = &self.topics {
            out.map(0, "topics", topics, |out, name, topic| {
                out.topic(name, topic)
            });
        }

        for (part, resources) in [
            ("brokers", &self.brokers),
            ("groups", &self.groups),
            ("client-metrics", &self.client_metrics),
        ] {
            let Some(mut resources) = resources.clone() else {
                continue;
            };
            // A cluster's definitions name every serving broker, also one without settings.
            resources.retain(|_, settings| !settings.is_empty());
            out.map(0, part, &resources, |out, name, settings| {
                out.settings(1, name, settings)
            });
        }

        if let Some(acls) = &self.acls {
            // ACLs that differ only in their operation become one item. The set sorts by operation last, so they are
            // neighbours.
            let acls: Vec<_> = acls.iter().collect();
            let but_operation = |acl: &AclEntry| AclEntry {
                operation: String::new(),
                ..acl.clone()
            };
            let runs: Vec<_> = acls
                .chunk_by(|a, b| but_operation(a) == but_operation(b))
                .collect();
            out.list(0, "acls", &runs, |out, run| out.acl(run));
        }

        if let Some(quotas) = &self.quotas {
            out.list(0, "quotas", quotas, Writer::quota);
        }
        if let Some(schemas) = &self.schemas {
            out.schemas(schemas);
        }
        out.text
    }
}

/// Returns the part `topic-rules` of a file.
pub(super) fn topic_rules(settings: &Settings) -> String {
    let mut out = Writer::default();
    out.map(
        0,
        "topic-rules",
        &by_rule(settings),
        |out, name, clauses| {
            out.line(1, &format!("{}:", quoted(name)));
            let mut clauses = clauses.clone();
            for field in FIELDS {
                if let Some(text) = clauses.remove(field) {
                    out.field(2, field, &text);
                }
            }
            out.settings(2, "settings", &clauses);
        },
    );
    out.text
}

/// Returns the part `copies` of a file.
pub(super) fn copies(copies: &BTreeMap<String, CopyDefinition>) -> String {
    let mut out = Writer::default();
    out.map(0, "copies", copies, |out, name, copy| {
        out.line(1, &format!("{}:", quoted(name)));
        out.field(2, "from", &copy.from);
        out.list(2, "to", &copy.to, |out, url| out.line(4, &quoted(url)));
        for (side, password) in [("from", &copy.from_password), ("to", &copy.to_password)] {
            match password {
                Some(Password::File(path)) => out.field(2, &format!("{side}-password-file"), path),
                Some(Password::Variable(name)) => {
                    out.field(2, &format!("{side}-password-variable"), name)
                }
                None => {}
            }
        }
        out.settings(2, "settings", &copy.settings);
    });
    out.text
}

/// Returns the part `connectors` of a file.
pub(super) fn connectors(connectors: &BTreeMap<String, Settings>) -> String {
    let mut out = Writer::default();
    out.map(0, "connectors", connectors, |out, name, settings| {
        out.settings(1, name, settings)
    });
    out.text
}

/// Returns the part `records` of a file.
pub(super) fn records(records: &BTreeMap<String, Vec<FirstRecord>>) -> String {
    let mut out = Writer::default();
    out.map(0, "records", records, |out, topic, records| {
        out.list(1, &quoted(topic), records, Writer::record)
    });
    out.text
}

impl Writer {
    fn record(&mut self, record: &FirstRecord) {
        match &record.value {
            Some(value) => self.field(3, "value", value),
            None => self.line(3, "value: null"),
        }
        if let Some(key) = &record.key {
            self.field(3, "key", key);
        }
        if let Some(partition) = record.partition {
            self.line(3, &format!("partition: {partition}"));
        }
        self.settings(3, "headers", &record.headers);
    }

    fn topic(&mut self, name: &str, topic: &TopicDefinition) {
        self.line(1, &format!("{}:", quoted(name)));
        if let Some(count) = topic.partitions {
            self.line(2, &format!("partitions: {count}"));
        }
        if let Some(count) = topic.replication_factor {
            self.line(2, &format!("replication-factor: {count}"));
        }
        self.settings(2, "settings", &topic.settings);
    }

    fn acl(&mut self, run: &[&AclEntry]) {
        let acl = run[0];
        let operations: Vec<_> = run.iter().map(|acl| word(&acl.operation)).collect();
        self.field(2, &word(&acl.permission), &acl.principal);
        self.line(2, &format!("operations: [{}]", operations.join(", ")));
        self.field(2, &acl.resource_key(), &acl.name);
        if acl.host != "*" {
            self.field(2, "host", &acl.host);
        }
    }

    fn quota(&mut self, quota: &Quota) {
        for (kind, name) in quota.entity.iter().rev() {
            match name {
                Some(name) => self.field(2, kind, name),
                None => self.line(2, &format!("default-{kind}: true")),
            }
        }
        for (name, limit) in &quota.limits {
            self.line(2, &format!("{}: {limit}", quoted(name)));
        }
    }

    fn schemas(&mut self, schemas: &Schemas) {
        self.line(0, "schemas:");
        self.settings(1, "settings", &schemas.settings);
        self.map(1, "subjects", &schemas.subjects, |out, name, subject| {
            out.line(2, &format!("{}:", quoted(name)));
            out.settings(3, "settings", &subject.settings);
            out.list(3, "versions", &subject.versions, Self::version);
        });
    }

    /// Writes an item of a subject's `versions`, with the schema's text as a literal block if possible.
    fn version(
        &mut self,
        Version {
            version,
            id,
            is_deleted,
            schema,
        }: &Version,
    ) {
        if let Some(number) = version {
            self.line(5, &format!("version: {number}"));
        }
        if let Some(id) = id {
            self.line(5, &format!("id: {id}"));
        }
        if *is_deleted {
            self.line(5, "deleted: true");
        }

        self.field(5, "type", &word(&schema.schema_type.to_string()));
        if !schema.references.is_empty() {
            self.list(5, "references", &schema.references, |out, reference| {
                out.field(7, "name", &reference.name);
                out.field(7, "subject", &reference.subject);
                out.line(7, &format!("version: {}", reference.version));
            });
        }
        if let Some(metadata) = &schema.metadata {
            self.field(5, "metadata", &json!(metadata).to_string());
        }
        if let Some(rules) = &schema.rule_set {
            self.field(5, "rules", &rules.to_string());
        }

        let text = readable(schema);
        let body = text.strip_suffix('\n').unwrap_or(&text);
        // A literal block has no escapes, and YAML treats white space at its start and end specially. Such a text is
        // quoted instead.
        if body.is_empty() || body.trim() != body || body.contains(|c| c != '\n' && needs_escape(c))
        {
            return self.field(5, "schema", &text);
        }

        self.line(
            5,
            if body == text {
                "schema: |-"
            } else {
                "schema: |"
            },
        );
        // An empty line is not indented, so that it has no trailing spaces.
        for line in body.split('\n') {
            self.line(if line.is_empty() { 0 } else { 6 }, line);
        }
    }

    fn settings(&mut self, depth: usize, key: &str, settings: &Settings) {
        if !settings.is_empty() {
            self.map(depth, key, settings, |out, name, value| {
                out.field(depth + 1, name, value)
            });
        }
    }

    fn map<T>(
        &mut self,
        depth: usize,
        key: &str,
        map: &BTreeMap<String, T>,
        entry: impl Fn(&mut Self, &str, &T),
    ) {
        self.line(
            depth,
            &format!(
                "{}:{}",
                quoted(key),
                if map.is_empty() { " {}" } else { "" }
            ),
        );
        for (name, value) in map {
            entry(self, name, value);
        }
    }

    fn list<T>(&mut self, depth: usize, key: &str, items: &[T], item: impl Fn(&mut Self, &T)) {
        self.line(
            depth,
            &format!("{key}:{}", if items.is_empty() { " []" } else { "" }),
        );
        for each in items {
            self.begins_item = true;
            item(self, each);
        }
    }

    fn field(&mut self, depth: usize, key: &str, value: &str) {
        let is_flag = value == "true" || value == "false";
        self.line(
            depth,
            &format!(
                "{}: {}",
                quoted(key),
                if is_flag {
                    value.to_owned()
                } else {
                    quoted(value)
                }
            ),
        );
    }

    fn line(&mut self, depth: usize, line: &str) {
        let start = if std::mem::take(&mut self.begins_item) {
            INDENT.repeat(depth - 1) + "- "
        } else {
            INDENT.repeat(depth)
        };
        self.text.extend([&start, line, "\n"]);
    }
}

fn quoted(text: &str) -> String {
    let is_number = text
        .parse::<i64>()
        .is_ok_and(|number| number.to_string() == text);
    let is_word = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-:/,=@".contains(c))
        && !text.ends_with(':')
        && !RESERVED.contains(&text.to_ascii_lowercase().as_str());
    if is_number || is_word {
        return text.to_owned();
    }

    let mut out = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' | '\n' => out.extend(c.escape_default()),
            _ if needs_escape(c) => {
                write!(out, "\\u{:04x}", u32::from(c)).expect("a string takes all that is written")
            }
            _ => out.push(c),
        }
    }
    out + "\""
}

/// Whether a reader refuses the character, takes it for the end of a line, or shows text in another order.
fn needs_escape(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Spreads the one-line JSON of a registry over lines, one for each member. No token changes.
fn readable(schema: &Schema) -> String {
    // Protobuf is no JSON, and JSON with spaces has its author's layout.
    if !matches!(schema.schema_type, SchemaType::Avro | SchemaType::Json)
        || without_spaces(&schema.text) != schema.text
    {
        return schema.text.clone();
    }

    let mut out = String::new();
    let mut depth = 0usize;
    let mut characters = json_characters(&schema.text).peekable();
    while let Some((c, is_in_string)) = characters.next() {
        match c {
            _ if is_in_string => out.push(c),
            // An empty object or array stays on its line.
            '{' | '['
                if let Some((end, _)) =
                    characters.next_if(|(next, _)| matches!(next, '}' | ']')) =>
            {
                out.extend([c, end])
            }
            '{' | '[' | ',' => {
                depth += usize::from(c != ',');
                out.extend([&c.to_string(), "\n", &INDENT.repeat(depth)]);
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                out.extend(["\n", &INDENT.repeat(depth), &c.to_string()]);
            }
            ':' => out.push_str(": "),
            _ => out.push(c),
        }
    }
    out
}
