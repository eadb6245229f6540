//! `client.rack`, and the settings that go with it.
//!
//! The structs of settings are released with all their fields, so these are kept among the texts of
//! [`ClientConfig::security`].

use super::client::HasClient;
use super::{ClientConfig, ConsumerConfig, ProducerConfig, Setting, parse};

const RACK: &str = "client.rack";
const RACK_AWARE: &str = "partitioner.rack.aware";
const FOLLOWER_EOF: &str = "enable.follower.eof";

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

pub(super) const ENDS: Setting<ConsumerConfig> = Setting {
    name: FOLLOWER_EOF,
    set: |config, text| {
        parse::boolean(text)
            .map(|is_on| config.client.security.set(FOLLOWER_EOF, &is_on.to_string()))
    },
};

impl ConsumerConfig {
    /// Returns whether a follower may be read. Its end is behind the leader's, so the consumer must
    /// not rely on ends.
    pub(crate) fn may_read_followers(&self) -> bool {
        !self.enable_partition_eof || self.client.security.is_true(FOLLOWER_EOF)
    }
}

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
