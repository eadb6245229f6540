//! Why a page or a change failed, in words for the visitor.

use std::fmt;

use axum::http::StatusCode;
use klamm_client::{
    AclOperation, AclResourceType, AdminError, ConfigError, ConsumeError, DeliveryError, ErrorCode,
    Outcomes, RecordError, Refusal, RequestError, SendError,
};

use crate::text;

pub(crate) type Result<T, E = Problem> = std::result::Result<T, E>;

#[derive(Clone, Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) text: String,
    /// The type of the resource that the cluster has refused, until the text names the missing right.
    pub(crate) denied: Option<AclResourceType>,
}

/// A right that a page or a change needs.
pub(crate) struct Need {
    pub(crate) operation: AclOperation,
    pub(crate) kind: AclResourceType,
    pub(crate) name: String,
}

impl Need {
    pub(crate) fn topic(operation: AclOperation, name: &str) -> Self {
        Self {
            operation,
            kind: AclResourceType::Topic,
            name: name.to_owned(),
        }
    }

    pub(crate) fn group(operation: AclOperation, id: &str) -> Self {
        Self {
            operation,
            kind: AclResourceType::Group,
            name: id.to_owned(),
        }
    }

    pub(crate) fn transactional_id(operation: AclOperation, id: &str) -> Self {
        Self {
            operation,
            kind: AclResourceType::TransactionalId,
            name: id.to_owned(),
        }
    }

    pub(crate) fn cluster(operation: AclOperation) -> Self {
        Self {
            operation,
            kind: AclResourceType::Cluster,
            name: String::new(),
        }
    }
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} on the {}",
            self.operation.name(),
            self.kind.name().to_lowercase().replace('_', " ")
        )?;
        if self.kind == AclResourceType::Cluster {
            Ok(())
        } else {
            write!(f, " {}", text::name(&self.name))
        }
    }
}

impl Problem {
    pub(crate) fn new(status: StatusCode, text: impl ToString) -> Self {
        Self {
            status,
            text: text.to_string(),
            denied: None,
        }
    }

    pub(crate) fn invalid(text: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    pub(crate) fn forbidden(text: impl ToString) -> Self {
        Self::new(StatusCode::FORBIDDEN, text)
    }

    pub(crate) fn missing(text: impl ToString) -> Self {
        Self::new(StatusCode::NOT_FOUND, text)
    }

    pub(crate) fn unavailable(text: impl ToString) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, text)
    }

    pub(crate) fn title(&self) -> &'static str {
        match self.status {
            StatusCode::FORBIDDEN => "Not allowed",
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::SERVICE_UNAVAILABLE => "No response",
            _ => "The request failed",
        }
    }

    /// Puts the missing rights in front of a refusal by the cluster, if they are of the type that it has refused.
    pub(crate) fn needing(self, needs: &[Need]) -> Self {
        let missing: Vec<_> = needs
            .iter()
            .filter(|need| Some(need.kind) == self.denied)
            .collect();
        if missing.is_empty() {
            return self;
        }
        Self::forbidden(format!(
            "You need {} for this. {}",
            text::list(missing),
            self.text
        ))
    }

    fn denied(kind: AclResourceType, detail: impl fmt::Display) -> Self {
        let text = format!("The cluster's ACLs do not allow this ({detail}).");
        Self {
            denied: Some(kind),
            ..Self::forbidden(text)
        }
    }

    fn refused(code: ErrorCode, detail: impl fmt::Display) -> Self {
        match code {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => Self::denied(AclResourceType::Topic, detail),
            ErrorCode::GROUP_AUTHORIZATION_FAILED => Self::denied(AclResourceType::Group, detail),
            ErrorCode::CLUSTER_AUTHORIZATION_FAILED => {
                Self::denied(AclResourceType::Cluster, detail)
            }
            ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => {
                Self::denied(AclResourceType::TransactionalId, detail)
            }
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::GROUP_ID_NOT_FOUND
            | ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => Self::missing(format!(
                "The cluster has no resource with this name ({detail})."
            )),
            ErrorCode::NON_EMPTY_GROUP | ErrorCode::UNKNOWN_MEMBER_ID => Self::invalid(format!(
                "The group has members. Stop its consumers first ({detail})."
            )),
            _ if code.is_retriable() => Self::unavailable(detail),
            _ => Self::invalid(detail),
        }
    }
}

/// Returns the outcome of a call about one item.
pub(crate) fn only<K, T>(outcomes: Outcomes<K, T>) -> Result<T> {
    let first = outcomes.into_iter().next();
    let (_, outcome) =
        first.ok_or_else(|| Problem::unavailable("The cluster's response is empty."))?;
    Ok(outcome?)
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        Self::refused(refusal.code, refusal)
    }
}

impl From<RequestError> for Problem {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Refused { code, .. } => Self::refused(code, error),
            RequestError::Encode { .. } | RequestError::Unsupported { .. } => Self::invalid(error),
            _ => Self::unavailable(format!(
                "The console cannot reach the cluster: {error}. Check that the brokers are running, and that the \
                 console's security.protocol matches theirs."
            )),
        }
    }
}

impl From<AdminError> for Problem {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Request(error) => error.into(),
            AdminError::Refused { ref refusal, .. } => Self::refused(refusal.code, &error),
        }
    }
}

impl From<klamm_backlog::Error> for Problem {
    fn from(error: klamm_backlog::Error) -> Self {
        use klamm_backlog::Error;
        match error {
            Error::Admin(error) => error.into(),
            Error::Refused(items) if !items.is_empty() => {
                let (item, refusal) = &items[0];
                Self::refused(refusal.code, format!("{item}: {refusal}"))
            }
            Error::NothingToShift(_) => Self::invalid(format!(
                "{error}. Leave that partition out, or choose another way to reset the offsets."
            )),
            _ => Self::invalid(error),
        }
    }
}

impl From<ConsumeError> for Problem {
    fn from(error: ConsumeError) -> Self {
        match error {
            ConsumeError::Partition { code, .. } => Self::refused(code, error),
            _ => Self::unavailable(error),
        }
    }
}

impl From<DeliveryError> for Problem {
    fn from(error: DeliveryError) -> Self {
        match error {
            DeliveryError::Refused { code, .. } => Self::refused(code, error),
            DeliveryError::NoProducerId { .. }
                if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) =>
            {
                // The brokers give a producer id to everybody who may write to any topic.
                Self::denied(
                    AclResourceType::Topic,
                    "you are not authorized to write to any topic",
                )
            }
            _ => Self::unavailable(format!(
                "{error}. Check whether the record was written before you send it again."
            )),
        }
    }
}

impl From<SendError> for Problem {
    fn from(error: SendError) -> Self {
        Self::invalid(error)
    }
}

impl From<ConfigError> for Problem {
    fn from(error: ConfigError) -> Self {
        Self::invalid(error)
    }
}

impl From<RecordError> for Problem {
    fn from(error: RecordError) -> Self {
        Self::new(
            StatusCode::BAD_GATEWAY,
            format!("A record is damaged: {error}"),
        )
    }
}

impl From<klamm_serdes::Error> for Problem {
    fn from(error: klamm_serdes::Error) -> Self {
        match error {
            klamm_serdes::Error::Unreachable(_) => Self::unavailable(error),
            klamm_serdes::Error::Refused {
                code: 401 | 403 | 40100..40200 | 40300..40400,
                message,
            } => Self::forbidden(format!(
                "The schema registry does not allow this: {message}"
            )),
            _ => Self::invalid(format!("The registered schema cannot encode this: {error}")),
        }
    }
}

pub(crate) fn no_such_page() -> Problem {
    Problem::missing("The console has no page at this address.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_no_missing_right_whatever_the_broker_is_called() {
        let reason = "cannot connect to CLUSTER_AUTHORIZATION_FAILED:9092 within 10 ms".to_owned();
        let problem = Problem::from(DeliveryError::NoProducerId { reason, code: None });

        assert_eq!(problem.status, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(problem.denied, None);
    }
}
