//! The description of a fault: the requests that it waits for, and what it does to them.

use std::fmt;
use std::time::Duration;

use klamm_protocol::{ApiKey, ErrorCode};
use klamm_text::spelling;

use crate::error::Error;
use crate::limits::DELAY_MAX;
use crate::{responses, topics};

/// Clients send these by themselves, and a fault that names no request would be used up unnoticed.
const INCIDENTAL: [ApiKey; 6] = [
    ApiKey::ApiVersions,
    ApiKey::Metadata,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
];

/// The clients that Klamm runs beside a node.
const OWN_CLIENTS: [&str; 6] = [
    "klamm-apply",
    "klamm-balancer",
    "klamm-console",
    "klamm-dev",
    crate::actions::CLIENT_ID,
    "schema-registry",
];
/// The schedulers of `klamm dev` have a client id for each thread and role.
const OWN_CLIENTS_PREFIX: &str = "klamm-dev-";

/// The effect of a fault on a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Effect {
    /// The request is not processed, and gets this error.
    Error(ErrorCode),
    /// The request is processed, and its response is delayed by this duration.
    Delay(Duration),
    /// The request is processed successfully, and its connection is closed before the response is sent.
    LoseResponse,
    /// The request is not processed, and its connection is closed.
    Disconnect,
}

/// A fault for the next requests that match all its conditions. It affects one, unless you set [`Fault::times`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "a fault does nothing until it is injected"]
pub struct Fault {
    /// The fault's effect on a matching request.
    pub effect: Effect,
    /// The request's API. `None` matches all except those that clients send automatically, such as Metadata.
    pub request: Option<ApiKey>,
    /// A topic that the request must refer to.
    pub topic: Option<String>,
    /// The sender's `client.id`. `None` matches every client except Klamm's own services.
    pub client_id: Option<String>,
    /// How many requests to affect.
    pub times: u32,
    /// How many matching requests to let through first.
    pub skip: u32,
}

impl Fault {
    /// Returns a fault for the next request of any kind.
    pub fn new(effect: Effect) -> Self {
        Self {
            effect,
            request: None,
            topic: None,
            client_id: None,
            times: 1,
            skip: 0,
        }
    }

    /// Responds with an error, without processing the request.
    pub fn error(code: ErrorCode) -> Self {
        Self::new(Effect::Error(code))
    }

    /// Processes the request, and delays the response.
    pub fn delay(delay: Duration) -> Self {
        Self::new(Effect::Delay(delay))
    }

    /// Appends the records of a Produce request, and loses the acknowledgement. With [`Fault::request`] it loses
    /// the response to another kind.
    pub fn lose_response() -> Self {
        Self::new(Effect::LoseResponse).request(ApiKey::Produce)
    }

    /// Closes the connection without processing the request.
    pub fn disconnect() -> Self {
        Self::new(Effect::Disconnect)
    }

    /// Matches only requests for this API.
    pub fn request(mut self, api: ApiKey) -> Self {
        self.request = Some(api);
        self
    }

    /// Matches only requests for this topic. With an error, the other topics of a read or write get a retriable one.
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.topic = Some(topic.into());
        self
    }

    /// Matches only requests with this `client.id`.
    pub fn client_id(mut self, client_id: impl Into<String>) -> Self {
        self.client_id = Some(client_id.into());
        self
    }

    /// Affects this many requests.
    pub fn times(mut self, times: u32) -> Self {
        self.times = times;
        self
    }

    /// Lets this many matching requests through first.
    pub fn skip(mut self, skip: u32) -> Self {
        self.skip = skip;
        self
    }

    /// Rejects a fault that no request could match.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let problem = match (self.effect, self.request) {
            _ if self.times == 0 => "a fault's `times` must be at least 1".to_owned(),
            (Effect::Error(ErrorCode::NONE), _) => "NONE is not an error".to_owned(),
            (Effect::Delay(delay), _) if delay > DELAY_MAX => {
                format!("a delay must be at most {} seconds", DELAY_MAX.as_secs())
            }
            (_, Some(api)) if !api.is_on_broker() => {
                format!("clients do not send {api} to a broker")
            }
            (_, Some(api @ (ApiKey::SaslHandshake | ApiKey::SaslAuthenticate))) => {
                format!(
                    "faults cannot be injected into {api}, which is part of authentication; choose a request that \
                    is sent after it"
                )
            }
            (Effect::Error(_), Some(api)) if !responses::can_fail(api) => {
                format!(
                    "an error cannot be injected into {api}; delay it, lose its response or disconnect instead"
                )
            }
            (_, Some(api)) if self.topic.is_some() && !topics::are_named_by(api) => {
                format!("a fault for {api} cannot be limited to a topic; use a client id instead")
            }
            _ => return Ok(()),
        };
        Err(Error::Invalid(problem))
    }

    /// Whether a request's API and sender match the conditions.
    pub(crate) fn is_for(&self, api: ApiKey, client_id: &str) -> bool {
        let is_its_kind = match self.request {
            Some(wanted) => api == wanted,
            None => !INCIDENTAL.contains(&api),
        };
        is_its_kind && is_chosen(self.client_id.as_deref(), client_id)
    }
}

/// Whether a client matches. If no `client.id` is specified, all clients match except Klamm's own.
pub(crate) fn is_chosen(wanted: Option<&str>, client_id: &str) -> bool {
    match wanted {
        Some(wanted) => client_id == wanted,
        None => !OWN_CLIENTS.contains(&client_id) && !client_id.starts_with(OWN_CLIENTS_PREFIX),
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.effect {
            Effect::Error(code) => write!(f, "{code}")?,
            Effect::Delay(delay) => write!(f, "a delay of {} ms", delay.as_millis())?,
            Effect::LoseResponse => f.write_str("a lost response")?,
            Effect::Disconnect => f.write_str("a disconnection")?,
        }

        write!(
            f,
            " for {}",
            self.request.map_or("any request", ApiKey::name)
        )?;
        if let Some(topic) = &self.topic {
            write!(f, " of topic {topic}")?;
        }
        if let Some(client_id) = &self.client_id {
            write!(f, " from client {client_id}")?;
        }
        if self.skip > 0 {
            write!(f, " after {} have passed", self.skip)?;
        }
        Ok(())
    }
}

/// Returns the kind of request with Kafka's name, such as `OffsetCommit` or `OFFSET_COMMIT`.
pub fn api_named(name: &str) -> Result<ApiKey, Error> {
    let all = ApiKey::ALL.iter().map(|api| (api.name(), *api));
    named("request", name, all.collect())
}

/// Returns the error with Kafka's name, such as `NOT_ENOUGH_REPLICAS`.
pub fn error_named(name: &str) -> Result<ErrorCode, Error> {
    let codes = (ErrorCode::UNKNOWN_SERVER_ERROR.0..).map(ErrorCode);
    let all = codes.map_while(|code| Some((code.name()?, code)));
    named("error", name, all.collect())
}

/// Finds a name whatever its case, underscores and dashes.
fn named<T: Copy>(kind: &str, name: &str, all: Vec<(&str, T)>) -> Result<T, Error> {
    let bare = |name: &str| name.replace(['_', '-'], "").to_ascii_lowercase();
    let wanted = bare(name);
    if let Some((_, found)) = all.iter().find(|(known, _)| bare(known) == wanted) {
        return Ok(*found);
    }

    let hint = match spelling::nearest(name, all.iter().map(|(known, _)| *known), 3) {
        Some(nearest) => format!("; did you mean {nearest}?"),
        None => String::new(),
    };
    Err(Error::Invalid(format!("Kafka has no {kind} {name}{hint}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_in_the_spellings_of_other_clients() {
        for name in ["OffsetCommit", "OFFSET_COMMIT", "offset-commit"] {
            assert_eq!(api_named(name).unwrap(), ApiKey::OffsetCommit);
        }
        assert_eq!(
            error_named("NotEnoughReplicas").unwrap(),
            ErrorCode::NOT_ENOUGH_REPLICAS
        );
        assert_eq!(
            api_named("Prodce").unwrap_err().to_string(),
            "Kafka has no request Prodce; did you mean Produce?"
        );
    }

    #[test]
    fn a_fault_that_no_request_could_meet_is_refused() {
        let error = Fault::error(ErrorCode::REQUEST_TIMED_OUT);
        let refused = [
            error.clone().times(0),
            Fault::error(ErrorCode::NONE),
            Fault::delay(Duration::MAX),
            Fault::disconnect().request(ApiKey::Vote),
            Fault::disconnect().request(ApiKey::SaslHandshake),
            error.clone().request(ApiKey::DescribeConfigs),
            error.clone().request(ApiKey::Heartbeat).topic("orders"),
        ];
        for fault in refused {
            assert!(matches!(fault.check(), Err(Error::Invalid(_))), "{fault}");
        }
        error.request(ApiKey::EndTxn).check().unwrap();
    }

    #[test]
    fn own_clients_and_incidental_requests_are_hit_only_by_name() {
        let any = Fault::disconnect();
        assert!(any.is_for(ApiKey::Produce, "shop"));
        assert!(!any.is_for(ApiKey::Produce, "schema-registry"));
        assert!(!any.is_for(ApiKey::ApiVersions, "shop"));
        assert!(!any.is_for(ApiKey::Metadata, "shop"));

        let named = any
            .request(ApiKey::ApiVersions)
            .client_id("schema-registry");
        assert!(named.is_for(ApiKey::ApiVersions, "schema-registry"));
        assert!(!named.is_for(ApiKey::ApiVersions, "shop"));
    }
}
