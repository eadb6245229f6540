//! Finds the quota that applies to a client, and the clients that share it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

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
#[derive(Clone, Debug, Default, PartialEq)]
pub struct QuotaTable {
    quotas: BTreeMap<(Level, Level), f64>,
    /// For each shape of entity that has a quota: whether it has a user, and whether a client id.
    shapes: BTreeSet<(bool, bool)>,
}

/// The quota of one client.
#[derive(Clone, Debug, PartialEq)]
pub struct Applied {
    /// The bound, if there is one.
    pub limit: Option<f64>,
    /// The user and the client id whose use is added up. A part is empty if all its values share
    /// the quota.
    pub shared_by: (Arc<str>, Arc<str>),
}

impl QuotaTable {
    /// Sets the quota of an entity.
    pub fn insert(&mut self, user: Level, client_id: Level, limit: f64) {
        self.shapes
            .insert((user != Level::Any, client_id != Level::Any));
        self.quotas.insert((user, client_id), limit);
    }

    /// Returns whether no quota is set.
    pub fn is_empty(&self) -> bool {
        self.quotas.is_empty()
    }

    /// Returns the quota of a client.
    pub fn find(&self, user: &str, client_id: &str) -> Applied {
        let (shares_user, shares_client) = self.sharing(user, client_id);
        let user: Arc<str> = if shares_user { user.into() } else { "".into() };
        let client_id: Arc<str> = if shares_client {
            client_id.into()
        } else {
            "".into()
        };

        let levels = |name: &Arc<str>| match &**name {
            "" => vec![Level::Any],
            _ => vec![Level::Named(name.clone()), Level::Default],
        };
        let clients = levels(&client_id);
        let users = levels(&user).into_iter();
        let entities = users.flat_map(|user| {
            clients
                .iter()
                .map(move |client| (user.clone(), client.clone()))
        });
        let limit = entities
            .into_iter()
            .find_map(|entity| self.quotas.get(&entity).copied());

        Applied {
            limit,
            shared_by: (user, client_id),
        }
    }

    /// Returns whether use is counted for each user, and for each client id. If quotas of only one
    /// shape are set, that shape decides for all clients.
    fn sharing(&self, user: &str, client_id: &str) -> (bool, bool) {
        if self.shapes.len() == 1
            && let Some(shape) = self.shapes.first()
        {
            return *shape;
        }

        let named = |name: &str| Level::Named(name.into());
        let precedence = [
            (named(user), named(client_id)),
            (named(user), Level::Default),
            (named(user), Level::Any),
            (Level::Default, named(client_id)),
            (Level::Default, Level::Default),
            (Level::Default, Level::Any),
        ];
        let first = precedence
            .iter()
            .find(|entity| self.quotas.contains_key(entity));
        first.map_or((false, true), |(_, client)| (true, *client != Level::Any))
    }
}
