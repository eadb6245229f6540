//! Tests of what needs no server: statements, positions, stored values, and bytes that are damaged on purpose.

use klamm_connect_api::config::Config;
use klamm_connect_api::data::{Map, json};

use super::binlog::{
    Begin, Event, FilePosition, GtidSet, Query, RowsEvent, Storage, TableMap, json_text,
};
use super::ddl::{self, Body, Session, Statement};
use super::identity::check_place;
use super::position::Position;
use super::schema::catalog::Catalog;
use super::schema::past_definitions::ProvenDefinitions;
use super::settings::Capture;
use super::types::cell::{Cell, CivilDateTime};
use super::wire::Cursor;
use crate::engine::Name;
use crate::types::from_hex;

const UUID: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
const CREATE: &str = "CREATE TABLE t (id int unsigned, a varchar(9) DEFAULT 'x,)' COMMENT 'first', \
                      b enum('i''t', \"k\") /*!50000 NOT NULL*/ /* after id */, PRIMARY KEY (ID), KEY (a)) CHARSET=latin1";

fn capture() -> Capture {
    capture_with(&[
        ("table.include.list", "d.t,d.u"),
        ("column.mask.with.3.chars", "d.t.a"),
    ])
}

pub(super) fn capture_with(further: &[(&str, &str)]) -> Capture {
    let settings = [
        ("database.hostname", "h"),
        ("database.user", "u"),
        ("topic.prefix", "p"),
    ];
    let settings = settings
        .iter()
        .chain(further)
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect();
    Capture::new(
        &Config::new(Capture::config("disabled"), settings).unwrap(),
        "mysql",
    )
    .unwrap()
}

pub(super) fn name(table: &str) -> Name {
    ("d".to_owned(), table.to_owned())
}

pub(super) fn parse(statement: &str) -> Statement {
    ddl::parse(
        statement,
        &Session {
            database: "d".to_owned(),
            ..Session::default()
        },
    )
}

fn catalog(statements: &[&str]) -> Catalog {
    let (capture, mut catalog) = (capture(), Catalog::default());
    for statement in [CREATE].iter().chain(statements) {
        catalog.apply(&capture, &parse(statement)).unwrap();
    }
    catalog
}

/// Returns the columns and the key of `d.t` after these statements.
fn columns(statements: &[&str]) -> Option<String> {
    let catalog = catalog(statements);
    let table = catalog.definition(&name("t"))?;
    let columns = table
        .columns
        .iter()
        .map(|it| format!("{}{}", it.name, if it.is_nullable { "?" } else { "" }));
    Some(format!(
        "{} / {}",
        Vec::from_iter(columns).join(" "),
        table.key.join(" ")
    ))
}

fn offset(text: &str) -> Map {
    json::from_slice(text.as_bytes())
        .unwrap()
        .as_map()
        .unwrap()
        .clone()
}

#[test]
fn statements_move_a_definition_on() {
    for (statement, expected) in [
        ("GRANT ALL ON t TO x", "id a? b / id"),
        ("CREATE TABLE IF NOT EXISTS t (x int)", "id a? b / id"),
        (
            "ALTER TABLE t MODIFY a int NOT NULL PARTITION BY KEY (id) PARTITIONS 2",
            "id a b / id",
        ),
        (
            "ALTER TABLE t MODIFY t.a int NOT NULL, DROP d.t.b",
            "id a / id",
        ),
        (
            "alter table d.t add c int first, drop a, add (e int not null, f int), algorithm = copy",
            "c? id b e f? / id",
        ),
        (
            "ALTER TABLE t CHANGE a b int, CHANGE b a int",
            "id b? a? / id",
        ),
        (
            "ALTER TABLE t CHANGE id n int AFTER b, ADD `first` int AFTER a",
            "a? first? b n / n",
        ),
        (
            "ALTER TABLE t DROP PRIMARY KEY, ADD UNIQUE (a), ADD UNIQUE u (b)",
            "id a? b / b",
        ),
        (
            "ALTER TABLE t ADD c int REFERENCES first (id) ON DELETE SET NULL, RENAME COLUMN a TO z",
            "id z? b c? / id",
        ),
        (
            "SET STATEMENT x = 1 FOR ALTER TABLE t NOWAIT ADD IF NOT EXISTS a int, DROP IF EXISTS z",
            "id a? b / id",
        ),
    ] {
        assert_eq!(
            columns(&[statement]).as_deref(),
            Some(expected),
            "{statement}"
        );
    }
    let migration = [
        "CREATE TABLE new LIKE t",
        "ALTER TABLE new DROP a",
        "RENAME TABLE t TO old, new TO t",
    ];
    assert_eq!(columns(&migration).as_deref(), Some("id b / id"));

    let catalog = catalog(&["ALTER TABLE t ADD c text, CHARSET gbk"]);
    let [_, a, b, c] = &catalog.definition(&name("t")).unwrap().columns[..] else {
        panic!()
    };
    assert_eq!(
        [&a.default, &a.charset, &c.charset].map(Option::as_deref),
        ["x,)", "latin1", "gbk"].map(Some)
    );
    assert_eq!(b.options, ["i't", "k"]);
}

#[test]
fn a_statement_that_is_not_understood_leaves_no_definition() {
    for statement in [
        "ALTER TABLE t DROP missing",
        "ALTER TABLE t ADD SYSTEM VERSIONING",
        "RENAME TABLE x TO t",
        "ALTER TABLE",
    ] {
        assert_eq!(columns(&[statement]), None, "{statement}");
    }
}

#[test]
fn only_the_target_of_a_logged_statement_counts_as_written() {
    let writes = |statement| {
        let Statement::Write(targets) = parse(statement) else {
            panic!("{statement}")
        };
        let has_column =
            |columns: &[String]| columns.is_empty() || columns.contains(&"a".to_owned());
        targets
            .iter()
            .any(|target| target.table == name("t") && has_column(&target.columns))
    };
    for statement in [
        "/* x */ update o, `d`.t set a = 1",
        "UPDATE o JOIN t AS x USING (id) SET o.n = 1, X.b = 2",
        "UPDATE (o JOIN t PARTITION (p) x ON TRUE) SET x.b = 2",
        "UPDATE o JOIN (SELECT 1 WHERE TRUE) s JOIN t SET d.t.b = 2",
        "DELETE FROM t",
        "DELETE QUICK x.* FROM o JOIN t x",
        "INSERT t(a) VALUE (1)",
    ] {
        assert!(writes(statement), "{statement}");
    }
    for statement in [
        "REPLACE INTO sums (a) SELECT crc32(a) FROM t",
        "UPDATE stats JOIN t USING (id) SET stats.a = t.a",
        "UPDATE t, stats SET stats.a = 1, n = t.a",
        "DELETE s FROM stats s JOIN t USING (id)",
    ] {
        assert!(!writes(statement), "{statement}");
    }
}

#[test]
fn a_conversion_and_a_replaced_database_are_followed() {
    let converted =
        catalog(&["ALTER TABLE t CONVERT TO CHARACTER SET utf8mb4, DEFAULT CHARACTER SET latin1"]);
    assert_eq!(
        converted.definition(&name("t")).unwrap().columns[1]
            .charset
            .as_deref(),
        Some("utf8mb4")
    );
    let replaced = [
        "CREATE OR REPLACE DATABASE d",
        "CREATE TABLE IF NOT EXISTS t (b int, a int)",
    ];
    assert_eq!(columns(&replaced).as_deref(), Some("b? a? / "));
}

#[test]
fn definitions_agree_only_if_rows_get_the_same_names_keys_and_values() {
    let definition = |statement| {
        catalog(&[statement])
            .definition(&name("t"))
            .unwrap()
            .clone()
    };
    let original = definition("DO 0");
    assert!(original.agrees_with(&definition(
        "ALTER TABLE t CHANGE a A varchar(20), ADD UNIQUE (b)"
    )));
    for statement in [
        "ALTER TABLE t DROP PRIMARY KEY",
        "ALTER TABLE t MODIFY id int",
        "ALTER TABLE t RENAME COLUMN a TO z",
        "ALTER TABLE t CONVERT TO CHARSET gbk",
        "ALTER TABLE t MODIFY b enum('k', 'i''t')",
    ] {
        assert!(!original.agrees_with(&definition(statement)), "{statement}");
    }
}

#[test]
fn the_names_of_debezium_1_are_obeyed() {
    let settings = [
        ("database.hostname", "h"),
        ("database.user", "u"),
        ("database.server.name", "old"),
        ("table.whitelist", "d.t"),
        ("column.blacklist", "d.t.a"),
    ];
    let settings = settings
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
    let definition = <super::Source<super::DebeziumMySql> as klamm_connect_api::Reader>::config();
    let capture = Capture::new(&Config::new(definition, settings).unwrap(), "mysql").unwrap();
    assert_eq!(capture.common.topic("d", "t"), "old.d.t");
    assert_eq!(
        ["t", "u"].map(|table| capture.includes(&name(table))),
        [Ok(true), Ok(false)]
    );
    assert_eq!(capture.common.includes_column("d", "t", "a"), Ok(false));
}

#[test]
fn a_pair_of_surrogates_is_one_character() {
    let decode = |digits| super::types::charset::Charset::Utf8.decode(&from_hex(digits).unwrap());
    assert_eq!(decode("61eda0bdedb880c3a4").as_deref(), Some("a😀ä"));
    assert_eq!([decode("eda0bd61"), decode("61ff")], [None, None]);
}

#[test]
fn a_table_that_a_logged_statement_fills_is_told_from_an_empty_one() {
    let is_filled = |rest| {
        matches!(
            parse(&format!("CREATE TABLE t {rest}")),
            Statement::Create {
                body: Body::Query,
                ..
            }
        )
    };
    for rest in [
        "SELECT 1",
        "AS (SELECT * FROM o)",
        "(WITH w AS (SELECT 1) SELECT * FROM w)",
        "(a int) PARTITION BY HASH (a) IGNORE SELECT 1 a",
        "(a int) AS TABLE o",
        "AS VALUES ROW(1)",
    ] {
        assert!(is_filled(rest), "{rest}");
    }
    for rest in [
        "LIKE o",
        "(`select` int COMMENT 'select', b int REFERENCES d.table (a)) START TRANSACTION",
        "(a int) PARTITION BY RANGE (a) (PARTITION p VALUES LESS THAN (1))",
        "(a int) PARTITION BY LIST (a) (PARTITION p VALUES IN (1))",
    ] {
        assert!(!is_filled(rest), "{rest}");
    }
}

/// Whether a row of this table would halt the task, because it has the masked column `d.t.a`.
fn exposes(statements: &[&str], table: &str) -> bool {
    let mut catalog = catalog(statements);
    let definition = catalog.definition(&name(table)).unwrap().clone();
    catalog
        .check_hidden(&capture(), &name(table), &definition, Some(&definition))
        .is_err()
}

#[test]
fn a_masked_column_is_followed_through_renames() {
    for statements in [
        &["ALTER TABLE t RENAME COLUMN A TO z"][..],
        &["ALTER TABLE t CHANGE a b text, CHANGE b a text"],
        &["ALTER TABLE t CHANGE a z text", "ALTER TABLE t ADD a text"],
        &[
            "CREATE TABLE n LIKE t",
            "ALTER TABLE n CHANGE a z text",
            "RENAME TABLE t TO o, n TO t",
        ],
        &["DROP TABLE t", "CREATE TABLE t (id int, z text)"],
    ] {
        assert!(exposes(statements, "t"), "{statements:?}");
    }
    assert!(exposes(
        &["ALTER TABLE t RENAME TO o", "RENAME TABLE o TO u"],
        "u"
    ));
    for statements in [
        &["ALTER TABLE t CHANGE b z text, MODIFY a text FIRST, ADD c int"][..],
        &["ALTER TABLE t DROP a, ADD z text"],
        &[
            "ALTER TABLE t CHANGE a z text",
            "ALTER TABLE t CHANGE z a text",
        ],
        &[
            "CREATE TABLE n LIKE t",
            "ALTER TABLE n ADD z text",
            "RENAME TABLE t TO o, n TO t",
        ],
    ] {
        assert!(!exposes(statements, "t"), "{statements:?}");
    }
}

#[test]
fn a_new_table_with_a_masked_columns_name_may_be_a_copy() {
    for statements in [
        &["CREATE TABLE u (id int, A text, saved datetime)"][..],
        &["CREATE TABLE n (a text)", "RENAME TABLE n TO u"],
        &["CREATE TABLE u (a text)", "ALTER TABLE u CHANGE a z text"],
    ] {
        assert!(exposes(statements, "u"), "{statements:?}");
    }
    assert!(!exposes(&["CREATE TABLE u (id int, b text)"], "u"));

    let mut snapshot = catalog(&["CREATE TABLE u (a text)"]);
    let outcome = snapshot.check_hidden_since(&capture(), &catalog(&[]));
    assert!(outcome.is_err());
}

#[test]
fn a_snapshot_notices_renames_that_the_stream_has_not_read() {
    let halts = |statement| {
        catalog(&[statement])
            .check_hidden_since(&capture(), &catalog(&[]))
            .is_err()
    };
    assert!(halts("ALTER TABLE t CHANGE a z text, ADD a text") && halts("RENAME TABLE t TO u"));
    assert!(halts("ALTER TABLE t CHANGE a b text, CHANGE b a text"));
    let mut catalog_now = catalog(&[
        "ALTER TABLE t CHANGE a z text",
        "ALTER TABLE t ADD y text FIRST",
    ]);
    drop(catalog_now.check_hidden_since(&capture(), &catalog(&[])));
    assert!(
        catalog_now
            .secrets
            .hid(&super::table::qualified(&name("t")), "a"),
        "z and y stay suspect"
    );
    assert!(!halts("ALTER TABLE t ADD z text") && !halts("ALTER TABLE t ADD z text FIRST"));
}

#[test]
fn definitions_without_hidden_columns_are_adopted() {
    let stored = r#"{"tables":[],"others":[],"databases":{},"filters":""}"#;
    assert_eq!(
        serde_json::from_str::<Catalog>(stored).unwrap(),
        Catalog::default()
    );
}

#[test]
fn an_offset_without_deferred_checks_has_none() {
    let stored = r#"{"tables":[[["d","t"],null]],"others":[],"databases":{},"filters":""}"#;
    let definitions: serde_json::Value = serde_json::from_str(stored).unwrap();
    let mut stored = offset(r#"{"file":"b.000001","pos":4,"catalog":1}"#);
    stored.insert("definitions", crate::engine::pack(&definitions));

    let position = Position::from_offset(&stored).unwrap();
    let restored = Catalog::restore(position, Some(&stored)).1.unwrap();
    assert!(restored.tables.contains_key(&name("t")));
    assert!(restored.deferred.is_empty() && restored.expected_at.is_empty());
}

#[test]
fn deferred_checks_are_stored_with_the_definitions() {
    let table = name("t");
    let shown = catalog(&["ALTER TABLE t DROP a"])
        .definition(&table)
        .unwrap()
        .clone();
    let end = FilePosition {
        file: "b.000002".to_owned(),
        pos: 9,
    };
    let mut known = catalog(&[]);
    known.deferred.insert(name("denied"), None);
    known.deferred.insert(table.clone(), Some(shown.clone()));
    known
        .expected_at
        .insert(super::table::qualified(&table), end.to_string());

    let mut position = Position::default();
    let stored = known.record(&capture(), &mut position).source_offset;
    let mut restored = Catalog::restore(position, Some(&stored)).1.unwrap();
    assert_eq!(restored.expected(&table), Some((&shown, end.rank())));

    assert!(restored.end_deferral(&table) && restored.end_deferral(&name("denied")));
    assert_eq!(restored, catalog(&[]));
}

#[test]
fn only_statements_that_add_are_undone() {
    let undone = |statement| {
        let mut proven = ProvenDefinitions {
            tables: catalog(&[statement]).tables,
            ..ProvenDefinitions::default()
        };
        proven.undo(&parse(statement));
        proven.tables
    };
    assert_eq!(
        undone("ALTER TABLE t ADD c int FIRST, ADD UNIQUE (a)"),
        catalog(&[]).tables
    );
    for statement in [
        "ALTER TABLE t DROP a",
        "ALTER TABLE t RENAME COLUMN a TO z",
        "ALTER TABLE t DROP PRIMARY KEY",
    ] {
        assert_eq!(undone(statement)[&name("t")], None, "{statement}");
    }
}

#[test]
fn definitions_hold_only_for_their_own_version_of_the_position() {
    let (catalog, mut position) = (
        catalog(&[]),
        Position {
            catalog: 4,
            time_s: 1,
            ..Position::default()
        },
    );
    let stored = catalog.record(&capture(), &mut position).source_offset;
    let restore = |version| {
        let (position, found) = Catalog::restore(
            Position {
                catalog: version,
                time_s: 2,
                ..Position::default()
            },
            Some(&stored),
        );
        (position.time_s, found.as_ref() == Some(&catalog))
    };
    assert_eq!(
        [5, 4, 6, 0].map(restore),
        [(2, true), (1, true), (2, false), (2, false)]
    );
}

#[test]
fn the_stored_form_stays_and_debeziums_is_read() {
    let ours = r#"{"file":"b.000002","pos":9,"gtids":"0-1-7","ts_sec":5,"snapshot":"INITIAL","snapshot_row":"[[\"d\",\"t\"],[[\"id\",\"3\"]]]","server":"1","last_file":"b.000002","last_pos":4,"last_hash":77,"catalog":2,"partial":"{\"0-1-8\":{\"d.t\":6}}","stopped":"{\"d.u\":\"why\"}"}"#;
    assert_eq!(
        json::to_string(
            &Position::from_offset(&offset(ours))
                .unwrap()
                .to_offset()
                .into()
        ),
        ours
    );

    let theirs = |rest: &str| {
        Position::from_offset(&offset(&format!(r#"{{"file":"b.000001","pos":7,{rest}}}"#)))
    };
    assert_eq!(
        theirs(r#""event":15,"row":484"#).unwrap().inherited,
        Some((15, 484))
    );
    assert!(theirs(r#""snapshot":true"#).unwrap().is_in_snapshot);
    assert!(
        !theirs(r#""snapshot":"INITIAL","snapshot_completed":true"#)
            .unwrap()
            .is_in_snapshot
    );
    assert_eq!(theirs(r#""gtids":"nonsense""#), None);

    let definitions = r#"{"tables":[[["d","t"],{"columns":[{"name":"id","type_name":"INT","length":null,"scale":null,"is_unsigned":false,"is_zerofill":false,"charset":null,"options":[],"may_have_lost_options":false,"is_nullable":false,"default":null,"is_automatic":false}],"key":["id"],"key_index":"PRIMARY","charset":null}]],"others":[],"databases":{},"filters":""}"#;
    assert_eq!(
        serde_json::from_str::<Catalog>(definitions).unwrap(),
        catalog(&["CREATE OR REPLACE TABLE t (id int KEY)"])
    );
}

#[test]
fn a_malformed_member_of_an_offset_gets_no_default() {
    let is_read = |name: &str, value: &str| {
        let text = format!(r#"{{"file":"b.000001","pos":7,"{name}":{value}}}"#);
        Position::from_offset(&offset(&text)).is_some()
    };
    for name in ["event", "row", "catalog", "last_pos", "last_hash"] {
        let found = ["3", r#""3""#, "null", r#""x""#, "true"].map(|value| is_read(name, value));
        assert_eq!(found, [true, true, true, false, false], "{name}");
    }
    for name in ["gtids", "partial", "server", "stopped"] {
        assert!(is_read(name, "null"), "{name}");
        assert!(!is_read(name, "3"), "{name}");
    }
    assert!(!is_read("last_pos", "-1"));
}

#[test]
fn only_transactions_with_delivered_rows_count_as_begun() {
    let tagged = format!("{UUID}:tag:4");
    let partial = [
        ("0-1-8", 6),
        ("0-1-9", 0),
        (tagged.as_str(), 1),
        ("file=a-b-c.000001,pos=4", 2),
    ]
    .map(|(id, count)| (id.to_owned(), [("d.t".to_owned(), count)].into()));
    let begun = Position {
        partial: partial.into(),
        ..Position::default()
    }
    .begun();
    assert_eq!(
        begun,
        ["0-1-8", tagged.as_str()].map(|id| GtidSet::parse(id).unwrap())
    );
}

#[test]
fn a_place_must_be_within_the_files() {
    let place = |number: u32, pos| FilePosition {
        file: format!("b.{number:06}"),
        pos,
    };
    let check = |number, pos| {
        check_place(
            &place(number, pos),
            &[place(999_999, 50), place(1_000_000, 20)],
        )
        .unwrap_or_default()
    };
    assert_eq!(check(1_000_000, 20), "");
    assert!(check(999_998, 4).contains("purged"));
    assert!(check(1_000_000, 21).contains("restore") && check(1_000_001, 4).contains("restore"));
}

#[test]
fn sets_of_gtids_are_merged_and_compared() {
    let set = |ranges: &str| GtidSet::parse(&format!("{UUID}:{ranges}")).unwrap();
    assert_eq!(
        set("7:1-3:5:4:tag:2").to_string(),
        format!("{UUID}:1-5:7-7:tag:2-2")
    );
    assert!(
        set("1-9").covers(&set("2-3:9"))
            && !set("1-4:6-9").covers(&set("4-6"))
            && !set("1-9").covers(&set("tag:1"))
    );
    for set in [set("1-5:7"), set("1:tag:2-3")] {
        assert_eq!(GtidSet::decode(Cursor(&set.encode())), Ok(set));
    }
    let mariadb = GtidSet::parse("0-1-7,1-2-3").unwrap();
    assert!(
        mariadb.is_within_state("0-1-7,0-2-9,1-2-4")
            && !mariadb.is_within_state("0-1-6,0-2-9,1-2-4")
    );
}

#[test]
fn stored_values_are_read_exactly() {
    let read = |storage: Storage, digits, expected: Cell<'_>| {
        assert_eq!(
            storage.read(&mut Cursor(&from_hex(digits).unwrap()), false),
            Ok(expected),
            "{digits}"
        );
    };
    // The examples of the comments in MySQL's `decimal.cc`.
    let decimal = Storage::Decimal {
        precision: 14,
        scale: 4,
    };
    read(
        decimal,
        "810dfb38d204d2",
        Cell::Decimal("1234567890.1234".parse().unwrap()),
    );
    read(
        decimal,
        "7ef204c72dfb2d",
        Cell::Decimal("-1234567890.1234".parse().unwrap()),
    );
    read(Storage::Time(2), "7fffffff", Cell::Time(-10_000));
    read(Storage::Time(2), "7ffffe9d", Cell::Time(-1_990_000));
    read(Storage::Integer { width: 3 }, "feffff", Cell::Signed(-2));
    read(
        Storage::Date,
        "5dd00f",
        Cell::Civil(CivilDateTime::new([2024, 2, 29, 0, 0, 0], 0)),
    );
    assert_eq!(
        CivilDateTime::new([2023, 2, 29, 0, 0, 0], 0).epoch_us(),
        None
    );
}

#[test]
fn damaged_bytes_and_statements_cause_no_panic() {
    let document =
        from_hex("0002001e001200010013000100050100021400616202000a00040100050200").unwrap();
    assert_eq!(
        json_text(&document).as_deref(),
        Ok(r#"{"a":1,"b":[true,2]}"#)
    );
    let map = from_hex("04030ff6fe0624000a02f7010e010100020321000804080161016201630164").unwrap();
    let mut state = 0x2545_f491_4f6c_dd1d_u64;
    let mut random = |below: usize| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % below
    };
    let (capture, mut catalog) = (capture(), Catalog::default());
    let words = Vec::from_iter(
        CREATE
            .split(' ')
            .chain("ALTER ADD DROP CHANGE AFTER ( ) , ' \\ é -- x'f' .".split(' ')),
    );
    for _ in 0..5000 {
        let mut bytes = [&document[..], &map, &[0; 60]][random(3)].to_vec();
        for _ in 0..random(6) {
            let at = random(bytes.len());
            bytes[at] = [0, 255, 254, random(256) as u8][random(4)];
        }
        let _ = (
            json_text(&bytes),
            GtidSet::decode(Cursor(&bytes)),
            RowsEvent::parse(30, &bytes).is_ok(),
        );
        for column in TableMap::parse(Cursor(&bytes), random(2) == 0)
            .into_iter()
            .flatten()
            .flat_map(|it| it.columns)
        {
            let _ = column.storage.read(&mut Cursor(&bytes), false);
        }
        if let Ok(Some(storage)) =
            Storage::parse(random(20) as u8, &mut Cursor(&[random(7) as u8; 2]))
        {
            let _ = storage.read(&mut Cursor(&bytes), false);
        }
        if let Ok(event) = Event::new(bytes.into()) {
            let event = Event {
                kind: [2, 33, 42, 162, 165, 166][random(6)],
                ..event
            };
            let _ = (
                Begin::parse(&event).is_ok(),
                Query::parse(&event).is_ok(),
                event.inflated(),
            );
        }
        let text = Vec::from_iter((0..random(12)).map(|_| words[random(words.len())])).join(" ");
        catalog
            .apply(
                &capture,
                &parse(&format!(
                    "{} TABLE t {text}",
                    ["CREATE", "ALTER"][random(2)]
                )),
            )
            .unwrap();
    }
}
