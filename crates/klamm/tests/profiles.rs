//! Profiles, and the cluster that a command line means. Each test has a configuration folder of its own.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use klamm_harness::waiting::until;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::binary::{Broker, Run, command};

/// A user with a home folder.
struct User(TempDir);

impl User {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs a line whose words are separated by blanks. Variables may stand at its start, as in a shell.
    fn run(&self, line: &str) -> Run {
        let words = Vec::from_iter(line.split(' '));
        let (variables, arguments) =
            words.split_at(words.iter().position(|word| *word == "klamm").unwrap());
        let mut klamm = command(&arguments[1..]);
        klamm.current_dir(self.0.path()).env("HOME", self.0.path());
        klamm.env_remove("KLAMM_CONFIG_DIR");
        klamm.envs(variables.iter().map(|pair| pair.split_once('=').unwrap()));
        klamm.output().unwrap().into()
    }

    #[track_caller]
    fn out(&self, line: &str) -> String {
        let Run { code, out, err } = self.run(line);
        assert_eq!(code, 0, "{line}: {err}");
        out
    }

    #[track_caller]
    fn is_refused(&self, line: &str, expected_code: i32, part: &str) {
        let Run { code, err, .. } = self.run(line);
        assert!(
            code == expected_code && err.contains(part),
            "{line}: {code} {err}"
        );
    }
}

#[test]
fn other_brokers_get_a_warning_of_the_old_registry() {
    let user = User::new();
    user.out("klamm profile create shop -b a:1 --registry http://a:2");
    assert_eq!(user.run("klamm profile alter shop -b a:1,b:1").err, "");
    let moved = user.run("klamm profile alter shop -b c:1");
    assert!(
        moved.err.contains("klamm profile alter shop --registry="),
        "{moved:?}"
    );
    assert!(
        !user
            .out("klamm profile alter shop --registry=")
            .contains("a:2")
    );
}

#[test]
fn a_login_in_librdkafkas_words_replaces_one_in_javas() {
    let user = User::new();
    fs::write(user.path("password"), "before").unwrap();
    user.out("klamm profile create shop -b localhost:1 --user ann --password-file password");
    fs::write(user.path("new"), "sasl.username=bob\nsasl.password=after\n").unwrap();

    assert!(
        user.out("klamm profile alter shop --from new")
            .contains(" bob\n")
    );
    let stored = fs::read_to_string(user.path(".config/klamm/profiles/shop.properties")).unwrap();
    assert!(
        stored.contains("after") && !stored.contains("before"),
        "{stored}"
    );
}

#[test]
fn an_import_keeps_addresses_and_logins_in_a_private_file_and_shows_no_secret() {
    let user = User::new();
    user.out("klamm cert dev app");
    let client = "\u{feff}metadata.broker.list = kafka:9093\r\nsecurity.protocol=SASL_SSL\r\nsasl.mechanisms=PLAIN\r\n\
                  sasl.username=ann\r\nsasl.password=hush1\r\nssl.ca.location=ca.pem\r\ntransactional.id=shop\r\n\
                  schema.registry.url=https://bob:hush2@registry\r\nbasic.auth.user.info=bob:hush3\r\n";
    fs::write(user.path("app/client.properties"), client).unwrap();
    let created = user.run("klamm profile create staging --from app/client.properties");
    assert!(
        created.code == 0 && created.err.ends_with(": transactional.id\n"),
        "{created:?}"
    );

    let file = user.path(".config/klamm/profiles/staging.properties");
    let mode = |path: &std::path::Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!([mode(&file), mode(file.parent().unwrap())], [0o600, 0o700]);
    let stored = fs::read_to_string(&file).unwrap();
    assert!(
        stored.contains("ssl.truststore.location=/") && stored.contains("bob:hush3"),
        "{stored}"
    );
    assert!(!stored.contains("transactional"), "{stored}");

    let described = user.out("klamm profile describe staging --json");
    let all = [&created.out, &described, &user.out("klamm profile list")];
    assert!(
        all.iter()
            .all(|shown| shown.contains("ann") && !shown.contains("hush")),
        "{all:?}"
    );
    let described: Value = described.parse().unwrap();
    assert_eq!(
        [&described["brokers"], &described["registry"]],
        [&json!("kafka:9093"), &json!("https://registry")]
    );

    user.is_refused("klamm profile create staging -b other", 1, "already exists");
    user.is_refused(
        "klamm profile create ../up -b other",
        2,
        "is not a valid profile name",
    );
    user.is_refused(
        "klamm profile alter staging --registry registry:8081",
        2,
        "must look like",
    );
    user.is_refused(
        "klamm profile alter staging --property ssl.truststore.location=gone",
        1,
        "gone",
    );
    user.out("klamm profile delete staging --dry-run");
    assert_eq!(fs::read_to_string(&file).unwrap(), stored);
    user.is_refused(
        "klamm topic list --profile stagign",
        2,
        "did you mean staging?",
    );

    fs::write(&file, stored + "klamm.readonly=true\n").unwrap();
    user.is_refused("klamm profile list", 1, "has no setting klamm.readonly");
    user.out("klamm profile delete staging");
    assert_eq!(user.out("klamm profile list --json"), "[]\n");
}

#[test]
fn a_profile_means_one_cluster_and_a_read_only_one_changes_nothing() {
    let user = User::new();
    let brokers = ["one", "two"].map(|name| Broker::start(&user.path(name)));
    let [one, two] = [&brokers[0].address, &brokers[1].address];
    user.out(&format!("klamm profile create one -b {one}"));
    user.out(&format!("klamm profile create safe -b {one} --read-only"));
    user.out("klamm --profile one topic create first");
    user.out(&format!("klamm -b {two} topic create second"));

    let chosen = [
        ("KLAMM_PROFILE=safe klamm topic list".to_owned(), "first\n"),
        (
            format!("KLAMM_BOOTSTRAP={two} klamm topic list --profile one"),
            "first\n",
        ),
        (
            format!("KLAMM_PROFILE=one klamm topic list -b {two}"),
            "second\n",
        ),
        (
            format!("KLAMM_PROFILE=one KLAMM_BOOTSTRAP={two} klamm topic list --profile="),
            "second\n",
        ),
    ];
    for (line, topics) in chosen {
        assert_eq!(user.out(&line), topics, "{line}");
    }
    user.is_refused(
        &format!("klamm topic list --profile one -b {two}"),
        2,
        "use only one of them",
    );
    user.is_refused(
        &format!("KLAMM_PROFILE=one KLAMM_BOOTSTRAP={two} klamm topic list"),
        2,
        "unset one",
    );
    user.is_refused(
        "klamm mirror status --profile one",
        2,
        "does not accept --profile",
    );

    let changes = [
        "topic delete first".to_owned(),
        format!("topic delete first -b {two}"),
        "topic delete-records first --before end -x".to_owned(),
        "produce first".to_owned(),
        "consume first -e --group billing".to_owned(),
        "partition reassign --cancel".to_owned(),
        "cluster scrub".to_owned(),
        format!("migrate cancel --from {one} --to {two}"),
    ];
    for change in changes {
        user.is_refused(
            &format!("KLAMM_PROFILE=safe klamm {change}"),
            1,
            "profile safe is read-only",
        );
    }
    for reading in [
        "consume first -e",
        "topic delete-records first --before end",
        "topic delete first --dry-run",
    ] {
        user.out(&format!("klamm {reading} --profile safe"));
    }

    let dry_run = user.out("klamm topic alter first --partitions 3 --dry-run --profile safe");
    assert!(
        dry_run.starts_with(&format!("Cluster: profile safe ({one})\n")),
        "{dry_run}"
    );
    assert_eq!(
        user.out("klamm topic offsets first --profile one")
            .matches("first")
            .count(),
        1
    );

    // A completion gives up after a second.
    let names = until("the names come in time", || {
        let Run { code, out, err } = user.run("klamm complete-names -- --profile one consume -e");
        if code == 0 { Ok(out) } else { Err(err) }
    });
    assert_eq!(names, "first\n");
}

#[test]
fn schemas_are_registered_compared_checked_and_deleted() {
    let user = User::new();
    let (broker, url) = crate::broker::registry::with_registry(&user.path("data"));
    user.out(&format!(
        "klamm profile create own -b {} --registry {url}",
        broker.address
    ));
    let schema = |words: &str| format!("klamm schema {words} --profile own");
    let write = |name: &str, more: &str| {
        let fields = format!(r#"[{{"name": "id", "type": "long"}}{more}]"#);
        fs::write(
            user.path(name),
            format!(r#"{{"type": "record", "name": "Order", "fields": {fields}}}"#),
        )
        .unwrap();
    };
    write("one.avsc", "");
    write("bad.avsc", r#", {"name": "note", "type": "string"}"#);
    write(
        "two.avsc",
        r#", {"name": "note", "type": "string", "default": ""}"#,
    );

    let register = schema("register orders-value one.avsc");
    assert_eq!(
        user.out(&register),
        "registered version 1 of orders-value, with id 1\n"
    );
    assert!(user.out(&register).contains("already, as version 1"));
    user.is_refused(
        &schema("check orders-value bad.avsc"),
        1,
        "\n  The field 'note'",
    );
    user.is_refused(
        &schema("register orders-value bad.avsc"),
        1,
        "\n  The field 'note'",
    );
    user.is_refused(
        &schema("check orders bad.avsc"),
        0,
        "did you mean orders-value?",
    );
    user.out(&schema("check orders-value two.avsc"));
    user.out(&schema("register orders-value two.avsc"));

    assert_eq!(
        user.out(&schema("list")),
        "SUBJECT       VERSION  ID  TYPE\norders-value        2   2  AVRO\n"
    );
    assert_eq!(
        user.out(&schema("compare orders-value")),
        "--- version 1\n+++ version 2\n+ fields.note: {\"name\":\"note\",\"type\":\"string\",\"default\":\"\"}\n"
    );
    fs::write(user.path("shown.avsc"), user.out(&schema("show --id 2"))).unwrap();
    assert_eq!(
        user.out(&schema("compare orders-value shown.avsc")),
        "version 2 and shown.avsc are the same\n"
    );
    user.is_refused(&schema("show orders-value --version 3"), 1, "it has 1, 2");

    user.out(&schema("delete orders-value --permanent --dry-run"));
    assert_eq!(
        user.out(&schema("delete orders-value --version latest")),
        "deleted version 2 of orders-value\n"
    );
    let shown: Value = user
        .out(&schema("show orders-value --json"))
        .parse()
        .unwrap();
    assert_eq!(
        [&shown["versions"], &shown["compatibility"]],
        [&json!([1]), &json!("BACKWARD")]
    );
    user.out(&schema("show --id 2"));
    assert_eq!(
        user.out(&schema("delete orders-value --permanent")),
        "deleted versions 1, 2 of orders-value permanently\n"
    );
    user.is_refused(&schema("show --id 2"), 1, "40403");

    fs::write(
        user.path("money.proto"),
        "syntax = \"proto3\"; message Money { int64 cents = 1; }",
    )
    .unwrap();
    let bill = "syntax = \"proto3\"; import \"money.proto\"; message Bill { Money sum = 1; }";
    fs::write(user.path("bill.proto"), bill).unwrap();
    user.out(&schema("register money money.proto"));
    user.out(&schema(
        "register bills-value bill.proto --reference money.proto=money:1",
    ));
    fs::write(
        user.path("bill.proto"),
        bill.replace("= 1;", "= 1; // new\n string note = 2;"),
    )
    .unwrap();
    assert!(
        user.out(&schema("compare bills-value bill.proto"))
            .ends_with("bill.proto\n+ Bill: string note = 2;\n")
    );
}

#[test]
fn the_profile_in_use_yields_to_every_other_choice() {
    let user = User::new();
    user.out("klamm profile create shop -b 127.0.0.1:1 --read-only");
    user.out("klamm profile create other -b 127.0.0.1:2");
    user.is_refused("klamm profile show", 2, "no profile is in use");
    user.is_refused("klamm profile use shopp", 2, "did you mean shop?");

    user.out("klamm profile use shop");
    assert!(user.out("klamm profile list").contains("shop*"));
    assert!(user.out("klamm profile show").contains("127.0.0.1:1"));
    assert!(
        user.out("KLAMM_PROFILE=other klamm profile show")
            .contains("127.0.0.1:2")
    );
    user.is_refused("klamm topic delete t", 1, "read-only");
    user.is_refused(
        "KLAMM_BOOTSTRAP=127.0.0.1:3 klamm profile show",
        2,
        "no profile is in use",
    );

    user.out("klamm profile use --none");
    assert!(!user.out("klamm profile list").contains('*'));
    user.out("klamm profile use other");
    user.out("klamm profile delete other");
    user.is_refused("klamm profile show", 2, "no profile is in use");
}

#[test]
fn the_login_of_a_kcat_file_is_stored_as_kcat_reads_it() {
    let user = User::new();
    let file = "metadata.broker.list=one\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanisms=PLAIN\n\
                sasl.username=jürgen\\t\nsasl.password=k9\\u12\n";
    fs::write(user.path("app.conf"), file).unwrap();
    user.out("klamm profile create app --from app.conf");
    // The client reads the certificate, so it has taken librdkafka's name for it.
    fs::write(
        user.path("tls.conf"),
        "ssl.certificate.location=missing.pem\n",
    )
    .unwrap();
    user.is_refused(
        "klamm topic list --command-config tls.conf",
        1,
        "cannot read this PEM file",
    );

    let shown: Value = serde_json::from_str(&user.out("klamm profile show app --json")).unwrap();
    assert_eq!(
        [&shown["user"], &shown["brokers"]],
        ["jürgen\\t", "one:9092"]
    );
}
