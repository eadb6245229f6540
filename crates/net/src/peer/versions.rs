//! Which version of each request to use with a node: the newest that both know.
//!
//! The first request is ApiVersions in our newest version. A node that does not know it says so in version 0
//! and names the versions it has; then it is asked again (KIP-511).

use std::collections::BTreeMap;

use klamm_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use klamm_protocol::{ApiKey, ErrorCode, VersionRange};

use super::error::{PeerError, Unreadable};
use super::link::Link;

/// Version levels of the cluster's features.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Features {
    /// The ranges that the node supports.
    pub supported: BTreeMap<String, VersionRange>,
    /// The levels that the cluster has settled on.
    pub finalized: BTreeMap<String, i16>,
    /// Rises with every change of the finalized levels; −1 if unknown.
    pub finalized_epoch: i64,
}

/// The request versions and the features that a node supports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Versions {
    newest: BTreeMap<ApiKey, i16>,
    features: Features,
}

impl Versions {
    /// Returns the versions before the negotiation, which allow only ApiVersions.
    pub(super) fn only_negotiation() -> Self {
        let newest = [(ApiKey::ApiVersions, ApiKey::ApiVersions.versions().max)];
        Self {
            newest: newest.into(),
            features: Features::default(),
        }
    }

    /// Returns the common versions of both sides. Requests that are unknown here are left out.
    pub fn from_response(response: &ApiVersionsResponse<'_>) -> Self {
        let common = response.api_keys.iter().filter_map(|api| {
            let key = ApiKey::from_i16(api.api_key)?;
            let theirs = VersionRange {
                min: api.min_version,
                max: api.max_version,
            };
            let ours = VersionRange {
                max: key.advertised_versions(false).max,
                ..key.versions()
            };
            Some((key, ours.intersection(theirs)?.max))
        });
        Self {
            newest: common.collect(),
            features: features(response),
        }
    }

    /// Returns the newest common version of a request; `None` if there is none.
    pub fn newest(&self, api: ApiKey) -> Option<i16> {
        self.newest.get(&api).copied()
    }

    /// Returns the cluster's features as the node knew them.
    pub fn features(&self) -> &Features {
        &self.features
    }
}

fn features(response: &ApiVersionsResponse<'_>) -> Features {
    let supported = response.supported_features.iter();
    let finalized = response.finalized_features.iter();
    Features {
        supported: supported
            .map(|feature| {
                (
                    feature.name.to_string(),
                    VersionRange {
                        min: feature.min_version,
                        max: feature.max_version,
                    },
                )
            })
            .collect(),
        finalized: finalized
            .map(|feature| (feature.name.to_string(), feature.max_version_level))
            .collect(),
        finalized_epoch: response.finalized_features_epoch,
    }
}

/// Asks a node for its versions.
pub(super) async fn negotiate(link: &mut Link) -> Result<Versions, PeerError> {
    let request = api_versions_request();
    let newest = ApiKey::ApiVersions.versions().max;
    let mut response = link.set_up(&request, newest).await?;
    if response.error_code == ErrorCode::UNSUPPORTED_VERSION {
        let named = response
            .api_keys
            .iter()
            .find(|api| api.api_key == ApiKey::ApiVersions.as_i16());
        let version = named.map_or(0, |api| api.max_version.clamp(0, newest));
        response = link.set_up(&request, version).await?;
    }

    match response.error_code.check() {
        Ok(()) => Ok(Versions::from_response(&response)),
        Err(code) => Err(link.unreadable(ApiKey::ApiVersions, Unreadable::Refusal(code))),
    }
}

/// Returns the ApiVersions request, which also names this software.
pub fn api_versions_request() -> ApiVersionsRequest<'static> {
    ApiVersionsRequest {
        client_software_name: "klamm".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..ApiVersionsRequest::default()
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::api_versions_response::ApiVersion;

    use super::*;

    fn api(key: ApiKey, min_version: i16, max_version: i16) -> ApiVersion {
        ApiVersion {
            api_key: key.as_i16(),
            min_version,
            max_version,
        }
    }

    #[test]
    fn the_newest_common_version_is_used() {
        let response = ApiVersionsResponse {
            api_keys: vec![
                api(ApiKey::Metadata, 0, 9),
                api(ApiKey::Fetch, 0, 99),
                api(ApiKey::Produce, 90, 99),
                ApiVersion {
                    api_key: 9999,
                    min_version: 0,
                    max_version: 1,
                },
                api(ApiKey::InitProducerId, 0, 6),
            ],
            ..ApiVersionsResponse::default()
        };
        let versions = Versions::from_response(&response);
        assert_eq!(versions.newest(ApiKey::Metadata), Some(9));
        assert_eq!(
            versions.newest(ApiKey::Fetch),
            Some(ApiKey::Fetch.versions().max)
        );
        assert_eq!(versions.newest(ApiKey::Produce), None, "nothing in common");
        assert_eq!(versions.newest(ApiKey::ListOffsets), None, "not offered");
        assert_eq!(
            versions.newest(ApiKey::InitProducerId),
            Some(5),
            "an unstable version is not used"
        );
    }
}
