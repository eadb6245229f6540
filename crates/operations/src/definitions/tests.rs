//! Files and plans, without a cluster.

use std::sync::Arc;

use klamm_random::Random;
use klamm_serdes::unstable::{LocalAnswer, LocalRequest};

use super::*;

const SAMPLE: &str = include_str!("../../../../examples/definitions/cluster.yaml");

fn parse(text: &str) -> Result<Definitions, FileError> {
    Definitions::parse(text, &|name| {
        Ok(format!("{{\"type\": \"record\", \"doc\": \"{name}\"}}"))
    })
}

/// Returns the changes, then the obstacles after `!`, then the spared changes after `?`.
fn plan(have: &str, want: &str, prunes: bool) -> Vec<String> {
    let plan = Plan::between(
        &parse(have).unwrap(),
        &parse(want).unwrap(),
        &Options::pruning(prunes),
    );
    let changes = plan.changes.iter().map(ToString::to_string);
    let obstacles = plan.obstacles.iter().map(|it| format!("! {it}"));
    changes
        .chain(obstacles)
        .chain(plan.spared.iter().map(|it| format!("? {it}")))
        .collect()
}

#[test]
fn a_written_file_reads_as_the_same_definitions() {
    let sample = parse(SAMPLE).unwrap();
    assert_eq!(
        sample.topics.as_ref().unwrap()["orders"].settings["retention.ms"],
        "2592000000"
    );
    assert_eq!(parse(&sample.to_yaml()).unwrap(), sample);
    assert_eq!(
        serde_json::from_value::<Definitions>(serde_json::json!(sample)).unwrap(),
        sample
    );
}

#[test]
fn any_name_and_any_schema_survive_the_file() {
    let pieces = [
        "a", "1", "0", " ", "\n", "\t", "\r", ":", "#", "-", "*", "\"", "'", "\\", "{", "[", "]",
        ",", "null", "~", "ü", "\u{85}", "\u{feff}", "\u{202e}", "|", "&", "!", "%", "true", "<<",
        "---", "😀",
    ];
    let mut random = Random::new(1);
    for _ in 0..1_500 {
        let mut text = || {
            (0..random.within(1..5))
                .map(|_| *random.pick(&pieces))
                .collect::<String>()
        };
        let mut definitions =
            parse("acls: [{allow: 'User:a', operations: read, topic: t}]").unwrap();
        let acl = AclEntry {
            name: text(),
            host: text(),
            ..definitions.acls.unwrap().pop_first().unwrap()
        };
        definitions.acls = Some([acl].into());
        let schema = Schema::new(klamm_serdes::SchemaType::Protobuf, text() + &text());
        let subject = Subject {
            versions: vec![Version {
                schema,
                ..Version::default()
            }],
            ..Subject::default()
        };
        definitions.schemas = Some(Schemas {
            subjects: [(text(), subject)].into(),
            ..Schemas::default()
        });
        let written = definitions.to_yaml();
        assert_eq!(parse(&written), Ok(definitions), "{written}");
    }
}

#[test]
fn damaged_files_do_not_panic() {
    let mut random = Random::new(2);
    for _ in 0..500 {
        let mut bytes = SAMPLE.as_bytes().to_vec();
        for _ in 0..3 {
            let at = random.index(bytes.len());
            bytes[at] = *random.pick(b" \n\t:-*&[]{}\"'|>#!?a0");
        }
        bytes.truncate(bytes.len() - random.index(200));
        if let Ok(definitions) = parse(&String::from_utf8_lossy(&bytes)) {
            Plan::between(
                &parse(SAMPLE).unwrap(),
                &definitions,
                &Options::pruning(true),
            );
        }
    }
}

#[test]
fn faults_are_named_with_their_line() {
    let doubling: String = (1..30)
        .map(|n| format!("a{n}: &a{n} [*a{0}, *a{0}]\n", n - 1))
        .collect();
    let table = [
        ("", "line 1: the file defines nothing"),
        ("topics:\n", "line 1: expected lines of NAME: VALUE"),
        ("topics: {}\nacls:\n", "line 2: expected a list"),
        ("topic: {}", "did you mean topics?"),
        ("topics:\n  a: {}\n  a: {}", "line 3: duplicate key a"),
        (
            "topics:\n  a:\n    partitions: 1.5",
            "line 3: expected a positive integer",
        ),
        (
            "topics:\n  a:\n    settings:\n      retention.ms: soon",
            "line 4: ",
        ),
        (
            "topics: {}\n---\nacls: []",
            "line 3: found a second YAML document",
        ),
        ("brokers: {default: {ssl.key.password: x}}", "is a secret"),
        ("brokers: {all: {}}", "expected a broker's id"),
        (
            "acls: [{allow: alice, operations: read, topic: a}]",
            "write User:alice",
        ),
        (
            "acls: [{deny: 'user:a', operations: read, topic: a}]",
            "would match nobody",
        ),
        ("acls:\n- topic: *\n", "write a * as"),
        ("quotas: [{producer_byte_rate: 1}]", "a quota needs user"),
        (
            &format!("a0: &a0 {}\n{doubling}", "x".repeat(100_000)),
            "aliases expand to too much data",
        ),
        (&"[".repeat(100), "nested too deeply"),
    ];
    for (text, expected) in table {
        let error = parse(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn named_topics_get_their_settings_and_others_go_only_by_pruning() {
    let have = "topics: {a: {partitions: 2, settings: {retention.ms: 1000, cleanup.policy: 'compact,delete', flush.ms: 5}}, b: , _schemas: }";
    let want = "topics: {a: {partitions: 3, settings: {retention.ms: 2s, cleanup.policy: 'compact, delete'}}, c: }";
    let changes = [
        "+ topic c",
        "~ topic a: remove flush.ms=5, retention.ms 1000 -> 2000",
        "~ topic a: partitions 2 -> 3",
    ];
    assert_eq!(
        plan(have, want, false),
        [&changes[..], &["? - topic b, with all its records"]].concat()
    );
    assert_eq!(
        plan(have, want, true),
        [&changes[..], &["- topic b, with all its records"]].concat()
    );
    assert_eq!(
        plan(
            "brokers: {default: {min.insync.replicas: 1}}",
            "brokers: {}",
            true
        ),
        [""; 0]
    );
    assert_eq!(plan(have, "quotas: []", true), [""; 0]);
    assert_eq!(
        plan(want, have, false)[3],
        "! topic a has 3 partitions, and the number cannot be lowered to 2"
    );
}

#[test]
fn denials_are_created_first_and_deleted_last() {
    let acls = |topic| {
        format!(
            "acls: [{{allow: 'User:a', operations: read, topic: {topic}}}, {{deny: 'User:b', operations: all, topic-prefix: {topic}}}]"
        )
    };
    let expected = [
        "+ ACL: deny User:b to all topic-prefix new",
        "+ ACL: allow User:a to read topic new",
        "- ACL: allow User:a to read topic old",
        "- ACL: deny User:b to all topic-prefix old",
    ];
    assert_eq!(plan(&acls("old"), &acls("new"), true), expected);
    assert!(plan("topics: {}", &acls("new"), false)[0].contains("no authorizer"));
}

#[test]
fn schemas_follow_their_references_and_keep_their_ids() {
    let want = "schemas: {subjects: {
        a: {settings: {mode: READONLY, compatibility: FULL}, versions: [{schema: '1', references: [{name: n, subject: z, version: 1}]}]},
        m: {versions: [{version: 2, id: 7, deleted: true, schema: '2'}]},
        z: {versions: [{schema: '3'}]}}}";
    let expected = [
        "~ subject a: set compatibility=FULL",
        "+ subject m: AVRO schema, version 2, id 7",
        "+ subject z: AVRO schema",
        "+ subject a: AVRO schema",
        "- subject m: version 2",
        "~ subject a: set mode=READONLY",
    ];
    assert_eq!(plan("schemas: {subjects: {}}", want, false), expected);
    assert_eq!(plan(want, want, true), [""; 0]);
    let taken = plan(
        "schemas: {subjects: {x: {versions: [{version: 1, id: 7, schema: '9'}]}}}",
        want,
        false,
    );
    let conflict = "! subject m: id 7 belongs to a different schema, in subject x";
    assert!(
        taken.iter().any(|line| line.starts_with(conflict)),
        "{taken:?}"
    );
}

#[test]
fn a_change_that_the_mode_refuses_is_an_obstacle() {
    let have = "schemas: {settings: {mode: READONLY}, subjects: {
        ':.dev:': {settings: {mode: IMPORT}},
        a: {settings: {mode: READONLY}, versions: [{version: 1, id: 1, schema: '1'}]}}}";
    let obstacles = |subject: &str| {
        let want = format!("schemas: {{subjects: {{{subject}}}}}");
        let mut lines = plan(have, &want, false);
        lines.retain(|line| line.starts_with('!'));
        lines
    };

    assert_eq!(
        obstacles("a: {settings: {mode: READONLY}, versions: [{schema: '2'}]}"),
        [
            "! subject a is in mode READONLY, which does not allow `+ subject a: AVRO schema`; \
             set its mode to READWRITE first"
        ]
    );
    for refused in [
        "a: {settings: {mode: READONLY, compatibility: FULL}}",
        "a: {settings: {mode: READONLY}, versions: [{version: 1, deleted: true, schema: '1'}]}",
        "a: {versions: [{schema: '2'}]}",
        "b: {versions: [{schema: '2'}]}",
        "':.dev:b': {versions: [{schema: '2'}]}",
    ] {
        assert_eq!(obstacles(refused).len(), 1, "{refused}");
    }
    for accepted in [
        "a: {settings: {mode: READWRITE, compatibility: FULL}, versions: [{schema: '2'}]}",
        "b: {settings: {mode: READONLY}, versions: [{version: 1, id: 2, schema: '2'}]}",
        "':.eu:b': {versions: [{schema: '2'}]}",
    ] {
        assert_eq!(obstacles(accepted), [""; 0], "{accepted}");
    }
}

/// Returns the obstacles to these subjects in an empty registry, whose global and default contexts have these
/// effective modes.
async fn mode_obstacles(
    global: &'static str,
    default: &'static str,
    subjects: &str,
) -> Vec<String> {
    let client = klamm_serdes::Client::local(Arc::new(move |request: LocalRequest| {
        let (status, mode) = match request.target.replace("%3A", ":").as_str() {
            "/mode/:.__GLOBAL:" => (200, global),
            "/mode?defaultToGlobal=true" => (200, default),
            "/mode" | "/mode/:.open:" => (200, "READWRITE"),
            "/mode/:.locked:" => (200, "READONLY"),
            "/mode/:.hidden:" => (403, ""),
            _ => (404, ""),
        };
        let body = serde_json::json!({ "mode": mode }).to_string();
        Box::pin(async move { LocalAnswer { status, body } })
    }))
    .unwrap();

    let have = Schemas::default();
    let want = parse(&format!("schemas: {{subjects: {{{subjects}}}}}")).unwrap();
    let mut plan = Plan::default();
    plan.schemas(&have, &want.schemas.unwrap());
    let modes = registry::context_modes(&client, &plan.changes)
        .await
        .unwrap();
    plan.check_modes(&have, &modes);
    plan.obstacles
}

#[tokio::test]
async fn a_mode_that_is_inherited_from_an_unlisted_context_is_an_obstacle() {
    for (global, default, subject, count) in [
        ("READONLY", "READONLY", "a", 1),
        ("FORWARD", "FORWARD", "a", 1),
        ("READONLY", "READWRITE", "a", 0),
        ("READONLY", "READWRITE", ":.dev:a", 1),
        ("READONLY", "READONLY", ":.open:a", 0),
        ("READONLY", "READONLY", ":.hidden:a", 0),
        ("READWRITE", "READWRITE", ":.locked:a", 1),
    ] {
        let wanted = format!("'{subject}': {{versions: [{{schema: '1'}}]}}");
        let obstacles = mode_obstacles(global, default, &wanted).await;
        assert_eq!(obstacles.len(), count, "{global} {default} {subject}");
    }

    let unlocking = "':.__GLOBAL:': {settings: {mode: READWRITE}}, a: {versions: [{schema: '1'}]}";
    assert_eq!(
        mode_obstacles("READONLY", "READONLY", unlocking).await,
        [""; 0]
    );
}

#[tokio::test]
async fn a_schema_is_not_checked_before_its_reference_in_the_same_context_exists() {
    let have = parse("schemas: {subjects: {}}").unwrap();
    let want = "schemas: {subjects: {
        ':.dev:money': {versions: [{schema: '1'}]},
        ':.dev:order': {versions: [{schema: '2', references: [{name: n, subject: money, version: 1}]}]}}}";
    let plan = Plan::between(&have, &parse(want).unwrap(), &Options::default());
    assert_eq!(plan.changes.len(), 2);

    // This registry refuses every schema, so the obstacles show which ones were checked.
    let client = klamm_serdes::Client::local(Arc::new(|_| {
        let body = r#"{"is_compatible": false, "messages": ["no"]}"#.to_owned();
        Box::pin(async move { LocalAnswer { status: 200, body } })
    }))
    .unwrap();
    let obstacles = validate::check_schemas(&client, &have.schemas.unwrap(), &plan.changes).await;
    assert_eq!(
        obstacles.unwrap(),
        ["subject :.dev:money rejects the new schema: no"]
    );
}

#[test]
fn a_version_is_deleted_after_those_that_refer_to_it() {
    let have = "schemas: {subjects: {
        base: {versions: [{version: 1, id: 1, schema: '1'}]},
        old: {versions: [{version: 1, id: 2, schema: '2', references: [{name: n, subject: base, version: 1}]}]}}}";
    let want = "schemas: {subjects: {
        base: {versions: [{version: 1, id: 1, deleted: true, schema: '1'}]},
        new: {versions: [{version: 1, deleted: true, schema: '3', references: [{name: n, subject: base, version: 1}]}]}}}";
    let deletions = [
        "- subject new: version 1",
        "- subject old: version 1",
        "- subject base: version 1",
    ];
    assert_eq!(plan(have, want, true)[1..], deletions);
    assert_eq!(plan(have, want, false)[3], "? - subject old: version 1");
}

#[test]
fn references_to_registered_versions_form_no_circle() {
    let have = "schemas: {subjects: {
        a: {versions: [{version: 1, id: 1, schema: '1'}]},
        b: {versions: [{version: 1, id: 2, schema: '2'}]}}}";
    let want = "schemas: {subjects: {
        a: {versions: [{schema: '3', references: [{name: n, subject: b, version: 1}]}]},
        b: {versions: [{schema: '4', references: [{name: n, subject: a, version: 1}]}]}}}";
    assert_eq!(
        plan(have, want, false),
        ["+ subject a: AVRO schema", "+ subject b: AVRO schema"]
    );
    assert_eq!(
        plan(have, &want.replace("version: 1", "version: 2"), false),
        ["! the references of subject a form a cycle"]
    );
}

#[test]
fn a_schema_without_its_rules_is_not_the_wanted_one() {
    let with = |more: &str| {
        format!("schemas: {{subjects: {{a: {{versions: [{{version: 1, schema: '1'{more}}}]}}}}}}")
    };
    let (plain, ruled) = (
        with(""),
        with(r#", rules: '{"domainRules": [{"type": "ENCRYPT"}]}'"#),
    );
    assert_eq!(
        plan(&plain, &ruled, false),
        [
            "! subject a: the registry has this schema without its rules (ruleSet), and registering it again would \
             not add them"
        ]
    );
    assert_eq!(
        [plan(&ruled, &ruled, false), plan(&ruled, &plain, false)],
        [[""; 0]; 2]
    );
}

#[test]
fn rules_for_topics_survive_the_file() {
    let read = |text: &str| File::parse(text, &|_| Ok(String::new()));
    let file = read(r"topic-rules: {r: {topics: ['a\..*', b], settings: {retention.ms: 1s..1m}}}")
        .unwrap();
    let rules = file.topic_rules.as_ref().unwrap();
    assert_eq!(rules["klamm.topic.rule.r.topics"], r"a\..*|b");
    assert_eq!(rules["klamm.topic.rule.r.retention.ms"], "1000..60000");
    assert_eq!(read(&file.to_yaml()).unwrap(), file);

    let error = read("topic-rules:\n  r: {partitions: 3}").unwrap_err();
    assert!(
        error.to_string().starts_with("line 2: rule 'r': it needs"),
        "{error}"
    );
}

#[test]
fn a_rule_changes_before_the_topics_and_begins_after_them() {
    let have =
        "brokers: {default: {klamm.topic.rule.a.topics: x, klamm.topic.rule.kept.topics: x}}";
    let want = "brokers: {default: {klamm.topic.rule.a.topics: z, klamm.topic.rule.b.topics: t}}\ntopics: {t: {}}";
    assert_eq!(
        plan(have, want, true),
        [
            "~ topic rule a: topics x -> z",
            "+ topic t",
            "~ topic rule b: set topics=t"
        ]
    );
}
