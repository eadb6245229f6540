//! API keys, the numbers of requests.

use std::fmt;

use crate::VersionRange;

include!(concat!(env!("OUT_DIR"), "/api_keys.rs"));

/// The schema's facts about an API.
struct Facts {
    name: &'static str,
    versions: VersionRange,
    flexible_from: i16,
    on_broker: bool,
    on_controller: bool,
    latest_unstable: bool,
}

impl ApiKey {
    /// All of Kafka's, by rising number.
    pub const ALL: &'static [ApiKey] = &API_KEYS;
    /// Klamm's [own](crate::extensions), by rising number.
    pub const EXTENSIONS: &'static [ApiKey] = &EXTENSION_KEYS;

    /// Returns the API with this number.
    pub fn from_i16(number: i16) -> Option<Self> {
        from_number(number)
    }

    /// Returns the number on the wire.
    pub fn as_i16(self) -> i16 {
        self as i16
    }

    /// Returns Kafka's name, as in `Fetch`.
    pub fn name(self) -> &'static str {
        facts(self).name
    }

    /// Returns the versions that can be decoded and encoded.
    pub fn versions(self) -> VersionRange {
        facts(self).versions
    }

    /// Returns the versions to tell clients of in ApiVersions. `unstable` adds the newest version
    /// where it is still under development (`unstable.api.versions.enable`). Produce is advertised
    /// from 0 although it is served from 3, because some clients take its lower end for the
    /// broker's age.
    pub fn advertised_versions(self, unstable: bool) -> VersionRange {
        let VersionRange { min, max } = self.versions();
        let hidden = i16::from(self.is_latest_version_unstable() && !unstable);
        VersionRange {
            min: if self == Self::Produce { 0 } else { min },
            max: max - hidden,
        }
    }

    /// Returns whether the newest version is still under development.
    pub fn is_latest_version_unstable(self) -> bool {
        facts(self).latest_unstable
    }

    /// Returns whether brokers serve it.
    pub fn is_on_broker(self) -> bool {
        facts(self).on_broker
    }

    /// Returns whether controllers serve it.
    pub fn is_on_controller(self) -> bool {
        facts(self).on_controller
    }

    /// Returns whether a version has compact lengths and tagged fields (KIP-482).
    pub fn is_flexible(self, version: i16) -> bool {
        version >= facts(self).flexible_from
    }

    /// Returns the version of the header in front of a request.
    pub fn request_header_version(self, version: i16) -> i16 {
        if self.is_flexible(version) { 2 } else { 1 }
    }

    /// Returns the version of the header in front of a response. That of ApiVersions never changes:
    /// a client must be able to read the answer before it knows what the broker speaks.
    pub fn response_header_version(self, version: i16) -> i16 {
        i16::from(self.is_flexible(version) && self != Self::ApiVersions)
    }
}

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
