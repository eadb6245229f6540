//! Voters whose disks have lost records or their votes. The network checks at each step that no committed record changes.

use klamm_quorum::role::Role;

use crate::machine::network::{Accident, Network};

const PATIENCE_MS: i64 = 60_000;
const ACCIDENTS: [Accident; 4] = [
    Accident::CutShort { kept: 1 },
    Accident::CutShort { kept: 0 },
    Accident::VoteLost,
    Accident::Wiped,
];

fn elected(network: &mut Network) -> i32 {
    network.run_until(PATIENCE_MS, |network| network.leader().is_some());
    network.leader().unwrap()
}

/// Commits one more record, and waits until these nodes know it.
fn commit(network: &mut Network, ids: &[i32]) {
    let leader = elected(network);
    assert!(network.append());
    let end_offset = network.quorum(leader).log().end_offset;
    network.run_until(PATIENCE_MS, |network| {
        ids.iter()
            .all(|id| network.quorum(*id).high_watermark() >= end_offset)
    });
}

/// Returns three voters in step: the leader first.
fn three(seed: u64) -> (Network, [i32; 3]) {
    let mut network = Network::of(&[1, 2, 3], seed);
    commit(&mut network, &[1, 2, 3]);
    let leader = elected(&mut network);
    (network, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

#[test]
fn a_damaged_voter_does_not_elect_one_that_lacks_committed_records() {
    for accident in [ACCIDENTS[0], ACCIDENTS[1], Accident::Wiped] {
        let (mut network, [leader, damaged, behind]) = three(1);
        network.crash(behind);
        commit(&mut network, &[leader, damaged]);
        network.crash(leader);
        network.damage(damaged, accident);

        network.start(damaged);
        network.start(behind);
        network.run(20_000);
        assert_eq!(network.leader(), None, "{accident:?}");

        network.start(leader);
        commit(&mut network, &[1, 2, 3]);
        network.run_until(PATIENCE_MS, |network| {
            network.quorum(damaged).loss().is_none()
        });
    }
}

#[test]
fn two_damaged_voters_elect_the_intact_one() {
    let (mut network, [leader, second, intact]) = three(2);
    network.damage(leader, Accident::CutShort { kept: 0 });
    network.damage(second, Accident::CutShort { kept: 1 });
    network.start(leader);
    network.start(second);

    assert_eq!(elected(&mut network), intact);
    commit(&mut network, &[1, 2, 3]);

    // They count again.
    network.crash(intact);
    commit(&mut network, &[leader, second]);
}

#[test]
fn a_damaged_voter_votes_once_its_leader_is_silent() {
    let (mut network, [leader, damaged, intact]) = three(3);
    network.damage(damaged, Accident::CutShort { kept: 1 });
    network.cut_off = vec![leader];
    network.start(damaged);

    network.run_until(PATIENCE_MS, |network| network.leader() == Some(intact));
    commit(&mut network, &[damaged, intact]);
}

#[test]
fn one_of_two_voters_may_lose_what_only_it_had() {
    let mut network = Network::of(&[1, 2], 4);
    commit(&mut network, &[1, 2]);
    let leader = elected(&mut network);
    let other = 3 - leader;
    network.crash(other);
    assert!(network.append());
    network.run(10);

    network.damage(leader, Accident::CutShort { kept: 0 });
    network.start(leader);
    network.start(other);
    assert_eq!(elected(&mut network), other);
    commit(&mut network, &[1, 2]);
}

#[test]
fn the_only_voter_leads_without_its_vote_and_not_without_its_records() {
    for accident in ACCIDENTS {
        let mut network = Network::of(&[1], 5);
        commit(&mut network, &[1]);
        network.damage(1, accident);
        network.start(1);
        network.run(10_000);

        let leads = matches!(network.quorum(1).role(), Role::Leader(_));
        assert_eq!(
            leads,
            matches!(accident, Accident::VoteLost),
            "{accident:?}"
        );
    }
}

/// The third voter may have been elected with the forgotten vote.
#[test]
fn a_voter_without_its_vote_acknowledges_nothing_until_it_has_heard_the_others() {
    let (mut network, [leader, damaged, third]) = three(6);
    network.crash(third);
    network.damage(damaged, Accident::VoteLost);
    network.start(damaged);

    let committed = network.committed_count();
    assert!(network.append());
    network.run(20_000);
    assert_eq!(network.committed_count(), committed);

    network.start(third);
    network.run_until(PATIENCE_MS, |network| {
        network.quorum(damaged).loss().is_none()
    });
    network.crash(third);
    network.run(10_000);
    commit(&mut network, &[leader, damaged]);
}

#[test]
fn nothing_committed_is_lost_while_voters_are_damaged_one_after_the_other() {
    damage_voters_in_turn(5);
}

#[test]
#[ignore = "stress: many seeds"]
fn stress_nothing_committed_is_lost_while_voters_are_damaged_one_after_the_other() {
    damage_voters_in_turn(40);
}

fn damage_voters_in_turn(seed_count: u64) {
    for seed in 0..seed_count {
        let ids: &[i32] = if seed % 4 == 0 {
            &[1, 2, 3, 4, 5]
        } else {
            &[1, 2, 3]
        };
        let mut network = Network::of(ids, seed);
        network.loss = 20;
        let mut damaged = None;

        for _ in 0..30 {
            let id = ids[network.draw(ids.len() as u64) as usize];
            let is_whole = |id: i32| network.is_up(id) && network.quorum(id).loss().is_none();
            if !network.is_up(id) {
                network.start(id);
            } else if damaged.is_none_or(is_whole) && network.draw(2) == 0 {
                let accident = ACCIDENTS[network.draw(4) as usize];
                network.damage(id, accident);
                damaged = Some(id);
            } else {
                network.crash(id);
            }
            for _ in 0..network.draw(6) {
                network.append();
                let pause_ms = network.draw(700) as i64;
                network.run(pause_ms);
            }
        }

        network.loss = 0;
        for &id in ids {
            if !network.is_up(id) {
                network.start(id);
            }
        }
        network.run(15_000);
        commit(&mut network, ids);
        network.run_until(PATIENCE_MS, |network| {
            ids.iter().all(|id| network.quorum(*id).loss().is_none())
        });
    }
}
