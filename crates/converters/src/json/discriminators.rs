//! The properties by whose values the alternatives of a `oneOf` differ, such as `"kind": {"const": "refund"}`.
//!
//! Connect's schemas have no place for them, so two alternatives may have equal schemas there.

use std::collections::HashMap;

use klamm_connect_api::data::Schema;
use serde_json::Value as Json;

/// By the address of an alternative's fields, which its clones share and equal schemas do not.
#[derive(Default)]
pub(super) struct Discriminators(HashMap<usize, Alternative>);

struct Alternative {
    /// Keeps the address from being used again.
    _schema: Schema,
    /// By property, the values that its `const` or `enum` allows.
    allowed: HashMap<String, Vec<Json>>,
}

impl Discriminators {
    pub(super) fn insert(&mut self, member: &Schema, allowed: HashMap<String, Vec<Json>>) {
        if !member.fields().is_empty() && !allowed.is_empty() {
            let alternative = Alternative {
                _schema: member.clone(),
                allowed,
            };
            self.0.insert(address(member), alternative);
        }
    }

    /// Returns the values that an alternative allows for a property; `None` if it lists none.
    pub(super) fn allowed(&self, member: &Schema, property: &str) -> Option<&[Json]> {
        Some(self.0.get(&address(member))?.allowed.get(property)?)
    }
}

fn address(member: &Schema) -> usize {
    member.fields().as_ptr().addr()
}
