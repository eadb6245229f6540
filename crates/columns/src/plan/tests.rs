//! Plans for tables and records that are written as `NAME:ID` or `NAME`.

use super::*;

const FOLLOW: Policy = Policy::Follow { drops: false };
const DROP: Policy = Policy::Follow { drops: true };
/// The time at which the tables' columns got their names.
const NAMED_MS: i64 = 10;

fn parse(text: &str) -> impl Iterator<Item = (&str, Option<u32>)> {
    text.split(' ').map(|word| match word.split_once(':') {
        Some((name, id)) => (name, id.parse().ok()),
        None => (word, None),
    })
}

/// Returns the steps, and the column of each field. The source's last id is 3.
fn planned(table: &str, record: &str, series: u32, time_ms: i64, policy: Policy) -> String {
    let at = |time_ms| Moment { time_ms, offset: 0 };
    let columns = Vec::from_iter(parse(table).map(|(name, id)| Column {
        name: name.to_owned(),
        mark: id.map(|id| Mark {
            series: 1,
            id,
            since: at(NAMED_MS),
        }),
    }));
    let series = Series {
        number: series,
        last_id: 3,
    };
    let row = parse(record).fold(series.add_to(Schema::structure()), |row, (name, id)| {
        ids::describe(row.field(name, Schema::string()), name, id, "text")
    });

    let plan = Plan::new(&columns, &Fields::new(&row, None, at(time_ms)), policy);
    let mut words = Vec::from_iter(plan.drops.iter().map(|name| format!("-{name}")));
    words.extend(plan.renames.iter().map(|(old, new)| format!("{old}>{new}")));
    words.extend(plan.targets.iter().map(|target| match target {
        FieldTarget::Column { index, .. } => format!("[{}]", columns[*index].name),
        FieldTarget::New => "[new]".to_owned(),
        FieldTarget::Taken => "[taken]".to_owned(),
    }));
    words.join(" ")
}

#[test]
fn a_column_follows_its_id() {
    for (table, record, policy, expected) in [
        ("a:1 b:2", "a:1 c:2", FOLLOW, "b>c [a] [b]"),
        (
            "a:1 b:2",
            "c:1 a:3",
            DROP,
            "-b a>_klamm_1 _klamm_1>c [a] [new]",
        ),
        ("a:1 b:2", "a:2", DROP, "-a b>a [b]"),
        ("a:1 b:2", "a:2", FOLLOW, "a>a__1 b>a [b]"),
        ("a:1", "a:2", Policy::Mirror, "-a [new]"),
        ("a b", "a:1 c:3", Policy::Mirror, "-b [a] [new]"),
        ("a:1 b:2", "c:1 a:3", Policy::Append, "[a] [taken]"),
        (
            "a:1 b:2",
            "b:1 a:2",
            FOLLOW,
            "a>_klamm_1 b>_klamm_2 _klamm_1>b _klamm_2>a [a] [b]",
        ),
    ] {
        let found = planned(table, record, 1, NAMED_MS + 1, policy);
        assert_eq!(found, expected, "{table}, {record}");
    }
}

#[test]
fn a_column_is_dropped_only_with_proof() {
    for (table, record, series, time_ms, expected) in [
        // It is newer than the record, or the user's own.
        ("a:1 b:4 c", "a:1", 1, 11, "[a]"),
        // The record is older than the names.
        ("b:1 c:2", "a:1", 1, 9, "[b]"),
        // The field without an id may be the same column.
        ("a:1 b:2", "a:1 c", 1, 11, "[a] [new]"),
        // The ids are those of another table.
        ("a:1 b:2", "b:1", 2, 11, "[b]"),
    ] {
        let found = planned(table, record, series, time_ms, DROP);
        assert_eq!(found, expected, "{table}, {record}");
    }
}
