//! The command line as its users meet it: help, errors, exit codes, pipes. No broker is needed.

use crate::binary;
use crate::binary::{Run, klamm, klamm_into_closed_pipe};

/// Every command, as words on the command line.
const COMMANDS: &[&[&str]] = &[
    &[],
    &["dev"],
    &["start"],
    &["container"],
    &["container", "start"],
    &["format"],
    &["topic"],
    &["topic", "create"],
    &["topic", "list"],
    &["topic", "describe"],
    &["topic", "alter"],
    &["topic", "delete"],
    &["topic", "offsets"],
    &["topic", "size"],
    &["topic", "delete-records"],
    &["produce"],
    &["consume"],
    &["console"],
    &["connect"],
    &["connect", "run"],
    &["connect", "create"],
    &["connect", "offsets"],
    &["mirror"],
    &["mirror", "status"],
    &["mirror", "offsets"],
    &["mirror", "promote"],
    &["mirror", "drill"],
    &["migrate"],
    &["migrate", "check"],
    &["migrate", "finish"],
    &["doctor"],
    &["top"],
    &["export"],
    &["apply"],
    &["group"],
    &["group", "list"],
    &["group", "describe"],
    &["group", "delete"],
    &["group", "reset-offsets"],
    &["group", "delete-offsets"],
    &["user", "create"],
    &["user", "list"],
    &["user", "delete"],
    &["acl", "add"],
    &["acl", "list"],
    &["acl", "remove"],
    &["acl", "check"],
    &["quota", "set"],
    &["quota", "list"],
    &["quota", "delete"],
    &["token", "create"],
    &["token", "list"],
    &["token", "renew"],
    &["token", "expire"],
    &["config"],
    &["config", "list"],
    &["config", "describe"],
    &["config", "set"],
    &["config", "delete"],
    &["cluster"],
    &["cluster", "describe"],
    &["cluster", "health"],
    &["cluster", "dev"],
    &["quorum"],
    &["quorum", "describe"],
    &["quorum", "add-voter"],
    &["quorum", "remove-voter"],
    &["partition"],
    &["partition", "reassign"],
    &["partition", "elect-leader"],
    &["partition", "move-dir"],
    &["partition", "list-offline"],
    &["broker"],
    &["broker", "decommission"],
    &["broker", "log-dirs"],
    &["log"],
    &["log", "dump"],
    &["log", "verify"],
    &["manual"],
    &["settings"],
    &["random-uuid"],
    &["completions"],
];

#[test]
fn every_command_explains_itself() {
    for command in COMMANDS {
        let Run { code, out, err } = klamm(&[command, ["--help"].as_slice()].concat());
        assert_eq!((code, err.as_str()), (0, ""), "{command:?}");
        assert!(out.contains("Usage: klamm"), "{command:?}: {out}");
        let longest = out
            .lines()
            .map(|line| line.chars().count())
            .max()
            .unwrap_or(0);
        assert!(
            longest <= 120,
            "{command:?} has a line of {longest} characters"
        );
    }
}

#[test]
fn wrong_usage_is_exit_code_2_and_says_what_is_right() {
    let table: &[(&[&str], &str)] = &[
        (&["topik"], "'topic'"),
        (&["topic", "create"], "<TOPIC>"),
        (
            &["topic", "create", "t", "--partitions", "0"],
            "0 is not in 1..",
        ),
        (
            &["topic", "create", "t", "--config", "retention"],
            "expected name=value",
        ),
        (&["topic", "alter", "t"], "--partitions"),
        (&["produce", "t", "-K", ""], "a separator cannot be empty"),
        (
            &["produce", "t", "--json", "-K", ":"],
            "cannot be used with",
        ),
        (&["consume", "t", "--format", "%y"], "unknown token %y"),
        (
            &["consume", "t", "--from", "tomorrow"],
            "not a valid start position",
        ),
        (
            &["consume", "t", "--from", "3", "--from-beginning"],
            "cannot be used with",
        ),
        (&["group", "reset-offsets", "g", "--to-earliest"], "--topic"),
        (
            &["group", "reset-offsets", "g", "--topic", "t"],
            "--to-earliest",
        ),
        (
            &[
                "group",
                "reset-offsets",
                "g",
                "--topic",
                "t",
                "--to-earliest",
                "--to-latest",
            ],
            "cannot be used with",
        ),
        (
            &[
                "group",
                "reset-offsets",
                "g",
                "--topic",
                "t:x",
                "--to-earliest",
            ],
            "expected numbers and ranges",
        ),
        (&["config", "describe"], "--topic"),
        (
            &["config", "describe", "--topic", "t", "--broker", "1"],
            "cannot be used with",
        ),
        (&["format", "--config", "f"], "--cluster-id"),
        (
            &["format", "--config", "f", "-s", "-f", "kraft.version=x"],
            "kraft.version=1",
        ),
        (
            &["format", "--config", "f", "-t", "c", "-I", "1@host"],
            "id@host:port:directory",
        ),
        (&["quorum", "add-voter", "4"], "--endpoint"),
        (&["partition", "reassign", "--to", "1"], "--topic"),
        (
            &[
                "partition",
                "reassign",
                "--topic",
                "t",
                "--to",
                "1",
                "--status",
            ],
            "cannot be used with",
        ),
        (&["partition", "reassign", "--topic", "t"], "--to"),
        (&["partition", "elect-leader"], "<TOPIC[:PARTITIONS]>"),
        (
            &["manual", "producer"],
            "did you mean producers or client/producer?",
        ),
        (
            &["manual", "no-such-page"],
            "`klamm manual` lists the pages",
        ),
        (&["settings", "retention.mss"], "did you mean retention.ms?"),
        (
            &["log", "dump", "Cargo.toml"],
            "is not a supported file type",
        ),
    ];
    for (arguments, part) in table {
        let Run { code, out, err } = klamm(arguments);
        assert_eq!((code, out.as_str()), (2, ""), "{arguments:?}: {err}");
        assert!(err.contains(part), "{arguments:?}: {err}");
    }
}

#[test]
fn failures_are_one_line_and_exit_code_1() {
    // Port 1 of the loopback has no listener.
    let nobody = [
        "-b",
        "127.0.0.1:1",
        "--property",
        "default.api.timeout.ms=1",
    ];
    let table: &[(&[&str], &str)] = &[
        (
            &["topic", "list", "--command-config", "/no/such/file"],
            "/no/such/file",
        ),
        (
            &["topic", "list", "--property", "request.timeout.msx=1"],
            "request.timeout.ms",
        ),
        (
            &["topic", "list", "--property", "request.timeout.ms=x"],
            "--property request.timeout.ms=x",
        ),
        (
            &["produce", "t", "--acks", "2"],
            "--acks 2: expected one of",
        ),
        (&["topic", "list"], "127.0.0.1:1"),
        (&["group", "list"], "127.0.0.1:1"),
        (&["config", "describe", "--topic", "t"], "127.0.0.1:1"),
        (&["consume", "t", "-e"], "127.0.0.1:1"),
        (&["cluster", "health"], "127.0.0.1:1"),
        (&["quorum", "describe"], "127.0.0.1:1"),
        (
            &[
                "quorum",
                "describe",
                "--bootstrap-controller",
                "127.0.0.1:2",
            ],
            "127.0.0.1:2",
        ),
        (
            &["partition", "reassign", "--topic", "t", "--to", "1"],
            "127.0.0.1:1",
        ),
        (&["broker", "decommission", "1"], "127.0.0.1:1"),
        (
            &["format", "--config", "/no/such/file", "-s"],
            "/no/such/file",
        ),
        (&["log", "dump", "/no/such/file.log"], "/no/such/file.log"),
        (&["start", "--config", "/no/such/file"], "/no/such/file"),
    ];
    for (arguments, part) in table {
        let client = !matches!(arguments[0], "log" | "start" | "format");
        let options: &[&str] = if client { &nobody } else { &[] };
        let Run { code, out, err } = klamm(&[arguments, options].concat());
        assert_eq!((code, out.as_str()), (1, ""), "{arguments:?}: {err}");
        assert!(
            err.starts_with("klamm: ") && err.contains(part),
            "{arguments:?}: {err}"
        );
        assert_eq!(err.lines().count(), 1, "{arguments:?}: {err}");
    }
}

#[test]
fn where_nobody_listens_is_said_at_once_and_is_the_end() {
    let Run { code, out, err } = klamm(&["topic", "list", "-b", "127.0.0.1:1"]);
    assert_eq!((code, out.as_str()), (1, ""), "{err}");
    let lines: Vec<&str> = err.lines().collect();
    assert!(
        lines[0].contains("127.0.0.1:1: Connection refused") && lines[0].contains("trying again"),
        "{err}"
    );
    assert!(
        lines[1].contains("is a broker running there?") && lines.len() == 2,
        "{err}"
    );
}

#[test]
fn examples_fit_a_terminal_of_80_columns() {
    for command in COMMANDS {
        let help = |columns| {
            let arguments = [command, ["--help"].as_slice()].concat();
            let run: Run = binary::command(&arguments)
                .env("COLUMNS", columns)
                .output()
                .unwrap()
                .into();
            run.out
                .split_once("Examples:")
                .map(|(_, examples)| examples.to_owned())
        };
        assert_eq!(help("80"), help("110"), "{command:?}");
    }
}

#[test]
fn settings_are_listed_and_described() {
    let broker = klamm(&["settings"]).out;
    assert!(broker.contains("\nnum.partitions "), "{broker}");
    let topic = klamm(&["settings", "--topic"]).out;
    assert!(topic.contains("\nretention.ms "), "{topic}");
    assert!(!topic.contains("num.partitions"));
    let one = klamm(&["settings", "retention.ms"]).out;
    assert!(one.contains("604800000"), "{one}");
    let json: serde_json::Value =
        serde_json::from_str(&klamm(&["settings", "--topic", "--json"]).out).unwrap();
    assert!(
        json.as_array()
            .unwrap()
            .iter()
            .any(|setting| setting["name"] == "cleanup.policy")
    );
}

/// Returns the names in the first column of a table that `klamm manual` has printed.
fn page_names(table: &str) -> Vec<&str> {
    let rows = table.lines().skip(1);
    rows.filter_map(|row| row.split(' ').next()).collect()
}

#[test]
fn the_manual_prints_each_page_that_it_lists() {
    let docs = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let summary = std::fs::read_to_string(docs.join("SUMMARY.md")).unwrap();
    let paths: Vec<&str> = summary
        .lines()
        .filter_map(|line| line.split_once("](")?.1.strip_suffix(')'))
        .collect();
    let listed = klamm(&["manual"]).out;
    let names = page_names(&listed);
    assert_eq!(names.len(), paths.len(), "{listed}");

    // This also fails if two directories contain pages that get the same name.
    for (name, path) in names.into_iter().zip(paths) {
        let page = std::fs::read_to_string(docs.join(path)).unwrap();
        assert_eq!(klamm(&["manual", name]).out, page, "{name}");
    }
}

#[test]
fn a_link_to_a_page_leads_to_the_manual() {
    let setting = klamm(&["settings", "klamm.trash.retention.ms"]).out;
    assert!(setting.contains(" klamm manual disasters\n"), "{setting}");

    for (link, name) in [
        ("docs/disasters.md", "disasters"),
        ("../disasters.md#the-trash", "disasters"),
        ("docs/guides/operate/disasters.md", "disasters"),
        ("../operate/disasters.md#the-trash", "disasters"),
        ("../../reference/limits.md", "limits"),
        ("groups.md", "groups"),
        ("../../concepts/groups.md", "concepts/groups"),
        ("../../client/README.md", "client"),
        ("producer.md", "client/producer"),
    ] {
        let Run { code, out, err } = klamm(&["manual", link]);
        assert_eq!(code, 0, "{link}: {err}");
        assert_eq!(out, klamm(&["manual", name]).out, "{link}");
    }
}

#[test]
fn a_search_of_the_manual_lists_the_best_page_first() {
    let Run { code, out, err } = klamm(&["manual", "--search", "GLOSSARY"]);
    assert_eq!(code, 0, "{err}");
    assert_eq!(page_names(&out)[0], "glossary", "{out}");

    let Run { code, out, err } = klamm(&["manual", "--search", "glossary", "xylophone"]);
    assert_eq!((code, out.as_str()), (1, ""));
    assert!(err.contains("no page of the manual contains"), "{err}");

    assert_eq!(klamm(&["manual", "--search", " "]).code, 2);
}

#[test]
fn completions_know_the_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let Run { code, out, .. } = klamm(&["completions", shell]);
        assert_eq!(code, 0);
        assert!(
            out.contains("reset-offsets") && out.contains("bootstrap-server"),
            "{shell}"
        );
    }
}

#[test]
fn a_closed_pipe_is_no_error() {
    for arguments in [&["settings"][..], &["completions", "bash"], &["--help"]] {
        let Run { code, err, .. } = klamm_into_closed_pipe(arguments);
        assert_eq!((code, err.as_str()), (0, ""), "{arguments:?}");
    }
}
