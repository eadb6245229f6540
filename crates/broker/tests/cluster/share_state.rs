//! A share group continues when its group coordinator and its share coordinator disagree about a state.

use klamm_harness::in_process::Client;
use klamm_harness::waiting::until;
use klamm_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use klamm_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use klamm_protocol::messages::share_fetch_response::PartitionData;
use klamm_protocol::messages::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupStateRequest, FindCoordinatorRequest,
    InitializeShareGroupStateRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
    delete_share_group_state_request, initialize_share_group_state_request,
};
use klamm_protocol::{ErrorCode, Uuid};

use crate::cluster::coordinators::coordinator;
use crate::cluster::replicated::ReplicatedTopic;
use crate::cluster::replication::reassign;

const MEMBER_ID: &str = "AAAAAAAAAAAAAAAAAAABAQ";
const ACCEPT: i8 = 1;
const SHARE_KEY_TYPE: i8 = 2;

/// The group `g` with one member. It starts at `latest`, which would skip the records that the tests expect.
struct Queue {
    topic: ReplicatedTopic,
    topic_id: Uuid,
    coordinator_id: i32,
    /// The member's connection to the partition's leader.
    session: Client,
    session_epoch: i32,
}

impl Queue {
    /// Returns a queue with two records. Its leader is the group's coordinator only if `is_local`.
    fn new(is_local: bool) -> Self {
        let settings = [
            "offsets.topic.num.partitions=1",
            "share.coordinator.state.topic.num.partitions=1",
            "group.share.assignment.interval.ms=0",
        ];
        let topic = ReplicatedTopic::with(&settings, "1");
        topic.settles();
        let coordinator_id = until("the group has a coordinator", || {
            Some(coordinator(&topic.cluster, 1)).filter(|id| *id > 0)
        });
        let leader_id = if is_local {
            coordinator_id
        } else {
            coordinator_id % 3 + 1
        };
        reassign(&topic, &[leader_id]);
        topic.produce_until_acknowledged(1, "a");
        topic.produce_until_acknowledged(1, "b");

        let topics = topic.cluster.metadata(1).topics;
        let known = topics
            .iter()
            .find(|known| known.name.as_deref() == Some("t"));
        Self {
            topic_id: known.unwrap().topic_id,
            coordinator_id,
            session: topic.cluster.client(leader_id),
            session_epoch: 0,
            topic,
        }
    }

    /// Returns whether the member is assigned the partition.
    fn heartbeat(&self, member_epoch: i32) -> bool {
        let request = ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: MEMBER_ID.into(),
            member_epoch,
            subscribed_topic_names: Some(vec!["t".into()]),
            ..Default::default()
        };
        let response = self.topic.cluster.ask(self.coordinator_id, &request, 1);
        response
            .assignment
            .is_some_and(|assignment| !assignment.topic_partitions.is_empty())
    }

    fn join(&self) {
        until("the partition is assigned", || self.heartbeat(0));
    }

    /// Fetches one batch, after accepting the record at an offset. `None` if the response omits the partition.
    fn fetch(&mut self, accepted: Option<i64>) -> Option<PartitionData<'static>> {
        let accept = |offset| AcknowledgementBatch {
            first_offset: offset,
            last_offset: offset,
            acknowledge_types: vec![ACCEPT],
        };
        let partition = FetchPartition {
            acknowledgement_batches: accepted.into_iter().map(accept).collect(),
            ..Default::default()
        };
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(MEMBER_ID.into()),
            share_session_epoch: self.session_epoch,
            max_wait_ms: 100,
            max_records: i32::from(accepted.is_none()),
            batch_size: 1,
            topics: vec![FetchTopic {
                topic_id: self.topic_id,
                partitions: vec![partition],
            }],
            ..Default::default()
        };
        self.session_epoch += 1;

        let response = self.session.ask(&request, 1);
        assert_eq!(response.error_code, ErrorCode::NONE);
        let topic = response.responses.into_iter().next()?;
        topic.partitions.into_iter().next()
    }

    fn next_offset(&mut self) -> i64 {
        until("a record is delivered", || {
            let acquired = self.fetch(None)?.acquired_records;
            acquired.first().map(|range| range.first_offset)
        })
    }

    fn accept(&mut self, offset: i64) -> ErrorCode {
        self.fetch(Some(offset)).unwrap().acknowledge_error_code
    }

    /// Repeats a request to the share coordinator until it succeeds.
    fn tell_share_coordinator(&self, send: impl Fn(&mut Client) -> ErrorCode) {
        let find = FindCoordinatorRequest {
            key_type: SHARE_KEY_TYPE,
            coordinator_keys: vec![format!("g:{}:0", self.topic_id).into()],
            ..Default::default()
        };
        until("the share coordinator has stored the change", || {
            let cluster = &self.topic.cluster;
            let id = cluster.ask(1, &find, 6).coordinators[0].node_id;
            id > 0 && send(&mut cluster.client(id)) == ErrorCode::NONE
        });
    }

    /// Stores a state behind the group coordinator's back.
    fn initialize_state(&self, state_epoch: i32, start_offset: i64) {
        use initialize_share_group_state_request::{InitializeStateData, PartitionData};
        let request = InitializeShareGroupStateRequest {
            group_id: "g".into(),
            topics: vec![InitializeStateData {
                topic_id: self.topic_id,
                partitions: vec![PartitionData {
                    partition: 0,
                    state_epoch,
                    start_offset,
                }],
            }],
        };
        self.tell_share_coordinator(|client| {
            client.ask(&request, 0).results[0].partitions[0].error_code
        });
    }

    /// Removes the state behind the group coordinator's back.
    fn lose_state(&self) {
        use delete_share_group_state_request::{DeleteStateData, PartitionData};
        let request = DeleteShareGroupStateRequest {
            group_id: "g".into(),
            topics: vec![DeleteStateData {
                topic_id: self.topic_id,
                partitions: vec![PartitionData::default()],
            }],
        };
        self.tell_share_coordinator(|client| {
            client.ask(&request, 0).results[0].partitions[0].error_code
        });
    }
}

#[test]
fn a_lost_state_starts_again_without_skipping_a_record() {
    for is_local in [true, false] {
        let mut queue = Queue::new(is_local);
        queue.join();

        // Nothing is known of the group's progress, so it starts at the oldest record.
        queue.lose_state();
        assert_eq!(queue.next_offset(), 0);
        assert_eq!(queue.accept(0), ErrorCode::NONE);
        assert_eq!(queue.next_offset(), 1);

        // The leader still knows that the first record is finished.
        queue.lose_state();
        assert_ne!(queue.accept(1), ErrorCode::NONE);
        assert_eq!(queue.next_offset(), 1);
        assert_eq!(queue.accept(1), ErrorCode::NONE);
    }
}

#[test]
fn a_state_that_was_deleted_on_purpose_is_not_restored() {
    let mut queue = Queue::new(/* is_local */ false);
    queue.join();
    queue.heartbeat(-1);
    let request = DeleteShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![DeleteShareGroupOffsetsRequestTopic {
            topic_name: "t".into(),
        }],
    };
    let deleted = queue.topic.cluster.ask(queue.coordinator_id, &request, 0);
    assert_eq!(deleted.responses[0].error_code, ErrorCode::NONE);

    for _ in 0..10 {
        let fetched = queue.fetch(None);
        assert!(fetched.is_none_or(|partition| partition.acquired_records.is_empty()));
    }

    // The group starts at `latest` again. A restored state would deliver the two old records.
    queue.join();
    let offset = until("a new record is delivered", || {
        queue.topic.produce_until_acknowledged(1, "new");
        let acquired = queue.fetch(None)?.acquired_records;
        acquired.first().map(|range| range.first_offset)
    });
    assert!(offset >= 2, "offset {offset} is delivered");
}

#[test]
fn a_group_that_has_lost_its_own_records_keeps_its_stored_state() {
    // The group would overwrite a state of the first epoch, and be fenced by one of the second.
    for state_epoch in [1, 50] {
        let mut queue = Queue::new(/* is_local */ true);
        queue.initialize_state(state_epoch, /* start_offset */ 1);
        queue.join();
        assert_eq!(queue.next_offset(), 1);
    }
}

#[test]
fn a_state_beyond_the_log_end_skips_no_new_record() {
    let mut queue = Queue::new(/* is_local */ true);
    queue.initialize_state(/* state_epoch */ 1, /* start_offset */ 1_000_000);
    queue.join();

    let offset = until("a new record is delivered", || {
        let acquired = queue.fetch(None).map(|fetched| fetched.acquired_records);
        queue.topic.produce_until_acknowledged(1, "new");
        acquired?.first().map(|range| range.first_offset)
    });
    assert!(
        (2..1_000_000).contains(&offset),
        "offset {offset} is delivered"
    );
}
