//! The commands of the manual's sections on the trash.

use std::fs;
use std::ops::Range;

use klamm_harness::waiting::{containing, equal, until};
use serde_json::Value;

use super::{BROKERS, Site};
use crate::broker::manual::blocks;

const EMPTY: &str = "the trash is empty\n";

impl Site {
    /// Runs each line of the manual's block that has these words, and returns what they print.
    fn run_block(&self, words: &str) -> String {
        let blocks = blocks("guides/operate/disasters.md", "sh");
        let block = blocks.iter().find(|block| block.contains(words));
        let lines = block.expect("the page has this block").lines();
        lines
            .map(|line| self.out(line.strip_prefix("klamm ").unwrap()))
            .collect()
    }

    fn produce(&self, numbers: Range<i64>) {
        let lines: String = numbers.map(|number| format!("{number}\n")).collect();
        let run = self.klamm_with_input("produce orders", &lines);
        assert_eq!(run.code, 0, "{run:?}");
    }

    fn numbers(&self, options: &str) -> Vec<i64> {
        let out = self.out(&format!("consume orders --from-beginning {options}"));
        out.lines().map(|line| line.parse().unwrap()).collect()
    }

    fn trash(&self) -> Value {
        serde_json::from_str(&self.out("trash list --json")).unwrap()
    }

    fn wait_for_folders_in_trash(&self, count: usize) {
        until("the folders to be in the trash", || {
            equal(self.trash()["folders"].as_array().unwrap().len(), count)
        });
    }
}

#[test]
fn a_deleted_topic_comes_back_after_a_restart_with_its_settings_and_offsets() {
    let mut site = Site::start(&[]);
    site.run_block("klamm.trash.retention.ms");
    site.out("topic create orders --replica-assignment 1:2:3 --config file.delete.delay.ms=0 --config retention.ms=1234567890");
    site.produce(0..100);
    site.out("topic delete-records orders --before 10 --execute");
    let first = site.numbers("--group billing --max-count 30");
    assert_eq!(first, Vec::from_iter(10..40));

    site.out("topic delete orders");
    site.wait_for_folders_in_trash(3);
    assert!(site.logs().contains("topic orders with the id"));
    site.cluster.stop_all().unwrap();
    site.start_all();

    let printed = site.run_block("topic undelete");
    let undeleted = "undeleted orders with 1 partition and the offsets of 1 group\n";
    assert!(printed.ends_with(undeleted), "{printed}");
    site.wait_for_health();
    until("an empty trash", || equal(site.out("trash list"), EMPTY));
    assert!(site.logs().contains("is undeleted"));

    site.produce(100..110);
    assert_eq!(site.numbers("-e"), Vec::from_iter(10..110));
    assert_eq!(site.numbers("-e --group billing"), Vec::from_iter(40..110));
    assert!(site.out("topic describe orders").contains("1234567890"));
}

#[test]
fn a_broker_that_was_down_follows_the_deletion_and_the_undelete() {
    let mut site = Site::start(&["klamm.trash.retention.ms=3600000"]);
    site.out("topic create orders --replica-assignment 3:1:2");
    site.produce(0..10);
    site.cluster.node_mut(3).stop().unwrap();
    site.produce(10..20);
    site.out("topic delete orders");

    // Its folder is no stray: it has replayed the deletion.
    site.start_all();
    site.wait_for_folders_in_trash(3);
    assert_eq!(site.trash()["folders"][2]["kind"], "deleted");

    // A producer may have created the topic again.
    site.out("topic create orders");
    let refused = site.klamm("topic undelete orders");
    assert!(
        refused.err.contains("a new topic orders exists"),
        "{refused:?}"
    );
    let id = site.trash()["topics"][0]["id"].as_str().unwrap().to_owned();
    site.out("topic delete orders");
    until("two topics of that name", || {
        equal(site.trash()["topics"].as_array().unwrap().len(), 2)
    });
    let ambiguous = site.klamm("topic undelete orders");
    assert!(
        ambiguous.err.contains(&format!("--id {id}")),
        "{ambiguous:?}"
    );

    // The preferred leader lacks records, and must not lead with them.
    site.out(&format!("topic undelete orders --id {id}"));
    site.wait_for_health();
    assert_eq!(site.numbers("-e"), Vec::from_iter(0..20));

    site.out("trash remove orders");
    assert_eq!(site.out("trash list"), EMPTY);
    assert_eq!(site.numbers("-e").len(), 20);
}

#[test]
fn a_topic_that_expires_leaves_the_disk_of_a_broker_that_was_down() {
    let mut site = Site::start(&["log.segment.delete.delay.ms=100"]);
    site.out("topic create orders --replica-assignment 1:2:3");
    site.out("topic create moved --replica-assignment 1:3");
    site.produce(0..10);
    fs::create_dir(site.folders(1, "orders-0")[0].join("left-by-hand")).unwrap();

    site.cluster.node_mut(3).stop().unwrap();
    site.out("topic delete orders");
    site.out("partition reassign --topic moved --to 1,2 --execute");
    site.start_all();

    until("the folders to go", || {
        let left = BROKERS.map(|id| site.folders(id, "orders-0"));
        equal(
            [left.concat(), site.folders(3, "moved-0")].concat().len(),
            0,
        )
    });
    until("the topic to expire", || {
        equal(site.out("trash list"), EMPTY)
    });
    let late = site.klamm("topic undelete orders");
    assert!(
        late.code == 1 && late.err.contains("is in the trash"),
        "{late:?}"
    );
    site.cluster.check_alive().unwrap();
}

#[test]
fn a_topic_that_lacks_a_partition_comes_back_only_if_a_person_allows_it() {
    let site = Site::start(&["klamm.trash.retention.ms=3600000"]);
    site.out("topic create orders --replica-assignment 1,2");
    let run = site.klamm_with_input("produce orders --partition 0", "7\n");
    assert_eq!(run.code, 0, "{run:?}");
    site.out("topic delete orders");
    site.wait_for_folders_in_trash(2);

    let folder = site.folders(2, "orders-1").remove(0);
    site.out(&format!("trash remove {}", folder.display()));
    let refused = site.klamm("topic undelete orders");
    assert!(
        refused.code == 1 && refused.err.contains("orders-1 would be empty"),
        "{refused:?}"
    );

    site.out("topic undelete orders --allow-loss");
    site.wait_for_health();
    assert_eq!(site.numbers("-e"), [7]);
}

#[test]
fn a_stray_stays_until_a_person_removes_it() {
    let mut site = Site::start(&["log.segment.delete.delay.ms=0"]);
    site.cluster.node_mut(3).stop().unwrap();
    let [first, second] = site.directories(3);
    let of_earlier_release = "old-0.000001a3185cd0000000000000000003-stray";
    fs::create_dir(first.join(of_earlier_release)).unwrap();
    fs::create_dir(second.join("unknown-0")).unwrap();
    site.start_all();

    let doctor = until("the doctor to name them", || {
        containing(site.klamm("doctor").out, "2 folders have been set aside")
    });
    assert!(
        doctor.contains("old-0") && doctor.contains("unknown-0"),
        "{doctor}"
    );
    assert!(
        doctor.contains("klamm trash remove --strays --broker 3"),
        "{doctor}"
    );
    assert_eq!(
        site.klamm("trash remove unknown").code,
        1,
        "it is no deleted topic"
    );

    let printed = site.run_block("trash remove --strays");
    assert!(
        printed.contains("metadata does not assign this replica"),
        "{printed}"
    );
    assert_eq!(printed.matches("removed /").count(), 2, "{printed}");
    assert_eq!(site.out("trash list"), EMPTY);
    assert!(!site.klamm("doctor").out.contains("set aside"));
}

#[test]
fn a_topic_name_selects_cut_segments_only_once_the_topic_is_gone() {
    let site = Site::start(&[]);
    site.out("topic create live");
    let [directory, _] = site.directories(3);

    for (topic, is_removed) in [("live", false), ("gone", true)] {
        let folder = directory.join(format!("{topic}-0.00000000000000000000000000000001-stray"));
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("00000000000000000000.log.kept"), "").unwrap();

        let code = site.klamm(&format!("trash remove {topic} --yes")).code;
        assert_eq!((code == 0, !folder.exists()), (is_removed, is_removed));
    }
}
