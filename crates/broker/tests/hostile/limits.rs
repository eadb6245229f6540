//! Every API that a node serves, with each array and string at its limit, with and without rights: other
//! connections are not held up, memory stays in proportion, and the node replays what it has stored.
//!
//! `KLAMM_LIMITS_ELEMENTS` sets the size of the arrays, and `KLAMM_LIMITS_FOLDER` names a folder for the node's
//! data that is kept, so that Apache Kafka can be started on it.

use std::io::{ErrorKind, Write};
use std::net::SocketAddr;
use std::path::PathBuf;

use klamm_harness::in_process::{CONTROLLER, Client, Node, PLAINTEXT, connect, read_frame};
use klamm_harness::waiting::until;
use klamm_protocol::messages::{
    ApiVersionsRequest, FindCoordinatorRequest, ListGroupsRequest, ListTransactionsRequest,
    MetadataRequest,
};
use klamm_protocol::{REQUEST_WEIGHT_MAX, STRING_BYTES_MAX, Uuid};
use klamm_records::{BatchBuilder, Codec, Compression, NewRecord};

use crate::extremes::{self, Extreme, Sample};
use crate::running::{RunningBroker, resident_bytes};
use crate::schema::Message;

/// Enough to show work that grows faster than the request, and more than a worker takes.
const ELEMENTS: usize = 21_000;
/// Processor time of the worker for one request, which other connections wait for. It has to read the frame and
/// send the answer.
const WORKER_MS_MAX: u64 = 500;
/// Processor time of all threads for one element, in a build without optimisation.
const ELEMENT_US_MAX: u64 = 250;
/// Memory for one element.
const ELEMENT_BYTES_MAX: usize = 8 * 1024;

const SETTINGS: [&str; 7] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "auto.create.topics.enable=false",
    "group.initial.rebalance.delay.ms=0",
    "group.streams.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
];
const WITH_RIGHTS: &str = "super.users=User:ANONYMOUS";
const WITHOUT_RIGHTS: &str = "super.users=User:other";

#[test]
#[ignore = "takes minutes; `scripts/long-checks broker/request-limits` runs it"]
fn every_api_bears_its_arrays_and_strings_at_their_limits() {
    let elements =
        std::env::var("KLAMM_LIMITS_ELEMENTS").map_or(ELEMENTS, |text| text.parse().unwrap());
    let folder = std::env::var_os("KLAMM_LIMITS_FOLDER").map(PathBuf::from);
    let settings = [&SETTINGS[..], &[WITH_RIGHTS]].concat();
    let mut running = RunningBroker::start_alone_in(folder, &settings);
    let topics = running
        .node
        .ask(
            &MetadataRequest {
                topics: None,
                ..Default::default()
            },
            12,
        )
        .topics;
    let mut run = Run {
        requests: extremes::requests(),
        topic_id: topics[0].topic_id,
        elements,
        sent: 0,
        faults: Vec::new(),
    };
    for key_type in [0, 1] {
        let request = FindCoordinatorRequest {
            key_type,
            coordinator_keys: vec!["g".into()],
            ..Default::default()
        };
        running.node.ask(&request, 4);
    }
    loaded_groups(&running);
    let before = resident_bytes();

    run.call_all(running.node.address(PLAINTEXT));
    run.call_all(running.node.address(CONTROLLER));
    let groups = loaded_groups(&running);
    assert!(
        groups > 20,
        "only {groups} requests were valid enough to store a group"
    );
    restart(&mut running.node, WITHOUT_RIGHTS);
    run.call_all(running.node.address(PLAINTEXT));
    assert!(run.faults.is_empty(), "{}", run.faults.join("\n"));
    let grown = peak_resident_bytes().saturating_sub(before);
    assert!(
        grown < (128 << 20) + elements * ELEMENT_BYTES_MAX,
        "the memory grew by {grown} bytes"
    );

    restart(&mut running.node, WITH_RIGHTS);
    assert_eq!(loaded_groups(&running), groups);
    running.serves_others();
    running.node.stop();
}

fn restart(node: &mut Node, rights: &str) {
    node.stop();
    node.set(&[rights]);
    node.start();
}

/// Waits until the coordinators have replayed their logs, and returns how many groups there are.
fn loaded_groups(running: &RunningBroker) -> usize {
    let mut client = running.node.client();
    until("the coordinators have loaded", || {
        let groups = client.ask(&ListGroupsRequest::default(), 4);
        let transactions = client.ask(&ListTransactionsRequest::default(), 0);
        groups.error_code.check()?;
        transactions
            .error_code
            .check()
            .map(|()| groups.groups.len())
    })
}

struct Run {
    requests: Vec<Message>,
    topic_id: Uuid,
    elements: usize,
    sent: usize,
    faults: Vec<String>,
}

impl Run {
    /// Calls the latest version of each API that a listener advertises, which is the dispatch table.
    fn call_all(&mut self, address: SocketAddr) {
        for served in Client::connect(address)
            .unwrap()
            .ask(&ApiVersionsRequest::default(), 0)
            .api_keys
        {
            let message = self
                .requests
                .iter()
                .find(|message| message.number() == served.api_key)
                .unwrap()
                .clone();
            let version = served.max_version;
            for (path, is_array, is_text) in extremes::paths(&message, &message.structs[0], version)
            {
                let repeats = self.elements / 10;
                let length = (self.elements * 256 / repeats).min(REQUEST_WEIGHT_MAX / repeats / 2);
                let of_arrays = [
                    Extreme::Distinct(self.elements),
                    Extreme::Repeated(repeats, length),
                ];
                let of_text = [
                    Extreme::Long(STRING_BYTES_MAX),
                    Extreme::Long(STRING_BYTES_MAX + 1),
                ];
                let mut extremes = Vec::new();
                if is_array {
                    extremes.extend(of_arrays);
                }
                if is_text {
                    extremes.extend(of_text);
                }
                for extreme in extremes {
                    self.sent += 1;
                    let (group, topic_id) = (&format!("g{}-", self.sent), self.topic_id);
                    self.call(
                        address,
                        &Sample {
                            message: &message,
                            version,
                            path: &path,
                            extreme,
                            group,
                            topic_id,
                        },
                    );
                }
            }
        }
    }

    fn call(&mut self, address: SocketAddr, sample: &Sample<'_>) {
        let is_too_long =
            matches!(sample.extreme, Extreme::Long(length) if length > STRING_BYTES_MAX);
        if is_too_long && !sample.is_flexible() {
            return;
        }
        let what = format!(
            "{} {} {:?}",
            sample.message.name,
            sample.path.join("."),
            sample.extreme
        );
        let frame = sample.frame();
        let before = (processor_ms("klamm-worker"), processor_ms("klamm-"));
        let mut stream = connect(address).unwrap();
        let answer = stream
            .write_all(&frame)
            .and_then(|()| read_frame(&mut stream));
        let worker_ms = processor_ms("klamm-worker").saturating_sub(before.0);
        let all_ms = processor_ms("klamm-").saturating_sub(before.1);
        let fault = match answer {
            Err(error) if error.kind() == ErrorKind::WouldBlock => "is not answered".to_owned(),
            // A refusal need not read the request.
            Ok(answer) if is_too_long && answer.len() > STRING_BYTES_MAX => {
                "is answered with its string".to_owned()
            }
            _ if worker_ms > WORKER_MS_MAX => format!("holds the worker for {worker_ms} ms"),
            _ if all_ms > self.elements as u64 * ELEMENT_US_MAX / 1000 => {
                format!("takes {all_ms} ms")
            }
            _ => return,
        };
        self.faults.push(format!("{what} {fault}"));
    }
}

/// Returns the processor time of this process's threads whose names begin so.
fn processor_ms(prefix: &str) -> u64 {
    const TICK_MS: u64 = 10;
    let of_thread = |thread: PathBuf| {
        let stat = std::fs::read_to_string(thread.join("stat")).ok()?;
        let (name, rest) = stat.split_once('(')?.1.rsplit_once(')')?;
        let user_and_system = rest.split_whitespace().skip(11).take(2);
        name.starts_with(prefix).then(|| {
            user_and_system
                .map(|ticks| ticks.parse::<u64>().unwrap())
                .sum::<u64>()
        })
    };
    let threads = std::fs::read_dir("/proc/self/task").unwrap();
    threads
        .filter_map(|thread| of_thread(thread.ok()?.path()))
        .sum::<u64>()
        * TICK_MS
}

fn peak_resident_bytes() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status
        .lines()
        .find(|line| line.starts_with("VmHWM:"))
        .unwrap();
    line.split_whitespace()
        .nth(1)
        .unwrap()
        .parse::<usize>()
        .unwrap()
        * 1024
}

#[test]
fn a_string_that_kafka_would_not_read_closes_the_connection() {
    let running = RunningBroker::start(&[]);
    let requests = extremes::requests();
    let message = requests
        .iter()
        .find(|message| message.name == "ConsumerGroupHeartbeatRequest")
        .unwrap();
    let is_answered = |length| {
        let (path, extreme) = (&["RackId".to_owned()], Extreme::Long(length));
        let frame = Sample {
            message,
            version: 1,
            path,
            extreme,
            group: "g",
            topic_id: Uuid::ZERO,
        }
        .frame();
        let mut stream = running.connect();
        stream
            .write_all(&frame)
            .and_then(|()| read_frame(&mut stream))
            .is_ok()
    };
    assert!(is_answered(STRING_BYTES_MAX));
    assert!(!is_answered(STRING_BYTES_MAX + 1));
}

#[test]
fn records_that_inflate_to_much_are_checked_off_the_worker_and_appended_once() {
    let running = RunningBroker::start_alone(&[]);
    let mut batch = BatchBuilder::new(0).codec(Codec::new(Compression::Zstd));
    let value = vec![0; 1 << 20];
    (0..200).for_each(|_| {
        batch.append(&NewRecord {
            value: Some(&value),
            ..NewRecord::default()
        })
    });
    let batch = batch.build();
    let mut client = running.node.client();
    let mut offsets = (0..).step_by(200);
    while processor_ms("klamm-heavy") < 200 {
        assert_eq!(client.produce("t", 0, &batch), Ok(offsets.next().unwrap()));
        assert!(processor_ms("klamm-worker") < WORKER_MS_MAX);
    }
    running.serves_others();
}
