//! Whole comparisons of tables in memory, with a pipeline that a script drives.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use klamm_connect_api::Error;
use klamm_connect_api::config::Settings;

use super::*;
use crate::limits::SUSPECTS_MAX;
use crate::sides::{Column, Layout, Projection, RowVisitor, Tables};
use crate::values::{Kind, Value};

#[derive(Clone, Default)]
struct Table {
    columns: Vec<&'static str>,
    has_key: bool,
    rows: Vec<Vec<i64>>,
}

#[derive(Clone)]
struct Memory(Arc<Mutex<Table>>);

/// Gets the source, the copy and the number of the look.
type Script = Box<dyn FnMut(&mut Table, &mut Table, i64) -> Progress>;

struct ScriptedPipeline {
    source: Memory,
    copy: Memory,
    looks: i64,
    script: Script,
}

impl Memory {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap()
    }
}

impl Tables for Memory {
    fn describe(&mut self, _: &TableName) -> Result<Option<Layout>, Error> {
        let table = self.table();
        let column = |name: &&str| Column {
            name: (*name).to_owned(),
            kind: Kind::Number,
            type_name: String::new(),
            is_generated: false,
        };
        Ok(Some(Layout {
            columns: table.columns.iter().map(column).collect(),
            key: Vec::from_iter(table.has_key.then_some(0)),
            from: String::new(),
        }))
    }

    fn read(
        &mut self,
        reading: &Projection,
        _: Option<&str>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error> {
        for row in &self.table().rows {
            let values = reading
                .columns
                .iter()
                .map(|index| Value::Number(row[*index].to_string()));
            visit(values.collect())?;
        }
        Ok(())
    }

    fn condition(&self, _: &Projection, keys: &[Vec<Value>]) -> Option<String> {
        let is_few = keys.len() < 10;
        is_few.then(|| Vec::from_iter(keys.iter().map(|key| key[0].to_string())).join(","))
    }
}

impl Pipeline for ScriptedPipeline {
    fn mark(&mut self, _: usize) {}

    fn progress(&mut self, _: usize) -> Result<Progress, Error> {
        self.looks += 1;
        Ok((self.script)(
            &mut self.source.table(),
            &mut self.copy.table(),
            self.looks,
        ))
    }

    fn pause(&mut self) {}
}

fn table(rows: &[[i64; 2]]) -> Table {
    Table {
        columns: vec!["id", "n"],
        has_key: true,
        rows: rows.iter().map(|row| row.to_vec()).collect(),
    }
}

const PATIENT: Options = Options {
    patience: Duration::MAX,
    awaits_repair: false,
};

fn compare_with(
    source: Table,
    copy: Table,
    hidden: &HiddenColumns,
    options: Options,
    script: Script,
) -> Report {
    let [source, copy] = [source, copy].map(|table| Memory(Arc::new(Mutex::new(table))));
    let name = TableName {
        schema: Some("shop".to_owned()),
        table: "t".to_owned(),
    };
    let pair = Pair {
        source: name.clone(),
        copy: name,
    };

    let mut reports = Vec::new();
    Comparison {
        source: &mut Side(Box::new(source.clone())),
        copy: &mut Side(Box::new(copy.clone())),
        pipeline: &mut ScriptedPipeline {
            source,
            copy,
            looks: 0,
            script,
        },
        hidden,
        options,
    }
    .run(&[pair], &mut |report| reports.push(report));
    assert_eq!(reports.len(), 1);
    reports.remove(0)
}

fn compare(
    source: Table,
    copy: Table,
    script: impl FnMut(&mut Table, &mut Table, i64) -> Progress + 'static,
) -> Report {
    compare_with(
        source,
        copy,
        &HiddenColumns::default(),
        PATIENT,
        Box::new(script),
    )
}

fn differences(source: Table, copy: Table) -> Differences {
    match compare(source, copy, |_, _, _| Progress::CaughtUp).verdict {
        Verdict::Differs(differences) => differences,
        other => panic!("{other:?}"),
    }
}

fn behind() -> Progress {
    Progress::Behind("it lags".to_owned())
}

#[test]
fn changed_missing_extra_and_doubled_rows_are_named() {
    let found = differences(
        table(&[[1, 10], [2, 20], [3, 30], [5, 50]]),
        table(&[[5, 50], [5, 50], [4, 40], [2, 21], [1, 10]]),
    );
    let named = [
        "id=2: n is 20 in the source and 21 in the copy",
        "id=3: the copy lacks this row",
        "id=4: only the copy has this row",
        "id=5: the source has 1 instance(s) of this row, but the copy has 2",
    ];
    assert_eq!(found.named, named);
    assert_eq!([found.changed, found.missing, found.extra], [1, 1, 2]);
    assert_eq!(found.condition.as_deref(), Some("2,3,4,5"));
}

#[test]
fn a_table_without_a_key_needs_each_row_as_often() {
    let keyless = |rows: &[[i64; 2]]| Table {
        has_key: false,
        ..table(rows)
    };
    let found = differences(
        keyless(&[[1, 1], [1, 1], [1, 2]]),
        keyless(&[[1, 2], [1, 1]]),
    );
    assert_eq!(
        found.named,
        ["id=1, n=1: the source has 2 instance(s) of this row, but the copy has 1"]
    );
    assert_eq!(found.condition, None);
}

#[test]
fn a_row_that_arrives_late_is_equal() {
    let report = compare(
        table(&[[1, 2]]),
        table(&[[1, 1], [9, 9]]),
        |source, copy, look| {
            if look < 100 {
                return behind();
            }
            copy.rows.clone_from(&source.rows);
            Progress::CaughtUp
        },
    );
    assert_eq!((report.verdict, report.in_flight), (Verdict::Equal, 0));
}

#[test]
fn a_row_that_never_rests_is_in_flight_and_hides_no_other() {
    let report = compare(
        table(&[[1, 0], [2, 2]]),
        table(&[[1, -1], [2, 3]]),
        |source, copy, look| {
            source.rows[0][1] = 2 * look;
            copy.rows[0][1] = 2 * look - 1;
            Progress::CaughtUp
        },
    );
    assert_eq!(report.in_flight, 1);
    let Verdict::Differs(found) = report.verdict else {
        panic!("{report:?}");
    };
    assert_eq!(found.condition.as_deref(), Some("2"));
}

#[test]
fn a_row_that_flips_back_at_each_end_of_a_round_raises_no_alarm() {
    let report = compare(table(&[[1, 0]]), table(&[[1, 1]]), |source, _, look| {
        source.rows[0][1] = i64::from(look % 5 == 2);
        Progress::CaughtUp
    });
    assert_eq!((report.verdict, report.in_flight), (Verdict::Equal, 1));
}

#[test]
fn a_row_that_is_wrong_after_its_last_change_differs() {
    let report = compare(table(&[[1, 1]]), table(&[[1, 0]]), |source, _, _| {
        source.rows[0][1] = 2;
        Progress::CaughtUp
    });
    assert!(matches!(report.verdict, Verdict::Differs(_)), "{report:?}");
}

#[test]
fn a_copy_that_does_not_catch_up_is_neither_equal_nor_different() {
    let hasty = Options {
        patience: Duration::ZERO,
        ..PATIENT
    };
    for (options, progress) in [
        (hasty, behind()),
        (PATIENT, Progress::Halted("it lags".to_owned())),
    ] {
        let script = Box::new(move |_: &mut Table, _: &mut Table, _| progress.clone());
        let report = compare_with(
            table(&[[1, 2]]),
            table(&[[1, 1]]),
            &HiddenColumns::default(),
            options,
            script,
        );
        let reason = "it lags".to_owned();
        assert_eq!(report.verdict, Verdict::Behind { rows: 1, reason });
    }
}

#[test]
fn a_repair_gets_time_although_the_copy_looks_current() {
    let options = Options {
        awaits_repair: true,
        ..PATIENT
    };
    let script = Box::new(|_: &mut Table, copy: &mut Table, look| {
        copy.rows[0][1] = if look < 100 { 1 } else { 2 };
        Progress::CaughtUp
    });
    let report = compare_with(
        table(&[[1, 2]]),
        table(&[[1, 1]]),
        &HiddenColumns::default(),
        options,
        script,
    );
    assert_eq!(report.verdict, Verdict::Equal);
}

#[test]
fn a_column_that_the_copy_gets_meanwhile_raises_no_alarm() {
    let narrow = Table {
        columns: vec!["id"],
        ..table(&[[1, 2]])
    };
    assert_eq!(
        differences(table(&[[1, 2]]), narrow.clone()).named,
        ["id=1: n is 2 in the source and NULL in the copy"]
    );

    let report = compare(table(&[[1, 2]]), narrow, |source, copy, _| {
        *copy = source.clone();
        Progress::CaughtUp
    });
    assert_eq!((report.verdict, report.notes), (Verdict::Equal, Vec::new()));
}

#[test]
fn a_hidden_column_is_named_and_not_compared() {
    let settings = Settings::from([("column.mask.with.3.chars".to_owned(), "SHOP.t.n".to_owned())]);
    let script = Box::new(|_: &mut Table, _: &mut Table, _| Progress::CaughtUp);
    let report = compare_with(
        table(&[[1, 2]]),
        table(&[[1, 3]]),
        &HiddenColumns::of(&settings).unwrap(),
        PATIENT,
        script,
    );
    assert_eq!(
        (report.verdict, report.skipped),
        (Verdict::Equal, vec!["n (hidden)".to_owned()])
    );
}

#[test]
fn suspects_beyond_the_first_batch_are_examined_too() {
    let rows = |n| Vec::from_iter((0..SUSPECTS_MAX as i64 * 2).map(|id| [id, n]));
    assert!(differences(table(&rows(1)), table(&rows(2))).is_cut);

    // The first look finds the copy repaired. If the table is wrong again at a later one, that look must take place.
    let report = compare(table(&rows(1)), table(&rows(2)), |_, copy, look| {
        let n = if look <= 5 { 1 } else { 2 };
        copy.rows.iter_mut().for_each(|row| row[1] = n);
        Progress::CaughtUp
    });
    assert!(matches!(report.verdict, Verdict::Differs(_)), "{report:?}");
}
