//! Every target with its first inputs, each as it is and with some changes: what a build without instrumentation can tell.

use std::panic::catch_unwind;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::{env, fs};

use klamm_fuzz::binlog::Tally;
use klamm_random::Random;

/// The inputs of all targets.
static CORPUS: LazyLock<PathBuf> = LazyLock::new(|| {
    let corpus = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("corpus");
    klamm_fuzz::seeds::write(&corpus).expect("golden data");
    corpus
});

/// Changed copies of each input, for the targets that have hundreds of inputs and for those that have a few.
const FEW_CHANGES: u64 = 20;
const MANY_CHANGES: u64 = 300;

fn inputs(target: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(CORPUS.join(target)).expect("inputs");
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("a file").path()).collect();
    paths.sort();
    assert!(!paths.is_empty(), "{target} has no inputs");
    paths
}

/// Runs a target with its inputs. The same ones every time.
fn replay<T>(target: &str, run: fn(&[u8]) -> T, usual_changes: u64) {
    let changes =
        env::var("FUZZ_CHANGES").map_or(usual_changes, |count| count.parse().expect("a number"));
    let mut failures = Vec::new();
    for path in inputs(target) {
        let input = fs::read(&path).expect("an input");
        let fails = |number: &u64| catch_unwind(|| drop(run(&changed(&input, *number)))).is_err();
        failures.extend(
            (0..=changes)
                .find(fails)
                .map(|number| format!("{}, change {number}", path.display())),
        );
    }
    assert!(failures.is_empty(), "{target}: {failures:#?}");
}

/// Returns the inputs that a parser refuses. Changes of such an input would test only its first check.
fn refused(target: &str, run: fn(&[u8]) -> bool) -> Vec<PathBuf> {
    inputs(target)
        .into_iter()
        .filter(|path| !run(&fs::read(path).expect("an input")))
        .collect()
}

/// An input with some bytes replaced, cut out or put in; number 0 is the input itself.
fn changed(input: &[u8], number: u64) -> Vec<u8> {
    let mut bytes = input.to_vec();
    let mut numbers = Random::new(number + input.len() as u64);
    let mut random = |below: usize| numbers.index(below);
    if number == 0 {
        return bytes;
    }
    for _ in 0..=random(4) {
        let at = random(bytes.len());
        let interesting = [0, 1, 0x7f, 0x80, 0xff, random(256) as u8];
        let byte = interesting[random(interesting.len())];
        match random(8) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, byte),
            2 => drop(bytes.drain(at..(at + 1 + random(8)).min(bytes.len()))),
            // The next two keep a text a text: they repeat a piece of it, or put one of its bytes elsewhere.
            3 => {
                let piece: Vec<u8> = bytes
                    .iter()
                    .skip(random(bytes.len()))
                    .take(1 + random(24))
                    .copied()
                    .collect();
                bytes.splice(at..at, piece).for_each(drop);
            }
            4 | 5 if !bytes.is_empty() => bytes[at] = bytes[random(bytes.len())],
            _ => bytes
                .iter_mut()
                .skip(at)
                .take(1 + random(4))
                .for_each(|place| *place = byte),
        }
    }
    bytes
}

macro_rules! targets {
    ($($name:ident)*) => {
        $(#[test]
        fn $name() {
            replay(stringify!($name), klamm_fuzz::$name::run, FEW_CHANGES);
        })*
    };
}

targets!(requests responses stored_records record_batches compression log_folder log_files metadata_log settings);

macro_rules! parsers {
    ($($name:ident)*) => {
        $(#[test]
        fn $name() {
            assert_eq!(refused(stringify!($name), klamm_fuzz::$name::run), Vec::<PathBuf>::new());
            replay(stringify!($name), klamm_fuzz::$name::run, MANY_CHANGES);
        })*
    };
}

parsers!(avro backup_manifests binlog ddl filters iceberg_manifests mongodb_replies protobuf sasl tokens);

/// Many of these chains are made to be refused.
#[test]
fn der() {
    assert!(refused("der", klamm_fuzz::der::run).len() < inputs("der").len());
    replay("der", klamm_fuzz::der::run, FEW_CHANGES);
}

/// A comparison that no value reaches cannot fail.
#[test]
#[expect(clippy::print_stderr, reason = "the counts are shown with --nocapture")]
fn the_second_opinion_sees_values_of_every_type() {
    let mut tally = Tally::default();
    for path in inputs("binlog") {
        let before = tally.agreed.values().sum::<usize>();
        klamm_fuzz::binlog::read(&fs::read(&path).expect("an input"), &mut tally);
        let after = tally.agreed.values().sum::<usize>();
        assert!(after > before, "{} has no value", path.display());
    }

    let expected = "BIT BLOB DATETIME DATETIME2 DOUBLE ENUM FLOAT GEOMETRY INT24 JSON LONG LONGLONG NEWDATE \
        NEWDECIMAL NULL SET SHORT STRING TIME TIME2 TIMESTAMP TIMESTAMP2 TINY VARCHAR VECTOR YEAR";
    let types: Vec<_> = tally.agreed.keys().map(String::as_str).collect();
    assert_eq!(types.join(" "), expected);
    assert!(tally.agreed.values().all(|count| *count >= 3), "{tally:#?}");
    eprintln!("{tally:#?}");
}
