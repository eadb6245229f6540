//! Gives each topic to one table.
//!
//! A topic's name has `_` for most signs, and is cut at 249 bytes. Two tables in one topic would
//! replace and delete each other's rows.

use std::collections::HashMap;

/// The table that each topic belongs to.
#[derive(Default)]
pub(crate) struct Topics(HashMap<String, String>);

/// The topic belongs to another table.
#[derive(Debug, PartialEq)]
pub(crate) struct TopicConflict {
    pub(crate) owner: String,
}

impl Topics {
    /// Gives the topic to the table, or returns the other table that has it.
    pub(crate) fn claim(&mut self, topic: &str, table: &str) -> Result<(), TopicConflict> {
        let owner = self
            .0
            .entry(topic.to_owned())
            .or_insert_with(|| table.to_owned());
        if owner == table {
            Ok(())
        } else {
            Err(TopicConflict {
                owner: owner.clone(),
            })
        }
    }

    /// Frees the topic if this table has it.
    pub(crate) fn release(&mut self, topic: &str, table: &str) {
        if self.0.get(topic).is_some_and(|owner| owner == table) {
            self.0.remove(topic);
        }
    }
}
