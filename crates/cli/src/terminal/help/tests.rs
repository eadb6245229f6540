//! Walks all commands: each has a heading, a row in the table whose promises its options keep, and examples that parse.

use clap::{Arg, Command};

use super::row::{Duty, names_in};
use super::table::{COMMANDS, HEADINGS};
use super::{Effect, Reach, Row, row_of};
use crate::cli::Cli;
use crate::kafka_tools::translation;
use crate::terminal::leading_options::moved_behind_command;

/// What the shell variables of the examples stand for. All of them are ids.
const SOME_ID: &str = "07R5amHmR32VDA6jHkGbTA";

/// Returns each visible command below the root, with its words on the command line.
fn all_commands() -> Vec<(String, Command)> {
    fn collect(parent: &Command, parents: &str, all: &mut Vec<(String, Command)>) {
        for command in parent
            .get_subcommands()
            .filter(|command| !command.is_hide_set())
        {
            let path = format!("{parents}{}", command.get_name());
            collect(command, &format!("{path} "), all);
            all.push((path, command.clone()));
        }
    }
    let mut all = Vec::new();
    collect(&Cli::definition(), "", &mut all);
    all
}

/// Returns what `klamm PATH --help` prints.
fn help_of(path: &str) -> String {
    let words = ["klamm"]
        .into_iter()
        .chain(path.split_whitespace())
        .chain(["--help"]);
    Cli::definition()
        .try_get_matches_from(words)
        .unwrap_err()
        .to_string()
}

fn has_option(command: &Command, name: &str) -> bool {
    command
        .get_arguments()
        .any(|argument| argument.get_long() == Some(name))
}

/// Splits a line as a shell does: into commands, and those into words without their quotes.
fn shell_commands(line: &str) -> Vec<Vec<String>> {
    let mut commands = vec![Vec::new()];
    let mut word: Option<String> = None;
    let mut characters = line.chars().chain([' ']).peekable();
    while let Some(character) = characters.next() {
        match character {
            '#' if word.is_none() => break,
            '\'' | '"' => {
                let quoted = characters.by_ref().take_while(|next| *next != character);
                word.get_or_insert_default().extend(quoted);
            }
            '$' => {
                while characters.next_if(char::is_ascii_alphanumeric).is_some() {}
                word.get_or_insert_default().push_str(SOME_ID);
            }
            ' ' => commands.last_mut().unwrap().extend(word.take()),
            '|' | ';' | '>' => {
                commands.last_mut().unwrap().extend(word.take());
                commands.push(Vec::new());
            }
            _ => word.get_or_insert_default().push(character),
        }
    }
    commands
}

/// Returns the arguments of each call of `klamm` below `Examples:`.
fn examples(command: &Command) -> Vec<Vec<String>> {
    let text = command
        .get_after_help()
        .map(ToString::to_string)
        .unwrap_or_default()
        .replace("\\\n", "");
    let lines = text.lines().skip_while(|line| *line != "Examples:").skip(1);
    let commands = lines
        .take_while(|line| line.starts_with("  "))
        .flat_map(shell_commands);
    // A variable or a keyword such as `until` may stand before the program.
    let from_klamm =
        |words: Vec<String>| Vec::from_iter(words.into_iter().skip_while(|word| word != "klamm"));
    commands
        .map(from_klamm)
        .filter(|words| !words.is_empty())
        .collect()
}

#[test]
fn every_top_level_command_stands_under_one_heading() {
    let mut listed = Vec::from_iter(HEADINGS.iter().flat_map(|(_, names)| names.iter().copied()));
    listed.retain(|name| cfg!(feature = "iceberg") || *name != "table");
    listed.sort_unstable();
    let mut existing = Vec::from_iter(all_commands().into_iter().map(|(path, _)| path));
    existing.retain(|path| !path.contains(' '));
    existing.sort_unstable();
    assert_eq!(listed, existing);

    let help = help_of("");
    assert!(help.contains("\nWork with records:\n  topic "), "{help}");
    let (commands, _) = help.split_once("\nOptions:").unwrap();
    assert_eq!(
        Vec::from_iter(commands.lines().filter(|line| line.chars().count() > 80)),
        [""; 0]
    );
}

/// Words that name a command that destroys.
const DESTROYING: &[&str] = &[
    "delete", "remove", "drop", "reset", "expire", "abort", "retire", "purge",
];

/// The spellings that every option with such a value takes.
const SPELLINGS: &[(&str, &[&str])] = &[
    (
        "DURATION",
        &["500ms", "90s", "1h30m", "1.5 hours", "1d", "PT2H"],
    ),
    (
        "TIME",
        &[
            "2026-03-31",
            "2026-03-31T18:00:00Z",
            "1774980000000",
            "2h",
            "2h ago",
            "now",
        ],
    ),
    (
        "WHERE",
        &[
            "2026-03-31",
            "2026-03-31T18:00:00Z",
            "@1774980000000",
            "2h",
            "@2h",
            "17",
        ],
    ),
    ("BYTES", &["50000000", "50MB", "1GiB", "64 KiB"]),
];
/// Names of values that would be a time or a size in another spelling.
const OTHER_UNITS: &[&str] = &[
    "MS", "SECONDS", "MINUTES", "HOURS", "DAYS", "DATETIME", "SIZE", "MB",
];
/// Options that are spelt otherwise, and why.
const OTHER_SPELLINGS: &[(&str, &str, &str)] = &[
    (
        "produce",
        "deliver-at",
        "a time in the future is no age, and needs its zone; --delay takes a duration",
    ),
    (
        "cert dev",
        "days",
        "the option's name is the unit, as in OpenSSL",
    ),
];

/// Returns the promises of a row that its command does not keep.
fn broken_promises(row: &Row, command: &Command) -> Vec<&'static str> {
    let has = |name| has_option(command, name);
    let Row {
        effect,
        duty,
        reach,
        ..
    } = *row;
    let named_options = match effect {
        Effect::PlansExcept(options)
        | Effect::ActsUnless(options)
        | Effect::ReadsUnless(options)
        | Effect::ServesUnless(options) => options,
        _ => "",
    };
    let reads = matches!(
        effect,
        Effect::Reads | Effect::ReadsUnless(_) | Effect::ChecksBackup
    );
    let last_word = row.path.rsplit(' ').next().unwrap();
    let is_destroying = has("yes") || last_word.split('-').any(|word| DESTROYING.contains(&word));
    let has_brokers = has("bootstrap-server") && has("property");
    // These ask the registry or a worker, and the console asks for its visitors.
    let is_checked_elsewhere = row.path.starts_with("schema ") || effect == Effect::ServesVisitors;

    let promises = [
        (
            effect.plans() == has("execute"),
            "a command plans if and only if it has --execute",
        ),
        (
            effect != Effect::ActsUnlessDryRun || has("dry-run"),
            "it lacks the --dry-run of its effect",
        ),
        (
            effect != Effect::Acts || !has("dry-run"),
            "its effect is ActsUnlessDryRun",
        ),
        (
            names_in(named_options).all(has),
            "its effect names an option that it lacks",
        ),
        (
            effect != Effect::Reads || !has("yes"),
            "it asks, so it acts",
        ),
        (
            command
                .clone()
                .render_help()
                .to_string()
                .contains(&effect.sentence()),
            "its help lacks its effect",
        ),
        (
            !reads || duty != Duty::Changes,
            "a command that reads shows something",
        ),
        (
            reads || matches!(duty, Duty::Changes | Duty::Destroys),
            "it changes something",
        ),
        (
            !reads || duty == Duty::Prints || has("json"),
            "it shows something, and lacks --json",
        ),
        (
            duty != Duty::Prints || matches!(reach, Reach::Local),
            "what a cluster answers has a structure",
        ),
        (
            !is_destroying || duty == Duty::Destroys,
            "its name or its question says that it destroys",
        ),
        (
            duty != Duty::Destroys || has("dry-run"),
            "it destroys something, and lacks --dry-run",
        ),
        (
            !(has("command-config") && has("property") || has("url") && has("token"))
                || matches!(reach, Reach::Cluster(_)),
            "its options take a profile, so its reach is Cluster",
        ),
        (
            !has_brokers
                || is_checked_elsewhere
                || matches!(reach, Reach::Local)
                || !reach.rights().is_empty(),
            "it asks brokers, and names no right for their refusals",
        ),
    ];
    let broken = promises.into_iter().filter(|(is_kept, _)| !is_kept);
    broken.map(|(_, fault)| fault).collect()
}

/// Returns the faults in the times and sizes that an option takes.
fn misspellings(argument: &Arg) -> Vec<String> {
    let name = match argument.get_value_names() {
        Some([name]) if !argument.is_hide_set() => name.as_str(),
        _ => return Vec::new(),
    };
    if OTHER_UNITS.contains(&name) {
        return vec![format!("takes {name}, and not a TIME, a DURATION or BYTES")];
    }
    let Some((_, spellings)) = SPELLINGS.iter().find(|(kind, _)| *kind == name) else {
        return Vec::new();
    };

    let takes = |text: &str| {
        let alone = Arg::new("value").value_parser(argument.get_value_parser().clone());
        Command::new("k")
            .arg(alone)
            .try_get_matches_from(["k", text])
            .is_ok()
    };
    let refused = spellings.iter().filter(|text| !takes(text));
    let mut faults = Vec::from_iter(refused.map(|text| format!("refuses {text}")));
    if takes("2 moons") {
        faults.push("takes any text".to_owned());
    }
    faults
}

#[test]
fn every_command_is_classified_and_has_what_its_kind_promises() {
    let commands = all_commands();
    let mut faults = Vec::new();
    for (path, command) in &commands {
        let row = match (row_of(path), command.is_subcommand_required_set()) {
            (Some(row), false) => row,
            (None, true) => continue,
            _ => {
                faults.push(format!(
                    "{path}: each command that can be run, and no other, has a row in help/table.rs"
                ));
                continue;
            }
        };
        faults.extend(
            broken_promises(row, command)
                .iter()
                .map(|fault| format!("{path}: {fault}")),
        );

        for argument in command.get_arguments() {
            let option = argument.get_long().unwrap_or(argument.get_id().as_str());
            if !OTHER_SPELLINGS
                .iter()
                .any(|(of, name, _)| of == path && *name == option)
            {
                faults.extend(
                    misspellings(argument)
                        .iter()
                        .map(|fault| format!("{path} --{option} {fault}")),
                );
            }
        }
    }

    let is_built = |row: &&Row| cfg!(feature = "iceberg") || !row.path.starts_with("table");
    for row in COMMANDS.iter().filter(is_built) {
        if !commands.iter().any(|(path, _)| path == row.path) {
            faults.push(format!("there is no command {}", row.path));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn every_command_has_an_example_and_all_examples_parse() {
    let mut definition = Cli::definition();
    let mut faults = Vec::new();
    for (path, command) in all_commands()
        .into_iter()
        .chain([(String::new(), Cli::definition())])
    {
        let examples = examples(&command);
        if !examples
            .iter()
            .any(|words| words[1..].join(" ").starts_with(&path))
        {
            faults.push(format!("klamm {path} has no example of its own"));
        }
        for words in examples {
            let arguments = translation::translate(moved_behind_command(
                words.iter().map(Into::into).collect(),
            ));
            // clap returns a help text as an error, too.
            if let Err(error) = definition.try_get_matches_from_mut(arguments)
                && error.use_stderr()
            {
                faults.push(format!("{}: {error}", words.join(" ")));
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
