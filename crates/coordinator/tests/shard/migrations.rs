//! Conversions between classic groups and consumer groups, at every moment of a rebalance.

use klamm_coordinator::MigrationPolicy;
use klamm_protocol::ErrorCode;
use klamm_random::Random;

use crate::shard::migrating_group::{CLIENTS, CONSUMER, GROUP, MigratingGroup, STATIC, TOPIC};

const EVERYBODY: [usize; CLIENTS] = [0, 1, 2, 3, 4];

#[test]
fn no_partition_has_two_owners_whenever_the_group_is_converted() {
    convert_at_every_step(0..4);
}

#[test]
#[ignore = "stress: many seeds"]
fn stress_no_partition_has_two_owners_whenever_the_group_is_converted() {
    convert_at_every_step(0..30);
}

#[expect(clippy::print_stdout, reason = "a failure shows its seed")]
fn convert_at_every_step(seeds: std::ops::Range<u64>) {
    let mut upgrades_in_a_rebalance = 0;
    let mut downgrades = 0;
    for seed in seeds {
        for steps in 1..40 {
            println!("seed {seed}, {steps} steps");
            let mut group = random_history(seed, steps);
            let is_read = group.clients.iter().any(|client| !client.owned.is_empty());
            if group.is_classic() {
                upgrades_in_a_rebalance += usize::from(is_read && group.state() != "Stable");
                group.step(&[CONSUMER]);
            } else {
                // The last to go is the static member, which comes back as a classic one.
                for index in (0..CLIENTS)
                    .filter(|index| *index != STATIC)
                    .chain([STATIC])
                {
                    if !group.clients[index].is_classic {
                        group.switch_protocol(index);
                    }
                }
                group.step(&[STATIC, STATIC]);
                downgrades += usize::from(group.is_classic());
                group.step(&EVERYBODY);
                group.switch_protocol(CONSUMER);
            }

            group.settle(&EVERYBODY);
            group.assert_all_are_read();
        }
    }
    assert!(
        upgrades_in_a_rebalance > 10 && downgrades > 5,
        "{upgrades_in_a_rebalance}, {downgrades}"
    );
}

/// Returns the group after the first steps of a seed's history. With an even seed it stays a classic one.
fn random_history(seed: u64, steps: usize) -> MigratingGroup {
    let mut random = Random::new(seed + 1);
    let mut group = MigratingGroup::new(MigrationPolicy::Bidirectional);
    let is_mixed = seed % 2 == 1;
    let clients = if is_mixed { CLIENTS } else { CONSUMER };
    group.step(&[0, 0]);

    for _ in 0..steps {
        let client = random.below(clients as u64) as usize;
        match random.below(30) {
            0 => group.stop(client),
            1 => group.driver.holds_commits = true,
            2..=4 => group.release_commits(),
            5 => group.driver.next_append_error = Some(ErrorCode::NOT_ENOUGH_REPLICAS),
            6 => group.fail_over(),
            7 | 8 if is_mixed => group.switch_protocol(STATIC),
            _ => group.step(&[client]),
        }
    }
    group
}

fn stable_group(clients: &[usize]) -> MigratingGroup {
    let mut group = MigratingGroup::new(MigrationPolicy::Bidirectional);
    group.settle(clients);
    group.assert_all_are_read();
    group
}

/// Client 0 reads everything, and has joined a second generation with client 1.
fn group_that_awaits_its_assignment() -> MigratingGroup {
    let mut group = stable_group(&[0]);
    group.step(&[1, 0, 0]);
    assert_eq!(group.state(), "CompletingRebalance");
    group
}

#[test]
fn an_upgrade_keeps_the_owners_of_a_rebalance_that_started_over() {
    let mut group = group_that_awaits_its_assignment();
    group.step(&[STATIC]);
    assert_eq!(group.state(), "PreparingRebalance");

    group.step(&[CONSUMER, CONSUMER]);
    assert!(!group.is_classic());
    assert_eq!(group.clients[0].owned.len(), 6);
    group.settle(&EVERYBODY);
    group.assert_all_are_read();
}

#[test]
fn an_upgrade_waits_for_a_partition_that_is_in_no_assignment() {
    // The leader's assignment is stored, but the coordinator moves before any member has it.
    let mut group = group_that_awaits_its_assignment();
    group.driver.holds_commits = true;
    group.step(&[0]);
    group.fail_over();
    group.release_commits();

    group.step(&[CONSUMER, CONSUMER]);
    assert!(!group.is_classic());
    assert_eq!(group.clients[0].owned.len(), 6);
    group.settle(&EVERYBODY);
    group.assert_all_are_read();
}

#[test]
fn an_upgrade_that_cannot_be_written_leaves_the_assignments() {
    let mut group = stable_group(&[0, 1]);
    let before = group.driver.shard.describe_group(GROUP, 6);
    group.driver.next_append_error = Some(ErrorCode::NOT_ENOUGH_REPLICAS);
    group.step(&[CONSUMER]);
    assert_eq!(group.driver.shard.describe_group(GROUP, 6), before);
}

#[test]
fn an_upgrade_by_a_static_member_assigns_new_partitions() {
    let mut group = stable_group(&[0, STATIC]);
    group.partitions = 8;
    group.driver.ensure_topic(TOPIC, 8);
    group.switch_protocol(STATIC);
    group.settle(&[STATIC, 0]);
    group.assert_all_are_read();
}

#[test]
fn an_upgrade_by_a_static_member_completes_the_rebalance() {
    let mut group = stable_group(&[STATIC]);
    group.step(&[0]);
    group.switch_protocol(STATIC);
    group.settle(&[STATIC, 0]);
    group.assert_all_are_read();
    assert_eq!(group.clients[0].owned.len(), 3);
}

#[test]
fn an_upgrade_before_the_first_generation_gives_no_member_epoch_0() {
    let mut group = MigratingGroup::new(MigrationPolicy::Bidirectional);
    group.driver.shard.set_settings(Default::default());
    group.step(&[STATIC]);
    assert_eq!(group.state(), "PreparingRebalance");
    group.switch_protocol(STATIC);
    group.settle(&[STATIC]);
    group.assert_all_are_read();
}

#[test]
fn an_upgrade_drops_the_partitions_that_a_recreated_topic_lacks() {
    let mut group = stable_group(&[STATIC]);
    group.driver.delete_topic(TOPIC);
    group.partitions = 2;
    group.driver.ensure_topic(TOPIC, 2);
    group.switch_protocol(STATIC);
    group.step(&[STATIC]);
    group.assert_all_are_read();
}

#[test]
fn an_upgrade_separates_assignments_that_overlap() {
    let mut group = MigratingGroup::new(MigrationPolicy::Bidirectional);
    group.has_faulty_assignor = true;
    group.settle(&[0, 1]);
    assert_eq!(group.clients[0].owned, group.clients[1].owned);
    group.settle(&[CONSUMER, 0, 1]);
    group.assert_all_are_read();
}

#[test]
fn a_sync_after_an_upgrade_may_name_the_assignor_of_the_classic_group() {
    let mut group = MigratingGroup::new(MigrationPolicy::Bidirectional);
    group.clients[0].preferred_assignor = Some("range");
    group.settle(&[0]);
    // Only the other assignor is common to both members.
    group.step(&[1, 0, 0]);
    assert_eq!(group.state(), "CompletingRebalance");
    group.settle(&[CONSUMER, 0, 1]);
    group.assert_all_are_read();
}

#[test]
fn an_upgrade_admits_a_member_that_lacks_the_last_generations_assignor() {
    let mut group = MigratingGroup::new(MigrationPolicy::Bidirectional);
    group.clients[0].preferred_assignor = Some("range");
    group.settle(&[0]);
    group.step(&[1, CONSUMER]);
    assert!(!group.is_classic());
}

#[test]
fn a_downgrade_by_a_static_member_waits_for_a_revocation() {
    let mut group = stable_group(&[0]);
    group.switch_protocol(STATIC);
    group.step(&[STATIC]);
    assert!(!group.is_classic() && group.clients[0].owned.len() == 6);

    group.switch_protocol(STATIC);
    group.step(&[STATIC, STATIC]);
    assert!(group.is_classic());
    group.settle(&[0, STATIC]);
    group.assert_all_are_read();
}

#[test]
fn a_sync_after_a_downgrade_may_name_the_assignor_that_the_member_prefers() {
    let mut group = MigratingGroup::new(MigrationPolicy::Bidirectional);
    group.clients[STATIC].preferred_assignor = Some("range");
    group.switch_protocol(STATIC);
    group.settle(&[0, STATIC]);

    group.switch_protocol(STATIC);
    group.settle(&[STATIC, 0]);
    assert!(group.is_classic());
    group.assert_all_are_read();
}

#[test]
fn classic_members_of_a_consumer_group_get_new_partitions() {
    let mut group = MigratingGroup::new(MigrationPolicy::Upgrade);
    group.settle(&[CONSUMER, 0]);
    group.stop(CONSUMER);
    group.settle(&[0]);

    group.partitions = 8;
    group.driver.ensure_topic(TOPIC, 8);
    group.settle(&[0]);
    assert!(!group.is_classic());
    group.assert_all_are_read();
}

#[test]
fn a_rebalancing_classic_group_shows_no_assignments() {
    let shows_assignments = |group: &MigratingGroup| {
        let described = group.driver.shard.describe_group(GROUP, 6);
        described
            .members
            .iter()
            .any(|member| !member.member_assignment.is_empty())
    };
    assert!(shows_assignments(&stable_group(&[0])));
    assert!(!shows_assignments(&group_that_awaits_its_assignment()));
}
