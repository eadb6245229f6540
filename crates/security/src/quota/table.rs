//! Finds the quota that applies to a client, and the clients that share it.
//!
//! Clones of a table share their quotas, so cloning one and changing a quota is cheap.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::name_map::NameMap;

/// The clients that one part of an entity stands for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    /// The quota is not about this part.
    Any,
    /// All clients without a quota of their own.
    Default,
    /// This user or client id.
    Named(Arc<str>),
}

/// The quotas of one kind, by user and client id.
#[derive(Clone, Debug, Default)]
pub struct QuotaTable {
    quotas: ByLevel<ByLevel<f64>>,
    /// The number of quotas of each shape that has any. A shape is whether the entity has a user,
    /// and whether a client id.
    shapes: BTreeMap<(bool, bool), usize>,
}

/// A map whose keys are [`Level`]s.
#[derive(Clone, Debug, Default)]
struct ByLevel<V> {
    any: Option<V>,
    default: Option<V>,
    named: NameMap<V>,
}

/// The quota of one client.
#[derive(Clone, Debug, PartialEq)]
pub struct AppliedQuota {
    /// The bound, if there is one.
    pub limit: Option<f64>,
    /// The user and the client id whose use is added up. A part is empty if all its values share
    /// the quota.
    pub shared_by: (Arc<str>, Arc<str>),
}

impl QuotaTable {
    /// Sets the quota of an entity.
    pub fn insert(&mut self, user: Level, client_id: Level, limit: f64) {
        self.remove(&user, &client_id);
        *self.shapes.entry(shape(&user, &client_id)).or_default() += 1;
        *self.quotas.get_or_default(&user).get_or_default(&client_id) = limit;
    }

    /// Removes the quota of an entity, if it has one.
    pub fn remove(&mut self, user: &Level, client_id: &Level) {
        if self
            .quotas
            .get(user)
            .and_then(|clients| clients.get(client_id))
            .is_none()
        {
            return;
        }

        let clients = self.quotas.get_or_default(user);
        clients.remove(client_id);
        if clients.is_empty() {
            self.quotas.remove(user);
        }

        let shape = shape(user, client_id);
        if let Some(count @ 2..) = self.shapes.remove(&shape) {
            self.shapes.insert(shape, count - 1);
        }
    }

    /// Returns whether no quota is set.
    pub fn is_empty(&self) -> bool {
        self.shapes.is_empty()
    }

    /// Returns the quota of a client.
    pub fn find(&self, user: &str, client_id: &str) -> AppliedQuota {
        let (shares_user, shares_client) = self.sharing(user, client_id);
        let user = if shares_user { user } else { "" };
        let client_id = if shares_client { client_id } else { "" };

        let limit = self
            .quotas
            .applying_to(user)
            .find_map(|clients| clients.applying_to(client_id).next());
        AppliedQuota {
            limit: limit.copied(),
            shared_by: (user.into(), client_id.into()),
        }
    }

    /// Returns whether use is counted for each user, and for each client id. If quotas of only one
    /// shape are set, that shape decides for all clients.
    fn sharing(&self, user: &str, client_id: &str) -> (bool, bool) {
        if self.shapes.len() == 1
            && let Some((shape, _)) = self.shapes.first_key_value()
        {
            return *shape;
        }

        let precedence = [self.quotas.named.get(user), self.quotas.default.as_ref()];
        for clients in precedence.into_iter().flatten() {
            if clients.default.is_some() || clients.named.get(client_id).is_some() {
                return (true, true);
            }
            if clients.any.is_some() {
                return (true, false);
            }
        }
        (false, true)
    }
}

impl<V: Clone + Default> ByLevel<V> {
    /// Returns the values for a name in order of precedence. The empty name is [`Level::Any`].
    fn applying_to(&self, name: &str) -> impl Iterator<Item = &V> {
        let values = match name {
            "" => [self.any.as_ref(), None],
            _ => [self.named.get(name), self.default.as_ref()],
        };
        values.into_iter().flatten()
    }

    fn get(&self, level: &Level) -> Option<&V> {
        match level {
            Level::Any => self.any.as_ref(),
            Level::Default => self.default.as_ref(),
            Level::Named(name) => self.named.get(name),
        }
    }

    fn get_or_default(&mut self, level: &Level) -> &mut V {
        match level {
            Level::Any => self.any.get_or_insert_default(),
            Level::Default => self.default.get_or_insert_default(),
            Level::Named(name) => self.named.get_or_default(name),
        }
    }

    fn remove(&mut self, level: &Level) {
        match level {
            Level::Any => self.any = None,
            Level::Default => self.default = None,
            Level::Named(name) => self.named.remove(name),
        }
    }

    fn is_empty(&self) -> bool {
        self.any.is_none() && self.default.is_none() && self.named.is_empty()
    }
}

fn shape(user: &Level, client_id: &Level) -> (bool, bool) {
    (*user != Level::Any, *client_id != Level::Any)
}
