//! Tests of the settings, events and snapshots that the databases share.

use klamm_connect_api::config::Config;
use klamm_connect_api::data::{Map, Schema, Struct, Value, json};
use klamm_connect_api::{Error, SourceRecord};

use super::*;

pub(super) fn common(settings: &[(&str, &str)]) -> Result<CommonSettings, Error> {
    let pairs = [("topic.prefix", "shop")].iter().chain(settings);
    let settings = pairs
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect();
    CommonSettings::new(
        &Config::new(CommonSettings::config("SCHEMA"), settings)?,
        "test",
        Style::Debezium,
    )
}

pub(super) fn name(table: &str) -> Name {
    ("public".to_owned(), table.to_owned())
}

/// Returns the records of an update of a table with the columns `id`, `card` and `1 note`.
fn update(settings: &[(&str, &str)], new_id: i32) -> Result<Vec<SourceRecord>, Error> {
    let (common, source) = (common(settings)?, Schema::structure());
    let columns = [
        ("id", Schema::int32()),
        ("card", Schema::string()),
        ("1 note", Schema::string()),
    ]
    .map(|(name, schema)| Column {
        name: name.to_owned(),
        schema: Some(schema),
        ..Column::default()
    });
    let row = |id: i32| Some(vec![id.into(), "test".into(), "a😀b".into()]);
    let change = Change {
        op: Op::Update,
        before: row(1),
        after: row(new_id),
        source: Struct::new(&source),
    };
    let mut records = Vec::new();
    Table::new(&common, &name("t"), &columns, &[0], None, &source)?.records(
        &common,
        change,
        || Value::Null,
        &mut records,
    );
    Ok(records)
}

fn after(settings: &[(&str, &str)]) -> String {
    json::to_string(
        update(settings, 1).unwrap()[0]
            .value
            .value
            .field("after")
            .unwrap(),
    )
}

#[test]
fn a_new_key_is_a_delete_a_tombstone_and_a_create() {
    let shown = |record: &SourceRecord| {
        let op = record
            .value
            .value
            .field("op")
            .and_then(Value::as_str)
            .unwrap_or("-");
        let header = &record.headers[0];
        format!(
            "{op} {} {} {}",
            json::to_string(&record.key.value),
            header.key,
            json::to_string(&header.value.value)
        )
    };
    assert_eq!(
        Vec::from_iter(update(&[], 2).unwrap().iter().map(shown)),
        [
            r#"d {"id":1} __debezium.newkey {"id":2}"#,
            r#"- {"id":1} __debezium.newkey {"id":2}"#,
            r#"c {"id":2} __debezium.oldkey {"id":1}"#
        ]
    );
    let by_card = update(&[("message.key.columns", "public.t:card")], 2).unwrap();
    assert_eq!(
        Vec::from_iter(by_card.iter().map(|it| json::to_string(&it.key.value))),
        [r#"{"card":"test"}"#]
    );
    assert_eq!(
        update(&[("skip.messages.without.change", "true")], 1).unwrap(),
        []
    );
    let only_in_key = [
        ("skip.messages.without.change", "true"),
        ("column.exclude.list", ".*id"),
    ];
    assert_eq!(update(&only_in_key, 2).unwrap().len(), 3);
}

#[test]
fn columns_are_masked_cut_left_out_and_renamed() {
    let cut = ("column.truncate.to.2.chars", "public.t.*");
    assert_eq!(
        after(&[cut, ("column.mask.with.3.chars", "public.t.card")]),
        r#"{"id":1,"card":"***","1 note":"a"}"#
    );
    let only_card = ("column.include.list", ".*card");
    assert_eq!(
        after(&[
            only_card,
            ("column.mask.hash.v2.MD5.with.salt.my", ".*card")
        ]),
        r#"{"card":"a599d36c4c7a71ddcc1bc7259a15ac3a"}"#
    );
    assert!(after(&[("field.name.adjustment.mode", "avro")]).contains("\"_1_note\""));
    assert!(
        after(&[("field.name.adjustment.mode", "AVRO_UNICODE")]).contains("\"_u0031_u0020note\"")
    );
}

#[test]
fn a_mask_that_cannot_be_applied_is_an_error() {
    let says = |settings: &[(&str, &str)], words| {
        assert!(update(settings, 1).unwrap_err().to_string().contains(words))
    };
    says(&[("column.mask.with.3.chars", "public.t.id")], "only text");
    says(
        &[
            ("column.mask.with.3.chars", ".*card"),
            ("message.key.columns", "public.t:card"),
        ],
        "unmasked",
    );
    says(
        &[
            ("column.mask.with.3.chars", ".*id"),
            ("column.exclude.list", ".*id"),
        ],
        "unmasked",
    );
    says(
        &[("column.mask.with.3.char", ".*card")],
        "not a valid masking",
    );
    says(
        &[("column.mask.hash.MD2.with.salt.x", ".*card")],
        "not a valid masking",
    );
}

#[test]
fn times_are_printed_as_java_prints_them() {
    assert_eq!(zoned_timestamp(1_500_000, 6), "1970-01-01T00:00:01.500000Z");
    assert_eq!(zoned_timestamp(-500_000, 0), "1969-12-31T23:59:59.5Z");
    assert_eq!(
        zoned_timestamp(253_402_300_800_000_000, 0),
        "+10000-01-01T00:00:00Z"
    );
    assert_eq!(TimeMode::Nanos.timestamp(i64::MAX / 10, 6), None);
}

#[test]
fn a_condition_of_the_settings_limits_only_the_table_of_its_name() {
    let common = common(&[
        ("snapshot.request.id", "1"),
        ("snapshot.request.tables", "public.*"),
        ("snapshot.request.conditions", r#"{"public.a_$": "id = 7"}"#),
    ])
    .unwrap();
    let mut backlog = Backlog::default();
    let captured = [name("a_$"), name("A_$"), name("a_")];
    backlog.obey_settings(&common.requests, &captured).unwrap();

    let filters = Vec::from_iter(backlog.jobs().map(|job| job.filter.as_deref()));
    assert_eq!(filters, [Some("(id = 7)"), None, None]);
}

#[test]
fn the_backlog_obeys_signals_and_survives_a_restart() {
    let common = common(&[
        ("snapshot.request.id", "1"),
        ("snapshot.request.tables", "public.b"),
    ])
    .unwrap();
    let (captured, mut backlog) = ([name("a"), name("b")], Backlog::default());
    let data = r#"{"data-collections":["public.a"],"additional-conditions":[{"data-collection":".*","filter":"x"}]}"#;
    backlog
        .obey(Signal::parse("execute-snapshot", data).unwrap(), &captured)
        .unwrap();
    backlog.obey_settings(&common.requests, &captured).unwrap();
    backlog.advance(Some(vec![("id".to_owned(), "7".to_owned())]));

    let mut backlog = Backlog::new(Some(&backlog.record(&common).source_offset), None).unwrap();
    assert_eq!(
        backlog
            .current()
            .map(|job| (job.filter.as_deref(), job.after.len())),
        Some((Some("(x)"), 1))
    );
    backlog.advance(None);
    assert_eq!(backlog.current().unwrap().table, name("b"));
    backlog
        .obey(Signal::parse("stop-snapshot", "").unwrap(), &captured)
        .unwrap();
    backlog.obey_settings(&common.requests, &captured).unwrap();
    assert_eq!(backlog.current(), None);

    assert!(
        backlog
            .obey(Signal::parse("execute-snapshot", "{}").unwrap(), &captured)
            .is_err()
    );
    assert!(Signal::parse("execute-snapshot", r#"{"additional-condition":"x"}"#).is_err());
    let misspelled = Signal::parse("execute-snapshot", &data.replace(".*", "public.x")).unwrap();
    assert!(backlog.obey(misspelled, &captured).is_err());
    let theirs = r#"[{"incremental_snapshot_collections_id":"public.a"}]"#;
    let position = Map::from([("incremental_snapshot_collections", theirs.into())]);
    assert_eq!(
        Backlog::new(None, Some(&position))
            .unwrap()
            .current()
            .unwrap()
            .table,
        name("a")
    );
}

#[test]
fn the_backlog_stores_no_hidden_key() {
    let stores_key = |setting| {
        let common = common(&[
            ("message.key.columns", "public.a:id"),
            (setting, "public.a.card"),
        ])
        .unwrap();
        let mut backlog = Backlog::default();
        backlog.add(name("a"), None);
        backlog.advance(Some(vec![("card".to_owned(), "4111".to_owned())]));
        json::to_string(&backlog.record(&common).source_offset.into()).contains("4111")
    };
    let settings = [
        "column.mask.with.3.chars",
        "column.exclude.list",
        "column.include.list",
    ];
    assert_eq!(settings.map(stores_key), [false, false, true]);
}

#[test]
fn a_window_keeps_the_rows_that_did_not_change() {
    let mut window = Window::new([(1, "a"), (2, "b"), (3, "c")]);
    assert_eq!(
        [2, 2, 9].map(|key| window.touch(&key)),
        [Some("b"), None, None]
    );
    assert_eq!(Vec::from_iter(window.close()), ["a", "c"]);
}
