//! Tests that feed responses to the group side of a consumer; nothing is sent.

use super::*;
use crate::BrokerName;
use crate::consumer::Consumer;
use crate::group::subscription;

/// A consumer whose own driver does not get to run, and the group side of one.
struct Member {
    consumer: Consumer,
    driver: GroupDriver,
    requests: JoinSet<DriverEvent>,
    now: i64,
}

impl Member {
    fn new() -> Self {
        Self::with_protocol("classic")
    }

    fn with_protocol(protocol: &str) -> Self {
        let settings = [
            ("bootstrap.servers", "127.0.0.1:1"),
            ("group.id", "g"),
            ("group.protocol", protocol),
        ];
        let config = ConsumerConfig::from_properties(settings).expect("valid");
        let driver = GroupDriver::new("g", &config);
        let consumer = Consumer::new(config).expect("valid");
        Self {
            consumer,
            driver,
            requests: JoinSet::new(),
            now: now_ms(),
        }
    }

    fn act(&mut self) {
        self.driver
            .act(&self.consumer.shared, &mut self.requests, self.now);
    }

    fn handle(&mut self, event: GroupEvent) {
        self.driver.handle(event, self.now);
    }

    /// Goes through all that comes before the answer to SyncGroup is looked at.
    fn is_given(&mut self, partitions: &[TopicPartition]) {
        self.act();
        self.handle(GroupEvent::CoordinatorFound(Ok(1)));
        self.act();
        let joined = JoinResult {
            generation: 1,
            protocol: "range".into(),
            leader: "other".into(),
            ..JoinResult::default()
        };
        self.handle(GroupEvent::Joined(Ok(JoinResult {
            member_id: "me".into(),
            ..joined
        })));
        self.act();
        let assignment = subscription::encode_assignment(partitions).expect("encodes");
        self.handle(GroupEvent::Synced(Ok((ErrorCode::NONE, assignment))));
    }
}

#[tokio::test]
async fn what_the_group_gives_too_late_is_not_taken() {
    let given = [TopicPartition::new("t", 0)];
    let mut member = Member::new();
    member.consumer.subscribe(["t"]).expect("a group");
    member.is_given(&given);
    member.act();
    assert_eq!(member.consumer.assignment(), given, "still subscribed");

    let mut member = Member::new();
    member.consumer.subscribe(["t"]).expect("a group");
    member.is_given(&given);
    member.consumer.unsubscribe();
    member.act();
    assert_eq!(member.consumer.assignment(), []);
    assert!(member.consumer.shared.state.lock().notices.is_empty());
}

#[tokio::test]
async fn who_subscribes_again_joins_again() {
    let given = [TopicPartition::new("t", 0)];
    let mut member = Member::new();
    member.consumer.subscribe(["t"]).expect("a group");
    member.is_given(&given);
    member.act();
    member.consumer.unsubscribe();
    member.consumer.subscribe(["t"]).expect("a group");
    member.act();
    assert_eq!(member.driver.membership.identity(), None);
    member.is_given(&given);
    member.act();
    assert_eq!(member.consumer.assignment(), given);
    let state = member.consumer.shared.state.lock();
    assert!(
        state
            .notices
            .iter()
            .all(|notice| matches!(notice, Ok(Event::Assigned(_)))),
        "nothing was lost"
    );
}

#[tokio::test]
async fn a_partition_that_returns_is_positioned_only_after_the_application_has_taken_its_loss() {
    let partition = TopicPartition::new("t", 0);
    let member = Member::with_protocol("consumer");
    let mut state = member.consumer.shared.state.lock();
    state
        .notices
        .push_back(Ok(Event::Lost(vec![partition.clone()])));
    state.positions.start(partition, StartAt::Committed);
    assert!(state.take_committed_lookups(member.now).is_empty());

    state.notices.clear();
    assert_eq!(state.take_committed_lookups(member.now).len(), 1);
}

#[tokio::test]
async fn a_member_joins_again_only_after_the_application_has_taken_the_loss() {
    let given = [TopicPartition::new("t", 0)];
    let mut member = Member::new();
    member.consumer.subscribe(["t"]).expect("a group");
    member.is_given(&given);
    member.act();
    assert!(matches!(
        member.consumer.try_next(),
        Some(Ok(Event::Assigned(_)))
    ));
    member.handle(GroupEvent::Heartbeat(Ok(ErrorCode::ILLEGAL_GENERATION)));
    member.now += 1000;
    let sent = member.requests.len();
    member.act();
    member.act();
    assert_eq!(
        (member.requests.len(), member.driver.membership.next_ms()),
        (sent, None)
    );
    assert!(matches!(
        member.consumer.try_next(),
        Some(Ok(Event::Lost(_)))
    ));
    member.is_given(&given);
    member.act();
    assert_eq!(member.consumer.assignment(), given);
}

#[tokio::test]
async fn no_topics_are_no_subscription() {
    let mut member = Member::new();
    member.consumer.subscribe(["t"]).expect("a group");
    member.is_given(&[TopicPartition::new("t", 0)]);
    member.act();
    member.consumer.subscribe::<&str>([]).expect("a group");
    member.act();
    assert_eq!(member.consumer.assignment(), []);
}

#[tokio::test]
async fn a_group_that_may_not_be_described_is_reported() {
    let (denied, passing) = (
        ErrorCode::GROUP_AUTHORIZATION_FAILED,
        ErrorCode::COORDINATOR_NOT_AVAILABLE,
    );
    for (protocol, code) in [
        ("classic", denied),
        ("consumer", denied),
        ("classic", passing),
    ] {
        let mut member = Member::with_protocol(protocol);
        member.consumer.subscribe(["t"]).expect("a group");
        member.act();
        let broker = BrokerName {
            id: Some(1),
            host: "127.0.0.1".into(),
            port: 1,
        };
        let refusal = RequestError::Refused {
            broker,
            api: ApiKey::FindCoordinator,
            code,
        };
        member.handle(GroupEvent::CoordinatorFound(Err(refusal)));
        member.act();
        let notice = member.consumer.shared.state.lock().notices.pop_front();
        let is_reported =
            matches!(notice, Some(Err(ConsumeError::Group { code, .. })) if code == denied);
        assert_eq!(is_reported, code == denied, "{protocol}, {code}");
    }
}

#[tokio::test]
async fn a_poll_without_a_time_counts_once() {
    let mut member = Member::new();
    member.consumer.subscribe(["t"]).expect("a group");
    member.is_given(&[TopicPartition::new("t", 0)]);
    member.consumer.shared.state.lock().has_polled_untimed = true;
    for has_timed_out in [false, true] {
        member.now += 2 * i64::from(member.consumer.shared.config.max_poll_interval_ms);
        member.act();
        assert_eq!(
            member.consumer.shared.state.lock().has_timed_out,
            has_timed_out
        );
    }
}

#[tokio::test]
async fn a_revocation_that_is_taken_after_its_timeout_does_not_stop_deliveries() {
    let mut member = Member::new();
    member.consumer.subscribe(["t"]).expect("a group");
    member.is_given(&[TopicPartition::new("t", 0)]);
    member.act();
    member.handle(GroupEvent::Heartbeat(Ok(ErrorCode::REBALANCE_IN_PROGRESS)));
    member.act();

    // The application polls in time to stay a member, but only gets the event before `Revoked`.
    assert!(matches!(
        member.consumer.try_next(),
        Some(Ok(Event::Assigned(_)))
    ));
    member.consumer.shared.state.lock().has_polled_untimed = true;
    member.now += i64::from(member.consumer.shared.config.max_poll_interval_ms);
    member.act();
    assert_eq!(member.consumer.assignment(), []);

    assert!(matches!(
        member.consumer.try_next(),
        Some(Ok(Event::Revoked(_)))
    ));
    assert_eq!(
        member.consumer.shared.state.lock().revocation,
        Revocation::None
    );
}

#[tokio::test]
async fn lookups_back_off_until_a_coordinator_that_drops_requests_responds() {
    let mut member = Member::new();
    let delay_ms = |member: &Member| {
        let delay = member.driver.lookup_delay(&member.consumer.shared);
        delay.as_millis()
    };

    let mut delays_ms = Vec::new();
    for _ in 0..6 {
        member.handle(GroupEvent::Joined(Err(RequestError::Disconnected {
            broker: member.consumer.shared.cluster.bootstrap_name(),
            api: ApiKey::JoinGroup,
        })));
        delays_ms.push(delay_ms(&member));
        member.handle(GroupEvent::CoordinatorFound(Ok(1)));
    }
    // The membership's own 100 ms complete them to `retry.backoff.max.ms`.
    assert_eq!(delays_ms, [0, 100, 300, 700, 900, 900]);

    member.handle(GroupEvent::Heartbeat(Ok(ErrorCode::NOT_COORDINATOR)));
    assert_eq!(delay_ms(&member), 0);
}
