//! The spellings of the extensions in release 75f4ba5: odd values in Kafka's requests, which Kafka refuses.
//!
//! Nodes and commands of that release know no others, so these are frozen. A new extension or version gets none.
//!
//! | Extension | Old spelling |
//! |---|---|
//! | MirrorWrite | Produce v13 with `acks=0x4b4d` |
//! | MirrorCommit | OffsetCommit whose leader epoch is −2³¹ plus the mirror's epoch |
//! | ListRecordTimes | ListOffsets whose timestamp is −2⁶³ plus the offset |
//! | DescribeNode | DescribeConfigs of the broker that names `klamm.node.FACT`; the document comes in pieces |
//! | DescribeScramKeys | DescribeConfigs of the resource type `0x4b` |
//! | AlterScramKeys | AlterUserScramCredentials with negated mechanisms, and both keys as the salted password |
//! | The balancer's record of its rates | rates that end in 557 |
//!
//! Each module has both directions. A client calls `request` and `read_response`. A node turns one spelling into
//! the other, so that the same code serves both.

use crate::ApiKey;
use crate::messages::DescribeConfigsRequest;
use crate::messages::describe_configs_request::DescribeConfigsResource;

/// Returns the API that the audit log names for a request, which is the same for both spellings.
pub fn audited_as(api: ApiKey) -> ApiKey {
    match api {
        ApiKey::MirrorWrite => ApiKey::Produce,
        ApiKey::MirrorCommit => ApiKey::OffsetCommit,
        ApiKey::ListRecordTimes => ApiKey::ListOffsets,
        ApiKey::DescribeNode | ApiKey::DescribeScramKeys => ApiKey::DescribeConfigs,
        ApiKey::AlterScramKeys => ApiKey::AlterUserScramCredentials,
        other => other,
    }
}

fn describe_configs(resource: DescribeConfigsResource<'static>) -> DescribeConfigsRequest<'static> {
    DescribeConfigsRequest {
        resources: vec![resource],
        ..DescribeConfigsRequest::default()
    }
}

/// MirrorWrite as a Produce request.
pub mod mirror_write {
    use crate::extensions::mirror_write_request::{PartitionWrite, TopicWrites};
    use crate::extensions::mirror_write_response::{PartitionResult, TopicResults};
    use crate::extensions::{MirrorWriteRequest, MirrorWriteResponse};
    use crate::messages::produce_request::{PartitionProduceData, TopicProduceData};
    use crate::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
    use crate::messages::{ProduceRequest, ProduceResponse};

    /// The letters `KM`.
    const ACKS: i16 = 0x4b4d;
    /// From this version on Produce names topics by id.
    const TOPIC_IDS_SINCE: i16 = 13;

    /// Returns whether a Produce request is a mirror's.
    #[inline]
    pub fn is_meant(request: &ProduceRequest<'_>, version: i16) -> bool {
        request.acks == ACKS && version >= TOPIC_IDS_SINCE
    }

    /// Returns the old request.
    pub fn request(request: MirrorWriteRequest<'_>) -> ProduceRequest<'_> {
        let topic_data = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter();
            let data = partitions.map(|partition| PartitionProduceData {
                index: partition.index,
                records: partition.write,
            });
            TopicProduceData {
                topic_id: topic.topic_id,
                partition_data: data.collect(),
                name: "".into(),
            }
        });

        let timeout_ms = request.timeout_ms;
        let topic_data = topic_data.collect();
        ProduceRequest {
            transactional_id: None,
            acks: ACKS,
            timeout_ms,
            topic_data,
        }
    }

    /// Reads the old request.
    pub fn read_request(request: ProduceRequest<'_>) -> MirrorWriteRequest<'_> {
        let topics = request.topic_data.into_iter().map(|topic| {
            let data = topic.partition_data.into_iter();
            let partitions = data.map(|data| PartitionWrite {
                index: data.index,
                write: data.records,
            });
            TopicWrites {
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            }
        });

        MirrorWriteRequest {
            timeout_ms: request.timeout_ms,
            topics: topics.collect(),
        }
    }

    /// Returns the old response, whose base offset is the log end offset.
    pub fn response(response: MirrorWriteResponse) -> ProduceResponse<'static> {
        let responses = response.topics.into_iter().map(|topic| {
            let partitions = topic
                .partitions
                .into_iter()
                .map(|result| PartitionProduceResponse {
                    index: result.index,
                    error_code: result.error_code,
                    base_offset: result.log_end_offset,
                    log_start_offset: result.log_start_offset,
                    ..Default::default()
                });
            let partition_responses = partitions.collect();
            TopicProduceResponse {
                topic_id: topic.topic_id,
                partition_responses,
                name: "".into(),
            }
        });

        let throttle_time_ms = response.throttle_time_ms;
        ProduceResponse {
            responses: responses.collect(),
            throttle_time_ms,
            ..Default::default()
        }
    }

    /// Reads the old response.
    pub fn read_response(response: ProduceResponse<'_>) -> MirrorWriteResponse {
        let topics = response.responses.into_iter().map(|topic| {
            let partitions = topic
                .partition_responses
                .into_iter()
                .map(|answer| PartitionResult {
                    index: answer.index,
                    error_code: answer.error_code,
                    log_start_offset: answer.log_start_offset,
                    log_end_offset: answer.base_offset,
                });
            TopicResults {
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            }
        });

        MirrorWriteResponse {
            throttle_time_ms: response.throttle_time_ms,
            topics: topics.collect(),
        }
    }
}

/// MirrorCommit as an OffsetCommit request.
pub mod mirror_commit {
    use crate::extensions::mirror_commit_response::{PartitionResult, TopicResults};
    use crate::extensions::{MirrorCommitRequest, MirrorCommitResponse};
    use crate::messages::offset_commit_request::{
        OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    };
    use crate::messages::{OffsetCommitRequest, OffsetCommitResponse};

    /// The epochs of mirrors are below this.
    const EPOCH_LIMIT: i32 = 1 << 30;

    /// Returns the old request.
    pub fn request(request: &MirrorCommitRequest<'_>) -> OffsetCommitRequest<'static> {
        let topics = request.topics.iter().map(|topic| {
            let partitions =
                topic
                    .partitions
                    .iter()
                    .map(|partition| OffsetCommitRequestPartition {
                        partition_index: partition.index,
                        committed_offset: partition.offset,
                        committed_leader_epoch: leader_epoch(partition.mirror_epoch),
                        committed_metadata: Some(partition.metadata.to_string().into()),
                    });
            OffsetCommitRequestTopic {
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
                name: "".into(),
            }
        });

        let group_id = request.group_id.to_string().into();
        OffsetCommitRequest {
            group_id,
            topics: topics.collect(),
            ..Default::default()
        }
    }

    /// Returns the leader epoch that stands for a mirror's epoch. An impossible epoch must not turn into the
    /// commit of a consumer, so it becomes the last one, which no topic reaches.
    pub fn leader_epoch(mirror_epoch: i32) -> i32 {
        let epoch = if (0..EPOCH_LIMIT).contains(&mirror_epoch) {
            mirror_epoch
        } else {
            EPOCH_LIMIT - 1
        };
        i32::MIN + epoch
    }

    /// Returns the mirror's epoch if a mirror commits the offset that has this leader epoch.
    pub fn mirror_epoch(leader_epoch: i32) -> Option<i32> {
        (leader_epoch < -EPOCH_LIMIT).then(|| leader_epoch - i32::MIN)
    }

    /// Reads the old response.
    pub fn read_response(response: OffsetCommitResponse<'_>) -> MirrorCommitResponse {
        let topics = response.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter();
            let results = partitions.map(|answer| PartitionResult {
                index: answer.partition_index,
                error_code: answer.error_code,
            });
            TopicResults {
                topic_id: topic.topic_id,
                partitions: results.collect(),
            }
        });
        MirrorCommitResponse {
            throttle_time_ms: response.throttle_time_ms,
            topics: topics.collect(),
        }
    }
}

/// ListRecordTimes as a ListOffsets request, with timestamps far below Kafka's special ones.
pub mod list_record_times {
    use crate::extensions::list_record_times_response::{PartitionTime, TopicTimes};
    use crate::extensions::{ListRecordTimesRequest, ListRecordTimesResponse};
    use crate::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    use crate::messages::{ListOffsetsRequest, ListOffsetsResponse};

    /// Timestamps below this stand for offsets.
    const TIMESTAMP_LIMIT: i64 = i64::MIN / 2;

    /// Returns the old request.
    pub fn request(request: &ListRecordTimesRequest<'_>) -> ListOffsetsRequest<'static> {
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic
                .partitions
                .iter()
                .map(|partition| ListOffsetsPartition {
                    partition_index: partition.index,
                    current_leader_epoch: -1,
                    timestamp: (i64::MIN + partition.offset.max(0)).min(TIMESTAMP_LIMIT - 1),
                });
            ListOffsetsTopic {
                name: topic.name.to_string().into(),
                partitions: partitions.collect(),
            }
        });

        ListOffsetsRequest {
            replica_id: -1,
            topics: topics.collect(),
            ..Default::default()
        }
    }

    /// Returns the offset whose time a timestamp of the old request asks for, if it does.
    pub fn offset_in_question(timestamp: i64) -> Option<i64> {
        (timestamp < TIMESTAMP_LIMIT).then(|| timestamp - i64::MIN)
    }

    /// Reads the old response.
    pub fn read_response(response: ListOffsetsResponse<'_>) -> ListRecordTimesResponse<'_> {
        let topics = response.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|found| PartitionTime {
                index: found.partition_index,
                error_code: found.error_code,
                offset: found.offset,
                timestamp: found.timestamp,
            });
            TopicTimes {
                partitions: partitions.collect(),
                name: topic.name,
            }
        });
        ListRecordTimesResponse {
            throttle_time_ms: response.throttle_time_ms,
            topics: topics.collect(),
        }
    }
}

/// DescribeNode as read-only settings of a broker.
pub mod describe_node {
    use super::{DescribeConfigsRequest, DescribeConfigsResource, describe_configs};
    use crate::extensions::{DescribeNodeRequest, DescribeNodeResponse};
    use crate::messages::DescribeConfigsResponse;

    const PREFIX: &str = "klamm.node.";
    /// The resource type of a node's settings.
    const BROKER: i8 = 4;
    /// Strings of the older versions of DescribeConfigs end at 32 KiB.
    const PIECE_BYTES_MAX: usize = 30_000;

    /// Returns the old request.
    pub fn request(request: &DescribeNodeRequest<'_>) -> DescribeConfigsRequest<'static> {
        describe_configs(DescribeConfigsResource {
            resource_type: BROKER,
            resource_name: request.node_id.to_string().into(),
            configuration_keys: Some(vec![format!("{PREFIX}{}", request.fact).into()]),
        })
    }

    /// Returns whether a resource of the old request asks for this fact.
    pub fn is_meant(asked: &DescribeConfigsResource<'_>, fact: &str) -> bool {
        let mut names = asked.configuration_keys.iter().flatten();
        asked.resource_type == BROKER
            && !asked.resource_name.is_empty()
            && names.any(|name| name.strip_prefix(PREFIX) == Some(fact))
    }

    /// Cuts a document into the names and values of the settings `NAME`, `NAME.1`, `NAME.2` and so on.
    pub fn settings(fact: &str, mut document: &str) -> Vec<(String, String)> {
        let mut pieces = Vec::new();
        while !document.is_empty() {
            let (piece, rest) = document.split_at(document.floor_char_boundary(PIECE_BYTES_MAX));
            let name = match pieces.len() {
                0 => format!("{PREFIX}{fact}"),
                number => format!("{PREFIX}{fact}.{number}"),
            };
            pieces.push((name, piece.to_owned()));
            document = rest;
        }
        pieces
    }

    /// Reads the old response. Apache Kafka has no such settings, so its document is empty.
    pub fn read_response(response: DescribeConfigsResponse<'_>) -> DescribeNodeResponse<'static> {
        let result = response.results.into_iter().next().unwrap_or_default();
        let pieces = result
            .configs
            .iter()
            .filter(|setting| setting.name.starts_with(PREFIX));
        let document: String = pieces
            .filter_map(|setting| setting.value.as_deref())
            .collect();

        DescribeNodeResponse {
            throttle_time_ms: response.throttle_time_ms,
            error_code: result.error_code,
            document: document.into_bytes().into(),
        }
    }
}

/// DescribeScramKeys as the settings of a resource type of its own.
pub mod describe_scram_keys {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    use super::{DescribeConfigsRequest, DescribeConfigsResource, describe_configs};
    use crate::ErrorCode;
    use crate::extensions::DescribeScramKeysResponse;
    use crate::extensions::describe_scram_keys_response::DescribedKeys;
    use crate::messages::DescribeConfigsResponse;

    /// The letter `K`.
    const RESOURCE_TYPE: i8 = 0x4b;

    /// Returns the old request.
    pub fn request() -> DescribeConfigsRequest<'static> {
        describe_configs(DescribeConfigsResource {
            resource_type: RESOURCE_TYPE,
            resource_name: "".into(),
            configuration_keys: None,
        })
    }

    /// Returns whether a resource of the old request asks for the keys.
    pub fn is_meant(asked: &DescribeConfigsResource<'_>) -> bool {
        asked.resource_type == RESOURCE_TYPE
    }

    /// Returns a credential's setting: `MECHANISM:USER`, and `ITERATIONS,SALT,STORED_KEY,SERVER_KEY` in Base64.
    pub fn setting(keys: &DescribedKeys<'_>) -> (String, String) {
        let [salt, stored_key, server_key] =
            [&keys.salt, &keys.stored_key, &keys.server_key].map(|bytes| STANDARD.encode(bytes));
        let value = format!("{},{salt},{stored_key},{server_key}", keys.iterations);
        (format!("{}:{}", keys.mechanism, keys.user), value)
    }

    /// Reads the old response. A setting that is no credential fails the whole response, so that no user is
    /// left out silently.
    pub fn read_response(
        response: DescribeConfigsResponse<'_>,
    ) -> DescribeScramKeysResponse<'static> {
        let result = response.results.into_iter().next().unwrap_or_default();
        let settings = result.configs.iter();
        let credentials: Option<Vec<_>> = settings
            .map(|setting| read_setting(&setting.name, setting.value.as_deref()?))
            .collect();

        DescribeScramKeysResponse {
            throttle_time_ms: response.throttle_time_ms,
            error_code: if credentials.is_some() {
                result.error_code
            } else {
                ErrorCode::CORRUPT_MESSAGE
            },
            credentials: credentials.unwrap_or_default(),
        }
    }

    fn read_setting(name: &str, value: &str) -> Option<DescribedKeys<'static>> {
        let (mechanism, user) = name.split_once(':')?;
        let mut fields = value.split(',');
        let iterations = fields.next()?.parse().ok()?;
        let mut next_bytes = || STANDARD.decode(fields.next()?).ok();
        Some(DescribedKeys {
            user: user.to_owned().into(),
            mechanism: mechanism.parse().ok()?,
            iterations,
            salt: next_bytes()?.into(),
            stored_key: next_bytes()?.into(),
            server_key: next_bytes()?.into(),
        })
    }
}

/// AlterScramKeys as AlterUserScramCredentials. Brokers forward it in this spelling, which every controller of
/// Klamm knows and Kafka's refuses.
pub mod alter_scram_keys {
    use crate::extensions::alter_scram_keys_request::UpsertedKeys;
    use crate::extensions::alter_scram_keys_response::UserResult;
    use crate::extensions::{AlterScramKeysRequest, AlterScramKeysResponse};
    use crate::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
    use crate::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};

    /// The code of no mechanism, which a controller refuses.
    const UNKNOWN_MECHANISM: i8 = 0;

    /// Returns the old request.
    pub fn request(
        request: &AlterScramKeysRequest<'_>,
    ) -> AlterUserScramCredentialsRequest<'static> {
        let upsertions = request.credentials.iter().map(upsertion).collect();
        AlterUserScramCredentialsRequest {
            deletions: Vec::new(),
            upsertions,
        }
    }

    fn upsertion(keys: &UpsertedKeys<'_>) -> ScramCredentialUpsertion<'static> {
        // A negative mechanism would turn into a real one, and keys of other sizes would be split wrongly.
        let fits = |key: &[u8]| key_bytes(keys.mechanism) == Some(key.len());
        let is_valid = fits(&keys.stored_key) && fits(&keys.server_key);
        ScramCredentialUpsertion {
            name: keys.user.to_string().into(),
            mechanism: if is_valid {
                -keys.mechanism
            } else {
                UNKNOWN_MECHANISM
            },
            iterations: keys.iterations,
            salt: keys.salt.to_vec().into(),
            salted_password: [&*keys.stored_key, &*keys.server_key].concat().into(),
        }
    }

    /// Returns whether all upsertions carry keys, and then gives them their mechanisms' own codes. Otherwise the
    /// controller refuses negated codes as unknown mechanisms.
    pub fn read_request(request: &mut AlterUserScramCredentialsRequest<'_>) -> bool {
        let has_keys = request.upsertions.iter().all(|upsertion| {
            let size = key_bytes(upsertion.mechanism.wrapping_neg());
            size.is_some_and(|size| upsertion.salted_password.len() == 2 * size)
        });
        if has_keys {
            for upsertion in &mut request.upsertions {
                upsertion.mechanism = -upsertion.mechanism;
            }
        }
        has_keys
    }

    /// Returns the stored key and the server key in the salted password of such an upsertion.
    pub fn split_keys(salted_password: &[u8]) -> (&[u8], &[u8]) {
        salted_password.split_at(salted_password.len() / 2)
    }

    /// Reads the old response.
    pub fn read_response(
        response: AlterUserScramCredentialsResponse<'_>,
    ) -> AlterScramKeysResponse<'_> {
        let results = response.results.into_iter().map(|result| UserResult {
            user: result.user,
            error_code: result.error_code,
            error_message: result.error_message,
        });
        AlterScramKeysResponse {
            throttle_time_ms: response.throttle_time_ms,
            results: results.collect(),
        }
    }

    /// Returns the size of a key of SCRAM-SHA-256 or SCRAM-SHA-512.
    fn key_bytes(mechanism: i8) -> Option<usize> {
        match mechanism {
            1 => Some(32),
            2 => Some(64),
            _ => None,
        }
    }
}

/// The balancer's rates. A balancer of 75f4ba5 takes off only rates with this ending, so newer ones keep it.
pub mod balancer_rates {
    const ENDING: u64 = 557;

    /// Returns the rate with the ending.
    pub fn with_ending(rate: u64) -> u64 {
        rate.min(1 << 60) / 1000 * 1000 + ENDING
    }

    /// Returns whether a setting's value has the ending.
    pub fn has_ending(rate: &str) -> bool {
        rate.parse::<u64>().is_ok_and(|rate| rate % 1000 == ENDING)
    }
}
