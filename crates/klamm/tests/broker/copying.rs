//! The risks at which `topic copy` and `restore --at` stop, and the flags that accept them. `round_trip` tests what they carry.

use crate::binary::Broker;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Checks that a copy and its dry run stop with this flag, and that the flag lets it run.
#[track_caller]
fn assert_needs(broker: &Broker, line: &str, flag: &str) {
    // Retention may move the start of an earlier copy at any time.
    let ends = || {
        let offsets = broker.out(&words("topic offsets ^.* --json"));
        String::from_iter(offsets.lines().filter(|line| !line.contains("\"first\"")))
    };
    let before = ends();
    for line in [line, &format!("{line} --dry-run")] {
        let run = broker.klamm(&words(line));
        assert!(run.code == 1 && run.err.contains(flag), "{line}: {run:?}");
    }
    assert_eq!(ends(), before);

    let accepted = broker.klamm(&words(&format!("{line} {flag}")));
    assert!(
        accepted.code == 0 && accepted.err.contains("warning"),
        "{accepted:?}"
    );
}

#[test]
fn a_target_that_would_lose_records_or_timestamps_stops_the_copy() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&words("topic create old -c retention.ms=-1"));
    broker.out(&words("topic create table -c cleanup.policy=compact"));
    broker.out_with_input(&words("produce old --timestamp 20d"), b"a\n");
    broker.out_with_input(&words("produce table -k k"), b"a\n");
    let rules = "topic-rules: {short: {topics: ruled.*, settings: {retention.ms: 1h..30d, cleanup.policy: [delete]}}}";
    broker.out_with_input(&words("apply - --execute"), rules.as_bytes());
    broker.out(&words("topic create weekly"));
    broker.out(&words(
        "topic create stamping -c message.timestamp.type=LogAppendTime",
    ));

    for copy in [
        "old ruled-1",
        "table ruled-2",
        "old weekly",
        "old brief --config retention.ms=1d",
        "old stamping",
    ] {
        assert_needs(&broker, &format!("topic copy {copy}"), "--allow-data-loss");
    }
    broker.out(&words("topic copy old ruled-3 --config retention.ms=30d"));
    assert_eq!(broker.consume("ruled-3"), ["0 a"]);
}

#[test]
fn a_new_target_keeps_timestamps_although_its_cluster_replaces_them() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&words("topic create t -c retention.ms=-1"));
    broker.out_with_input(&words("produce t --timestamp 5"), b"a\n");
    broker.out(&words(
        "config set --cluster log.message.timestamp.type=LogAppendTime",
    ));

    broker.out(&words("topic copy t u"));
    assert_eq!(broker.out(&words("consume u -e -f %T")), "5");
}

#[test]
fn split_keys_are_merged_by_timestamp_unless_that_leaves_their_order_open() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&words("topic create t -p 3 -c retention.ms=-1"));
    // The partitions take turns in long runs. Once there are 100, each has more than its share of the merge's memory.
    let padding = "x".repeat(2000);
    let lines = (0..3000).map(|number| {
        let partition = 2 - number / 500 % 3;
        let record = serde_json::json!({
            "key": number % 7, "value": format!("{number} {padding}"), "partition": partition, "timestamp": number,
        });
        format!("{record}\n")
    });
    broker.klamm_with_input(
        &words("produce t --json"),
        String::from_iter(lines).as_bytes(),
    );
    broker.out(&words("topic alter t --partitions 100"));

    broker.out(&words("topic copy t merged --to-partitions 1"));
    let timestamps = String::from_iter((0..3000).map(|number| format!("{number},")));
    assert_eq!(broker.out(&words("consume merged -e -f %T,")), timestamps);

    broker.out_with_input(&words("produce t -k 3 -p 50 --timestamp 3"), b"twin\n");
    assert_needs(
        &broker,
        "topic copy t u --to-partitions 1",
        "--allow-reordering",
    );
    assert_eq!(broker.klamm(&words("topic copy t same")).code, 0);
}

#[test]
fn a_record_that_the_target_would_reject_stops_the_copy_and_its_dry_run() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&words("topic create t"));
    broker.out_with_input(
        &words("produce t"),
        format!("a\n{}\n", "x".repeat(5000)).as_bytes(),
    );

    for setting in ["cleanup.policy=compact", "max.message.bytes=1000"] {
        for flag in ["", " --dry-run"] {
            let run = broker.klamm(&words(&format!("topic copy t u --config {setting}{flag}")));
            assert!(run.code == 1 && run.err.contains("would reject"), "{run:?}");
        }
    }
    assert_needs(
        &broker,
        "topic copy t u --config retention.bytes=1000",
        "--allow-data-loss",
    );
}

#[test]
fn tombstones_reach_the_keys_of_a_compacted_target_or_stop_the_copy() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    let lines = |value| String::from_iter((0..12).map(|key| format!("k{key}:{value}\n")));
    for (topic, partitioner, value) in [("deletes", "murmur2", ""), ("table", "crc32", "old")] {
        broker.out(&words(&format!(
            "topic create {topic} -p 4 -c cleanup.policy=compact"
        )));
        let line = format!("produce {topic} -K: --null-marker= --partitioner {partitioner}");
        broker.out_with_input(&words(&line), lines(value).as_bytes());
    }

    broker.out(&words("topic copy deletes table --append"));
    let places = broker.out(&words("consume table -e -f %k@%p\\n"));
    assert_eq!(places.lines().count(), 24);
    assert_eq!(
        std::collections::BTreeSet::from_iter(places.lines()).len(),
        12
    );
    assert_needs(
        &broker,
        "topic copy deletes table --append --partitioner murmur2",
        "--allow-reordering",
    );
    // The table's keys are now in two partitions each.
    assert_needs(
        &broker,
        "topic copy table half -p 0,1",
        "--allow-reordering",
    );
}

#[tokio::test]
async fn a_subjects_default_metadata_does_not_make_an_old_schema_the_latest() {
    use klamm_registry::{Client, Schema, SchemaType};

    let data = tempfile::tempdir().unwrap();
    let (broker, url) = super::registry::with_registry(data.path());
    let client = Client::new(&url).unwrap();
    let [int, long] = [r#""int""#, r#""long""#].map(|text| Schema::new(SchemaType::Avro, text));
    client.register("t-value", &int).await.unwrap();
    let produce = format!("produce t --create --schema latest --registry {url}");
    broker.out_with_input(&words(&produce), b"1\n");
    client.register("t-value", &long).await.unwrap();
    let config = serde_json::json!({ "defaultMetadata": { "properties": { "x": "y" } } });
    client
        .request("PUT", &["config", "t-value"], "", config.clone())
        .await
        .unwrap();

    for flag in ["", " --append"] {
        broker.out(&words(&format!("topic copy t u --registry {url}{flag}")));
        let client = Client::new(&url).unwrap();
        assert_eq!(client.versions("u-value").await.unwrap(), [1, 2]);
        assert_eq!(client.version("u-value", 2).await.unwrap().schema, long);
    }
    let carried = client
        .request("GET", &["config", "u-value"], "", serde_json::Value::Null)
        .await
        .unwrap();
    assert_eq!(carried["defaultMetadata"], config["defaultMetadata"]);
}

#[test]
fn a_time_range_that_would_miss_late_records_stops_the_copy() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&words("topic create t -p 1 -c retention.ms=-1"));
    let records = [1000, 2000, 5000, 3000, 6000]
        .map(|timestamp| format!("{{\"value\":{timestamp},\"timestamp\":{timestamp}}}\n"));
    broker.out_with_input(&words("produce t --json"), records.concat().as_bytes());
    let copied = |target: &str, options: &str| {
        let run = broker.klamm(&words(&format!("topic copy t {target} {options}")));
        assert_eq!(run.code, 0, "{run:?}");
        broker.out(&["consume", target, "-e"])
    };

    for options in ["--until @4000", "--from @2000 --until @4000 --dry-run"] {
        let run = broker.klamm(&words(&format!("topic copy t stopped {options}")));
        assert!(
            run.code == 1
                && run.err.contains("t-0, offset 3")
                && run.err.contains("--allow-data-loss"),
            "{run:?}"
        );
    }
    assert_eq!(broker.out(&words("topic list")), "t\n");

    assert_eq!(
        copied("a", "--until @4000 --allow-data-loss"),
        "1000\n2000\n"
    );
    assert_eq!(
        copied("b", "--filter @timestamp<4000"),
        "1000\n2000\n3000\n"
    );
    // These leave the late record out anyway.
    assert_eq!(copied("c", "--until @3000"), "1000\n2000\n");
    assert_eq!(copied("d", "--from @3500 --until @4000"), "");
    assert_eq!(copied("e", "--until @4000 --filter @offset<1"), "1000\n");
}

#[test]
fn a_timestamp_in_the_future_stops_a_restore_to_a_time() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    let folder = tempfile::tempdir().unwrap();
    let now_ms = || std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let back_up = |location: &str| broker.out(&["backup", "--to", location, "--once"]);
    // Only the first location has a restore point from before the time.
    let locations = ["both", "later"].map(|name| folder.path().join(name).display().to_string());

    broker.out(&words("topic create t -p 1"));
    broker.out_with_input(&words("produce t"), b"a\n");
    back_up(&locations[0]);
    let future = format!("produce t --timestamp {}", now_ms() + 600_000);
    broker.out_with_input(&words(&future), b"b\n");
    broker.out_with_input(&words("produce t"), b"c\n");
    let at_ms = now_ms();
    broker.out_with_input(&words("produce t"), b"d\n");

    for (location, target) in locations.iter().zip(["x", "y"]) {
        back_up(location);
        let line = format!("restore --from {location} --topic t={target} --at {at_ms} --execute");
        let run = broker.klamm(&words(&line));
        assert!(
            run.code == 1 && format!("{run:?}").contains("--allow-data-loss"),
            "{run:?}"
        );
        assert!(!broker.out(&words("topic list")).contains(target));

        let accepted = broker.klamm(&words(&format!("{line} --allow-data-loss")));
        assert_eq!(accepted.code, 0, "{accepted:?}");
        assert_eq!(broker.out(&["consume", target, "-e"]), "a\n");
    }
}
