//! The routes of the API of faults, and their JSON. An unknown field is refused, since a fault without a misspelt
//! condition would hit other requests.

use std::fmt::Display;
use std::time::Duration;

use axum::http::StatusCode;
use klamm_faults::{Effect, Error, Fault, Faults, Injected, api_named, error_named};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

const WAIT_MS_MAX: u64 = 600_000;

/// An answer with an error.
pub(super) struct Refusal {
    pub(super) status: StatusCode,
    pub(super) message: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewFault {
    effect: EffectName,
    error: Option<String>,
    delay_ms: Option<u64>,
    request: Option<String>,
    topic: Option<String>,
    client_id: Option<String>,
    times: Option<u32>,
    skip: Option<u32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum EffectName {
    Error,
    Delay,
    LoseResponse,
    Disconnect,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wait {
    timeout_ms: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CutConnections {
    client_id: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Rebalance {
    group: String,
    client_id: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MoveLeader {
    topic: String,
    partition: i32,
    to: Option<i32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FenceProducer {
    transactional_id: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfNode {
    node: i32,
}

/// Carries out one call, and blocks until it is done.
pub(super) fn call(
    faults: &Faults,
    method: &str,
    path: &str,
    body: &[u8],
) -> Result<Value, Refusal> {
    let segments: Vec<_> = path.trim_matches('/').split('/').collect();
    match (method, segments.as_slice()) {
        ("POST", ["faults"]) => Ok(shown(&faults.inject(fault(parse(body)?)?)?)),
        ("GET", ["faults"]) => Ok(faults.list().iter().map(shown).collect()),
        ("DELETE", ["faults"]) => Ok(faults.list().iter().map(removed).collect()),
        ("GET", ["faults", id]) => Ok(shown(&find(faults, id)?)),
        ("DELETE", ["faults", id]) => Ok(removed(&find(faults, id)?)),
        ("POST", ["faults", id, "wait"]) => wait(&find(faults, id)?, &parse(body)?),
        ("POST", [action]) => act(faults, action, body),
        _ => Err(no_route(method, path)),
    }
}

fn act(faults: &Faults, action: &str, body: &[u8]) -> Result<Value, Refusal> {
    match action {
        "cut-connections" => {
            let CutConnections { client_id } = parse(body)?;
            Ok(json!({ "connections": faults.cut_connections(client_id.as_deref()) }))
        }
        "rebalance" => {
            let Rebalance { group, client_id } = parse(body)?;
            Ok(json!({ "members": faults.rebalance(&group, client_id.as_deref())? }))
        }
        "move-leader" => {
            let wanted: MoveLeader = parse(body)?;
            let leader = faults.move_leader(&wanted.topic, wanted.partition, wanted.to)?;
            Ok(json!({ "leader": leader }))
        }
        "fence-producer" => {
            faults.fence_producer(&parse::<FenceProducer>(body)?.transactional_id)?;
            Ok(json!({}))
        }
        "stop-node" => {
            faults.stop_node(parse::<OfNode>(body)?.node)?;
            Ok(json!({}))
        }
        "start-node" => {
            faults.start_node(parse::<OfNode>(body)?.node)?;
            Ok(json!({}))
        }
        _ => Err(no_route("POST", &format!("/{action}"))),
    }
}

/// An empty body counts as an empty object.
fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    let body = if body.is_empty() { b"{}" } else { body };
    serde_json::from_slice(body).map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, error))
}

fn fault(new: NewFault) -> Result<Fault, Error> {
    let mut fault = match (new.effect, new.error, new.delay_ms) {
        (EffectName::Error, Some(name), None) => Fault::error(error_named(&name)?),
        (EffectName::Delay, None, Some(ms)) => Fault::delay(Duration::from_millis(ms)),
        (EffectName::LoseResponse, None, None) => Fault::lose_response(),
        (EffectName::Disconnect, None, None) => Fault::disconnect(),
        _ => {
            let rule = "a fault with the effect `error` requires the field `error`, one with the effect `delay` \
                requires `delay_ms`, and other effects accept neither field";
            return Err(Error::Invalid(rule.to_owned()));
        }
    };

    if let Some(name) = new.request {
        fault.request = Some(api_named(&name)?);
    }
    fault.topic = new.topic;
    fault.client_id = new.client_id;
    fault.times = new.times.unwrap_or(fault.times);
    fault.skip = new.skip.unwrap_or(fault.skip);
    Ok(fault)
}

fn find(faults: &Faults, id: &str) -> Result<Injected, Refusal> {
    let mut all = faults.list().into_iter();
    let found = all.find(|fault| id.parse() == Ok(fault.id()));
    found.ok_or_else(|| Refusal::new(StatusCode::NOT_FOUND, format!("there is no fault {id}")))
}

fn wait(fault: &Injected, wait: &Wait) -> Result<Value, Refusal> {
    if wait.timeout_ms > WAIT_MS_MAX {
        return Err(Error::Invalid(format!("timeout_ms must be at most {WAIT_MS_MAX}")).into());
    }
    fault.wait(Duration::from_millis(wait.timeout_ms))?;
    Ok(shown(fault))
}

fn removed(fault: &Injected) -> Value {
    fault.remove();
    shown(fault)
}

fn shown(injected: &Injected) -> Value {
    let fault = injected.fault();
    let mut shown = json!({
        "id": injected.id(),
        "hits": injected.hits(),
        "description": fault.to_string(),
        "request": fault.request.map(|api| api.name()),
        "topic": fault.topic,
        "client_id": fault.client_id,
        "times": fault.times,
        "skip": fault.skip,
    });

    shown["effect"] = json!(match fault.effect {
        Effect::Error(code) => {
            shown["error"] = json!(code.to_string());
            "error"
        }
        Effect::Delay(delay) => {
            shown["delay_ms"] = json!(delay.as_millis() as u64);
            "delay"
        }
        Effect::LoseResponse => "lose-response",
        _ => "disconnect",
    });
    shown
}

fn no_route(method: &str, path: &str) -> Refusal {
    let message = format!("there is no route {method} {path}; see `klamm manual faults`");
    Refusal::new(StatusCode::NOT_FOUND, message)
}

impl Refusal {
    pub(super) fn new(status: StatusCode, message: impl Display) -> Self {
        Self {
            status,
            message: message.to_string(),
        }
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let status = match error {
            Error::Invalid(_) => StatusCode::BAD_REQUEST,
            _ => StatusCode::CONFLICT,
        };
        Self::new(status, error)
    }
}
