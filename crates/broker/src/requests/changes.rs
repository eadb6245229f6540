//! Requests that change the cluster, described for the audit log of the node that carries them out.
//!
//! A description names what is changed. It holds no value of a setting and no credential.

use std::fmt::Display;
use std::iter::once;
use std::sync::Arc;

use klamm_metadata::configs::ConfigResourceType;
use klamm_protocol::{ApiKey, Decode, ErrorCode, Reader, frame, header, messages};
use klamm_security::Principal;
use klamm_security::acl::{Operation, PatternType, Permission, ResourceType};

use super::RequestContext;
use crate::response::{HandlerResult, LaterResponse, Outcome, RequestError, Response};
use crate::security::Security;
use crate::security::audit::{Change, Subjects};

/// Runs a handler, and records the change once its answer is there.
pub(crate) fn audited(
    context: &RequestContext<'_>,
    body: Reader<'_>,
    handler: fn(&RequestContext<'_>, Reader<'_>) -> HandlerResult,
) -> HandlerResult {
    // The handler refuses a request that cannot be read.
    let subjects = subjects(context, &mut body.clone()).unwrap_or_default();
    if subjects.count == 0 {
        return handler(context, body);
    }
    let outcome = handler(context, body)?;
    let security = context.broker.security().clone();
    let principal = context.peer.session.client().principal;
    let is_minor = security.authorizer().is_none() && *principal == Principal::anonymous();
    let change = Change {
        principal,
        host: context.peer.address.ip(),
        api: context.responder().api,
        subjects,
        is_minor,
    };
    let mut pending = Pending {
        security,
        change,
        version: context.version,
        errors: None,
    };
    Ok(match outcome {
        Outcome::Later(later) => Outcome::Later(pending.until(later)),
        Outcome::BlocksConnection(later) => Outcome::BlocksConnection(pending.until(later)),
        Outcome::Respond(response) => {
            pending.answered(&response);
            Outcome::Respond(response)
        }
        other => other,
    })
}

/// A change that is recorded when this is dropped. It may happen after its client has left, and leaving must
/// not hide it.
struct Pending {
    security: Arc<Security>,
    change: Change,
    version: i16,
    /// Those of the answer, once there is one.
    errors: Option<Vec<ErrorCode>>,
}

impl Pending {
    fn answered(&mut self, response: &Response) {
        self.errors = Some(
            self.errors_of_topics(response)
                .unwrap_or_else(|| response.error_codes.clone()),
        );
    }

    /// CreateTopics also has an error for a topic that was created, if the client may not see its settings.
    fn errors_of_topics(&self, response: &Response) -> Option<Vec<ErrorCode>> {
        (response.api == ApiKey::CreateTopics).then_some(())?;
        let mut reader = Reader::new(response.bytes.get(frame::PREFIX_LEN..)?);
        header::decode_response(&mut reader, response.api, self.version).ok()?;
        let topics = messages::CreateTopicsResponse::decode(&mut reader, self.version)
            .ok()?
            .topics;
        Some(
            topics
                .iter()
                .map(|topic| topic.error_code)
                .filter(|code| code.is_error())
                .collect(),
        )
    }

    fn until(self, later: LaterResponse) -> LaterResponse {
        Box::pin(async move {
            let mut pending = self;
            let response = later.await?;
            pending.answered(&response);
            drop(pending);
            Ok(response)
        })
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.security
            .audit()
            .change(&self.change, self.errors.as_deref());
    }
}

/// Returns what a request changes.
fn subjects(context: &RequestContext<'_>, body: &mut Reader<'_>) -> Result<Subjects, RequestError> {
    macro_rules! of {
        ($kind:ident $(<$lifetime:lifetime>)?, |$request:ident| $subjects:expr) => {{
            let $request: messages::$kind$(<$lifetime>)? = context.decode(body)?;
            Subjects::from_iter($subjects)
        }};
    }
    Ok(match context.responder().api {
        ApiKey::CreateTopics => {
            of!(CreateTopicsRequest<'_>, |it| real(
                it.validate_only,
                &it.topics
            )
            .map(|it| &it.name))
        }
        ApiKey::CreatePartitions => {
            of!(CreatePartitionsRequest<'_>, |it| real(
                it.validate_only,
                &it.topics
            )
            .map(|it| &it.name))
        }
        ApiKey::DeleteTopics => deleted_topics(context, context.decode(body)?),
        // Kafka Streams trims its repartition topics all the time.
        ApiKey::DeleteRecords => of!(DeleteRecordsRequest<'_>, |it| {
            let topics = it
                .topics
                .iter()
                .filter(|topic| !topic.name.ends_with("-repartition"));
            topics.flat_map(|topic| {
                topic.partitions.iter().map(move |it| {
                    format!(
                        "{:.249}-{} before {}",
                        topic.name, it.partition_index, it.offset
                    )
                })
            })
        }),
        ApiKey::CreateAcls => of!(CreateAclsRequest<'_>, |it| it.creations.iter().map(|it| {
            let codes = [
                it.permission_type,
                it.operation,
                it.resource_type,
                it.resource_pattern_type,
            ];
            acl(
                codes,
                [
                    Some(&*it.principal),
                    Some(&*it.host),
                    Some(&*it.resource_name),
                ],
            )
        })),
        ApiKey::DeleteAcls => of!(DeleteAclsRequest<'_>, |it| it.filters.iter().map(|it| {
            let codes = [
                it.permission_type,
                it.operation,
                it.resource_type_filter,
                it.pattern_type_filter,
            ];
            acl(
                codes,
                [
                    &it.principal_filter,
                    &it.host_filter,
                    &it.resource_name_filter,
                ]
                .map(Option::as_deref),
            )
        })),
        ApiKey::AlterConfigs => {
            of!(AlterConfigsRequest<'_>, |it| real(
                it.validate_only,
                &it.resources
            )
            .map(|it| {
                settings(
                    it.resource_type,
                    &it.resource_name,
                    it.configs.iter().map(|it| &it.name),
                )
            }))
        }
        ApiKey::IncrementalAlterConfigs => {
            of!(IncrementalAlterConfigsRequest<'_>, |it| real(
                it.validate_only,
                &it.resources
            )
            .map(|it| {
                settings(
                    it.resource_type,
                    &it.resource_name,
                    it.configs.iter().map(|it| &it.name),
                )
            }))
        }
        ApiKey::AlterClientQuotas => {
            of!(AlterClientQuotasRequest<'_>, |it| real(
                it.validate_only,
                &it.entries
            )
            .map(|it| {
                list(it.entity.iter().map(|it| {
                    format!(
                        "{}={}",
                        it.entity_type,
                        it.entity_name.as_deref().unwrap_or("<default>")
                    )
                }))
            }))
        }
        ApiKey::AlterUserScramCredentials => of!(AlterUserScramCredentialsRequest<'_>, |it| {
            let deleted = it.deletions.iter().map(|it| format!("delete {}", it.name));
            deleted.chain(it.upsertions.iter().map(|it| format!("set {}", it.name)))
        }),
        ApiKey::CreateDelegationToken => {
            of!(CreateDelegationTokenRequest<'_>, |it| once(
                it.owner_principal_name.unwrap_or_default()
            ))
        }
        ApiKey::RenewDelegationToken | ApiKey::ExpireDelegationToken => once("a token").collect(),
        ApiKey::AlterPartitionReassignments => of!(AlterPartitionReassignmentsRequest<'_>, |it| {
            it.topics.iter().flat_map(|topic| {
                partitions(
                    &topic.name,
                    topic.partitions.iter().map(|it| it.partition_index),
                )
            })
        }),
        ApiKey::AlterReplicaLogDirs => of!(AlterReplicaLogDirsRequest<'_>, |it| {
            it.dirs
                .iter()
                .flat_map(|dir| &dir.topics)
                .flat_map(|it| partitions(&it.name, it.partitions.iter().copied()))
        }),
        ApiKey::ElectLeaders => {
            match context
                .decode::<messages::ElectLeadersRequest<'_>>(body)?
                .topic_partitions
            {
                Some(topics) => topics
                    .iter()
                    .flat_map(|it| partitions(&it.topic, it.partitions.iter().copied()))
                    .collect(),
                None => once("all partitions").collect(),
            }
        }
        ApiKey::UpdateFeatures => of!(UpdateFeaturesRequest<'_>, |it| {
            real(it.validate_only, &it.feature_updates)
                .map(|it| format!("{}={}", it.feature, it.max_version_level))
        }),
        ApiKey::UnregisterBroker => of!(UnregisterBrokerRequest, |it| once(it.broker_id)),
        ApiKey::UnregisterController => {
            of!(UnregisterControllerRequest, |it| once(it.controller_id))
        }
        ApiKey::AddRaftVoter => of!(AddRaftVoterRequest<'_>, |it| once(it.voter_id)),
        ApiKey::RemoveRaftVoter => of!(RemoveRaftVoterRequest<'_>, |it| once(it.voter_id)),
        ApiKey::DeleteGroups => of!(DeleteGroupsRequest<'_>, |it| it.groups_names.iter()),
        ApiKey::OffsetDelete => of!(OffsetDeleteRequest<'_>, |it| once(it.group_id)),
        ApiKey::AlterShareGroupOffsets => {
            of!(AlterShareGroupOffsetsRequest<'_>, |it| once(it.group_id))
        }
        ApiKey::DeleteShareGroupOffsets => {
            of!(DeleteShareGroupOffsetsRequest<'_>, |it| once(it.group_id))
        }
        _ => Subjects::default(),
    })
}

/// Returns the items of a request, unless it only validates them.
fn real<T>(only_validates: bool, items: &[T]) -> impl Iterator<Item = &T> {
    items.iter().filter(move |_| !only_validates)
}

fn deleted_topics(
    context: &RequestContext<'_>,
    request: messages::DeleteTopicsRequest<'_>,
) -> Subjects {
    let image = context.broker.image();
    let by_id = request.topics.iter().map(|topic| {
        let known = image.topics.by_id(topic.topic_id).map(|known| &*known.name);
        topic
            .name
            .as_deref()
            .or(known)
            .map_or_else(|| topic.topic_id.to_string(), str::to_owned)
    });
    request
        .topic_names
        .iter()
        .map(ToString::to_string)
        .chain(by_id)
        .collect()
}

/// The name is cut first, since a request can repeat it for many partitions at four bytes each.
fn partitions(topic: &str, indexes: impl Iterator<Item = i32>) -> impl Iterator<Item = String> {
    indexes.map(move |index| format!("{topic:.249}-{index}"))
}

fn acl([permission, operation, kind, pattern]: [i8; 4], texts: [Option<&str>; 3]) -> String {
    let words = [
        Permission::from_code(permission).map(Permission::name),
        Operation::from_code(operation).map(Operation::name),
        ResourceType::from_code(kind).map(ResourceType::name),
        PatternType::from_code(pattern).map(PatternType::name),
    ];
    let [permission, operation, kind, pattern] = words.map(|word| word.unwrap_or("ANY"));
    let [principal, host, name] = texts.map(|text| text.unwrap_or("ANY"));
    format!("{permission} {principal} from {host} to {operation} {kind} {pattern} {name}")
}

fn settings(kind: i8, name: &str, settings: impl Iterator<Item = impl Display>) -> String {
    format!(
        "{:?} {name}: {}",
        ConfigResourceType::from_code(kind),
        list(settings)
    )
}

fn list(items: impl Iterator<Item = impl Display>) -> String {
    items
        .map(|item| item.to_string())
        .collect::<Vec<_>>()
        .join(",")
}
