//! DescribeConfigs v1–4: settings of topics, brokers, groups and client metrics, with where each comes from.
//!
//! A client that names the setting `klamm.node.FACT` of a broker gets that fact, a JSON document about the node. This
//! lets any Kafka client read what DescribeNode returns.

use std::collections::BTreeSet;

use klamm_config::describe::{self, Entry};
use klamm_config::{Layers, Source, Values};
use klamm_metadata::MetadataImage;
use klamm_metadata::configs::{ConfigResource, ConfigResourceType};
use klamm_metadata::mirror_state::MIRROR_STATE;
use klamm_metadata::topic_name;
use klamm_protocol::messages::DescribeConfigsRequest;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use klamm_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult,
    DescribeConfigsSynonym,
};
use klamm_protocol::{ErrorCode, Reader};
use klamm_security::acl::Operation;

use crate::broker::Broker;
use crate::limits::{CONFIG_RESOURCES_MAX, LIGHT_CONFIG_RESOURCES_MAX};
use crate::log_level;
use crate::metrics::{FACTS, Fact};
use crate::requests::{RequestContext, access};
use crate::response::HandlerResult;
use crate::version::{self, VERSION_SETTING};

/// Precedes the name of a fact in the name of its setting.
const FACT_PREFIX: &str = "klamm.node.";
/// Strings of the older versions end at 32 KiB, so a longer document is split.
const FACT_PIECE_BYTES_MAX: usize = 30_000;

/// The error code and message for a resource that cannot be described.
type Refusal = (ErrorCode, String);

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: DescribeConfigsRequest<'_> = context.decode(&mut body)?;
    // A request that would hold up its worker begins again on the thread for heavy ones: one for many resources or
    // for facts. The other checks limit the size of the response.
    context.leave_worker_if(request.resources.len() > LIGHT_CONFIG_RESOURCES_MAX)?;
    context.check_repeats(
        request
            .resources
            .iter()
            .map(|asked| (asked.resource_type, &asked.resource_name)),
    )?;

    let kinds = request
        .resources
        .iter()
        .map(|asked| ConfigResourceType::from_code(asked.resource_type));
    let others = kinds
        .filter(|kind| *kind != ConfigResourceType::Topic)
        .count();
    context.check_count(others, CONFIG_RESOURCES_MAX, "resources other than topics")?;

    context.leave_worker_if(
        request
            .resources
            .iter()
            .any(|asked| named_facts(asked).next().is_some()),
    )?;

    let mut facts_left = FACTS.len();
    let image = context.broker.image();
    let layers = context.broker.layers();
    let results = request.resources.iter().map(|asked| {
        let may = access::check_config(
            context,
            Operation::DescribeConfigs,
            asked.resource_type,
            &asked.resource_name,
        );
        let entries = match may {
            Ok(()) => entries(context.broker, &image, &layers, asked),
            Err(error_code) => Err((error_code, access::reason(error_code).to_owned())),
        };

        let mut result = result(
            asked,
            entries,
            request.include_synonyms,
            request.include_documentation,
        );
        if !result.error_code.is_error() {
            // Facts are large, so a request that repeats its resource gets no more of them.
            for (name, take) in named_facts(asked).take(facts_left) {
                facts_left -= 1;
                result
                    .configs
                    .extend(pieces(name, &take(context.broker.metrics()).to_string()));
            }
        }
        result
    });

    let results = results.collect();
    context.respond(&DescribeConfigsResponse {
        results,
        ..DescribeConfigsResponse::default()
    })
}

/// Returns all settings of a resource. `layers` has this node's file and the dynamic settings of brokers.
fn entries(
    broker: &Broker,
    image: &MetadataImage,
    layers: &Layers,
    asked: &DescribeConfigsResource<'_>,
) -> Result<Vec<Entry>, Refusal> {
    let name = &*asked.resource_name;
    let kind = ConfigResourceType::from_code(asked.resource_type);
    let dynamic = || dynamic_values(image, kind, name);
    match kind {
        ConfigResourceType::Topic => match image.topics.by_name(name) {
            Some(_) => Ok(describe::topic(
                layers,
                &without_mirror_state(dynamic(), asked),
            )),
            None => Err(unknown_topic(name)),
        },
        ConfigResourceType::Broker if name.is_empty() => Ok(describe::cluster_default(layers)),
        ConfigResourceType::Broker if name.parse() == Ok(broker.node_id()) => {
            let mut entries = describe::broker(layers);
            // Klamm's version is no real setting, so only a client that names it gets it.
            if is_named(asked, VERSION_SETTING) {
                entries.push(version_entry());
            }
            Ok(entries)
        }
        ConfigResourceType::Broker => Err((
            ErrorCode::INVALID_REQUEST,
            format!(
                "this is broker {}; request the settings of broker '{name}' from that broker",
                broker.node_id()
            ),
        )),
        ConfigResourceType::Group if name.is_empty() => Err((
            ErrorCode::INVALID_REQUEST,
            "a group's name must not be empty".into(),
        )),
        ConfigResourceType::Group => Ok(describe::group(layers, &dynamic())),
        ConfigResourceType::ClientMetrics if name.is_empty() => Err((
            ErrorCode::INVALID_REQUEST,
            "a client metrics subscription's name must not be empty".into(),
        )),
        ConfigResourceType::ClientMetrics => Ok(describe::client_metrics(&dynamic())),
        ConfigResourceType::BrokerLogger if name.parse() == Ok(broker.node_id()) => {
            Ok(vec![root_logger(broker)])
        }
        ConfigResourceType::BrokerLogger => Err((
            ErrorCode::INVALID_REQUEST,
            format!(
                "this is node {}; request the loggers of node '{name}' from that node",
                broker.node_id()
            ),
        )),
        ConfigResourceType::Other(_) => Err((
            ErrorCode::INVALID_REQUEST,
            format!(
                "this node cannot describe the settings of resource type {}",
                asked.resource_type
            ),
        )),
    }
}

/// Shows the mirror state only to a client that names it. Tools copy a topic's settings to other topics and
/// clusters, and this one would make those read-only.
fn without_mirror_state(mut overrides: Values, asked: &DescribeConfigsResource<'_>) -> Values {
    if !is_named(asked, MIRROR_STATE) {
        overrides.remove(MIRROR_STATE);
    }
    overrides
}

fn is_named(asked: &DescribeConfigsResource<'_>, setting: &str) -> bool {
    asked
        .configuration_keys
        .iter()
        .flatten()
        .any(|name| name == setting)
}

fn named_facts(asked: &DescribeConfigsResource<'_>) -> impl Iterator<Item = Fact> {
    let is_node = ConfigResourceType::from_code(asked.resource_type) == ConfigResourceType::Broker
        && !asked.resource_name.is_empty();
    FACTS
        .into_iter()
        .filter(move |(name, _)| is_node && is_named(asked, &format!("{FACT_PREFIX}{name}")))
}

/// Splits a document into the settings `NAME`, `NAME.1`, `NAME.2` and so on.
fn pieces(fact: &str, mut document: &str) -> Vec<DescribeConfigsResourceResult<'static>> {
    let mut pieces = Vec::new();
    while !document.is_empty() {
        let (piece, rest) = document.split_at(document.floor_char_boundary(FACT_PIECE_BYTES_MAX));
        let entry = Entry {
            name: match pieces.len() {
                0 => format!("{FACT_PREFIX}{fact}"),
                number => format!("{FACT_PREFIX}{fact}.{number}"),
            },
            value: Some(piece.to_owned()),
            ..version_entry()
        };
        pieces.push(config(
            &entry, /* with_synonyms */ false, /* with_documentation */ false,
        ));
        document = rest;
    }
    pieces
}

fn version_entry() -> Entry {
    Entry {
        name: VERSION_SETTING.to_owned(),
        value: Some(version::text()),
        read_only: true,
        source: Source::Default,
        sensitive: false,
        synonyms: Vec::new(),
        kind: None,
        documentation: "The version of Klamm that this node runs, and its commit.",
    }
}

/// Describes the only logger in the form in which Kafka describes each of its loggers.
fn root_logger(broker: &Broker) -> Entry {
    Entry {
        name: log_level::ROOT.to_owned(),
        value: Some(broker.environment().log_level.name().to_owned()),
        read_only: false,
        source: Source::Logger,
        sensitive: false,
        synonyms: Vec::new(),
        kind: None,
        documentation: "",
    }
}

fn unknown_topic(name: &str) -> Refusal {
    match topic_name::reason_invalid(name) {
        None => (
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            format!("there is no topic '{name}'"),
        ),
        Some(reason) => (ErrorCode::INVALID_TOPIC_EXCEPTION, reason),
    }
}

/// Returns the settings that the metadata log has for a resource.
pub(crate) fn dynamic_values(
    image: &MetadataImage,
    kind: ConfigResourceType,
    name: &str,
) -> Values {
    let settings = image.configs.of(&ConfigResource {
        kind,
        name: name.into(),
    });
    let settings = settings.into_iter().flat_map(|settings| settings.iter());
    settings
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect()
}

fn result(
    asked: &DescribeConfigsResource<'_>,
    entries: Result<Vec<Entry>, Refusal>,
    with_synonyms: bool,
    with_documentation: bool,
) -> DescribeConfigsResult<'static> {
    let described = DescribeConfigsResult {
        error_message: Some("".into()),
        resource_type: asked.resource_type,
        resource_name: asked.resource_name.to_string().into(),
        ..DescribeConfigsResult::default()
    };

    match entries {
        Err((error_code, message)) => DescribeConfigsResult {
            error_code,
            error_message: Some(message.into()),
            ..described
        },
        Ok(entries) => {
            let wanted: Option<BTreeSet<&str>> = asked
                .configuration_keys
                .as_ref()
                .map(|keys| keys.iter().map(|key| &**key).collect());
            let shown = entries.iter().filter(|entry| {
                wanted
                    .as_ref()
                    .is_none_or(|wanted| wanted.is_empty() || wanted.contains(&*entry.name))
            });
            let configs = shown
                .map(|entry| config(entry, with_synonyms, with_documentation))
                .collect();
            DescribeConfigsResult {
                configs,
                ..described
            }
        }
    }
}

fn config(
    entry: &Entry,
    with_synonyms: bool,
    with_documentation: bool,
) -> DescribeConfigsResourceResult<'static> {
    let synonyms = if with_synonyms {
        &entry.synonyms[..]
    } else {
        &[]
    };
    let synonyms = synonyms.iter().map(|synonym| DescribeConfigsSynonym {
        name: synonym.name.clone().into(),
        value: synonym.value.clone().map(Into::into),
        source: synonym.source.code(),
    });
    DescribeConfigsResourceResult {
        name: entry.name.clone().into(),
        value: entry.value.clone().map(Into::into),
        read_only: entry.read_only,
        config_source: entry.source.code(),
        is_sensitive: entry.sensitive,
        synonyms: synonyms.collect(),
        config_type: entry.type_code(),
        documentation: with_documentation.then(|| entry.documentation.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_document_is_split_between_characters() {
        let document = format!("x{}", "ä".repeat(30_000));
        let pieces = pieces("events", &document);

        let values = pieces.iter().filter_map(|piece| piece.value.as_deref());
        assert_eq!(String::from_iter(values.clone()), document);
        assert_eq!(Vec::from_iter(values.map(str::len)), [29_999, 30_000, 2]);
        assert_eq!(
            Vec::from_iter(pieces.iter().map(|piece| &*piece.name)),
            [
                "klamm.node.events",
                "klamm.node.events.1",
                "klamm.node.events.2"
            ]
        );
    }
}
