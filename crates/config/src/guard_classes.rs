//! The settings that name a Java class which restricts what clients may do.
//!
//! Klamm cannot run such a class, and a node that ignored it would accept what the class rejects. So the node does
//! not start. The classes of a listener's TLS and SASL are checked where that listener is set up.

use crate::conflict::Conflict;
use crate::layers::Layers;

/// The one authorizer that exists here, by Kafka's name for it.
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// A setting for which Klamm implements no class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GuardClass {
    /// The setting's name.
    pub name: &'static str,
    /// Names the feature of Klamm that replaces the class, and its page in the manual.
    pub advice: &'static str,
}

const GUARD_CLASSES: [GuardClass; 4] = [
    GuardClass {
        name: "create.topic.policy.class.name",
        advice: "use topic rules instead, see `klamm manual topic-rules`",
    },
    GuardClass {
        name: "alter.config.policy.class.name",
        advice: "use topic rules instead, see `klamm manual topic-rules`",
    },
    GuardClass {
        name: "client.quota.callback.class",
        advice: "use quotas for users and client ids instead, see `klamm manual quotas`",
    },
    // A provider can decide which certificates are trusted, or allow only certified algorithms.
    GuardClass {
        name: "security.providers",
        advice: "use the built-in TLS settings instead, see `klamm manual tls`",
    },
];

impl GuardClass {
    /// Returns the entry for a setting; `None` if it has none.
    pub fn of(name: &str) -> Option<Self> {
        GUARD_CLASSES.into_iter().find(|guard| guard.name == name)
    }
}

/// Rejects the settings if they name a guard that this node would not enforce.
pub(crate) fn check(layers: &Layers) -> Result<(), Conflict> {
    let class_of = |name| {
        let class = layers.text(name).map(str::trim);
        class.filter(|class| !class.is_empty())
    };

    if let Some(class) = class_of("authorizer.class.name")
        && class != STANDARD_AUTHORIZER
    {
        return Err(Conflict::new(format!(
            "authorizer.class.name is {class}, but Klamm supports only {STANDARD_AUTHORIZER}"
        )));
    }

    for guard in GUARD_CLASSES {
        if let Some(class) = class_of(guard.name) {
            return Err(Conflict::new(format!(
                "{} is {class}, but Klamm cannot run Java classes, so its restrictions would not be enforced; remove \
                 the setting and {}",
                guard.name, guard.advice
            )));
        }
    }
    Ok(())
}
