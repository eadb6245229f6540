//! The command lines of Kafka's own tools, as klamm's: `klamm topic --describe --topic orders` is
//! `klamm topic describe orders`. Only the arguments are rewritten; the commands interpret them.
//!
//! Kafka names the action, the topic and the group by flags, klamm by their place. Flags that klamm has under
//! the same name, as `--bootstrap-server`, `--partitions` or `--from-beginning`, pass through.

pub(crate) mod config;

use std::ffi::OsString;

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

/// Flags whose value klamm takes without one, behind the command.
const BY_PLACE: [(&str, &[&str]); 3] = [
    (
        "--topic",
        &[
            "topic create",
            "topic list",
            "topic describe",
            "topic alter",
            "topic delete",
            "produce",
            "consume",
        ],
    ),
    ("--include", &["consume"]),
    (
        "--group",
        &[
            "group describe",
            "group delete",
            "group reset-offsets",
            "group delete-offsets",
        ],
    ),
];

/// Flags that have another name here.
const RENAMED: [(&str, &str, &str); 16] = [
    ("consume", "--max-messages", "--max-count"),
    ("consume", "--offset", "--from"),
    ("consume", "--partition", "--partitions"),
    ("consume", "--consumer.config", "--command-config"),
    ("consume", "--consumer-property", "--property"),
    ("produce", "--broker-list", "--bootstrap-server"),
    ("produce", "--compression-codec", "--compression"),
    ("produce", "--producer.config", "--command-config"),
    ("produce", "--producer-property", "--property"),
    ("produce", "--request-required-acks", "--acks"),
    (
        "topic describe",
        "--under-replicated-partitions",
        "--under-replicated",
    ),
    (
        "topic describe",
        "--unavailable-partitions",
        "--unavailable",
    ),
    ("topic list", "--exclude-internal", ""),
    ("group describe", "--all-groups", ""),
    ("group describe", "--offsets", ""),
    ("", "--command-property", "--property"),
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
        None if matches!(*command, "produce" | "consume") => ((*command).to_owned(), split(rest)),
        None => return None,
    };

    let mut line = Line {
        command,
        places: Vec::new(),
        flags: Vec::new(),
        has_key: false,
        key_separator: None,
    };
    let mut words = rest.into_iter().peekable();
    while let Some(word) = words.next() {
        if word == "--" {
            line.flags.push(word);
            line.flags.extend(words);
            break;
        }
        line.take(word, &mut || words.next());
    }

    if line.has_key {
        let separator = line.key_separator.unwrap_or_else(|| "\\t".to_owned());
        line.flags
            .splice(0..0, ["--key-separator".to_owned(), separator]);
    }

    let command = line.command.split(' ').map(str::to_owned);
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
fn action(command: &str, actions: &[&str], rest: &[&str]) -> Option<(String, Vec<String>)> {
    let mut rest = split(rest);
    let is_action = |word: &String| actions.contains(&word.strip_prefix("--").unwrap_or(word));
    let at = match rest.first() {
        Some(word) if !word.starts_with('-') => 0,
        _ => rest
            .iter()
            .position(|word| word.starts_with("--") && is_action(word))?,
    };
    if !is_action(&rest[at]) {
        return None;
    }
    let action = rest.remove(at);
    Some((
        format!("{command} {}", action.trim_start_matches('-')),
        rest,
    ))
}

/// Splits `--flag=value` into two words if the flag is one of Kafka's.
fn split(words: &[&str]) -> Vec<String> {
    let is_kafkas = |flag: &str| {
        BY_PLACE.iter().any(|(known, _)| *known == flag)
            || RENAMED.iter().any(|(_, known, _)| *known == flag)
    };
    let word = |word: &&str| match word.split_once('=') {
        Some((flag, value)) if is_kafkas(flag) => vec![flag.to_owned(), value.to_owned()],
        _ => vec![(*word).to_owned()],
    };
    words.iter().flat_map(word).collect()
}

/// A command line under translation.
struct Line {
    /// As `topic create`.
    command: String,
    places: Vec<String>,
    flags: Vec<String>,
    /// `parse.key` or `print.key`, and `key.separator`: properties of how the console tools read and print.
    has_key: bool,
    key_separator: Option<String>,
}

impl Line {
    /// Takes a word. If the word has a value, it gets that from `next`.
    fn take(&mut self, word: String, next: &mut dyn FnMut() -> Option<String>) {
        let command = self.command.as_str();
        if BY_PLACE
            .iter()
            .any(|(flag, commands)| *flag == word && commands.contains(&command))
        {
            let value = next().unwrap_or_default();
            self.places.push(if word == "--include" {
                format!("^({value})$")
            } else {
                value
            });
            return;
        }

        let renamed = RENAMED
            .iter()
            .find(|(of, flag, _)| *flag == word && (of.is_empty() || *of == command));
        match (word.as_str(), renamed) {
            (_, Some((_, _, ""))) => {}
            (_, Some((_, _, name))) => self.flags.push((*name).to_owned()),
            ("--property" | "--reader-property" | "--formatter-property", _) => {
                let property = next().unwrap_or_default();
                match property.split_once('=') {
                    Some(("parse.key" | "print.key", value)) => self.has_key = value == "true",
                    Some(("key.separator", value)) => self.key_separator = Some(value.to_owned()),
                    _ => self.flags.extend([word, property]),
                }
            }
            ("--timeout-ms", _) if command == "consume" => {
                self.flags.extend([
                    "--timeout".to_owned(),
                    format!("{}ms", next().unwrap_or_default()),
                ]);
            }
            ("--isolation-level", _) if command == "consume" => {
                if next().is_some_and(|level| level == "read_committed") {
                    self.flags.push("--read-committed".to_owned());
                }
            }
            _ => self.flags.push(word),
        }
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
