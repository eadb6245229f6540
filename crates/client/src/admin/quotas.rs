//! Quotas of users, client ids and addresses (KIP-546).

use std::collections::BTreeMap;
use std::fmt;

use klamm_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use klamm_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::{Admin, AdminError, first_error};
use crate::erased::erased;

/// The clients that a quota is for: a user, a client id, both together, or an address.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity {
    /// The user's name, without `User:`.
    pub user: Option<QuotaName>,
    /// The client id.
    pub client_id: Option<QuotaName>,
    /// The IP address.
    pub ip: Option<QuotaName>,
}

/// One part of a [`QuotaEntity`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaName {
    /// Each user, client id or address that has no quota of its own.
    Default,
    /// This one.
    Named(String),
}

impl QuotaEntity {
    /// Returns Kafka's entity type and the name of each part; the default has no name.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        let parts = [
            ("user", &self.user),
            ("client-id", &self.client_id),
            ("ip", &self.ip),
        ];
        parts
            .into_iter()
            .filter_map(|(kind, name)| match name.as_ref()? {
                QuotaName::Default => Some((kind, None)),
                QuotaName::Named(name) => Some((kind, Some(name.as_str()))),
            })
    }
}

impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self
            .parts()
            .map(|(kind, name)| format!("{kind}={}", name.unwrap_or("<default>")));
        f.write_str(&parts.collect::<Vec<_>>().join(","))
    }
}

erased!(
    /// Client quotas.
    impl Admin {
        /// Returns all quotas, by entity and by name, such as `producer_byte_rate`.
        pub async fn describe_client_quotas(
            &self,
        ) -> Result<BTreeMap<QuotaEntity, BTreeMap<String, f64>>, AdminError> {
            // A filter that has no components and is not strict matches all entities.
            let response = self
                .cluster
                .call_any(&DescribeClientQuotasRequest::default())
                .await?;
            AdminError::check(
                "the quotas",
                response.error_code,
                response.error_message.as_deref(),
            )?;

            let entries = response.entries.into_iter().flatten().map(|entry| {
                let part = |kind: &str| {
                    let name = &entry
                        .entity
                        .iter()
                        .find(|part| part.entity_type == kind)?
                        .entity_name;
                    Some(name.as_ref().map_or(QuotaName::Default, |name| {
                        QuotaName::Named(name.to_string())
                    }))
                };
                let entity = QuotaEntity {
                    user: part("user"),
                    client_id: part("client-id"),
                    ip: part("ip"),
                };
                (
                    entity,
                    entry
                        .values
                        .into_iter()
                        .map(|quota| (quota.key.into_owned(), quota.value))
                        .collect(),
                )
            });
            Ok(entries.collect())
        }

        /// Sets quotas of an entity, all or none. A value of `None` removes the quota.
        pub async fn alter_client_quotas(
            &self,
            entity: &QuotaEntity,
            changes: &[(&str, Option<f64>)],
        ) -> Result<(), AdminError> {
            let parts = entity.parts().map(|(kind, name)| EntityData {
                entity_type: kind.into(),
                entity_name: name.map(|name| name.to_owned().into()),
            });
            let ops = changes.iter().map(|(key, value)| OpData {
                key: key.to_string().into(),
                // The value of a removal is ignored.
                value: value.unwrap_or(0.0),
                remove: value.is_none(),
            });
            let entries = vec![EntryData {
                entity: parts.collect(),
                ops: ops.collect(),
            }];
            let request = AlterClientQuotasRequest {
                entries,
                validate_only: false,
            };

            // The closure finds the code that shows a change of the controller, which is retried.
            let call = self.cluster.call_controller(&request, |response| {
                first_error(response.entries.iter().map(|entry| entry.error_code))
            });
            let results = call.await?.entries;
            let subject = format!("the quotas of {entity}");
            results.iter().try_for_each(|entry| {
                AdminError::check(&subject, entry.error_code, entry.error_message.as_deref())
            })
        }
    }
);
