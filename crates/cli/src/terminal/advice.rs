//! Advice for the user when the cluster refuses a request or cannot be reached.

use klamm_backlog::Error;
use klamm_client::{AdminError, ConnectError, Outcomes, Refusal, RequestError};
use klamm_protocol::ErrorCode;

use crate::terminal::failure::Failure;
use crate::terminal::rights;

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let advice = match error {
            Error::Admin(error) => return error.into(),
            Error::Refused(items) => {
                let refused = items
                    .iter()
                    .map(|(item, refusal)| format!("{item}: {}", explain(refusal)));
                return Failure::new(refused.collect::<Vec<_>>().join("; "));
            }
            Error::NoSuchBroker(_) => "; klamm cluster describe shows the brokers",
            Error::BalancesItself => "; the log of the active controller shows its reassignments",
            Error::BalanceOutdated(_) | Error::BalanceStalled(_) => {
                "; run the command again to compute a new plan"
            }
            Error::NothingToShift(_) => {
                "; select only other partitions with --topic, or use another reset option, such as --to-earliest"
            }
            Error::PartOfTopic(_) => "; specify the topic without partitions",
            Error::Stopped { .. } => {
                "; klamm partition reassign --status shows the reassignment, and --cancel reverts it"
            }
            _ => "",
        };
        Failure::new(format!("{error}{advice}"))
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Request(error) => error.into(),
            AdminError::Refused { what, refusal } => {
                Failure::new(format!("{what}: {}", explain(&refusal)))
            }
        }
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Connect(error) if error.is_authentication() => {
                Failure::new(error.to_string())
            }
            RequestError::Connect(ConnectError::Closed { .. })
            | RequestError::Disconnected { .. } => Failure::new(format!(
                "{error}; check that security.protocol in --command-config matches the listener's. A \
                 degraded or partitioned broker also closes connections"
            )),
            // Only the cluster's own answer gives an address a broker's id.
            RequestError::Connect(
                ConnectError::Dial { ref broker, .. } | ConnectError::TimedOut { ref broker, .. },
            ) if broker.id.is_some() => Failure::new(format!(
                "{error}; the cluster advertises this address. If that broker is running, check that its \
                 advertised.listeners is reachable from this machine, and that it has not reached \
                 max.connections"
            )),
            // The look-up of the name or the credentials have failed, and the error says which.
            RequestError::Connect(ConnectError::Dial { ref source, .. })
                if source.raw_os_error().is_none() =>
            {
                Failure::new(error.to_string())
            }
            RequestError::Connect(ConnectError::Dial { .. } | ConnectError::TimedOut { .. }) => {
                Failure::new(format!(
                    "{error}; is a broker running there? Start one with klamm start, or specify another \
                     with --bootstrap-server"
                ))
            }
            _ => Failure::new(error.to_string()),
        }
    }
}

/// Returns the broker's reason for a refusal, with advice if there is any.
pub(crate) fn explain(refusal: &Refusal) -> String {
    match (advice(refusal.code), refusal.code) {
        (Some(advice), _) => advice.to_owned(),
        (None, ErrorCode::INVALID_TOPIC_EXCEPTION) if refusal.message.is_none() => {
            format!("{refusal}: a topic name can have up to 249 letters, digits, '.', '_' and '-'")
        }
        (None, ErrorCode::COORDINATOR_NOT_AVAILABLE) => format!(
            "{refusal}; groups need the topic __consumer_offsets, which requires at least \
             offsets.topic.replication.factor brokers (3 unless set in the brokers' configuration)"
        ),
        (None, _) if refusal.message.as_deref().is_some_and(rights::is_named) => {
            refusal.to_string()
        }
        (
            None,
            ErrorCode::TOPIC_AUTHORIZATION_FAILED
            | ErrorCode::GROUP_AUTHORIZATION_FAILED
            | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
            | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
            | ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED,
        ) => {
            format!("{}: the cluster's ACLs do not allow it", refusal.code)
        }
        (None, _) => refusal.to_string(),
    }
}

/// Like [`explain`], for a code without a message.
pub(crate) fn explain_code(code: ErrorCode) -> String {
    explain(&Refusal {
        code,
        message: None,
    })
}

fn advice(code: ErrorCode) -> Option<&'static str> {
    match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            Some("there is no such topic or partition; klamm topic list shows the topics")
        }
        ErrorCode::TOPIC_ALREADY_EXISTS => {
            Some("the topic already exists; use --if-not-exists to ignore this")
        }
        ErrorCode::GROUP_ID_NOT_FOUND => Some(
            "there is no such group, or it has another type; klamm group list shows the groups and their types",
        ),
        ErrorCode::NON_EMPTY_GROUP | ErrorCode::UNKNOWN_MEMBER_ID => Some(
            "the group has members; stop its consumers first (klamm group describe --members shows them)",
        ),
        ErrorCode::THROTTLING_QUOTA_EXCEEDED => {
            Some("your controller_mutation_rate quota is exceeded; try again later")
        }
        ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED => {
            Some("delegation tokens are disabled; set delegation.token.secret.key on every node")
        }
        ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED => {
            Some("authenticate with a password or a certificate, not anonymously or with a token")
        }
        ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH => {
            Some("only the token's owner and its renewers may renew or expire it")
        }
        _ => None,
    }
}

/// Returns the items that succeeded, and a failure that names all refused ones on one line.
pub(crate) fn sort_out<K, T>(
    outcomes: Outcomes<K, T>,
    name: impl Fn(&K) -> String,
) -> (Vec<(K, T)>, Result<(), Failure>) {
    let mut done = Vec::new();
    let mut refused = Vec::new();
    for (item, outcome) in outcomes {
        match outcome {
            Ok(result) => done.push((item, result)),
            Err(refusal) => refused.push(format!("{}: {}", name(&item), explain(&refusal))),
        }
    }

    let result = if refused.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(refused.join("; ")))
    };
    (done, result)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(code: ErrorCode, message: &str) -> Refusal {
        Refusal {
            code,
            message: (!message.is_empty()).then(|| message.to_owned()),
        }
    }

    #[test]
    fn what_was_refused_is_on_one_line() {
        let outcomes = vec![
            ("a", Ok(1)),
            (
                "b",
                Err(refusal(ErrorCode::INVALID_TOPIC_EXCEPTION, "bad name")),
            ),
            ("c", Err(refusal(ErrorCode::INVALID_REQUEST, ""))),
        ];
        let (done, result) = sort_out(outcomes, |name| format!("topic {name}"));
        assert_eq!(done, [("a", 1)]);
        let message = result.unwrap_err().to_string();
        assert_eq!(
            message,
            "topic b: INVALID_TOPIC_EXCEPTION: bad name; topic c: INVALID_REQUEST"
        );
    }

    #[test]
    fn an_address_that_the_cluster_has_named_is_blamed_on_advertised_listeners() {
        let said = |id, source: std::io::Error| {
            let broker = klamm_client::BrokerName {
                id,
                host: "kafka".into(),
                port: 9092,
            };
            Failure::from(RequestError::Connect(ConnectError::Dial {
                broker,
                source: source.into(),
            }))
            .to_string()
        };
        let refused = || std::io::Error::from_raw_os_error(111);
        let unknown = || std::io::Error::other("the look-up of kafka failed");
        assert!(said(Some(1), refused()).contains("advertised.listeners"));
        assert!(said(Some(1), unknown()).contains("advertised.listeners"));
        assert!(said(None, refused()).contains("is a broker running there?"));
        assert!(said(None, unknown()).ends_with("the look-up of kafka failed"));
    }

    #[test]
    fn known_refusals_say_what_to_do() {
        let missing = explain(&refusal(ErrorCode::GROUP_ID_NOT_FOUND, "whatever"));
        assert!(missing.contains("klamm group list"), "{missing}");
    }
}
