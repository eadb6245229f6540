//! `klamm table`: the rows that reach an Iceberg table, and what a rebuild and a drop remove.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use klamm_harness::waiting::{equal, until};
use klamm_iceberg::unstable::{Reader, Stored};

use super::connect::Worker;
use crate::binary::Broker;

const WAREHOUSE: &str = "iceberg.catalog.warehouse";

/// Returns the sorted `id` column of the current snapshot. `None` if the table does not exist.
fn ids(catalog: &Reader, table: &str) -> Option<Vec<i128>> {
    let mut ids = Vec::new();
    catalog.columns(table).unwrap()?;
    let scanned = catalog.scan(table, &["id"], &mut |row| {
        let [Stored::Exact { unscaled, scale: 0 }] = row[..] else {
            panic!("{row:?} is not an integer");
        };
        ids.push(unscaled);
        Ok(())
    });
    scanned.unwrap();
    ids.sort_unstable();
    Some(ids)
}

fn files_below(path: &Path) -> Vec<PathBuf> {
    if path.is_file() {
        return vec![path.to_owned()];
    }
    let entries = fs::read_dir(path).unwrap();
    entries
        .flat_map(|entry| files_below(&entry.unwrap().path()))
        .collect()
}

#[test]
fn a_table_is_filled_rebuilt_and_dropped() {
    let directory = tempfile::tempdir().unwrap();
    let warehouse = directory.path().join("warehouse");
    fs::create_dir(&warehouse).unwrap();
    let config = directory.path().join("table.properties");
    let settings = format!(
        "{WAREHOUSE}={}\ncommit.interval.ms=1000",
        warehouse.display()
    );
    fs::write(&config, settings).unwrap();

    // The reader blocks this thread, and needs a runtime on another one.
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let settings = BTreeMap::from([(WAREHOUSE.to_owned(), warehouse.display().to_string())]);
    let catalog = runtime.block_on(async { Reader::open(&settings) }).unwrap();
    let wait_for_ids = |expected: &[i128]| {
        until("the commit", || {
            equal(ids(&catalog, "default.orders"), Some(expected.to_vec()))
        });
    };

    let broker = Broker::start(&directory.path().join("data"));
    let worker = Worker::start(&broker, &[]);
    let table = |arguments: &[&str], expected_code| {
        let options = ["--url", &worker.url, "--config", config.to_str().unwrap()];
        let run = broker.klamm(&[&["table"], arguments, &options].concat());
        assert_eq!(run.code, expected_code, "{arguments:?}: {run:?}");
        run
    };
    broker.out_with_input(
        &["produce", "orders", "--create"],
        b"{\"id\":1}\n{\"id\":2}",
    );
    table(&["create", "orders"], 0);
    wait_for_ids(&[1, 2]);

    // The first row now exists only in the table, so a rebuild would lose it.
    broker.out(&[
        "topic",
        "delete-records",
        "orders",
        "--before=1",
        "--execute",
    ]);
    let rejected = table(&["rebuild", "orders"], 1);
    assert!(rejected.err.contains("--allow-missing"), "{rejected:?}");
    let rebuilt = table(&["rebuild", "orders", "--allow-missing"], 0);
    let old_table = rebuilt.out.split_whitespace().last().unwrap();
    assert_eq!(ids(&catalog, old_table), Some(vec![1, 2]));
    assert_eq!(ids(&catalog, "default.orders"), Some(vec![2]));

    // The old table's files share a directory with the new table's metadata.
    table(&["drop", old_table], 0);
    assert_eq!(ids(&catalog, old_table), None);
    broker.out_with_input(&["produce", "orders"], b"{\"id\":3}");
    wait_for_ids(&[2, 3]);

    // A reset deletes the offsets that the table stores and keeps its rows, so they are duplicated.
    for line in [
        "stop table-orders",
        "offsets table-orders --reset",
        "resume table-orders",
    ] {
        let run = worker.ask(line);
        assert_eq!(run.code, 0, "{line}: {run:?}");
    }
    wait_for_ids(&[2, 2, 3, 3]);

    let unrelated = warehouse.join("default/orders/notes.txt");
    fs::write(&unrelated, "not part of any snapshot").unwrap();
    assert_eq!(
        table(&["drop", "orders"], 0).out,
        "deleted connector table-orders, and dropped table default.orders\n"
    );
    assert_eq!(files_below(&warehouse), [unrelated]);
    assert_eq!(broker.consume("orders"), [r#"1 {"id":2}"#, r#"2 {"id":3}"#]);
}
