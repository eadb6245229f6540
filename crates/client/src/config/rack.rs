//! `client.rack` and `partitioner.rack.aware`.
//!
//! The structs of settings are released with all their fields, so these two are kept among the texts of
//! [`ClientConfig::security`].

use super::client::HasClient;
use super::{ClientConfig, ProducerConfig, Setting, parse};

const RACK: &str = "client.rack";
const RACK_AWARE: &str = "partitioner.rack.aware";

pub(super) const fn setting<C: HasClient>() -> Setting<C> {
    Setting {
        name: RACK,
        set: |config, rack| {
            config.client_mut().security.set(RACK, rack);
            Ok(())
        },
    }
}

pub(super) const PARTITIONER: Setting<ProducerConfig> = Setting {
    name: RACK_AWARE,
    set: |config, text| {
        parse::boolean(text).map(|is_on| config.client.security.set(RACK_AWARE, &is_on.to_string()))
    },
};

impl ClientConfig {
    /// Returns `client.rack`.
    pub fn rack(&self) -> Option<&str> {
        self.security.get(RACK)
    }
}

impl ProducerConfig {
    /// Returns `partitioner.rack.aware`.
    pub fn is_rack_aware(&self) -> bool {
        self.client.security.is_true(RACK_AWARE)
    }
}
