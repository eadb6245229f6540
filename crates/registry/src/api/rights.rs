//! The rights of a caller, as far as they are known.
//!
//! Kafka's ACLs have no resource type for subjects. So the rights on a subject are those on the topic
//! `/subjects/NAME`: Kafka's tools and files hold such an ACL, and no topic or prefix of one has that name.
//!
//! The machine cannot ask the cluster. It notes the names that it misses; the node then drops the response,
//! fetches them, and has the request decided again.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};

use klamm_client::AclOperation;

use super::error::{Refusal, Result};

/// Confluent's code for a caller without the right.
pub(crate) const FORBIDDEN: u32 = 40301;

/// The operations on each resource; without a table everything is allowed.
#[derive(Default)]
pub(crate) struct Rights {
    known: Option<HashMap<String, Vec<AclOperation>>>,
    missed: RefCell<BTreeSet<String>>,
}

impl Rights {
    pub(crate) fn unknown() -> Self {
        Self {
            known: Some(HashMap::new()),
            ..Self::default()
        }
    }

    /// Returns the resources that were asked about and are not known. A response counts only if there are none.
    pub(crate) fn take_missed(&mut self) -> Vec<String> {
        self.missed.take().into_iter().collect()
    }

    pub(crate) fn learn(&mut self, rights: impl IntoIterator<Item = (String, Vec<AclOperation>)>) {
        self.known.get_or_insert_default().extend(rights);
    }

    pub(super) fn sees(&self, subject: &str) -> bool {
        self.known.is_none()
            || self.allows(AclOperation::Describe, &resource(subject)) == Some(true)
    }

    /// Like [`Self::sees`], but true while the right is not known, so that a walk finds all names at once.
    pub(super) fn may_follow(&self, subject: &str) -> bool {
        self.allows(AclOperation::Describe, &resource(subject)) != Some(false)
    }

    pub(super) fn require(&self, operation: AclOperation, subject: &str) -> Result<()> {
        self.require_on_topic(operation, &resource(subject))
    }

    /// Requires a right on subjects whose names the caller has not given, and must not learn from
    /// the refusal.
    pub(super) fn require_on_all<'s>(
        &self,
        operation: AclOperation,
        subjects: impl Iterator<Item = &'s str>,
    ) -> Result<()> {
        // Every subject is checked, so that one round notes all the rights that are missing.
        let mut is_denied = false;
        for subject in subjects {
            is_denied |= self.require(operation, subject).is_err();
        }

        if is_denied {
            return Err(denied(operation, "every subject that the request concerns"));
        }
        Ok(())
    }

    pub(super) fn require_on_topic(&self, operation: AclOperation, name: &str) -> Result<()> {
        match self.allows(operation, name) {
            Some(true) => Ok(()),
            _ => Err(denied(operation, &format!("the topic resource '{name}'"))),
        }
    }

    fn allows(&self, operation: AclOperation, name: &str) -> Option<bool> {
        let Some(known) = &self.known else {
            return Some(true);
        };
        let operations = known.get(name);
        if operations.is_none() {
            self.missed.borrow_mut().insert(name.to_owned());
        }
        operations.map(|operations| operations.contains(&operation))
    }
}

fn resource(subject: &str) -> String {
    format!("/subjects/{subject}")
}

fn denied(operation: AclOperation, what: &str) -> Refusal {
    Refusal::new(
        FORBIDDEN,
        format!("User is denied operation {} on {what}", operation.name()),
    )
}
