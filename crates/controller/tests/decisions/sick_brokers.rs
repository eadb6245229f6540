//! The controller decides about sick brokers from the reports of all.

use klamm_controller::Health::{self, Ailing, Doubtful, Failed, Weak, Well};
use klamm_protocol::ErrorCode;
use klamm_protocol::extensions::report_health_request::{DirectoryHealth, LaggingFollowers};
use klamm_protocol::extensions::{ReportHealthRequest, ReportHealthResponse};
use klamm_protocol::messages::AlterPartitionRequest;
use klamm_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};

use crate::cluster::{Cluster, directory};

/// Three brokers. Each leads one partition of `t`.
struct Ward {
    cluster: Cluster,
    /// By broker: the report that it repeats.
    reports: [ReportHealthRequest; 3],
}

impl Ward {
    fn new() -> Self {
        let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
        cluster.create_assigned("t", &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]]);
        let reports = [1, 2, 3].map(|broker_id| ReportHealthRequest {
            broker_id,
            broker_epoch: cluster.epoch(broker_id).unwrap(),
            is_prepared: true,
            ..Default::default()
        });
        Self { cluster, reports }
    }

    fn of(&mut self, id: i32) -> &mut ReportHealthRequest {
        &mut self.reports[id as usize - 1]
    }

    fn set_disk(&mut self, id: i32, health: Health) {
        self.of(id).directories = vec![DirectoryHealth {
            id: directory(id),
            health: health as i8,
        }];
    }

    fn send(&mut self, request: &ReportHealthRequest) -> ReportHealthResponse {
        let decision = self
            .cluster
            .controller
            .report_health(self.cluster.now_ms, request);
        self.cluster.commit(&decision.records);
        decision.response
    }

    fn report(&mut self, id: i32) -> ReportHealthResponse {
        self.of(id).sequence += 1;
        let request = self.of(id).clone();
        self.send(&request)
    }

    /// All brokers report ten times a second.
    fn pass(&mut self, ms: i64) {
        for _ in 0..ms / 100 {
            self.cluster.now_ms += 100;
            (1..=3).for_each(|id| _ = self.report(id));
        }
    }

    fn leaders(&self) -> [i32; 3] {
        [0, 1, 2].map(|index| self.cluster.partition("t", index).leader)
    }

    fn copies(&self) -> [usize; 3] {
        [0, 1, 2].map(|index| self.cluster.partition("t", index).isr.len())
    }

    fn is_unfenced_by_heartbeat(&mut self, id: i32) -> bool {
        !self.cluster.heartbeat(id, |_| {}).is_fenced
    }

    /// The leader of partition 1 proposes all replicas.
    fn propose_all(&mut self) -> ErrorCode {
        let state = self.cluster.partition("t", 1);
        let data = PartitionData {
            partition_index: 1,
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            new_isr_with_epochs: [2, 3, 1]
                .map(|broker_id| BrokerState {
                    broker_id,
                    broker_epoch: -1,
                })
                .into(),
            ..Default::default()
        };
        let topics = vec![TopicData {
            topic_id: self.cluster.topic("t").id,
            partitions: vec![data],
        }];
        let request = AlterPartitionRequest {
            broker_id: 2,
            broker_epoch: self.cluster.epoch(2).unwrap(),
            topics,
        };
        self.cluster
            .decide(|controller, _| controller.alter_partition(&request))
            .topics[0]
            .partitions[0]
            .error_code
    }
}

#[test]
fn a_disk_that_takes_writes_gives_up_its_leaders_and_keeps_its_copies() {
    for health in [Weak, Ailing] {
        let mut ward = Ward::new();
        ward.set_disk(1, health);
        ward.pass(3000);
        ward.cluster
            .decide(|controller, _| controller.balance_leaders());
        assert_eq!((ward.leaders(), ward.copies()), ([2, 2, 3], [3; 3]));
        ward.set_disk(1, Well);
        ward.pass(100);
        ward.cluster
            .decide(|controller, _| controller.balance_leaders());
        assert_eq!(ward.leaders(), [1, 2, 3]);
    }
}

#[test]
fn a_fault_of_all_brokers_moves_nothing_although_they_notice_it_one_after_the_other() {
    let mut ward = Ward::new();
    for health in [
        Weak, Doubtful, Well, Doubtful, Failed, Ailing, Doubtful, Well,
    ] {
        for id in 1..=3 {
            ward.set_disk(id, health);
            ward.of(id).health = if health == Weak { Well } else { health } as i8;
            ward.pass(300);
        }
        ward.pass(if health == Doubtful { 1000 } else { 10_000 });
        assert_eq!(
            (ward.leaders(), ward.copies()),
            ([1, 2, 3], [3; 3]),
            "{health:?}"
        );
    }
}

#[test]
fn disks_that_were_nearly_full_for_long_and_fill_up_together_move_nothing() {
    let mut ward = Ward::new();
    for health in [Weak, Failed] {
        for id in 1..=3 {
            ward.set_disk(id, health);
            ward.pass(300);
        }
        ward.pass(10_000);
    }
    assert_eq!((ward.leaders(), ward.copies()), ([1, 2, 3], [3; 3]));
}

#[test]
fn one_failed_disk_stays_out_of_the_isrs_and_a_second_only_gives_up_its_leaders() {
    let mut ward = Ward::new();
    ward.set_disk(1, Failed);
    ward.pass(900);
    assert_eq!((ward.leaders(), ward.copies()), ([2, 2, 3], [2; 3]));
    assert_eq!(ward.propose_all(), ErrorCode::INELIGIBLE_REPLICA);
    ward.set_disk(3, Failed);
    ward.pass(900);
    assert_eq!((ward.leaders(), ward.copies()), ([2; 3], [2; 3]));
    ward.set_disk(1, Well);
    ward.report(1);
    assert_eq!(ward.propose_all(), ErrorCode::NONE);
}

#[test]
fn a_stuck_broker_is_fenced_until_a_partition_needs_it() {
    let mut ward = Ward::new();
    ward.of(1).health = Failed as i8;
    ward.pass(900);
    assert!(!ward.is_unfenced_by_heartbeat(1));
    ward.cluster
        .heartbeat(3, |request| request.want_fence = true);
    ward.pass(100);
    assert!(
        !ward.is_unfenced_by_heartbeat(1),
        "one replica in sync is the minimum here"
    );
    ward.set_disk(2, Ailing);
    ward.pass(200);
    assert!(ward.is_unfenced_by_heartbeat(1));
}

#[test]
fn a_stale_broker_is_fenced_only_until_it_has_heard_of_that() {
    let mut ward = Ward::new();
    let before = ward.cluster.controller.image().provenance.last_offset;
    (ward.of(1).health, ward.of(1).is_stale) = (Ailing as i8, true);
    ward.pass(900);
    assert_eq!((ward.leaders(), ward.copies()), ([2, 2, 3], [2; 3]));
    assert!(
        ward.cluster
            .heartbeat(1, |request| request.current_metadata_offset = before)
            .is_fenced
    );
    assert!(ward.is_unfenced_by_heartbeat(1));
    ward.pass(900);
    assert_eq!(ward.propose_all(), ErrorCode::NONE);
    ward.pass(900);
    assert_eq!(ward.copies()[1], 3);
}

#[test]
fn leaders_move_only_after_a_preparation_and_only_to_followers_that_have_all() {
    let mut ward = Ward::new();
    ward.set_disk(1, Ailing);
    ward.of(1).is_prepared = false;
    ward.pass(900);
    let given_up = ReportHealthRequest {
        is_prepared: true,
        ..ward.of(1).clone()
    };
    assert!(ward.report(1).is_hand_over_due);
    ward.send(&given_up);
    assert_eq!(ward.leaders()[0], 1);
    ward.of(1).is_prepared = true;
    for (broker_ids, leader) in [(vec![2, 3], 1), (vec![2], 3)] {
        let topic_id = ward.cluster.topic("t").id;
        ward.of(1).lagging = vec![LaggingFollowers {
            topic_id,
            partition_index: 0,
            broker_ids,
        }];
        let metadata_offset = ward.report(1).metadata_offset;
        assert_eq!(ward.leaders()[0], leader);
        assert_eq!(
            metadata_offset,
            ward.cluster.controller.image().provenance.last_offset
        );
    }
}

#[test]
fn the_successor_of_a_lost_leader_is_a_sick_broker_only_if_there_is_no_other() {
    let mut ward = Ward::new();
    ward.set_disk(1, Ailing);
    ward.pass(900);
    ward.cluster
        .heartbeat(3, |request| request.want_fence = true);
    assert_eq!(ward.leaders(), [2; 3]);
    ward.cluster
        .heartbeat(2, |request| request.want_fence = true);
    assert_eq!(ward.leaders(), [1; 3]);
}

#[test]
fn a_disk_that_recovers_beside_a_failed_one_takes_no_leader_at_once() {
    let mut ward = Ward::new();
    for id in 1..=3 {
        ward.set_disk(id, Failed);
    }
    ward.of(2).directories.push(DirectoryHealth {
        id: directory(9),
        health: Failed as i8,
    });
    ward.pass(5000);
    ward.of(2).directories[0].health = Doubtful as i8;
    ward.pass(3000);
    assert_eq!(ward.leaders(), [1, 2, 3]);
    ward.pass(2000);
    assert_eq!(ward.leaders(), [2, 2, 2]);
}
