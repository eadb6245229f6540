//! Finds the fields of a filter that no record has, since a typing error looks like a missing record.

use crate::limits::{CENSUS_DEPTH_MAX, CENSUS_FIELDS_MAX, CENSUS_RECORDS_MAX};
use crate::{Filter, Json, Part, Path, Record};

/// The members of a value that an advice lists.
const LISTED_MAX: usize = 12;

/// Watches the records that a filter is asked about.
#[derive(Debug)]
pub struct Census {
    /// The fields of the filter that no record had so far.
    unseen: Vec<Path>,
    /// Fields that the first records had.
    seen: Vec<Path>,
    /// The records that had any fields.
    records: u64,
}

impl Census {
    /// Returns a census that has seen no record.
    pub fn new(filter: &Filter) -> Self {
        let mut unseen: Vec<Path> = Vec::new();
        for path in filter.paths() {
            if path.names().next().is_some() && !unseen.contains(path) {
                unseen.push(path.clone());
            }
        }
        Self {
            unseen,
            seen: Vec::new(),
            records: 0,
        }
    }

    /// Takes notice of a record. It costs nothing once all fields of the filter were seen.
    pub fn observe(&mut self, record: &Record<'_>) {
        self.unseen.retain(|path| record.select(path).is_empty());
        if self.unseen.iter().all(|path| record.is_opaque_for(path)) {
            return;
        }

        self.records += 1;
        if self.records <= CENSUS_RECORDS_MAX {
            self.collect(&Path::whole_value(), record.value(), 0);
        }
    }

    /// Returns a sentence for each field that none of the records had, with the likely spelling.
    pub fn findings(&self) -> Vec<String> {
        let records = match self.records {
            0 => return Vec::new(),
            1 => "was not found in the only record that was".to_owned(),
            count => format!("was not found in any of the {count} records that were"),
        };
        let finding = |path| format!("The field {path} {records} read.{}", self.advice(path));
        self.unseen.iter().map(finding).collect()
    }

    fn collect(&mut self, above: &Path, json: &Json<'_>, depth: usize) {
        match json {
            Json::Object(members) if depth < CENSUS_DEPTH_MAX => {
                for (name, member) in members.iter().take(CENSUS_FIELDS_MAX) {
                    if self.seen.len() >= CENSUS_FIELDS_MAX {
                        return;
                    }
                    let path = above.with_member(name);
                    if !self.seen.contains(&path) {
                        self.seen.push(path.clone());
                    }
                    self.collect(&path, member, depth + 1);
                }
            }
            Json::List(items) if !items.is_empty() => self.collect(above, &items[0], depth),
            _ => {}
        }
    }

    /// Returns a sentence that suggests fields in place of the unseen `path`, or an empty text.
    fn advice(&self, path: &Path) -> String {
        // Only the fields of values are collected.
        if *path.part() != Part::Value {
            return String::new();
        }

        // The best match differs only in case and punctuation. The next best has the same name in another place.
        let spelling = |path: &Path| letters(&String::from_iter(path.names()));
        let last_name = |path: &Path| path.names().last().map(letters);
        let same = self
            .seen
            .iter()
            .find(|seen| spelling(seen) == spelling(path));
        // A database's change event has each column under `before` and `after`. The new value is the likely one, so
        // `before` ranks last.
        let namesakes = self
            .seen
            .iter()
            .filter(|seen| last_name(seen) == last_name(path));
        let elsewhere = namesakes.min_by_key(|seen| seen.names().next() == Some("before"));
        if let Some(similar) = same.or(elsewhere) {
            return format!(" Did you mean {similar}?");
        }

        // The neighbours of the field say more than the top of the value, if its parent exists.
        let names: Vec<&str> = path.names().collect();
        let below = |parent: &[&str]| {
            let is_child = |seen: &&Path| {
                let names: Vec<&str> = seen.names().collect();
                names.len() == parent.len() + 1 && names.starts_with(parent)
            };
            Vec::from_iter(self.seen.iter().filter(is_child).map(Path::to_string))
        };
        // `new` keeps only paths that have a name, so `names` is not empty.
        let mut members = below(&names[..names.len() - 1]);
        if members.is_empty() {
            members = below(&[]);
        }

        match members.len() {
            0 => String::new(),
            1..=LISTED_MAX => format!(" There are {}.", members.join(", ")),
            _ => format!(" There are {} and more.", members[..LISTED_MAX].join(", ")),
        }
    }
}

fn letters(name: &str) -> String {
    name.replace(|c: char| !c.is_alphanumeric(), "")
        .to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(filter: &str, values: &[&str]) -> String {
        let mut census = Census::new(&Filter::parse(filter, &|_| None).unwrap());
        for value in values {
            census.observe(&Record::new(None, Some(value.as_bytes())));
        }
        census.findings().join("|")
    }

    #[test]
    fn a_field_that_no_record_has_is_named_with_advice() {
        let values = [
            r#"{"order_id":7,"after":{"sku":1}}"#,
            r#"{"note":null}"#,
            "text",
        ];
        for (filter, advice) in [
            ("orderId = 7", "Did you mean order_id?"),
            ("sku = 1 or note = 1", "Did you mean after.sku?"),
            ("total > 1", "There are order_id, after, note."),
            ("after.total > 1", "There are after.sku."),
        ] {
            let field = filter.split(' ').next().unwrap();
            let expected = format!(
                "The field {field} was not found in any of the 2 records that were read. {advice}"
            );
            assert_eq!(findings(filter, &values), expected);
        }

        assert_eq!(findings("note = 1 and @offset > 0", &values), "");
        assert_eq!(findings("note = 1", &["text"]), "");
    }
}
