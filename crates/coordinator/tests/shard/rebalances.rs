//! Each rebalance is told once, with its reason.

use klamm_coordinator::GroupSettings;
use klamm_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use klamm_protocol::messages::{ConsumerGroupHeartbeatRequest, JoinGroupRequest};

use crate::shard::driver::Driver;

fn reason(driver: &mut Driver) -> Option<String> {
    driver
        .shard
        .take_rebalance()
        .map(|rebalance| rebalance.reason)
}

#[test]
fn members_of_the_consumer_protocol_join_change_leave_and_time_out() {
    let mut driver = Driver::new(GroupSettings::default());
    let mut beat = |member_id: &'static str, member_epoch, topic: &'static str| {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: member_id.into(),
            member_epoch,
            rebalance_timeout_ms: 1000,
            subscribed_topic_names: Some(vec![topic.into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let context = driver.context(1, "client");
        let step = driver
            .shard
            .consumer_group_heartbeat(&context, &request, &|_| true, 0);
        driver.drive(step, &mut Vec::new());
        reason(&mut driver)
    };
    assert_eq!(beat("a", 0, "t").unwrap(), "member a joined");
    assert_eq!(beat("a", 0, "t"), None);
    assert_eq!(
        beat("a", 0, "u").unwrap(),
        "member a changed its subscription"
    );
    assert_eq!(beat("a", -1, "u").unwrap(), "member a left");
    assert_eq!(beat("b", 0, "t").unwrap(), "member b joined");
    driver.advance(60_000, &mut Vec::new());
    assert_eq!(reason(&mut driver).unwrap(), "member b timed out");
}

#[test]
fn a_classic_rebalance_that_starts_over_keeps_its_first_reason() {
    let mut driver = Driver::new(GroupSettings::default());
    let request = JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "other".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "p".into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let context = driver.context(3, "client");
    let step = driver.shard.join_group(&context, &request, 7);
    driver.drive(step, &mut Vec::new());
    assert_eq!(reason(&mut driver), None, "no generation is stored yet");
    driver.advance(60_000, &mut Vec::new());
    let reason = reason(&mut driver).unwrap();
    assert!(
        reason.starts_with("member client-") && reason.contains(" joined from "),
        "{reason}"
    );
}
