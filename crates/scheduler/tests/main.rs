//! The scheduler beside a broker. The simulation has the tests with crashes and wrong clocks.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_backlog::schedules::{self, Cancellation, Cancelled, Inbox, NewInbox, Selection, State};
use klamm_backlog::time::now_ms;
use klamm_client::schedule::{DELAY_MS, DELIVER_AT, DUE_AT, Schedule};
use klamm_client::{
    Admin, AlterConfig, ConfigChange, ConfigResource, Consumer, ConsumerConfig, Event, GroupOffset,
    Header, NewTopic, Producer, ProducerConfig, ProducerRecord, StartAt, TopicPartition,
};
use klamm_embedded::Broker;
use klamm_harness::waiting::until_async;
use klamm_scheduler::Config;

const TARGET: &str = "mails";
const INBOX: &str = "mails.scheduled";
const DAY: Duration = Duration::from_secs(86_400);
/// A test fails instead of hanging.
const PATIENCE: Duration = Duration::from_secs(180);

struct Queue {
    broker: Broker,
    producer: Producer,
    admin: Admin,
    inbox: Inbox,
    folder: tempfile::TempDir,
}

#[derive(Debug)]
struct DeliveredRecord {
    partition: i32,
    timestamp: i64,
    value: Option<String>,
    headers: BTreeMap<String, String>,
}

impl Queue {
    async fn new(partitions: i32) -> Self {
        let broker = Broker::start_with(&[("auto.create.topics.enable", "false")]).unwrap();
        let producer =
            Producer::new(ProducerConfig::new(broker.bootstrap_servers()).unwrap()).unwrap();
        let (admin, mut new) = (producer.admin(), NewInbox::of(TARGET));
        new.partitions = Some(partitions);
        schedules::create(&admin, &new).await.unwrap();
        let queue = Self {
            broker,
            producer,
            admin,
            inbox: new.inbox,
            folder: tempfile::tempdir().unwrap(),
        };
        // An overloaded machine must not end sessions and transactions.
        queue
            .set(
                ConfigResource::group(INBOX),
                "klamm.streams.session.timeout.ms",
                "0",
            )
            .await;
        queue
    }

    fn config(&self) -> Config {
        let mut config = Config::new(TARGET, self.broker.bootstrap_servers());
        config.settings.push((
            "state.dir".to_owned(),
            self.folder.path().to_str().unwrap().to_owned(),
        ));
        config
            .settings
            .push(("transaction.timeout.ms".to_owned(), "30000".to_owned()));
        config
    }

    async fn served(&self, work: impl Future<Output = ()>) {
        self.served_with(self.config(), work).await;
    }

    async fn served_with(&self, config: Config, work: impl Future<Output = ()>) {
        let (done, is_done) = tokio::sync::oneshot::channel();
        let work = async {
            tokio::time::timeout(PATIENCE, work).await.unwrap();
            done.send(()).unwrap();
        };
        tokio::join!(work, async {
            klamm_scheduler::run(config, async { _ = is_done.await })
                .await
                .unwrap()
        });
    }

    async fn write(
        &self,
        partition: i32,
        key: Option<&str>,
        value: Option<&str>,
        headers: &[Header<'_>],
    ) {
        let record = ProducerRecord::new(INBOX)
            .partition(partition)
            .headers(headers);
        let record = ProducerRecord {
            key: key.map(str::as_bytes),
            value: value.map(str::as_bytes),
            ..record
        };
        self.producer.send(record).await.unwrap().await.unwrap();
    }

    async fn schedule(&self, value: &str, schedule: Schedule) {
        self.write(0, Some("key"), Some(value), &schedule.headers())
            .await;
    }

    async fn until(&self, holds: impl Fn(&schedules::Schedule) -> bool) -> schedules::Schedule {
        until_async("the schedule is as expected", async || {
            let described = schedules::describe(&self.admin, &self.inbox, now_ms())
                .await
                .unwrap();
            if holds(&described) {
                return Ok(described);
            }
            Err(format!("{described:?}"))
        })
        .await
    }

    async fn read(&self, topic: &str) -> Vec<DeliveredRecord> {
        let settings = [
            ("isolation.level", "read_committed"),
            ("enable.partition.eof", "true"),
        ];
        let settings = settings
            .into_iter()
            .chain([("bootstrap.servers", self.broker.bootstrap_servers())]);
        let mut consumer =
            Consumer::new(ConsumerConfig::from_properties(settings).unwrap()).unwrap();
        let mut open = self.producer.topic(topic).await.unwrap().partitions.len();
        (0..open as i32).for_each(|index| {
            consumer.assign_also(TopicPartition::new(topic, index), StartAt::Earliest)
        });
        let (mut read, text) = (Vec::new(), |bytes: &[u8]| {
            String::from_utf8_lossy(bytes).into_owned()
        });
        while open > 0 {
            match consumer.next().await.unwrap() {
                Event::Records(records) => {
                    read.extend(records.iter().map(Result::unwrap).map(|record| {
                        DeliveredRecord {
                            partition: records.partition().partition,
                            timestamp: record.timestamp,
                            value: record.value.map(text),
                            headers: record
                                .headers
                                .map(|header| {
                                    (text(header.key), text(header.value.unwrap_or_default()))
                                })
                                .collect(),
                        }
                    }))
                }
                Event::EndOfPartition { .. } => open -= 1,
                _ => {}
            }
        }
        read
    }

    async fn values(&self, topic: &str) -> Vec<String> {
        self.read(topic)
            .await
            .into_iter()
            .filter_map(|record| record.value)
            .collect()
    }

    async fn set(&self, resource: ConfigResource, name: &str, value: &str) {
        let change = AlterConfig {
            name: name.to_owned(),
            change: ConfigChange::Set(value.to_owned()),
        };
        self.admin
            .alter_configs(&[(resource, vec![change])], false)
            .await
            .unwrap()
            .pop()
            .unwrap()
            .1
            .unwrap();
    }
}

fn header<'a>(name: &'a str, value: &'a str) -> Header<'a> {
    Header {
        key: name.as_bytes(),
        value: Some(value.as_bytes()),
    }
}

fn soon(ms: u64) -> Schedule {
    Schedule::after(Duration::from_millis(ms))
}

#[tokio::test]
async fn a_changelog_that_is_deleted_under_a_running_scheduler_is_reported_as_a_loss() {
    let queue = Queue::new(1).await;
    let mut config = queue.config();
    config
        .settings
        .push(("metadata.max.age.ms".to_owned(), "100".to_owned()));
    let work = async {
        queue.schedule("later", Schedule::after(DAY)).await;
        queue.until(|schedule| schedule.pending == 1).await;
        queue
            .admin
            .delete_topics([&queue.inbox.changelogs()[0]])
            .await
            .unwrap();
        queue.until(|schedule| schedule.lost > 0).await;
        queue.schedule("now", soon(0)).await;
        let described = queue.until(|schedule| schedule.delivered == 1).await;
        assert_eq!(
            (described.pending, described.lost, described.state()),
            (0, 1, State::Failing)
        );
    };
    queue.served_with(config, work).await;
}

#[tokio::test]
async fn a_record_arrives_whole_in_its_partition_and_not_early() {
    let queue = Queue::new(3).await;
    queue
        .served(async {
            let due_ms = now_ms() + 1500;
            queue
                .write(
                    2,
                    Some("k"),
                    None,
                    &[
                        header(DELIVER_AT, &due_ms.to_string()),
                        header(DUE_AT, "1"),
                        header("trace", "7"),
                    ],
                )
                .await;
            queue.until(|schedule| schedule.delivered == 1).await;
            let [record] = &queue.read(TARGET).await[..] else {
                panic!("one record")
            };
            assert_eq!((record.partition, &record.value), (2, &None));
            assert_eq!(
                record.headers,
                [
                    (DUE_AT.to_owned(), due_ms.to_string()),
                    ("trace".to_owned(), "7".to_owned())
                ]
                .into()
            );
            assert!(record.timestamp >= due_ms);
        })
        .await;
}

#[tokio::test]
async fn a_replacement_and_a_cancellation_win_after_an_outage() {
    let queue = Queue::new(1).await;
    queue.schedule("second", soon(300)).await;
    queue.schedule("replaced", soon(0).with_id("a")).await;
    queue.schedule("cancelled", soon(0).with_id("b")).await;
    queue
        .write(
            0,
            Some("other key"),
            Some("first"),
            &Schedule::at(std::time::UNIX_EPOCH).with_id("b").headers(),
        )
        .await;
    queue
        .schedule("distant", Schedule::after(DAY).with_id("a"))
        .await;
    queue.schedule("", Schedule::cancel("b")).await;
    queue.schedule("", Schedule::cancel("c")).await;
    assert_eq!(queue.until(|_| true).await.state(), State::Unserved);
    queue
        .served(async {
            let schedule = queue.until(|schedule| schedule.delivered == 2).await;
            assert_eq!(
                (
                    schedule.pending,
                    schedule.replaced,
                    schedule.cancelled,
                    schedule.missed_cancellations
                ),
                (1, 1, 1, 1)
            );
            let mut values = queue.values(TARGET).await;
            values.sort();
            assert_eq!(values, ["first", "second"]);
        })
        .await;
}

#[tokio::test]
async fn pending_records_are_listed_and_cancelled() {
    let queue = Queue::new(2).await;
    queue
        .write(
            1,
            Some("k"),
            Some("later"),
            &Schedule::after(2 * DAY).with_id("a").headers(),
        )
        .await;
    queue
        .write(0, None, Some("sooner"), &Schedule::after(DAY).headers())
        .await;
    queue
        .served(async {
            queue.until(|schedule| schedule.pending == 2).await;
            let listed = schedules::pending(&queue.admin, &queue.inbox, &Selection::default())
                .await
                .unwrap()
                .records;
            assert_eq!(
                listed
                    .iter()
                    .map(|record| record.id.as_deref())
                    .collect::<Vec<_>>(),
                [None, Some(&b"a"[..])]
            );
            let cancel =
                |cancellation| schedules::cancel(&queue.producer, &queue.inbox, cancellation);
            assert_ne!(
                cancel(Cancellation::At(listed[0].position)).await.unwrap(),
                Cancelled::NotPending
            );
            queue
                .until(|schedule| schedule.next_due_ms == Some(listed[1].due_ms))
                .await;
            assert_ne!(
                cancel(Cancellation::ById {
                    key: None,
                    id: b"a"
                })
                .await
                .unwrap(),
                Cancelled::Yes
            );
            assert_ne!(
                cancel(Cancellation::ById {
                    key: Some(b"k"),
                    id: b"a"
                })
                .await
                .unwrap(),
                Cancelled::NotPending
            );
            let schedule = queue.until(|schedule| schedule.next_due_ms.is_none()).await;
            assert_eq!(
                (
                    schedule.pending,
                    schedule.cancelled,
                    schedule.missed_cancellations,
                    schedule.lost
                ),
                (0, 2, 0, 0)
            );
        })
        .await;
}

#[tokio::test]
async fn bad_records_are_dead_letters_with_their_reasons_and_stop_no_other() {
    let queue = Queue::new(1).await;
    queue
        .set(ConfigResource::topic(TARGET), "max.message.bytes", "1000")
        .await;
    queue
        .write(
            0,
            None,
            Some("local"),
            &[header(DELIVER_AT, "2030-01-01T10:00:00")],
        )
        .await;
    queue
        .write(0, None, Some("years"), &[header(DELAY_MS, "99999999999")])
        .await;
    for number in 0..40 {
        // The first is known to be too large. Only the broker can tell that the second is, with its headers.
        let length = match number {
            10 => 2000,
            20 => 990,
            _ => 0,
        };
        queue.schedule(&format!("{number:length$}"), soon(0)).await;
    }
    queue
        .served(async {
            queue
                .until(|schedule| schedule.delivered + schedule.dead_letters == 42)
                .await;
            let good: Vec<_> = (0..40)
                .filter(|number| ![10, 20].contains(number))
                .map(|number| number.to_string())
                .collect();
            assert_eq!(queue.values(TARGET).await, good);
            let letters = queue.read(&queue.inbox.dead_letters()).await;
            let reasons = [
                "has no offset",
                "maximum delay",
                "max.message.bytes is 1000",
                "MESSAGE_TOO_LARGE",
            ];
            assert_eq!(letters.len(), reasons.len());
            for (letter, reason) in letters.iter().zip(reasons) {
                assert!(
                    letter.headers["__streams.errors.message"].contains(reason),
                    "{letter:?}"
                );
            }
            assert_eq!(letters[0].headers[DELIVER_AT], "2030-01-01T10:00:00");
        })
        .await;
}

#[tokio::test]
async fn a_missing_target_pauses_deliveries_and_says_so() {
    let queue = Queue::new(1).await;
    queue.admin.delete_topics([TARGET]).await.unwrap();
    queue.schedule("job", soon(0)).await;
    queue
        .served(async {
            let schedule = queue
                .until(|schedule| schedule.pending == 1 && !schedule.problems.is_empty())
                .await;
            assert_eq!(
                schedule.problems,
                ["deliveries are paused, since the topic mails does not exist"]
            );
            assert_eq!(schedule.state(), State::Failing);
            queue
                .admin
                .create_topics(&[NewTopic::new(TARGET)], false)
                .await
                .unwrap();
            queue
                .until(|schedule| schedule.delivered == 1 && schedule.problems.is_empty())
                .await;
            assert_eq!(queue.values(TARGET).await, ["job"]);
        })
        .await;
}

#[tokio::test]
async fn offsets_that_were_reset_repeat_nothing_and_skip_nothing() {
    let queue = Queue::new(1).await;
    for (round, offset) in [(1, None), (2, Some(0)), (3, Some(1000))] {
        queue.schedule(&round.to_string(), soon(0)).await;
        if let Some(offset) = offset {
            let offsets = [(TopicPartition::new(INBOX, 0), GroupOffset::new(offset))].into();
            queue
                .admin
                .alter_group_offsets(INBOX, &offsets)
                .await
                .unwrap()
                .pop()
                .unwrap()
                .1
                .unwrap();
        }
        queue
            .served(async { drop(queue.until(|schedule| schedule.delivered >= round).await) })
            .await;
    }
    assert_eq!(queue.values(TARGET).await, ["1", "2", "3"]);
}

#[tokio::test]
async fn an_offset_that_was_set_before_the_first_start_skips_nothing() {
    let queue = Queue::new(1).await;
    queue.schedule("unread", soon(0)).await;
    queue.schedule("distant", Schedule::after(DAY)).await;
    let offsets = [(TopicPartition::new(INBOX, 0), GroupOffset::new(1))].into();
    let outcomes = queue.admin.alter_group_offsets(INBOX, &offsets).await;
    outcomes.unwrap().pop().unwrap().1.unwrap();

    queue
        .served(async { drop(queue.until(|schedule| schedule.delivered == 1).await) })
        .await;
    assert_eq!(queue.values(TARGET).await, ["unread"]);
}

#[tokio::test]
async fn deleted_changelogs_are_reported_and_repeat_no_delivery() {
    let mut queue = Queue::new(1).await;
    queue.schedule("before", soon(0)).await;
    queue
        .served(async { drop(queue.until(|schedule| schedule.delivered == 1).await) })
        .await;

    let changelogs = queue.inbox.changelogs();
    queue.admin.delete_topics(&changelogs).await.unwrap();
    queue.folder = tempfile::tempdir().unwrap();
    let mut new = NewInbox::of(TARGET);
    new.accepts_loss = true;
    schedules::create(&queue.admin, &new).await.unwrap();

    // This scheduler reads no record, and the next one must not rewind because of that.
    queue
        .served(async {
            let schedule = queue.until(|schedule| schedule.lost > 0).await;
            assert_eq!(schedule.state(), State::Failing);
        })
        .await;
    let lost = queue.until(|_| true).await.lost;

    queue.schedule("after", soon(0)).await;
    queue
        .served(async { drop(queue.until(|schedule| schedule.delivered >= 1).await) })
        .await;
    assert_eq!(queue.until(|_| true).await.lost, lost);
    assert_eq!(queue.values(TARGET).await, ["before", "after"]);
}

#[tokio::test]
async fn the_inbox_is_purged_and_deleted_state_is_no_silent_loss() {
    let queue = Queue::new(1).await;
    queue.schedule("distant", Schedule::after(DAY)).await;
    let mut config = queue.config();
    config.inbox_retention = Duration::ZERO;
    let partition = [TopicPartition::new(INBOX, 0)];
    let purged = until_async("the inbox is purged", async || {
        let earliest = klamm_client::OffsetSpec::Earliest;
        let isolation = klamm_client::IsolationLevel::ReadUncommitted;
        let starts = klamm_backlog::offsets::look_up(&queue.admin, &partition, earliest, isolation);
        starts.await.unwrap()[&partition[0]] != 0
    });
    queue.served_with(config, purged).await;
    assert_eq!(
        (
            queue.until(|_| true).await.pending,
            queue.until(|_| true).await.lost
        ),
        (1, 0)
    );

    queue
        .admin
        .delete_topics([&queue.inbox.changelogs()[0]])
        .await
        .unwrap();
    let refusal = klamm_scheduler::run(queue.config(), std::future::pending())
        .await
        .unwrap_err()
        .to_string();
    assert!(
        refusal.contains("mails.scheduled-pending-changelog is missing"),
        "{refusal}"
    );
    let mut new = NewInbox::of(TARGET);
    assert!(
        schedules::create(&queue.admin, &new)
            .await
            .unwrap_err()
            .to_string()
            .contains("--accept-loss")
    );
    new.accepts_loss = true;
    schedules::create(&queue.admin, &new).await.unwrap();
    queue
        .served(async { assert_eq!(queue.until(|schedule| schedule.lost == 1).await.pending, 0) })
        .await;
}

#[tokio::test]
async fn an_ordinary_topic_with_the_suffix_is_no_inbox() {
    let queue = Queue::new(1).await;
    let topics = ["meeting.scheduled", "new.scheduled"];
    queue
        .admin
        .create_topics(&topics.map(NewTopic::new), false)
        .await
        .unwrap();
    for (topic, headers) in topics
        .into_iter()
        .zip([vec![], vec![header(DELAY_MS, "1")]])
    {
        queue
            .producer
            .send(ProducerRecord::new(topic).value("v").headers(&headers))
            .await
            .unwrap()
            .await
            .unwrap();
    }
    assert_eq!(
        schedules::list(&queue.admin).await.unwrap(),
        [INBOX, "new.scheduled"].map(Inbox::named)
    );
    let refusal = schedules::create(&queue.admin, &NewInbox::of("meeting"))
        .await
        .unwrap_err()
        .to_string();
    assert!(
        refusal.contains("seems to be an ordinary topic"),
        "{refusal}"
    );
    let mut new = NewInbox::of("payments");
    new.inbox = Inbox::named(INBOX);
    assert!(
        schedules::create(&queue.admin, &new).await.is_err(),
        "an inbox reaches one target"
    );
}
