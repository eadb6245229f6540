//! Damaged files that the node itself lives by: what must not be guessed is refused, and the rest is repaired.

use std::fs;
use std::ops::Range;
use std::path::Path;

use crate::bad_input::folder::{assert_refused, copy, flip};
use crate::binary::{Broker, klamm};

const LOG: &str = "__cluster_metadata-0/00000000000000000000.log";
const SNAPSHOT: &str = "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint";

/// A folder with a topic, after a clean stop.
fn stopped(data: &Path) {
    let broker = Broker::start(data);
    broker.out(&["topic", "create", "kept"]);
    broker.out_with_input(&["produce", "kept"], b"a\nb\n");
    broker.stop();
}

#[test]
fn what_cannot_be_trusted_is_named_and_left_alone() {
    let base = tempfile::tempdir().unwrap();
    stopped(base.path());
    let table: [(&str, &[u8]); 4] = [
        ("meta.properties", b"\xff\x00"),
        ("meta.properties", b""),
        ("meta.properties", b"version=1\nnode.id=1\n"),
        ("meta.properties", b"version=99\nnode.id=1\ncluster.id=x\n"),
    ];
    for (file, bytes) in table {
        let data = tempfile::tempdir().unwrap();
        copy(base.path(), data.path());
        let path = data.path().join(file);
        fs::write(&path, bytes).unwrap();
        let advice = "again, with the lines version=1, node.id=1, cluster.id=";
        assert_refused(data.path(), &[], &[path.to_str().unwrap(), advice]);
    }
}

#[test]
fn what_has_cost_no_record_is_named_and_repaired() {
    let base = tempfile::tempdir().unwrap();
    stopped(base.path());
    let mut snapshot = fs::read(base.path().join(SNAPSHOT)).unwrap();
    snapshot[100] ^= 1;
    let table: [(&str, &[u8]); 4] = [
        ("__cluster_metadata-0/quorum-state", b"{\"leaderId\":"),
        ("__cluster_metadata-0/quorum-state", b""),
        (SNAPSHOT, b""),
        (SNAPSHOT, &snapshot),
    ];
    for (file, bytes) in table {
        let data = tempfile::tempdir().unwrap();
        copy(base.path(), data.path());
        let path = data.path().join(file);
        fs::write(&path, bytes).unwrap();

        let broker = Broker::start(data.path());
        let [warning] = &broker.warnings_of_start()[..] else {
            panic!("{:?}", broker.warnings_of_start())
        };
        assert!(warning.contains("repaired without data loss"), "{warning}");
        assert!(warning.contains(path.to_str().unwrap()), "{warning}");
        assert_eq!(broker.consume("kept"), ["0 a", "1 b"]);
    }
}

#[test]
fn a_changed_byte_of_metadata_is_never_believed() {
    let base = tempfile::tempdir().unwrap();
    stopped(base.path());
    let bytes = fs::read(base.path().join(LOG)).unwrap();
    for batch in batches(&bytes) {
        // The batch's length, a timestamp, the first record's length, and the end of the last record.
        for at in [
            batch.start + 10,
            batch.start + 30,
            batch.start + 61,
            batch.end - 1,
        ] {
            assert_change_refused(base.path(), bytes.len() - at);
        }
    }
    // The offset is not covered by the CRC: the last batch claims to be far behind the others.
    let last = batches(&bytes).pop().unwrap();
    assert_change_refused(base.path(), bytes.len() - last.start - 5);
}

fn assert_change_refused(base: &Path, from_end: usize) {
    let data = tempfile::tempdir().unwrap();
    copy(base, data.path());
    let path = data.path().join(LOG);
    flip(&path, from_end);
    assert_refused(
        data.path(),
        &[],
        &[path.to_str().unwrap(), "klamm quorum recover"],
    );
}

/// Where the batches of a file lie.
fn batches(bytes: &[u8]) -> Vec<Range<usize>> {
    let mut found: Vec<Range<usize>> = Vec::new();
    while let Some(rest) = bytes
        .get(found.last().map_or(0, |last| last.end)..)
        .filter(|rest| !rest.is_empty())
    {
        let start = bytes.len() - rest.len();
        let length = u32::from_be_bytes(*rest[8..].first_chunk().unwrap()) as usize;
        found.push(start..start + 12 + length);
    }
    found
}

/// Makes one more change, and truncates the log inside its record. The log's very last batch would
/// not do, since a shutdown on a slow disk does not wait until that is flushed.
fn tear(data: &Path) {
    let broker = Broker::start(data);
    broker.out(&["quota", "set", "--user=torn-user", "producer_byte_rate=1"]);
    broker.stop();

    let path = data.join(LOG);
    let log = fs::read(&path).unwrap();
    let position = log.windows(9).position(|bytes| bytes == b"torn-user");
    fs::write(path, &log[..position.unwrap()]).unwrap();
}

#[test]
fn a_torn_end_of_the_metadata_log_is_cut_off_and_said() {
    let data = tempfile::tempdir().unwrap();
    stopped(data.path());
    let mut bytes = fs::read(data.path().join(LOG)).unwrap();
    let last = batches(&bytes).pop().unwrap();
    bytes.extend_from_within(last.start..last.end - 7);
    fs::write(data.path().join(LOG), bytes).unwrap();
    fs::remove_file(data.path().join(".kafka_cleanshutdown")).unwrap();
    let broker = Broker::start(data.path());
    let warnings = broker.warnings_of_start();
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(
        warnings[0].contains("__cluster_metadata-0 was recovered"),
        "{warnings:?}"
    );
    assert!(
        warnings[0].contains("bytes truncated at offset"),
        "{warnings:?}"
    );
    assert_eq!(broker.consume("kept"), ["0 a", "1 b"]);
}

/// The ledger tells a flushed batch from a torn one, also after a crash.
#[test]
fn a_flushed_end_of_the_metadata_log_is_given_up_only_by_a_person() {
    for was_clean in [true, false] {
        let data = tempfile::tempdir().unwrap();
        stopped(data.path());
        tear(data.path());
        if !was_clean {
            for file in [".kafka_cleanshutdown", "recovery-point-offset-checkpoint"] {
                fs::remove_file(data.path().join(file)).unwrap();
            }
        }
        assert_refused(data.path(), &[], &[data.path().join(LOG).to_str().unwrap()]);

        let run = klamm(&[
            "quorum",
            "recover",
            "--data",
            data.path().to_str().unwrap(),
            "--execute",
        ]);
        assert!(
            run.code == 0 && run.out.contains("Lost: the metadata log offsets"),
            "{}{}",
            run.out,
            run.err
        );
        assert_eq!(Broker::start(data.path()).consume("kept"), ["0 a", "1 b"]);
    }
}

#[test]
fn a_garbled_mark_of_the_clean_stop_still_is_one() {
    let data = tempfile::tempdir().unwrap();
    stopped(data.path());
    fs::write(data.path().join(".kafka_cleanshutdown"), b"\xff\x00").unwrap();
    let broker = Broker::start(data.path());
    assert_eq!(broker.warnings_of_start(), [""; 0]);
    assert_eq!(broker.consume("kept"), ["0 a", "1 b"]);
}
