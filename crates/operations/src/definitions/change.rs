//! One step of a plan, and how people read it: `+` creates, `~` changes, `-` removes.

use std::fmt;

use klamm_client::{ConfigResource, QuotaEntity, ResourceType};
use klamm_config::topic_rules;

use super::{AclEntry, TopicDefinition, Version};

/// A value before and after a change; `None` where there is none.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// The setting or quota.
    pub name: String,
    /// Its present value.
    pub old: Option<String>,
    /// Its wanted value.
    pub new: Option<String>,
}

/// A step of a plan.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Change {
    /// Changes the settings of a topic, broker, group or subscription.
    Settings(ConfigResource, Vec<Difference>),
    /// Creates a topic.
    CreateTopic(String, TopicDefinition),
    /// Takes a topic from one number of partitions to a higher one.
    AddPartitions(String, i32, i32),
    /// Deletes a topic and its records.
    DeleteTopic(String),
    /// Changes the quotas of an entity.
    Quotas(QuotaEntity, Vec<Difference>),
    /// Changes the settings of a subject, or with the empty name those of the registry.
    SubjectSettings(String, Vec<Difference>),
    /// Registers a version of a subject.
    RegisterSchema(String, Version),
    /// Soft-deletes a version of a subject. Its id stays readable.
    DeleteSchema(String, i32),
    /// Creates an ACL.
    CreateAcl(AclEntry),
    /// Deletes an ACL.
    DeleteAcl(AclEntry),
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.old, &self.new) {
            (Some(old), Some(new)) => write!(f, "{} {old} -> {new}", self.name),
            (None, Some(new)) => write!(f, "set {}={new}", self.name),
            (old, None) => write!(
                f,
                "remove {}={}",
                self.name,
                old.as_deref().unwrap_or_default()
            ),
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = |differences: &[Difference]| {
            differences
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(", ")
        };

        match self {
            // A rule for topics is stored as the broker settings `klamm.topic.rule.RULE.CLAUSE`, and shown as a rule.
            Self::Settings(_, differences) if let Some(rule) = self.topic_rule() => {
                let clauses: Vec<_> = differences.iter().filter_map(of_clause).collect();
                write!(f, "~ topic rule {rule}: {}", all(&clauses))
            }
            Self::Settings(resource, differences) => {
                write!(f, "~ {}: {}", name_of(resource), all(differences))
            }
            Self::CreateTopic(name, topic) => {
                let mut parts = Vec::new();
                parts.extend(topic.partitions.map(|count| format!("partitions {count}")));
                parts.extend(
                    topic
                        .replication_factor
                        .map(|count| format!("replication factor {count}")),
                );
                parts.extend(
                    topic
                        .settings
                        .iter()
                        .map(|(name, value)| format!("{name}={value}")),
                );
                write!(
                    f,
                    "+ topic {name}{}{}",
                    if parts.is_empty() { "" } else { ": " },
                    parts.join(", ")
                )
            }
            Self::AddPartitions(name, from, to) => {
                write!(f, "~ topic {name}: partitions {from} -> {to}")
            }
            Self::DeleteTopic(name) => write!(f, "- topic {name}, with all its records"),
            Self::Quotas(entity, differences) => {
                write!(f, "~ quotas of {entity}: {}", all(differences))
            }
            Self::SubjectSettings(name, differences) if name.is_empty() => {
                write!(f, "~ registry: {}", all(differences))
            }
            Self::SubjectSettings(name, differences) => {
                write!(f, "~ subject {name}: {}", all(differences))
            }
            Self::RegisterSchema(name, version) => {
                write!(f, "+ subject {name}: {} schema", version.schema.schema_type)?;
                if let Some(number) = version.version {
                    write!(f, ", version {number}")?;
                }
                if let Some(id) = version.id {
                    write!(f, ", id {id}")?;
                }
                Ok(())
            }
            Self::DeleteSchema(name, number) => write!(f, "- subject {name}: version {number}"),
            Self::CreateAcl(acl) => write!(f, "+ ACL: {acl}"),
            Self::DeleteAcl(acl) => write!(f, "- ACL: {acl}"),
        }
    }
}

/// Returns a difference of a rule's setting under the name of its clause.
fn of_clause(difference: &Difference) -> Option<Difference> {
    let (_, clause) = topic_rules::split(&difference.name)?;
    Some(Difference {
        name: clause.to_owned(),
        ..difference.clone()
    })
}

pub(super) fn name_of(resource: &ConfigResource) -> String {
    let kind = match resource.kind {
        ResourceType::Topic => "topic",
        ResourceType::Broker if resource.name.is_empty() => {
            return "the cluster-wide broker defaults".to_owned();
        }
        ResourceType::Broker | ResourceType::BrokerLogger => "broker",
        ResourceType::ClientMetrics => "metrics subscription",
        ResourceType::Group => "group",
    };
    format!("{kind} {}", resource.name)
}
