//! The offsets of a deleted topic: they are read before they are deleted, and committed again if it is undeleted.

use klamm_protocol::extensions::hold_deleted_topic_response::FormerOffset;
use klamm_protocol::messages::OffsetCommitRequest;
use klamm_protocol::{ErrorCode, Uuid};

use super::{Group, Shard};
use crate::answer::{Answer, RequestContext, Response};
use crate::completion::Completion;
use crate::offsets::{CommitCheck, CommitPermission, refuse_commit};
use crate::step::{Step, Write};

impl Shard {
    /// Returns the committed offsets of all groups in these topics, each with its topic's id.
    #[must_use]
    pub fn offsets_in(&self, topics: &[(Uuid, &str)]) -> Vec<(Uuid, FormerOffset<'static>)> {
        let mut found = Vec::new();
        for &(topic_id, name) in topics {
            for group_id in self.offsets.groups_in(name) {
                let offsets = self.offsets.group(group_id);
                let Some(partitions) = offsets.and_then(|offsets| offsets.get(name)) else {
                    continue;
                };

                let own = partitions.iter().filter(|(_, committed)| {
                    committed.topic_id.is_zero() || committed.topic_id == topic_id
                });
                found.extend(own.map(|(index, committed)| {
                    let offset = FormerOffset {
                        group_id: group_id.to_string().into(),
                        partition_index: *index,
                        offset: committed.offset,
                        leader_epoch: committed.leader_epoch,
                        metadata: committed.metadata.to_string().into(),
                    };
                    (topic_id, offset)
                }));
            }
        }
        found
    }

    /// Commits offsets of deleted topics, also for a group with members. None of them can be reading such a topic.
    pub fn restore_offsets<'a>(
        &mut self,
        context: &RequestContext<'_>,
        request: &'a OffsetCommitRequest<'_>,
    ) -> Step<'a> {
        if let Err(error) = self.admit_restore(request) {
            let refusal = Response::OffsetCommit(refuse_commit(request, error));
            return Step::answer(context.request, refusal);
        }

        let check = CommitCheck {
            now_ms: context.now.wall_ms,
            metadata_length_max: self.settings.offset_metadata_max_bytes,
            right: CommitPermission::All,
        };
        let (records, response) = check.commit(request);
        let response = Response::OffsetCommit(response);
        if records.is_empty() {
            return Step::answer(context.request, response);
        }

        let completion = Completion::Answer(Answer {
            request: context.request,
            response,
        });
        Step {
            answers: Vec::new(),
            write: Some(Write::new(records, completion)),
        }
    }

    fn admit_restore(&self, request: &OffsetCommitRequest<'_>) -> Result<(), ErrorCode> {
        self.unavailable().map_or(Ok(()), Err)?;
        if let Some(Group::Share(_)) = self.groups.get(request.group_id.as_ref()) {
            return Err(ErrorCode::GROUP_ID_NOT_FOUND);
        }

        for topic in &request.topics {
            // A request that comes late must not undo the commits since the undelete, or those in another topic.
            if self.cluster.topic(&topic.name).is_some() {
                return Err(ErrorCode::TOPIC_ALREADY_EXISTS);
            }

            let scanned = self.scans.iter().flat_map(|scan| &scan.deleted_topics);
            if scanned
                .flatten()
                .any(|deleted| deleted.id == topic.topic_id)
            {
                return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
            }
        }
        Ok(())
    }
}
