//! Requests that change the cluster, described for the audit log of the node that carries them out.
//!
//! A description names what is changed. It holds no value of a setting and no credential.

use std::fmt::Display;
use std::iter::once;
use std::sync::Arc;

use klamm_metadata::configs::ConfigResourceType;
use klamm_protocol::extensions::AlterCopiesRequest;
use klamm_protocol::{ApiKey, Decode, ErrorCode, Reader, extensions, frame, header, messages};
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
    // A request without subjects changes nothing that is audited. One that cannot be read has none either, and the
    // handler refuses it.
    let subjects = subjects(context, &mut body.clone()).unwrap_or_default();
    if subjects.count == 0 {
        return handler(context, body);
    }
    let outcome = handler(context, body)?;

    let security = context.broker.security().clone();
    let principal = context.peer.session.client().principal;
    // A minor change is logged only at debug level, so that a node without security stays quiet.
    let is_minor = security.authorizer().is_none() && *principal == Principal::anonymous();
    let change = Change {
        principal,
        host: context.peer.address.ip(),
        api: context.responder().api,
        subjects,
        is_minor,
    };
    let mut pending = PendingChange {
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
        // Dropping `pending` records the change with an unknown result.
        other => other,
    })
}

/// A change that is recorded when this is dropped. It may happen after its client has left, and leaving must
/// not hide it.
struct PendingChange {
    security: Arc<Security>,
    change: Change,
    version: i16,
    /// The errors of the answer, once there is one.
    errors: Option<Vec<ErrorCode>>,
}

impl PendingChange {
    fn answered(&mut self, response: &Response) {
        self.errors = Some(
            self.errors_of_topics(response)
                .unwrap_or_else(|| response.error_codes.clone()),
        );
    }

    /// CreateTopics also has an error for a topic that was created, if the client may not see its settings.
    fn errors_of_topics(&self, response: &Response) -> Option<Vec<ErrorCode>> {
        if response.api != ApiKey::CreateTopics {
            return None;
        }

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

impl Drop for PendingChange {
    fn drop(&mut self) {
        self.security
            .audit()
            .change(&self.change, self.errors.as_deref());
    }
}

/// Returns what a request changes.
fn subjects(context: &RequestContext<'_>, body: &mut Reader<'_>) -> Result<Subjects, RequestError> {
    // This decodes the body as the given request, and collects the subjects that the expression yields.
    macro_rules! of {
        ($kind:ident $(<$lifetime:lifetime>)?, |$request:ident| $subjects:expr) => {{
            let $request: messages::$kind$(<$lifetime>)? = context.decode(body)?;
            Subjects::from_iter($subjects)
        }};
    }
    Ok(match context.responder().api {
        ApiKey::CreateTopics => {
            of!(CreateTopicsRequest<'_>, |request| {
                unless_dry_run(request.validate_only, &request.topics).map(|topic| &topic.name)
            })
        }
        ApiKey::CreatePartitions => {
            of!(CreatePartitionsRequest<'_>, |request| {
                unless_dry_run(request.validate_only, &request.topics).map(|topic| &topic.name)
            })
        }
        ApiKey::DeleteTopics => deleted_topics(context, context.decode(body)?),
        // Kafka Streams trims its repartition topics all the time.
        ApiKey::DeleteRecords => of!(DeleteRecordsRequest<'_>, |request| {
            let topics = request
                .topics
                .iter()
                .filter(|topic| !topic.name.ends_with("-repartition"));
            topics.flat_map(|topic| {
                topic.partitions.iter().map(move |partition| {
                    // A valid topic name has at most 249 characters. It is cut for the reason given at `partitions`.
                    format!(
                        "{:.249}-{} before {}",
                        topic.name, partition.partition_index, partition.offset
                    )
                })
            })
        }),
        ApiKey::CreateAcls => of!(CreateAclsRequest<'_>, |request| {
            request.creations.iter().map(|creation| {
                let codes = [
                    creation.permission_type,
                    creation.operation,
                    creation.resource_type,
                    creation.resource_pattern_type,
                ];
                acl(
                    codes,
                    [
                        Some(&*creation.principal),
                        Some(&*creation.host),
                        Some(&*creation.resource_name),
                    ],
                )
            })
        }),
        ApiKey::DeleteAcls => of!(DeleteAclsRequest<'_>, |request| {
            request.filters.iter().map(|filter| {
                let codes = [
                    filter.permission_type,
                    filter.operation,
                    filter.resource_type_filter,
                    filter.pattern_type_filter,
                ];
                acl(
                    codes,
                    [
                        &filter.principal_filter,
                        &filter.host_filter,
                        &filter.resource_name_filter,
                    ]
                    .map(Option::as_deref),
                )
            })
        }),
        ApiKey::AlterConfigs => {
            of!(AlterConfigsRequest<'_>, |request| {
                unless_dry_run(request.validate_only, &request.resources).map(|resource| {
                    let names = resource.configs.iter().map(|config| &config.name);
                    settings(resource.resource_type, &resource.resource_name, names)
                })
            })
        }
        ApiKey::IncrementalAlterConfigs => {
            of!(IncrementalAlterConfigsRequest<'_>, |request| {
                unless_dry_run(request.validate_only, &request.resources).map(|resource| {
                    let names = resource.configs.iter().map(|config| &config.name);
                    settings(resource.resource_type, &resource.resource_name, names)
                })
            })
        }
        ApiKey::AlterClientQuotas => {
            of!(AlterClientQuotasRequest<'_>, |request| {
                unless_dry_run(request.validate_only, &request.entries).map(|entry| {
                    list(entry.entity.iter().map(|entity| {
                        let name = entity.entity_name.as_deref().unwrap_or("<default>");
                        format!("{}={name}", entity.entity_type)
                    }))
                })
            })
        }
        ApiKey::AlterUserScramCredentials => of!(AlterUserScramCredentialsRequest<'_>, |request| {
            let deleted = request
                .deletions
                .iter()
                .map(|deletion| format!("delete {}", deletion.name));
            deleted.chain(
                request
                    .upsertions
                    .iter()
                    .map(|upsertion| format!("set {}", upsertion.name)),
            )
        }),
        ApiKey::CreateDelegationToken => {
            of!(CreateDelegationTokenRequest<'_>, |request| {
                // A token without a named owner belongs to the requester.
                once(match request.owner_principal_name.as_deref() {
                    None | Some("") => context.peer.session.client().principal.name.to_string(),
                    Some(name) => name.to_owned(),
                })
            })
        }
        ApiKey::RenewDelegationToken | ApiKey::ExpireDelegationToken => once("a token").collect(),
        ApiKey::AlterPartitionReassignments => {
            of!(AlterPartitionReassignmentsRequest<'_>, |request| {
                request.topics.iter().flat_map(|topic| {
                    partitions(
                        &topic.name,
                        topic
                            .partitions
                            .iter()
                            .map(|partition| partition.partition_index),
                    )
                })
            })
        }
        ApiKey::AlterReplicaLogDirs => of!(AlterReplicaLogDirsRequest<'_>, |request| {
            request
                .dirs
                .iter()
                .flat_map(|dir| &dir.topics)
                .flat_map(|topic| partitions(&topic.name, topic.partitions.iter().copied()))
        }),
        ApiKey::ElectLeaders => {
            match context
                .decode::<messages::ElectLeadersRequest<'_>>(body)?
                .topic_partitions
            {
                Some(topics) => topics
                    .iter()
                    .flat_map(|topic| partitions(&topic.topic, topic.partitions.iter().copied()))
                    .collect(),
                None => once("all partitions").collect(),
            }
        }
        ApiKey::UpdateFeatures => of!(UpdateFeaturesRequest<'_>, |request| {
            unless_dry_run(request.validate_only, &request.feature_updates)
                .map(|update| format!("{}={}", update.feature, update.max_version_level))
        }),
        ApiKey::UnregisterBroker => of!(UnregisterBrokerRequest, |request| once(request.broker_id)),
        ApiKey::UnregisterController => {
            of!(UnregisterControllerRequest, |request| {
                once(request.controller_id)
            })
        }
        ApiKey::AddRaftVoter => of!(AddRaftVoterRequest<'_>, |request| once(request.voter_id)),
        ApiKey::RemoveRaftVoter => {
            of!(RemoveRaftVoterRequest<'_>, |request| once(request.voter_id))
        }
        ApiKey::DeleteGroups => of!(DeleteGroupsRequest<'_>, |request| {
            request.groups_names.iter()
        }),
        ApiKey::OffsetDelete => of!(OffsetDeleteRequest<'_>, |request| once(request.group_id)),
        ApiKey::AlterShareGroupOffsets => {
            of!(AlterShareGroupOffsetsRequest<'_>, |request| {
                once(request.group_id)
            })
        }
        ApiKey::DeleteShareGroupOffsets => {
            of!(DeleteShareGroupOffsetsRequest<'_>, |request| {
                once(request.group_id)
            })
        }
        ApiKey::AlterCopies => altered_copies(context, &context.decode(body)?),
        ApiKey::RemoveTrash => {
            let request: extensions::RemoveTrashRequest<'_> = context.decode(body)?;
            let paths = request.paths.iter().map(ToString::to_string);
            paths
                .chain(request.topic_ids.iter().map(ToString::to_string))
                .collect()
        }
        ApiKey::RestoreOffsets => {
            let request: extensions::RestoreOffsetsRequest<'_> = context.decode(body)?;
            request.groups.iter().map(|group| &group.group_id).collect()
        }
        ApiKey::AlterShareState => {
            let request: extensions::AlterShareStateRequest<'_> = context.decode(body)?;
            // As with MirrorCommit, what a mirror repeats every second is no administrative change.
            let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
            // A mirror names a mirror epoch. The handler refuses any but the current one of a mirrored topic.
            let is_of_person = partitions.any(|partition| partition.mirror_epoch < 0);
            is_of_person
                .then_some(&request.group_id)
                .into_iter()
                .collect()
        }
        ApiKey::EndShareWaits => {
            let request: extensions::EndShareWaitsRequest<'_> = context.decode(body)?;
            once(request.group_id).collect()
        }
        ApiKey::UndeleteTopic => {
            let request: extensions::UndeleteTopicRequest<'_> = context.decode(body)?;
            once(request.name).collect()
        }
        _ => Subjects::default(),
    })
}

/// Returns the items of a request, unless it only validates them.
fn unless_dry_run<T>(only_validates: bool, items: &[T]) -> impl Iterator<Item = &T> {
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

fn altered_copies(context: &RequestContext<'_>, request: &AlterCopiesRequest) -> Subjects {
    let image = context.broker.image();
    let losses = request.accepted_losses.iter().map(|loss| {
        let known = image.topics.by_id(loss.topic_id);
        let topic = known.map_or_else(|| loss.topic_id.to_string(), |topic| topic.name.to_string());
        format!("accept the losses of {topic}-{}", loss.partition_index)
    });

    let scrub = request.starts_scrub.then(|| "scrub".to_owned());
    scrub.into_iter().chain(losses).collect()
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
        .map(|name| name.to_string())
        .collect::<Vec<_>>()
        .join(",")
}
