//! AlterClientQuotas. The caller has authorized the request.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_metadata::MetadataRecord;
use klamm_metadata::security::QuotaEntity;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_client_quotas_request::{EntryData, OpData};
use klamm_protocol::messages::alter_client_quotas_response::{
    EntityData as AnsweredEntity, EntryData as AnsweredEntry,
};
use klamm_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, ClientQuotaRecord,
};

use crate::refusal::{Refusal, error_fields};
use crate::state::{Controller, Decision};

/// Quotas of users and client ids, and whether their values have fractions.
const CLIENT_QUOTAS: &[(&str, bool)] = &[
    ("producer_byte_rate", false),
    ("consumer_byte_rate", false),
    ("request_percentage", true),
    ("controller_mutation_rate", true),
];
/// Quotas of addresses.
const IP_QUOTAS: &[(&str, bool)] = &[("connection_creation_rate", false)];

type Records = Vec<MetadataRecord<'static>>;

impl Controller {
    /// Sets and removes quotas.
    pub fn alter_client_quotas(
        &self,
        request: &AlterClientQuotasRequest<'_>,
    ) -> Decision<AlterClientQuotasResponse<'static>> {
        let mut records = Vec::new();
        let mut results: BTreeMap<QuotaEntity, Result<(), Refusal>> = BTreeMap::new();
        for entry in &request.entries {
            let entity = entity(entry);
            // The response has one result for each entity. A repetition replaces it with an error, but the records
            // of the first entry stay.
            let changes = if results.contains_key(&entity) {
                Err(invalid("an entity cannot be altered twice in one request"))
            } else {
                self.quota_records(&entity, &entry.ops)
            };
            match changes {
                Ok(changes) => {
                    records.extend(changes);
                    results.insert(entity, Ok(()));
                }
                Err(refusal) => {
                    results.insert(entity, Err(refusal));
                }
            }
        }

        let entries = results.iter().map(|(entity, result)| {
            let (error_code, error_message) = error_fields(result);
            AnsweredEntry {
                error_code,
                error_message,
                entity: answered_entity(entity),
            }
        });
        let response = AlterClientQuotasResponse {
            entries: entries.collect(),
            ..Default::default()
        };

        if request.validate_only {
            Decision::nothing(response)
        } else {
            Decision::new(records, response)
        }
    }

    fn quota_records(
        &self,
        entity: &QuotaEntity,
        changes: &[OpData<'_>],
    ) -> Result<Records, Refusal> {
        let known = quotas_of(entity)?;
        let present = self.image.client_quotas.get(entity);
        let mut names = BTreeSet::new();
        let mut records = Records::new();

        for change in changes {
            let name = &*change.key;
            if !names.insert(name) {
                return Err(invalid(format!(
                    "quota {name} cannot be altered twice in one request"
                )));
            }

            let value = present.and_then(|quotas| quotas.get(name)).copied();
            // A removal's value has no meaning. A quota that is not set needs no record.
            if change.remove {
                let record = ClientQuotaRecord {
                    remove: true,
                    ..entity.to_record(name, 0.0)
                };
                records.extend(value.map(|_| MetadataRecord::ClientQuota(record)));
                continue;
            }

            check_value(known, name, change.value)?;
            if value != Some(change.value) {
                records.push(MetadataRecord::ClientQuota(
                    entity.to_record(name, change.value),
                ));
            }
        }
        Ok(records)
    }
}

/// Returns the entity that an entry names. A type named twice counts once, as in Kafka.
fn entity(entry: &EntryData<'_>) -> QuotaEntity {
    let parts = entry.entity.iter();
    let parts: BTreeMap<Arc<str>, Option<Arc<str>>> = parts
        .map(|part| {
            (
                part.entity_type.as_ref().into(),
                part.entity_name.as_deref().map(Into::into),
            )
        })
        .collect();
    QuotaEntity(parts.into_iter().collect())
}

fn answered_entity(entity: &QuotaEntity) -> Vec<AnsweredEntity<'static>> {
    let parts = entity.0.iter().map(|(kind, name)| AnsweredEntity {
        entity_type: kind.to_string().into(),
        entity_name: name.as_deref().map(|name| name.to_owned().into()),
    });
    parts.collect()
}

/// Returns the quotas that the entity can have.
fn quotas_of(entity: &QuotaEntity) -> Result<&'static [(&'static str, bool)], Refusal> {
    for (kind, name) in &entity.0 {
        if !matches!(&**kind, "user" | "client-id" | "ip") {
            return Err(invalid(format!(
                "quotas are not supported for entity type {kind}"
            )));
        }
        if name.as_deref() == Some("") {
            return Err(invalid(format!("the name of the {kind} is empty")));
        }
    }

    match entity.0.iter().find(|(kind, _)| &**kind == "ip") {
        _ if entity.0.is_empty() => Err(invalid("the quota entry specifies no entity")),
        None => Ok(CLIENT_QUOTAS),
        Some(_) if entity.0.len() > 1 => {
            Err(invalid("an ip cannot be combined with a user or client id"))
        }
        Some((_, Some(ip))) if ip.parse::<IpAddr>().is_err() => {
            Err(invalid(format!("'{ip}' is not a valid IP address")))
        }
        Some(_) => Ok(IP_QUOTAS),
    }
}

fn check_value(known: &[(&str, bool)], name: &str, value: f64) -> Result<(), Refusal> {
    let Some((_, has_fractions)) = known.iter().find(|(known, _)| *known == name) else {
        return Err(invalid(format!(
            "quota {name} is not supported for this entity type"
        )));
    };
    if value <= 0.0 || !value.is_finite() {
        return Err(invalid(format!("quota {name} must be greater than 0")));
    }
    if !has_fractions && (value % 1.0) > 1e-6 {
        return Err(invalid(format!("quota {name} must be a whole number")));
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::INVALID_REQUEST, message)
}
