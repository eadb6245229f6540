//! Creating, listing and deleting ACLs.

use std::collections::HashMap;

use klamm_protocol::messages::create_acls_request::AclCreation;
use klamm_protocol::messages::delete_acls_request::DeleteAclsFilter;
use klamm_protocol::messages::delete_acls_response::DeleteAclsMatchingAcl;
use klamm_protocol::messages::metadata_request::MetadataRequestTopic;
use klamm_protocol::messages::{
    AccessControlEntryRecord, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest,
    DescribeClusterRequest, MetadataRequest,
};
use klamm_protocol::{ErrorCode, Uuid};
use klamm_security::acl::services;

use super::{
    Acl, AclOperation, AclResourceType, Admin, AdminError, Outcomes, PatternType, Permission,
    Principal, Refusal, first_error,
};
use crate::erased::erased;

/// The code of a filter's field that takes every value.
const ANY: i8 = 1;
/// The code of [`PatternFilter::Match`].
const MATCH: i8 = 2;
const SUBJECT: &str = "the ACLs";

/// Selects ACLs. A field that is `None` takes every value, so the default selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclFilter {
    /// The type of resource.
    pub resource_type: Option<AclResourceType>,
    /// The resource's name.
    pub resource_name: Option<String>,
    /// How the name is compared.
    pub pattern: PatternFilter,
    /// The principal as the ACL has it: `User:*` selects only the ACLs for all users.
    pub principal: Option<Principal>,
    /// The host as the ACL has it.
    pub host: Option<String>,
    /// The operation.
    pub operation: Option<AclOperation>,
    /// Whether the ACL allows or denies.
    pub permission: Option<Permission>,
}

/// How an [`AclFilter`] compares names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PatternFilter {
    /// ACLs with exactly this name, literal or prefixed.
    #[default]
    Any,
    /// ACLs that apply to the resource of this name: by its name, by a prefix, or by `*`.
    Match,
    /// ACLs with exactly this name and pattern type.
    Only(PatternType),
}

/// The filter that selects exactly one ACL.
impl From<&Acl> for AclFilter {
    fn from(acl: &Acl) -> Self {
        Self {
            resource_type: Some(acl.resource_type),
            resource_name: Some(acl.resource_name.to_string()),
            pattern: PatternFilter::Only(acl.pattern_type),
            principal: Some(acl.principal.clone()),
            host: Some(acl.host.to_string()),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }
}

impl AclFilter {
    fn to_wire(&self) -> DeleteAclsFilter<'static> {
        DeleteAclsFilter {
            resource_type_filter: self.resource_type.map_or(ANY, AclResourceType::code),
            resource_name_filter: self.resource_name.clone().map(Into::into),
            pattern_type_filter: match self.pattern {
                PatternFilter::Any => ANY,
                PatternFilter::Match => MATCH,
                PatternFilter::Only(pattern) => pattern.code(),
            },
            principal_filter: self
                .principal
                .as_ref()
                .map(|principal| principal.to_string().into()),
            host_filter: self.host.clone().map(Into::into),
            operation: self.operation.map_or(ANY, AclOperation::code),
            permission_type: self.permission.map_or(ANY, Permission::code),
        }
    }
}

erased!(
    /// ACLs.
    impl Admin {
        /// Creates ACLs. One that exists already counts as created.
        pub async fn create_acls(&self, acls: &[Acl]) -> Result<Outcomes<Acl, ()>, AdminError> {
            let request = CreateAclsRequest {
                creations: acls.iter().map(creation).collect(),
            };
            let call = self.cluster.call_controller(&request, |response| {
                first_error(response.results.iter().map(|result| result.error_code))
            });

            let results = call
                .await?
                .results
                .into_iter()
                .map(|result| Refusal::check(result.error_code, result.error_message));
            Ok(acls.iter().cloned().zip(results).collect())
        }

        /// Returns the ACLs that a filter selects.
        pub async fn describe_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, AdminError> {
            // DescribeAcls has the same fields as a filter of DeleteAcls.
            let filter = filter.to_wire();
            let request = DescribeAclsRequest {
                resource_type_filter: filter.resource_type_filter,
                resource_name_filter: filter.resource_name_filter,
                pattern_type_filter: filter.pattern_type_filter,
                principal_filter: filter.principal_filter,
                host_filter: filter.host_filter,
                operation: filter.operation,
                permission_type: filter.permission_type,
            };

            // The closure finds the code that shows a change of the controller, which is retried.
            let response = self
                .cluster
                .call_broker_or_controller(&request, |response| response.error_code)
                .await?;
            AdminError::check(
                SUBJECT,
                response.error_code,
                response.error_message.as_deref(),
            )?;

            // The ACLs take the form of metadata records, which `Acl` can be parsed from.
            let records = response.resources.into_iter().flat_map(|resource| {
                resource
                    .acls
                    .into_iter()
                    .map(move |acl| AccessControlEntryRecord {
                        resource_type: resource.resource_type,
                        resource_name: resource.resource_name.clone(),
                        pattern_type: resource.pattern_type,
                        principal: acl.principal,
                        host: acl.host,
                        operation: acl.operation,
                        permission_type: acl.permission_type,
                        ..Default::default()
                    })
            });
            records
                .map(|record| {
                    known(&record).map_err(|refusal| AdminError::refused(SUBJECT, refusal))
                })
                .collect()
        }

        /// Returns the operations on the cluster that this client is allowed; none without DESCRIBE.
        pub async fn authorized_cluster_operations(&self) -> Result<Vec<AclOperation>, AdminError> {
            let request = DescribeClusterRequest {
                include_cluster_authorized_operations: true,
                ..Default::default()
            };
            let response = self.cluster.call_any(&request).await?;
            AdminError::check(
                "the cluster",
                response.error_code,
                response.error_message.as_deref(),
            )?;
            Ok(operations(response.cluster_authorized_operations))
        }

        /// Returns the operations on an existing topic that this client is allowed. It needs DESCRIBE.
        pub async fn authorized_topic_operations(
            &self,
            topic: &str,
        ) -> Result<Vec<AclOperation>, AdminError> {
            let request = MetadataRequest {
                topics: Some(vec![MetadataRequestTopic {
                    topic_id: Uuid::ZERO,
                    name: Some(topic.into()),
                }]),
                allow_auto_topic_creation: false,
                include_topic_authorized_operations: true,
                ..Default::default()
            };

            let response = self.cluster.call_any(&request).await?;
            let Some(answer) = response.topics.first() else {
                return Ok(Vec::new());
            };
            AdminError::check(&format!("topic {topic}"), answer.error_code, None)?;
            Ok(operations(answer.topic_authorized_operations))
        }

        /// Returns for each name, in order, the operations that the ACLs on topics allow this
        /// client; none without DESCRIBE. The topic need not exist, its name need not be valid, and
        /// none is created.
        pub async fn authorized_operations_on_names(
            &self,
            names: &[String],
        ) -> Result<Vec<Vec<AclOperation>>, AdminError> {
            let all = grants_on_names(self, names).await?;
            Ok(all.into_iter().map(|grants| grants.all).collect())
        }

        /// Deletes the ACLs that each filter selects, and returns them.
        pub async fn delete_acls(
            &self,
            filters: &[AclFilter],
        ) -> Result<Outcomes<AclFilter, Vec<Acl>>, AdminError> {
            let request = DeleteAclsRequest {
                filters: filters.iter().map(AclFilter::to_wire).collect(),
            };
            let call = self.cluster.call_controller(&request, |response| {
                first_error(
                    response
                        .filter_results
                        .iter()
                        .map(|result| result.error_code),
                )
            });

            let results = call.await?.filter_results.into_iter().map(|result| {
                Refusal::check(result.error_code, result.error_message)?;
                result.matching_acls.into_iter().map(deleted).collect()
            });
            Ok(filters.iter().cloned().zip(results).collect())
        }
    }
);

/// A client's operations on a topic resource.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Grants {
    /// All that are allowed; none without DESCRIBE.
    pub all: Vec<AclOperation>,
    /// The operations that need no grant on `*`. Only Klamm's brokers tell them, for the resources of services.
    pub by_name: Option<Vec<AclOperation>>,
}

/// Returns the client's operations on each name, in order.
pub async fn grants_on_names(admin: &Admin, names: &[String]) -> Result<Vec<Grants>, AdminError> {
    let topic = |name: &String| MetadataRequestTopic {
        topic_id: Uuid::ZERO,
        name: Some(name.clone().into()),
    };
    let request = MetadataRequest {
        topics: Some(names.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };

    let response = admin.cluster.call_any(&request).await?;
    AdminError::check("the topics", response.error_code, None)?;

    let bits = response
        .topics
        .iter()
        .filter_map(|answer| Some((answer.name.as_deref()?, answer.topic_authorized_operations)));
    let bits: HashMap<&str, i32> = bits.collect();
    let grants = |name: &String| {
        let authorized = bits.get(name.as_str()).copied().unwrap_or(0);
        Grants {
            all: operations(authorized),
            by_name: services::named_bits(authorized).map(operations),
        }
    };
    Ok(names.iter().map(grants).collect())
}

/// Returns the operations of a bit field in which each has the bit of its code.
fn operations(bits: i32) -> Vec<AclOperation> {
    AclOperation::ALL
        .iter()
        .copied()
        .filter(|operation| bits & (1 << operation.code()) != 0)
        .collect()
}

fn creation(acl: &Acl) -> AclCreation<'static> {
    AclCreation {
        resource_type: acl.resource_type.code(),
        resource_name: acl.resource_name.to_string().into(),
        resource_pattern_type: acl.pattern_type.code(),
        principal: acl.principal.to_string().into(),
        host: acl.host.to_string().into(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    }
}

fn deleted(acl: DeleteAclsMatchingAcl<'_>) -> Result<Acl, Refusal> {
    Refusal::check(acl.error_code, acl.error_message)?;
    known(&AccessControlEntryRecord {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name,
        pattern_type: acl.pattern_type,
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    })
}

/// Reads an ACL, or fails. A newer cluster may have ACLs that this client cannot represent, and a
/// list without them would mislead.
fn known(record: &AccessControlEntryRecord<'_>) -> Result<Acl, Refusal> {
    Acl::from_record(record).map_err(|error| Refusal {
        code: ErrorCode::UNSUPPORTED_VERSION,
        message: Some(error.to_string()),
    })
}
