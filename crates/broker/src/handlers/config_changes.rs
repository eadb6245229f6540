//! A node's own checks of changed settings, before the request goes to the active controller.
//!
//! The broker checks its settings against its own file. No other node knows that file, and Apache
//! Kafka's controllers rely on this check. The level of the log belongs to the process, is not in
//! the metadata log and ends with the process (KIP-412). The controller decides everything else,
//! and the broker settings that have passed the check.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use klamm_config::alter::{self, AlterError, Change, Operation, Resource};
use klamm_metadata::configs::ConfigResourceType;
use klamm_protocol::ErrorCode;
use klamm_security::acl::Operation as Permitted;

use crate::broker::Broker;
use crate::handlers::dead_letter_access;
use crate::handlers::describe_configs::dynamic_values;
use crate::log_level;
use crate::requests::{RequestContext, access};
use crate::security::peer::ListenerRole;

/// Why a change is refused.
type Refusal = (ErrorCode, String);

/// Code and message of a resource's answer.
pub(crate) type Answer = (ErrorCode, Option<Cow<'static, str>>);

/// The changes that are asked of one resource.
pub(crate) enum RequestedChanges<'r> {
    /// Name, operation and value of single settings.
    Single(Vec<(&'r str, i8, Option<&'r str>)>),
    /// All settings that there shall be.
    Whole(Vec<(&'r str, Option<&'r str>)>),
}

/// One resource of a request.
pub(crate) struct ResourceChanges<'r> {
    pub(crate) resource_type: i8,
    pub(crate) resource_name: &'r str,
    pub(crate) wanted: RequestedChanges<'r>,
}

/// The outcome of this broker's check of a resource.
pub(crate) enum Verdict {
    /// The controller decides.
    ForController,
    /// This is the answer.
    Done(Result<(), Refusal>),
}

/// Resources in the order of a request.
pub(crate) struct Order(HashMap<(i8, String), usize>);

impl Order {
    pub(crate) fn of(resources: &[ResourceChanges<'_>]) -> Self {
        let names = resources
            .iter()
            .map(|asked| (asked.resource_type, asked.resource_name.to_owned()));
        Self(
            names
                .enumerate()
                .map(|(index, name)| (name, index))
                .collect(),
        )
    }

    /// Returns the position of a resource in the request.
    pub(crate) fn position(&self, resource_type: i8, resource_name: &str) -> Option<usize> {
        self.0
            .get(&(resource_type, resource_name.to_owned()))
            .copied()
    }
}

/// Separates the resources that the controller decides from those that are answered here.
pub(crate) fn part<R>(resources: Vec<R>, verdicts: Vec<Verdict>) -> (Vec<R>, Vec<(R, Answer)>) {
    let mut left = Vec::new();
    let mut answered = Vec::new();
    for (resource, verdict) in resources.into_iter().zip(verdicts) {
        match verdict {
            Verdict::ForController => left.push(resource),
            Verdict::Done(Ok(())) => answered.push((resource, (ErrorCode::NONE, None))),
            Verdict::Done(Err((code, message))) => {
                answered.push((resource, (code, Some(message.into()))))
            }
        }
    }
    (left, answered)
}

/// Checks that the client may make these changes. Both the broker and the controller call it.
pub(crate) fn authorize(
    context: &RequestContext<'_>,
    asked: &ResourceChanges<'_>,
) -> Result<(), Refusal> {
    let name = asked.resource_name;
    access::check_config(context, Permitted::AlterConfigs, asked.resource_type, name)
        .map_err(|error_code| (error_code, access::reason(error_code).to_owned()))?;
    if ConfigResourceType::from_code(asked.resource_type) != ConfigResourceType::Group {
        return Ok(());
    }

    let check = |setting: &str, value: Option<&str>| {
        dead_letter_access::check(context, name, setting, value.unwrap_or_default())
    };
    match &asked.wanted {
        RequestedChanges::Single(changes) => changes
            .iter()
            .try_for_each(|(setting, _, value)| check(setting, *value)),
        RequestedChanges::Whole(settings) => settings
            .iter()
            .try_for_each(|(setting, value)| check(setting, *value)),
    }
}

/// Returns a verdict for each resource. Sets the level of the log, unless the request only
/// validates.
pub(crate) fn judge(
    context: &RequestContext<'_>,
    resources: &[ResourceChanges<'_>],
    validate_only: bool,
) -> Vec<Verdict> {
    let mut seen = HashSet::new();
    let mut repeated = HashSet::new();
    for asked in resources {
        let name = (asked.resource_type, asked.resource_name);
        if !seen.insert(name) {
            repeated.insert(name);
        }
    }

    let judged = resources.iter().map(|asked| {
        if repeated.contains(&(asked.resource_type, asked.resource_name)) {
            let message = format!(
                "'{}' appears more than once in the request",
                asked.resource_name
            );
            return Verdict::Done(Err((ErrorCode::INVALID_REQUEST, message)));
        }

        if let Err(refusal) = authorize(context, asked) {
            return Verdict::Done(Err(refusal));
        }

        let broker = context.broker;
        match (
            ConfigResourceType::from_code(asked.resource_type),
            context.peer.role,
        ) {
            (ConfigResourceType::BrokerLogger, _) => {
                Verdict::Done(set_log_level(broker, asked, validate_only))
            }
            (ConfigResourceType::Broker, ListenerRole::Broker) => match check(broker, asked) {
                Ok(()) => Verdict::ForController,
                Err(message) => Verdict::Done(Err((ErrorCode::INVALID_REQUEST, message))),
            },
            _ => Verdict::ForController,
        }
    });
    judged.collect()
}

/// Checks settings of this broker, or of all brokers, as they would be afterwards.
fn check(broker: &Broker, asked: &ResourceChanges<'_>) -> Result<(), String> {
    let name = asked.resource_name;
    // The layers are this broker's file and its dynamic settings. An empty name stands for all brokers.
    let layers = broker.layers();
    let resource = if name.is_empty() {
        Resource::ClusterDefault(&layers)
    } else {
        check_is_here(broker, name).map(|()| Resource::Broker(&layers))?
    };

    let current = dynamic_values(&broker.image(), ConfigResourceType::Broker, name);
    let edits = match &asked.wanted {
        RequestedChanges::Whole(settings) => alter::replace(resource, &current, settings),
        RequestedChanges::Single(changes) => {
            let changes = changes.iter().map(change).collect::<Result<Vec<_>, _>>()?;
            alter::incremental(resource, &current, &changes)
        }
    };
    let edits = edits.map_err(|error: AlterError| error.to_string())?;
    if name.is_empty() {
        return Ok(());
    }

    // The TLS and SASL settings of this broker's listeners must still load after the edits.
    let (after, _) = layers.with_dynamic(layers.cluster(), &alter::apply(&current, &edits));
    let names: Vec<_> = edits.iter().map(|edit| edit.name.as_str()).collect();
    let checked =
        broker
            .security()
            .transport()
            .check(&after, &names, broker.environment().clock.now_ms());
    checked.map_err(|error| error.to_string())
}

fn change<'r>(
    &(name, operation, value): &(&'r str, i8, Option<&'r str>),
) -> Result<Change<'r>, String> {
    let operation =
        Operation::from_code(operation).ok_or_else(|| format!("unknown operation {operation}"))?;
    Ok(Change {
        name,
        operation,
        value,
    })
}

fn check_is_here(broker: &Broker, name: &str) -> Result<(), String> {
    let id = name
        .parse::<i32>()
        .map_err(|_| format!("'{name}' is not a node id"))?;
    match broker.node_id() {
        node_id if node_id == id => Ok(()),
        node_id => Err(format!(
            "this is node {node_id}; send changes for node {id} to that node"
        )),
    }
}

fn set_log_level(
    broker: &Broker,
    asked: &ResourceChanges<'_>,
    validate_only: bool,
) -> Result<(), Refusal> {
    let refused = |message| (ErrorCode::INVALID_REQUEST, message);
    check_is_here(broker, asked.resource_name).map_err(refused)?;
    let RequestedChanges::Single(changes) = &asked.wanted else {
        return Err(refused(
            "log levels can only be changed with IncrementalAlterConfigs".to_owned(),
        ));
    };

    let mut level = None;
    for &(logger, operation, value) in changes {
        if logger != log_level::ROOT {
            let message = format!(
                "unknown logger {logger}; the only logger is {}",
                log_level::ROOT
            );
            return Err((ErrorCode::INVALID_CONFIG, message));
        }
        if Operation::from_code(operation) != Some(Operation::Set) || level.is_some() {
            return Err(refused(format!(
                "the level of {logger} supports only one SET operation per request"
            )));
        }
        let value = value.unwrap_or_default();
        let unknown = || {
            format!(
                "{value} is not a log level; valid levels are {}",
                log_level::names()
            )
        };
        level =
            Some(log_level::named(value).ok_or_else(|| (ErrorCode::INVALID_CONFIG, unknown()))?);
    }

    if let Some(level) = level
        && !validate_only
    {
        broker.environment().log_level.set(level);
        tracing::warn!("changed the log level to {level}");
    }
    Ok(())
}
