//! The command lines of Kafka's own tools, as klamm's: `klamm topic --describe --topic orders` is
//! `klamm topic describe orders`. Only the arguments are rewritten; the commands interpret them.
//!
//! Kafka names the action, the topic and the group by flags, klamm by their place. Flags that klamm has under
//! the same name, as `--bootstrap-server`, `--partitions` or `--from-beginning`, pass through.
//!
//! The scripts' parser, [`Flags`], finds Kafka's flags. The line is not handed to a script, since these commands
//! print Klamm's text, and take Klamm's options beside Kafka's.

mod config;

use std::ffi::OsString;

use self::Meaning::{Console, Flag, Implied, Isolation, Pattern, Place, Timeout};
use super::flags::{Flags, bare};

/// A command whose action Kafka gives as a flag.
const ACTIONS: [(&str, &[&str]); 3] = [
    ("acl", &["add", "list", "remove"]),
    ("topic", &["create", "list", "describe", "alter", "delete"]),
    (
        "group",
        &[
            "list",
            "describe",
            "delete",
            "reset-offsets",
            "delete-offsets",
        ],
    ),
];

/// What one of Kafka's options becomes.
#[derive(Clone, Copy)]
enum Meaning {
    /// Its value stands behind the command, without a flag.
    Place,
    /// The same, for a pattern that has to match a whole name.
    Pattern,
    /// A flag of another name.
    Flag(&'static str),
    /// Nothing, because the command does so anyway.
    Implied,
    /// A property, which may say how a console tool reads and prints.
    Console,
    Timeout,
    Isolation,
}

/// The beginning of a command, an option as the scripts declare it, and its meaning there.
const MEANINGS: &[(&str, &str, Meaning)] = &[
    ("topic", "topic=", Place),
    (
        "topic describe",
        "under-replicated-partitions",
        Flag("--under-replicated"),
    ),
    (
        "topic describe",
        "unavailable-partitions",
        Flag("--unavailable"),
    ),
    ("topic list", "exclude-internal", Implied),
    ("produce", "topic=", Place),
    ("produce", "broker-list=", Flag("--bootstrap-server")),
    ("produce", "compression-codec=", Flag("--compression")),
    ("produce", "producer.config=", Flag("--command-config")),
    ("produce", "producer-property=", Flag("--property")),
    ("produce", "request-required-acks=", Flag("--acks")),
    ("consume", "topic=", Place),
    ("consume", "include=", Pattern),
    ("consume", "max-messages=", Flag("--max-count")),
    ("consume", "offset=", Flag("--from")),
    ("consume", "partition=", Flag("--partitions")),
    ("consume", "consumer.config=", Flag("--command-config")),
    ("consume", "consumer-property=", Flag("--property")),
    ("consume", "timeout-ms=", Timeout),
    ("consume", "isolation-level=", Isolation),
    ("group describe", "group=", Place),
    ("group describe", "all-groups", Implied),
    ("group describe", "offsets", Implied),
    ("group delete", "group=", Place),
    ("group reset-offsets", "group=", Place),
    ("", "command-property=", Flag("--property")),
    ("", "property=", Console),
    ("", "reader-property=", Console),
    ("", "formatter-property=", Console),
];

/// Returns the arguments in Klamm's form. Arguments that already have it come back unchanged.
pub(crate) fn translate(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let words: Option<Vec<&str>> = arguments.iter().map(|argument| argument.to_str()).collect();
    let translated = words.and_then(|words| translate_words(&words));
    translated.map_or(arguments, |words| {
        words.into_iter().map(OsString::from).collect()
    })
}

/// Translates a command line. `None` if nothing is to be changed.
fn translate_words(words: &[&str]) -> Option<Vec<String>> {
    let (program, rest) = words.split_first()?;
    let (command, rest) = rest.split_first()?;
    if *command == "config" {
        let start = [*program, *command].map(str::to_owned);
        return config::translate(rest).map(|rest| start.into_iter().chain(rest).collect());
    }

    let (command, rest) = match actions(command) {
        Some(actions) => action(command, actions, rest)?,
        None if matches!(*command, "produce" | "consume") => ((*command).to_owned(), rest.to_vec()),
        None => return None,
    };

    let meanings = MEANINGS.iter().filter(|(of, ..)| command.starts_with(of));
    let options: Vec<_> = meanings.clone().map(|(_, option, _)| *option).collect();
    // A line that cannot be parsed stays unchanged, so that the command's own parser reports the mistake.
    let flags = Flags::among(&options, &rest).ok()?;

    let mut line = Line::default();
    for (name, value) in flags.iter() {
        match meanings.clone().find(|(_, option, _)| bare(option) == name) {
            Some((_, option, meaning)) => line.take(option, *meaning, value),
            // Each word that is none of Kafka's options arrives as a value, and passes through.
            None => line.add(&[value]),
        }
    }

    // Kafka's default separator is a tab. The flag goes first, so that it cannot land behind a `--`.
    if line.has_key {
        let separator = line.key_separator.unwrap_or_else(|| "\\t".to_owned());
        line.flags
            .splice(0..0, ["--key-separator".to_owned(), separator]);
    }

    let command = command.split(' ').map(str::to_owned);
    let all = std::iter::once((*program).to_owned())
        .chain(command)
        .chain(line.places)
        .chain(line.flags);
    Some(all.collect())
}

fn actions(command: &str) -> Option<&'static [&'static str]> {
    ACTIONS
        .iter()
        .find(|(known, _)| *known == command)
        .map(|(_, actions)| *actions)
}

/// Finds the action among the words or flags. `None` if there is none that this file knows.
fn action<'a>(command: &str, actions: &[&str], rest: &[&'a str]) -> Option<(String, Vec<&'a str>)> {
    let mut rest = rest.to_vec();
    let is_action = |word: &str| actions.contains(&word.strip_prefix("--").unwrap_or(word));
    let at = match rest.first() {
        Some(word) if !word.starts_with('-') => 0,
        _ => rest
            .iter()
            .position(|word| word.starts_with("--") && is_action(word))?,
    };
    if !is_action(rest[at]) {
        return None;
    }
    let action = rest.remove(at);
    Some((
        format!("{command} {}", action.trim_start_matches('-')),
        rest,
    ))
}

/// A command line under translation.
#[derive(Default)]
struct Line {
    /// The positional arguments.
    places: Vec<String>,
    flags: Vec<String>,
    /// `parse.key` or `print.key`, and `key.separator`: properties of how the console tools read and print.
    has_key: bool,
    key_separator: Option<String>,
}

impl Line {
    fn take(&mut self, option: &str, meaning: Meaning, value: &str) {
        match (meaning, value.split_once('=')) {
            (Place, _) => self.places.push(value.to_owned()),
            (Pattern, _) => self.places.push(format!("^({value})$")),
            (Flag(flag), _) if option.ends_with('=') => self.add(&[flag, value]),
            (Flag(flag), _) => self.add(&[flag]),
            (Implied, _) => {}
            (Console, Some(("parse.key" | "print.key", value))) => self.has_key = value == "true",
            (Console, Some(("key.separator", value))) => {
                self.key_separator = Some(value.to_owned())
            }
            (Timeout, _) => self.add(&["--timeout", &format!("{value}ms")]),
            (Isolation, _) if value.eq_ignore_ascii_case("read_committed") => {
                self.add(&["--read-committed"])
            }
            (Isolation, _) if value.eq_ignore_ascii_case("read_uncommitted") => {}
            // The command takes any other value under the same flag, or refuses it.
            (Console | Isolation, _) => self.add(&[&format!("--{}", bare(option)), value]),
        }
    }

    fn add(&mut self, words: &[&str]) {
        self.flags.extend(words.iter().copied().map(str::to_owned));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(line: &str) -> String {
        let words = translate(line.split(' ').map(OsString::from));
        words
            .iter()
            .map(|word| word.to_str().unwrap())
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn kafkas_flags_become_klamms_words() {
        let table = [
            (
                "k produce --topic a --property parse.key=true --property key.separator=:",
                "k produce a --key-separator :",
            ),
            (
                "k consume --topic a --property print.key=true",
                "k consume a --key-separator \\t",
            ),
            ("k topic --list --exclude-internal", "k topic list"),
            (
                "k topic --create --topic a --partitions 3",
                "k topic create a --partitions 3",
            ),
            (
                "k topic --bootstrap-server h:1 --describe --topic=a",
                "k topic describe a --bootstrap-server h:1",
            ),
            ("k topic create --topic a --topic b", "k topic create a b"),
            (
                "k topic alter --topic a --partitions 3",
                "k topic alter a --partitions 3",
            ),
            (
                "k group --describe --all-groups --members",
                "k group describe --members",
            ),
            (
                "k group --reset-offsets --group g --topic t:0 --to-earliest --execute",
                "k group reset-offsets g --topic t:0 --to-earliest --execute",
            ),
            (
                "k consume a --isolation-level=READ_COMMITTED",
                "k consume a --read-committed",
            ),
            ("k produce x.txt --topic a", "k produce a x.txt"),
            (
                "k consume --topic a --group g --from-beginning --max-messages 5",
                "k consume a --group g --from-beginning --max-count 5",
            ),
            (
                "k consume --topic a --timeout-ms 500 --partition 0",
                "k consume a --timeout 500ms --partitions 0",
            ),
            (
                "k consume --include a.* --isolation-level read_committed",
                "k consume ^(a.*)$ --read-committed",
            ),
        ];
        for (kafkas, klamms) in table {
            assert_eq!(translated(kafkas), klamms);
        }
    }

    #[test]
    fn klamms_own_words_stay() {
        let lines = [
            "k",
            "k topic",
            "k topic --help",
            "k -v topic list",
            "k topic create a -p 3",
            "k consume a --group g -- --topic",
            "k config set --topic a retention.ms=1",
            "k group reset-offsets g --topic t --to-latest",
            "k start --set a=b",
            "k produce a --property linger.ms=5",
        ];
        for line in lines {
            assert_eq!(translated(line), line);
        }
    }
}
