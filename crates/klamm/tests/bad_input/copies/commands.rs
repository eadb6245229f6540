//! What a person sees of damage, and the commands of the manual's page on disasters.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use klamm_harness::process::free_address;
use klamm_harness::waiting::{containing, until};
use serde_json::Value;

use super::site::{RECORDS, Site};
use crate::binary::Run;
use crate::broker::manual::blocks;

/// The id of the controller of three brokers.
const CONTROLLER: usize = 4;

/// Runs each line of the manual's block that has these words.
fn run_block<const LINES: usize>(site: &Site, words: &str) -> [Run; LINES] {
    let blocks = blocks("guides/operate/disasters.md", "sh");
    let block = blocks.iter().find(|block| block.contains(words));
    let runs = block.expect("the page has this block").lines().map(|line| {
        let arguments: Vec<&str> = line.strip_prefix("klamm ").unwrap().split(' ').collect();
        site.klamm(&arguments)
    });
    Vec::from_iter(runs).try_into().unwrap()
}

/// Returns the answer to an HTTP request, or the reason why there is none.
fn get(address: SocketAddr, path: &str) -> String {
    let mut answer = String::new();
    let asked = TcpStream::connect(address).and_then(|mut stream| {
        write!(
            stream,
            "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n"
        )?;
        stream.read_to_string(&mut answer)
    });
    asked.map_or_else(|error| error.to_string(), |_| answer)
}

/// Returns the words of each line, so that the widths of columns do not matter.
fn rows(text: &str) -> Vec<Vec<&str>> {
    text.lines()
        .map(|line| line.split_whitespace().collect())
        .collect()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part} is not in: {text}");
    }
}

#[test]
fn a_scrub_finds_damage_and_has_it_repaired() {
    let site = Site::filled(3);
    site.damage_record(2, 15);

    let [scrub, status] = run_block(&site, "cluster scrub");
    assert_eq!(scrub.code, 0, "{scrub:?}");
    let table = rows(&scrub.out);
    let findings: Vec<_> = table[1..]
        .iter()
        .map(|row| [row[0], row[3], row[4]])
        .collect();
    assert_eq!(
        findings,
        [["1", "0", "0"], ["2", "1", "1"], ["3", "0", "0"]]
    );
    assert_eq!(status.out.matches(" ago ").count(), 3, "{status:?}");

    let events = site.out(&[
        "cluster",
        "events",
        "--kind",
        "repair",
        "--subject",
        "orders-0",
    ]);
    assert_has(
        &events,
        &[
            "this replica is suspect",
            "offsets 15 to 15 are repaired from broker 1",
        ],
    );
    site.assert_all_copies_are_whole();

    let unknown = site.klamm(&["cluster", "scrub", "--broker", "9"]);
    assert_eq!(unknown.code, 1);
    assert_has(&unknown.err, &["there is no broker 9"]);
}

#[test]
fn a_loss_is_named_until_it_is_accepted() {
    let metrics = free_address().unwrap();
    let console = free_address().unwrap();
    let listeners = [metrics, console].map(|address| address.to_string());
    let settings = [
        ("klamm.metrics.listener", &*listeners[0]),
        ("klamm.console.listener", &*listeners[1]),
    ];
    let mut site = Site::start(1, &settings, &[]);
    site.fill(0..RECORDS);
    site.damage_record(1, 15);

    let scrub = site.klamm(&["cluster", "scrub", "--rate", "0"]);
    assert_eq!(scrub.code, 1, "{scrub:?}");
    let loss = "loss: orders-0 on broker 1, offsets 15 to 15: lost";
    assert_has(&scrub.out, &[loss]);
    site.assert_serves((0..RECORDS).filter(|number| *number != 15));

    let [health, events] = run_block(&site, "cluster events --kind repair");
    assert_eq!(
        (health.code, &*health.err),
        (1, "klamm: 1 partition has lost offsets\n")
    );
    assert_has(&events.out, &["offsets 15 to 15 are lost"]);
    assert_has(
        &site.klamm(&["doctor"]).out,
        &["critical: 1 partition has lost offsets: orders-0"],
    );
    let counted = [
        "\nklamm_lost_ranges 1\n",
        "\nklamm_repair_lost_offsets_total 1\n",
        "\nklamm_suspect_replicas 0\n",
    ];
    assert_has(&get(metrics, "/metrics"), &counted);
    until("the overview names the loss", || {
        containing(get(console, "/"), "1 partition has lost offsets")
    });
    assert_has(&get(console, "/brokers"), &["15 to 15", "Last scrub"]);

    // Neither a plan nor a restart ends it.
    site.out(&["partition", "accept-loss", "orders"]);
    site.stop(1);
    site.cluster.start_all().unwrap();
    site.until_health_names(&[loss]);

    let [plan, accepted] = run_block(&site, "accept-loss");
    assert_eq!(
        rows(&plan.out)[1][..6],
        ["orders-0", "1", "15", "to", "15", "lost"]
    );
    assert!(accepted.out.ends_with("\naccepted\n"), "{accepted:?}");
    let health: Value = serde_json::from_str(&site.out(&["cluster", "health", "--json"])).unwrap();
    assert!(
        health["copies"]["scrubs"]["1"]["finished_ms"].is_i64(),
        "{health}"
    );
    assert_has(&get(metrics, "/metrics"), &["\nklamm_lost_ranges 0\n"]);
}

#[test]
fn a_repair_names_the_broker_that_it_waits_for_and_a_person_ends_it() {
    // Without an authorizer, the audit log has no line for an anonymous user.
    let audited = [
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("super.users", "User:ANONYMOUS"),
    ];
    let mut site = Site::start(2, &audited, &[]);
    site.fill(0..RECORDS);
    site.stop(2);
    site.damage_record(1, 15);

    let scrub = site.klamm(&["cluster", "scrub"]);
    assert_eq!(scrub.code, 1, "{scrub:?}");
    assert_has(&scrub.err, &["broker 2 was not checked"]);
    site.until_health_names(&[
        "suspect: orders-0 on broker 1, offsets 15 to 15: waits for broker 2",
    ]);

    let doctor = site.klamm(&["doctor"]).out;
    let advice = doctor.lines().find(|line| line.contains("accept-loss"));
    let advice: Vec<&str> = advice.expect(&doctor).split_whitespace().collect();
    assert_has(
        &site.out(&advice[1..]),
        &["waits for broker 2", "\naccepted\n"],
    );

    site.assert_serves((0..RECORDS).filter(|number| *number != 15));
    assert!(!site.klamm(&["cluster", "health"]).out.contains("offsets"));
    let log = site.cluster.node(1).log();
    assert_has(
        &log,
        &[
            "api=AlterCopies count=1 names=[\"scrub\"]",
            "names=[\"accept the losses of orders-0\"]",
        ],
    );
}

#[test]
fn an_election_names_the_broker_that_it_waits_for_and_a_person_ends_it() {
    let mut site = Site::filled(3);
    site.stop(2);
    site.fill(RECORDS..RECORDS + 10);
    site.stop(3);

    // Broker 1 loses its log, so only broker 3 has the last records.
    site.stop(1);
    fs::remove_dir_all(site.replica(1)).unwrap();
    for id in [1, 2] {
        site.cluster.node_mut(id).start().unwrap();
    }

    site.until_health_names(&["election: orders-0 waits for broker 3"]);
    let event = site
        .cluster
        .node(CONTROLLER)
        .wait_for("no leader for orders-0: ");
    let advice = event.split('`').nth(1).expect(&event);
    assert!(
        blocks("guides/operate/disasters.md", "sh").contains(&format!("{advice}\n")),
        "{event}"
    );

    let [election] = run_block(&site, "elect-leader");
    assert_eq!(
        election.out, "elected a leader of orders-0\n",
        "{election:?}"
    );
    site.assert_serves(0..RECORDS);
}

#[test]
fn a_coordinator_that_cannot_replay_a_record_is_not_healthy() {
    let mut site = Site::start(1, &[("offsets.topic.num.partitions", "1")], &[]);
    site.klamm(&["group", "describe", "billing"]);
    site.until_healthy();

    // Only this client id may write to an internal topic. The key is too short for a record's type.
    let produce = [
        "produce",
        "__consumer_offsets",
        "--key",
        "x",
        "--property",
        "client.id=__admin_client",
    ];
    let written = site.klamm_with_input(&produce, "y\n");
    assert_eq!(written.code, 0, "{written:?}");
    site.stop(1);
    site.cluster.start_all().unwrap();

    site.until_health_names(&["unloadable coordinator: __consumer_offsets-0 on broker 1"]);
}
