//! The groups that a bearer token names. ACLs name them as `Group:NAME`.

use std::sync::Arc;

use crate::Principal;

/// The groups of a user. Cloning is cheap, and the default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Groups(Option<Arc<[Box<str>]>>);

impl Groups {
    /// The type of a group's principal.
    pub const KIND: &'static str = "Group";
    /// A token with more groups is refused.
    pub const COUNT_MAX: usize = 1000;

    /// Returns the names in order.
    pub fn names(&self) -> &[Box<str>] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Returns whether there is no group.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns whether `principal` is one of these groups. `Group:*` stands for any group.
    pub fn include(&self, principal: &Principal) -> bool {
        let Some(names) = &self.0 else { return false };
        let name = &*principal.name;
        &*principal.kind == Self::KIND
            && (name == "*" || names.binary_search_by(|group| (**group).cmp(name)).is_ok())
    }
}

impl<S: Into<Box<str>>> FromIterator<S> for Groups {
    fn from_iter<I: IntoIterator<Item = S>>(names: I) -> Self {
        let mut names: Vec<Box<str>> = names.into_iter().map(Into::into).collect();
        names.sort_unstable();
        names.dedup();
        Self((!names.is_empty()).then(|| names.into()))
    }
}
