//! Finds the schema that a request names, with the caller's rights in the registry.

use std::sync::Arc;

use klamm_client::AclOperation;
use klamm_serdes::unstable::subject_by;
use klamm_serdes::{Client, Error, Registered, Schema, SchemaId, Serializer};
use klamm_text::subject::SubjectStrategy;
use tokio::time::Instant;

use crate::call::Call;
use crate::format::Format;
use crate::limits::{SERIALIZER_AGE_MAX, SERIALIZERS_MAX};
use crate::problem::{FORBIDDEN, INVALID_SCHEMA, Problem, Result};
use crate::serializers::{ResolvedSchema, SchemaRequest, SchemaSelector};

/// Error codes of the schema registry.
const SUBJECT_NOT_FOUND: u32 = 40401;
const SCHEMA_NOT_FOUND: u32 = 40403;

impl SchemaRequest {
    /// Returns the schema with its serializer. Each caller has a small cache of them, which is emptied when it is full.
    pub(super) async fn find(self, call: &Call) -> Result<Arc<ResolvedSchema>> {
        let kept = &call.user.caller.state.serializers.0;
        if let Some((found, _)) = kept
            .lock()
            .get(&self)
            .filter(|(_, at)| at.elapsed() < SERIALIZER_AGE_MAX)
        {
            return Ok(found.clone());
        }

        let registry = call.user.registry(&call.proxy.registry);
        refuse_foreign_default(call, &registry).await?;
        let asked = Instant::now();
        let version = self.version(call, &registry).await?;
        // As in Confluent's proxy, Avro's values come in Avro's own JSON encoding.
        let serializer = Serializer::new(&registry, &version)
            .await?
            .with_standard_json();

        let Registered {
            subject,
            id,
            version,
            schema,
            ..
        } = version;
        let format =
            Format::of_schema(&schema.schema_type).ok_or_else(|| invalid("its type is unknown"))?;
        let found = Arc::new(ResolvedSchema {
            format,
            subject,
            id,
            version,
            serializer,
        });

        let mut kept = kept.lock();
        if kept.len() >= SERIALIZERS_MAX {
            kept.clear();
        }
        kept.insert(self, (found.clone(), asked));
        Ok(found)
    }

    async fn version(&self, call: &Call, registry: &Client) -> Result<Registered> {
        Ok(match &self.schema {
            SchemaSelector::Latest => {
                registry
                    .latest(&self.subject(registry, None).await?)
                    .await?
            }
            SchemaSelector::Version(number) => {
                let subject = self.subject(registry, None).await?;
                // `version` alone would also return a soft-deleted version.
                if registry.versions(&subject).await?.contains(number) {
                    registry.version(&subject, *number).await?
                } else {
                    return Err(Problem::new(
                        400,
                        format!("Subject {subject} has no version {number}"),
                    ));
                }
            }
            SchemaSelector::Id(id) => {
                let schema = registry.schema(SchemaId::Id(*id)).await?;
                let subject = self.subject(registry, Some(&schema)).await?;
                // The look-up proves that the subject has the schema. The records still carry the id that was asked
                // for.
                Registered {
                    id: *id,
                    ..registry.look_up(&subject, &schema).await?
                }
            }
            SchemaSelector::Text(format, text) => {
                let schema = Schema::new(format.schema_type().unwrap_or_default(), text);
                let subject = self.subject(registry, Some(&schema)).await?;
                // A caller that may not register can still use a schema that is there.
                match registry.look_up(&subject, &schema).await {
                    Err(Error::Refused {
                        code: SUBJECT_NOT_FOUND | SCHEMA_NOT_FOUND,
                        ..
                    }) => {
                        self.require_write(call).await?;
                        registry.register(&subject, &schema).await?
                    }
                    found => found?,
                }
            }
        })
    }

    /// The registry may be open, or know only the proxy's login. A caller who cannot produce must not change it.
    async fn require_write(&self, call: &Call) -> Result<()> {
        let topic = std::slice::from_ref(&self.topic);
        let rights = call
            .user
            .caller
            .admin
            .authorized_operations_on_names(topic)
            .await?;

        if rights.concat().contains(&AclOperation::Write) {
            Ok(())
        } else {
            Err(Problem::new(
                FORBIDDEN,
                format!("Not authorized to write to topic {}", self.topic),
            ))
        }
    }

    async fn subject(&self, registry: &Client, schema: Option<&Schema>) -> Result<String> {
        if let Some(subject) = &self.subject {
            return Ok(subject.clone());
        }

        let record = match schema {
            Some(schema) if self.strategy != SubjectStrategy::TopicName => {
                registry.record_name(schema).await?
            }
            _ => None,
        };
        let subject = subject_by(self.strategy, &self.topic, self.is_key, record.as_deref());
        subject.ok_or_else(|| {
            Problem::new(
                400,
                "The subject name strategy needs a schema that has a record name",
            )
        })
    }
}

pub(super) fn invalid(reason: &str) -> Problem {
    Problem::new(INVALID_SCHEMA, format!("Invalid schema: {reason}"))
}

/// Fails if nobody has named the registry, and it says that it is another cluster's. This cluster's consumers would
/// look its ids up in their own. A registry that does not say stays in use, as with Confluent's proxy.
async fn refuse_foreign_default(call: &Call, registry: &Client) -> Result<()> {
    if !call.proxy.config.has_default_registry() {
        return Ok(());
    }
    let answer = registry.request(
        "GET",
        &["v1", "metadata", "id"],
        "",
        serde_json::Value::Null,
    );
    let answer = answer.await.unwrap_or_default();

    match answer["scope"]["clusters"]["kafka-cluster"].as_str() {
        Some(other) if other != call.cluster_id().await? => Err(Problem::new(
            500,
            format!(
                "The schema registry at the default address belongs to cluster {other}; set schema.registry.url"
            ),
        )),
        _ => Ok(()),
    }
}
