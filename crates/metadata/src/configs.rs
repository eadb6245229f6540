//! Dynamic settings of topics, brokers, groups and the like, as the metadata log holds them: text by name,
//! not yet interpreted.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;

use crate::differing::differing;

/// What kind of thing a setting belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfigResourceType {
    /// A topic, by name.
    Topic,
    /// A broker, by id; the empty name is the default of all brokers.
    Broker,
    /// A broker's loggers; never in the metadata log.
    BrokerLogger,
    /// Subscriptions to client metrics (KIP-714).
    ClientMetrics,
    /// A group (KIP-848).
    Group,
    /// A code that this software does not know, kept as it is.
    Other(i8),
}

impl ConfigResourceType {
    /// Returns the code in records and requests.
    pub fn code(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::BrokerLogger => 8,
            Self::ClientMetrics => 16,
            Self::Group => 32,
            Self::Other(code) => code,
        }
    }

    /// Returns the type with this code.
    pub fn from_code(code: i8) -> Self {
        match code {
            2 => Self::Topic,
            4 => Self::Broker,
            8 => Self::BrokerLogger,
            16 => Self::ClientMetrics,
            32 => Self::Group,
            other => Self::Other(other),
        }
    }
}

/// The thing a setting belongs to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    /// Its kind.
    pub kind: ConfigResourceType,
    /// Its name; empty for the default of all brokers or groups.
    pub name: Arc<str>,
}

impl ConfigResource {
    /// Returns a topic's settings.
    pub fn topic(name: impl Into<Arc<str>>) -> Self {
        Self {
            kind: ConfigResourceType::Topic,
            name: name.into(),
        }
    }

    /// Returns one broker's settings.
    pub fn broker(id: i32) -> Self {
        Self {
            kind: ConfigResourceType::Broker,
            name: id.to_string().into(),
        }
    }

    /// Returns the resource for the defaults of all brokers. A broker's own settings override them.
    pub fn all_brokers() -> Self {
        Self {
            kind: ConfigResourceType::Broker,
            name: "".into(),
        }
    }
}

/// Settings of one resource by name.
pub type ConfigMap = OrdMap<Arc<str>, Arc<str>>;

/// All dynamic settings.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConfigsImage {
    /// A resource without settings is absent.
    resources: OrdMap<ConfigResource, ConfigMap>,
}

impl ConfigsImage {
    /// Returns a resource's dynamic settings. `None` if it has none.
    pub fn of(&self, resource: &ConfigResource) -> Option<&ConfigMap> {
        self.resources.get(resource)
    }

    /// Returns one setting of a resource.
    pub fn get(&self, resource: &ConfigResource, name: &str) -> Option<&Arc<str>> {
        self.of(resource)?.get(name)
    }

    /// Returns the settings of the resources of one kind, without walking the others.
    pub fn of_kind(&self, kind: ConfigResourceType) -> impl Iterator<Item = &ConfigMap> {
        let from_first = self.resources.range(
            ConfigResource {
                kind,
                name: "".into(),
            }..,
        );
        from_first
            .take_while(move |(resource, _)| resource.kind == kind)
            .map(|(_, settings)| settings)
    }

    /// Returns every resource with its settings, ordered.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &ConfigMap)> + '_ {
        self.resources.iter()
    }

    /// Returns the resources whose settings differ in `other`.
    pub(crate) fn differing(&self, other: &Self) -> BTreeSet<ConfigResource> {
        differing(&self.resources, &other.resources)
    }

    /// Sets or, without a value, removes one setting.
    pub(crate) fn set(&mut self, resource: ConfigResource, name: &str, value: Option<&str>) {
        let mut settings = self.resources.get(&resource).cloned().unwrap_or_default();
        match value {
            Some(value) => _ = settings.insert(name.into(), value.into()),
            None => _ = settings.remove(name),
        }
        if settings.is_empty() {
            self.resources.remove(&resource);
        } else {
            self.resources.insert(resource, settings);
        }
    }

    /// Removes all settings of a resource. Returns whether there were any.
    pub(crate) fn remove(&mut self, resource: &ConfigResource) -> bool {
        self.resources.remove(resource).is_some()
    }
}
