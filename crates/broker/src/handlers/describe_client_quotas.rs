//! DescribeClientQuotas v0–1: the quotas of users, client ids and addresses.

use std::sync::Arc;

use imbl::OrdMap;
use klamm_metadata::security::QuotaEntity;
use klamm_protocol::messages::describe_client_quotas_request::ComponentData;
use klamm_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use klamm_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use klamm_protocol::{ErrorCode, Reader};

use crate::requests::RequestContext;
use crate::response::HandlerResult;

/// The ways in which a component matches an entity's name.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: DescribeClientQuotasRequest<'_> = context.decode(&mut body)?;
    if let Err((error_code, message)) = check(&request.components) {
        let error_message = Some(message.into());
        let refused = DescribeClientQuotasResponse {
            error_code,
            error_message,
            entries: None,
            ..Default::default()
        };
        return context.respond(&refused);
    }

    let image = context.broker.image();
    // An entity is a list of pairs of a type and a name. A strict filter allows no types beyond its own.
    let is_wanted = |entity: &QuotaEntity| {
        (!request.strict || entity.0.len() == request.components.len())
            && request
                .components
                .iter()
                .all(|component| has(entity, component))
    };
    let entries = image
        .client_quotas
        .iter()
        .filter(|(entity, _)| is_wanted(entity));

    let entries = entries.map(|(entity, quotas)| EntryData {
        entity: entity
            .0
            .iter()
            .map(|(kind, name)| EntityData {
                entity_type: kind.to_string().into(),
                entity_name: name.as_deref().map(|name| name.to_owned().into()),
            })
            .collect(),
        values: values(quotas),
    });
    let entries = Some(entries.collect());
    context.respond(&DescribeClientQuotasResponse {
        entries,
        ..Default::default()
    })
}

/// Returns the values in Kafka's order.
fn values(quotas: &OrdMap<Arc<str>, f64>) -> Vec<ValueData<'static>> {
    const ORDER: [&str; 5] = [
        "request_percentage",
        "producer_byte_rate",
        "consumer_byte_rate",
        "controller_mutation_rate",
        "connection_creation_rate",
    ];
    let known = ORDER
        .iter()
        .filter_map(|key| Some((*key, *quotas.get(*key)?)));
    known
        .map(|(key, value)| ValueData {
            key: key.into(),
            value,
        })
        .collect()
}

fn has(entity: &QuotaEntity, component: &ComponentData<'_>) -> bool {
    let part = entity
        .0
        .iter()
        .find(|(kind, _)| **kind == *component.entity_type);
    part.is_some_and(|(_, name)| match component.match_type {
        ANY => true,
        _ => name.as_deref() == component.r#match.as_deref(),
    })
}

fn check(components: &[ComponentData<'_>]) -> Result<(), (ErrorCode, &'static str)> {
    let invalid = |message| Err((ErrorCode::INVALID_REQUEST, message));
    for (index, component) in components.iter().enumerate() {
        if !matches!(&*component.entity_type, "user" | "client-id" | "ip") {
            return Err((
                ErrorCode::UNSUPPORTED_VERSION,
                "the quota entity type must be user, client-id or ip",
            ));
        }
        if components[..index]
            .iter()
            .any(|other| other.entity_type == component.entity_type)
        {
            return invalid("an entity type appears more than once in the filter");
        }
        match (component.match_type, &component.r#match) {
            (EXACT, None) => return invalid("an exact match requires an entity name"),
            (DEFAULT | ANY, Some(_)) => {
                return invalid("an entity name is only allowed with an exact match");
            }
            (EXACT | DEFAULT | ANY, _) => {}
            _ => return invalid("the match type must be 0 (exact), 1 (default) or 2 (any)"),
        }
    }

    if components.len() > 1
        && components
            .iter()
            .any(|component| component.entity_type == "ip")
    {
        return invalid("an ip cannot be combined with a user or client id");
    }
    Ok(())
}
