//! The binary under the names of Kafka's scripts, for health checks, init containers and runbooks.
//!
//! Such callers read the scripts' output and rely on their patience, so these tools print Kafka's text, wait for a
//! broker as long as Kafka's do, and end with 1 for every failure. Scripts whose flags Klamm's own commands share
//! become those commands. Each other script names the command to use.

mod acls;
mod cluster;
mod configs;
mod consumer;
mod cub;
mod delete_records;
mod election;
mod exceptions;
mod features;
mod flags;
mod groups;
mod log_dirs;
mod offsets;
mod producer;
mod reassign;
mod replaced;
mod topics;
pub(crate) mod translation;

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;

use self::flags::Flags;
use crate::runtime::block_on;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;

/// A script that is implemented here.
pub(crate) struct Tool {
    name: &'static str,
    /// Its options, separated by spaces; one that takes a value ends in `=`, one that may take one in `?`.
    options: &'static str,
    run: fn(&Flags) -> Result<(), Failure>,
}

static TOOLS: [Tool; 16] = [
    Tool {
        name: "kafka-acls",
        options: acls::OPTIONS,
        run: |flags| block_on(acls::run(flags)),
    },
    Tool {
        name: "kafka-broker-api-versions",
        options: "",
        run: |flags| block_on(cluster::api_versions(flags)),
    },
    Tool {
        name: "kafka-cluster",
        options: cluster::OPTIONS,
        run: |flags| block_on(cluster::run(flags)),
    },
    Tool {
        name: "kafka-configs",
        options: configs::OPTIONS,
        run: |flags| block_on(configs::run(flags)),
    },
    Tool {
        name: "kafka-console-consumer",
        options: consumer::OPTIONS,
        run: |flags| block_on(consumer::run(flags)),
    },
    Tool {
        name: "kafka-console-producer",
        options: producer::OPTIONS,
        run: |flags| block_on(producer::run(flags)),
    },
    Tool {
        name: GROUPS,
        options: groups::OPTIONS,
        run: |flags| block_on(groups::run(flags)),
    },
    Tool {
        name: "kafka-delete-records",
        options: delete_records::OPTIONS,
        run: |flags| block_on(delete_records::run(flags)),
    },
    Tool {
        name: "kafka-features",
        options: features::OPTIONS,
        run: |flags| block_on(features::run(flags)),
    },
    Tool {
        name: "kafka-get-offsets",
        options: offsets::OPTIONS,
        run: |flags| block_on(offsets::run(flags)),
    },
    Tool {
        name: "kafka-leader-election",
        options: election::OPTIONS,
        run: |flags| block_on(election::run(flags)),
    },
    Tool {
        name: "kafka-log-dirs",
        options: log_dirs::OPTIONS,
        run: |flags| block_on(log_dirs::run(flags)),
    },
    Tool {
        name: "kafka-metadata-quorum",
        options: "status replication bootstrap-controller=",
        run: |flags| block_on(cluster::quorum(flags)),
    },
    Tool {
        name: "kafka-reassign-partitions",
        options: reassign::OPTIONS,
        run: |flags| block_on(reassign::run(flags)),
    },
    Tool {
        name: "kafka-topics",
        options: topics::OPTIONS,
        run: |flags| block_on(topics::run(flags)),
    },
    Tool {
        name: "cub",
        options: cub::OPTIONS,
        run: |flags| block_on(cub::run(flags)),
    },
];

const GROUPS: &str = "kafka-consumer-groups";
const SERVER_START: &str = "kafka-server-start";
const STORAGE: &str = "kafka-storage";
const SCRIPT_FOLDERS: [&str; 3] = ["/usr/bin", "/opt/kafka/bin", "/opt/bitnami/kafka/bin"];
const OTHER_LINKS: [&str; 8] = [
    "/usr/bin/cub",
    "/usr/bin/ub",
    "/etc/kafka/docker/run",
    "/etc/confluent/docker/run",
    "/opt/bitnami/scripts/kafka/entrypoint.sh",
    "/opt/bitnami/scripts/kafka/run.sh",
    "/entrypoint.sh",
    "/run.sh",
];

/// The meaning of a command line.
pub(crate) enum Invocation {
    /// The arguments of one of Klamm's own commands.
    Own(Vec<OsString>),
    Tool(&'static Tool, Vec<String>),
    /// Another program and its arguments, which Bitnami's entry point hands over to.
    Other(Vec<String>),
    Refused(Failure),
}

/// Returns the paths under which an image offers the binary.
pub(crate) fn links() -> Vec<String> {
    let names = TOOLS
        .iter()
        .map(|tool| tool.name)
        .filter(|name| name.starts_with("kafka-"));
    let paths = names
        .chain([SERVER_START, STORAGE])
        .chain(replaced::names())
        .flat_map(|name| SCRIPT_FOLDERS.map(|folder| format!("{folder}/{name}")));
    paths
        .flat_map(|path| [format!("{path}.sh"), path])
        .chain(OTHER_LINKS.map(str::to_owned))
        .collect()
}

/// Finds a script's name as the program's own, or as its first argument: `klamm kafka-topics --list`.
pub(crate) fn invocation(arguments: Vec<OsString>) -> Invocation {
    let words: Option<Vec<&str>> = arguments.iter().map(|argument| argument.to_str()).collect();
    let found = words.and_then(|words| {
        let named = || words.get(1).filter(|word| may_name_script(word));
        script(words.first()?, &words[1..]).or_else(|| script(named()?, &words[2..]))
    });
    found.unwrap_or(Invocation::Own(arguments))
}

fn may_name_script(word: &str) -> bool {
    word == "cub"
        || ["kafka-", "connect-", "trogdor"]
            .iter()
            .any(|start| word.starts_with(start))
}

/// Returns the meaning of a script with its arguments. `None` if `path` names no known script.
fn script(path: &str, rest: &[&str]) -> Option<Invocation> {
    let name = Path::new(path)
        .file_name()?
        .to_str()?
        .trim_end_matches(".sh");

    let own = |start: &[&str], rest: &[&str]| {
        Invocation::Own(
            ["klamm"]
                .iter()
                .chain(start)
                .chain(rest)
                .map(OsString::from)
                .collect(),
        )
    };
    let arguments = || rest.iter().map(|word| (*word).to_owned()).collect();
    let changes_group =
        |word: &&str| ["--delete", "--delete-offsets", "--reset-offsets"].contains(word);

    Some(match (name, rest) {
        // `entrypoint` and `run` are the start scripts of Kafka's container images.
        ("entrypoint", [_, ..]) => Invocation::Other(arguments()),
        ("run" | "entrypoint", _) => own(&["container", "start"], rest),
        (STORAGE, ["format" | "random-uuid", ..]) => own(&[], rest),
        (STORAGE, _) => Invocation::Refused(Failure::new(
            "Klamm's kafka-storage supports only format and random-uuid; use kafka-features for version-mapping and \
             feature-dependencies",
        )),
        (SERVER_START, [file, rest @ ..]) if !file.starts_with('-') => {
            let rest: Vec<_> = rest
                .iter()
                .map(|word| if *word == "--override" { "--set" } else { word })
                .collect();
            own(&["start", "--config", file], &rest)
        }
        (SERVER_START, _) => Invocation::Refused(Failure::new(
            "kafka-server-start takes FILE [--override NAME=VALUE]...; instead of -daemon, end the line with &",
        )),
        ("kafka-cluster", ["unregister", ..]) => Invocation::Refused(Failure::new(
            "Klamm's kafka-cluster does not support unregister; use `klamm broker decommission`",
        )),
        // `klamm group` makes the changes, and understands Kafka's flags. It gets `--yes`, since Kafka's tool asks no
        // question.
        (GROUPS, _) if rest.iter().any(changes_group) => {
            own(&["group"], &[rest, &["--yes"]].concat())
        }
        _ => {
            // Confluent's images have their readiness checks under both names.
            let name = if name == "ub" { "cub" } else { name };
            match TOOLS.iter().find(|tool| tool.name == name) {
                Some(tool) => Invocation::Tool(tool, arguments()),
                // Kafka's other scripts are refused with the command to use instead.
                None => Invocation::Refused(replaced::refusal(name)?),
            }
        }
    })
}

/// Replaces this process with another program.
pub(crate) fn hand_over(words: &[String]) -> Result<(), Failure> {
    let error = std::process::Command::new(&words[0])
        .args(&words[1..])
        .exec();
    Err::<(), _>(error).context(|| format!("cannot run {}", words[0]))
}

impl Tool {
    pub(crate) fn run(&self, arguments: &[String]) -> Result<(), Failure> {
        let flags = Flags::parse(self.options, arguments)?;
        if flags.has("version") {
            return print([format!("klamm {}", klamm_broker::version())]);
        }

        if flags.has("help") || arguments.is_empty() {
            let head = format!(
                "This is Klamm as {}. It takes these options of Kafka's tool:",
                self.name
            );
            print([head].into_iter().chain(Flags::usage(self.options)))?;
            return if arguments.is_empty() {
                Err(Failure::new("no option is given"))
            } else {
                Ok(())
            };
        }

        (self.run)(&flags).map_err(|failure| match failure {
            Failure::Usage(reason) => Failure::Failed(reason),
            failure => failure,
        })
    }
}

fn print<S: AsRef<str>>(lines: impl IntoIterator<Item = S>) -> Result<(), Failure> {
    let mut output = Output::stdout();
    for line in lines {
        output.line(line)?;
    }
    output.flush()
}

/// Prints the line of Kafka's tools for an older name of `--command-config`, if that is given.
fn print_deprecation(flags: &Flags, option: &str) -> Result<(), Failure> {
    if !flags.has(option) {
        return Ok(());
    }
    if flags.has("command-config") || flags.has("c") {
        return Err(Failure::new(format!(
            "give either --{option} or --command-config"
        )));
    }
    print([format!(
        "Option --{option} has been deprecated and will be removed in a future version. Use --command-config instead."
    )])
}

fn joined<T: ToString>(items: &[T]) -> String {
    items.iter().map(T::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meaning(line: &str) -> String {
        match invocation(line.split(' ').map(OsString::from).collect()) {
            Invocation::Own(words) => words.join(" ".as_ref()).into_string().unwrap(),
            Invocation::Tool(tool, words) => format!("tool {} {}", tool.name, words.join(" ")),
            Invocation::Other(words) => format!("exec {}", words.join(" ")),
            Invocation::Refused(_) => "refused".to_owned(),
        }
    }

    #[test]
    fn the_programs_name_picks_the_tool() {
        let table = [
            (
                "/opt/kafka/bin/kafka-topics.sh --list",
                "tool kafka-topics --list",
            ),
            ("klamm kafka-topics --list", "tool kafka-topics --list"),
            ("ub kafka-ready 1 5", "tool cub kafka-ready 1 5"),
            ("/etc/kafka/docker/run", "klamm container start"),
            ("entrypoint.sh sh -c x", "exec sh -c x"),
            (
                "kafka-storage.sh format -t id -c f",
                "klamm format -t id -c f",
            ),
            (
                "kafka-server-start f --override a=b",
                "klamm start --config f --set a=b",
            ),
            ("kafka-server-start -daemon f", "refused"),
            (
                "kafka-consumer-groups --delete --group g",
                "klamm group --delete --group g --yes",
            ),
            ("klamm topic list", "klamm topic list"),
            ("klamm run", "klamm run"),
        ];
        for (line, expected) in table {
            assert_eq!(meaning(line), expected);
        }
    }

    #[test]
    fn options_that_seem_to_narrow_a_change_are_not_passed_over() {
        let table = [
            (
                "kafka-acls --remove --force --topic t --principal User:a",
                "--principal goes only with",
            ),
            (
                "kafka-acls --remove --force --topic t --operation Read",
                "--operation goes only with",
            ),
            (
                "kafka-topics --delete --topic t --partitions 3",
                "--partitions goes only with",
            ),
            (
                "kafka-topics --delete --topic .* --unavailable-partitions",
                "goes only with --describe",
            ),
            (
                "kafka-topics --delete --topic t --topic-id x",
                "--topic-id goes only with",
            ),
            (
                "kafka-configs --alter --entity-type brokers --entity-name= --add-config a=1",
                "is empty",
            ),
            (
                "kafka-configs --alter --entity-type users --client c --entity-name u",
                "cannot be combined with",
            ),
        ];
        for (line, reason) in table {
            let Invocation::Tool(tool, words) =
                invocation(line.split(' ').map(OsString::from).collect())
            else {
                panic!("{line} names no tool");
            };
            let failure = tool.run(&words).unwrap_err().to_string();
            assert!(failure.contains(reason), "{line}: {failure}");
        }
    }

    #[test]
    fn every_link_means_something() {
        for link in links() {
            assert_ne!(meaning(&link), link);
        }
    }
}
