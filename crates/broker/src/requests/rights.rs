//! The permissions and quota charges of a request's client.

use std::sync::Arc;

use klamm_protocol::{ApiKey, ErrorCode, Uuid};
use klamm_security::acl::Operation;

use super::RequestContext;
use crate::replicas::partition::Partition;
use crate::security::authorization::Resource;
use crate::security::client_quotas::{Account, Mutations, Quota};

/// Returns the API that the audit log names for a request. An extension that does the job of one of Kafka's requests
/// gets that name, so that rules on the audit log cover both.
fn audited_as(api: ApiKey) -> ApiKey {
    match api {
        ApiKey::MirrorWrite => ApiKey::Produce,
        ApiKey::MirrorCommit => ApiKey::OffsetCommit,
        ApiKey::ListRecordTimes => ApiKey::ListOffsets,
        ApiKey::DescribeNode | ApiKey::DescribeScramKeys => ApiKey::DescribeConfigs,
        ApiKey::AlterScramKeys => ApiKey::AlterUserScramCredentials,
        other => other,
    }
}

impl RequestContext<'_> {
    /// Whether the client may do this. The decision goes to the audit log.
    pub(crate) fn authorize(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.broker.security().may(
            self.peer,
            audited_as(self.responder().api),
            operation,
            resource,
        )
    }

    /// The same as a result, with the error that the client gets.
    pub(crate) fn check(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), ErrorCode> {
        if self.authorize(operation, resource) {
            Ok(())
        } else {
            Err(resource.refusal())
        }
    }

    /// The same for a topic that is named by its id. An id that the published image lacks is refused, because
    /// its partitions may be here a moment before their name is.
    pub(crate) fn check_topic_id(
        &self,
        operation: Operation,
        topic_id: Uuid,
    ) -> Result<(), ErrorCode> {
        if self.broker.security().authorizer().is_none() {
            return Ok(());
        }
        let image = self.broker.image();
        let topic = image
            .topics
            .by_id(topic_id)
            .ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
        self.check(operation, Resource::Topic(&topic.name))
    }

    /// Checks that the client may describe all of these topics.
    pub(crate) fn check_visible<'t>(
        &self,
        mut topics: impl Iterator<Item = &'t str>,
    ) -> Result<(), ErrorCode> {
        topics.try_for_each(|topic| self.check(Operation::Describe, Resource::Topic(topic)))
    }

    /// Whether a list may show the resource to the client. Nothing goes to the audit log.
    pub(crate) fn may_list(&self, resource: Resource<'_>) -> bool {
        self.broker
            .security()
            .may_see(self.peer, Operation::Describe, resource)
    }

    /// The partition of a topic that is named by its name, if the client may do this to the topic.
    ///
    /// # Errors
    /// `TOPIC_AUTHORIZATION_FAILED`, whether or not the topic exists, and as `Replicas::partition_by_name`.
    pub(crate) fn partition(
        &self,
        operation: Operation,
        topic: &str,
        index: i32,
    ) -> Result<Arc<Partition>, ErrorCode> {
        self.check(operation, Resource::Topic(topic))?;
        self.broker.replicas().partition_by_name(topic, index)
    }

    /// Returns the account that the client's use is charged to; `None` if it has no such quota.
    pub(crate) fn account(&self, quota: Quota) -> Option<Account> {
        self.broker
            .security()
            .account(self.peer, self.client_id, quota)
    }

    /// Begins counting the partitions that this request creates or deletes. From version `strict_since` on
    /// a client over its quota is refused; before, it only waits.
    pub(crate) fn mutations(&self, strict_since: i16) -> Mutations {
        Mutations::new(self.account(Quota::Mutation), self.version >= strict_since)
    }
}
