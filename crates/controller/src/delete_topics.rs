//! DeleteTopics, by name or by id.

use std::collections::BTreeSet;

use klamm_metadata::{MetadataRecord, Topic};
use klamm_protocol::messages::delete_topics_response::DeletableTopicResult;
use klamm_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, RemoveTopicRecord};
use klamm_protocol::{ErrorCode, Uuid};

use crate::mutation_quota::{MutationQuota, charge};
use crate::refusal::{Refusal, error_fields};
use crate::repeated::first_of_each;
use crate::state::{Controller, Decision};

/// How a request names a topic: by its name, or by its id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TopicRef<'r> {
    name: Option<&'r str>,
    id: Uuid,
}

impl Controller {
    /// Deletes topics. The caller has authorized the request, and checked that deletion is enabled.
    pub fn delete_topics(
        &self,
        request: &DeleteTopicsRequest<'_>,
        quota: MutationQuota<'_>,
    ) -> Decision<DeleteTopicsResponse<'static>> {
        let namings = namings(request);
        let found = first_of_each(&namings, |naming| naming).into_iter();
        let found: Vec<_> = found
            .map(|(naming, is_repeated)| (naming, self.topic_to_delete(naming, is_repeated)))
            .collect();

        // A topic that is named both by its name and by its id is refused, like any repeated entry.
        let ids: BTreeSet<Uuid> = namings
            .iter()
            .filter(|naming| naming.name.is_none())
            .map(|naming| naming.id)
            .collect();
        let by_name = found.iter().filter(|(naming, _)| naming.name.is_some());
        let by_name = by_name.filter_map(|(_, topic)| topic.as_ref().ok().map(|topic| topic.id));
        let in_both_ways: BTreeSet<Uuid> = by_name.filter(|id| ids.contains(id)).collect();

        let mut records = Vec::new();
        let mut responses = Vec::new();
        for (naming, topic) in found {
            responses.push(match topic {
                Ok(topic) if !in_both_ways.contains(&topic.id) => {
                    // The operator's rules for topics may forbid the deletion, which then costs no mutation quota.
                    let allowed = self
                        .check_deletion(topic)
                        .and_then(|()| charge(quota, topic.partition_count()));
                    if allowed.is_ok() {
                        records.push(MetadataRecord::RemoveTopic(RemoveTopicRecord {
                            topic_id: topic.id,
                        }));
                    }
                    result(Some(&topic.name), topic.id, allowed)
                }
                // The entry with the name gets the response for both.
                Ok(_) if naming.name.is_none() => continue,
                Ok(topic) => result(
                    naming.name,
                    topic.id,
                    Err(invalid(
                        "the request specifies the same topic by both name and id",
                    )),
                ),
                Err(refusal) => result(naming.name, naming.id, Err(refusal)),
            });
        }

        Decision::new(
            records,
            DeleteTopicsResponse {
                responses,
                ..Default::default()
            },
        )
    }

    fn topic_to_delete(&self, naming: &TopicRef<'_>, is_repeated: bool) -> Result<&Topic, Refusal> {
        let by_id = |id| {
            let unknown =
                || Refusal::new(ErrorCode::UNKNOWN_TOPIC_ID, format!("no topic has id {id}"));
            self.image.topics.by_id(id).ok_or_else(unknown)
        };

        let topic = match *naming {
            TopicRef { name: Some(_), id } if id != Uuid::ZERO => Err(invalid(
                "specify either the topic name or the topic id, not both",
            )),
            TopicRef {
                name: None,
                id: Uuid::ZERO,
            } => Err(invalid("neither a topic name nor a topic id was specified")),
            _ if is_repeated => Err(invalid("the topic appears more than once in the request")),
            TopicRef {
                name: Some(name), ..
            } => self.topic(name),
            TopicRef { name: None, id } => by_id(id),
        };
        topic.map(|topic| &**topic)
    }
}

fn namings<'r>(request: &'r DeleteTopicsRequest<'_>) -> Vec<TopicRef<'r>> {
    let by_name = request.topic_names.iter().map(|name| TopicRef {
        name: Some(name),
        id: Uuid::ZERO,
    });
    let by_either = request.topics.iter();
    let by_either = by_either.map(|topic| TopicRef {
        name: topic.name.as_deref(),
        id: topic.topic_id,
    });
    by_name.chain(by_either).collect()
}

fn result(
    name: Option<&str>,
    topic_id: Uuid,
    result: Result<(), Refusal>,
) -> DeletableTopicResult<'static> {
    let (error_code, error_message) = error_fields(&result);
    DeletableTopicResult {
        name: name.map(|name| name.to_owned().into()),
        topic_id,
        error_code,
        error_message,
    }
}

fn invalid(message: &str) -> Refusal {
    Refusal::new(ErrorCode::INVALID_REQUEST, message)
}
