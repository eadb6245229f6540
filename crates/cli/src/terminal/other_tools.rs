//! Klamm's equivalents of the commands and options of rpk and kcat, for a command line that does not parse.

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// The words of rpk's commands, and what to type instead.
#[rustfmt::skip]
const COMMANDS: &[(&str, &str)] = &[
    ("topic consume", "klamm consume TOPIC"),
    ("topic produce", "klamm produce TOPIC"),
    ("topic add-partitions", "klamm topic alter TOPIC --partitions TOTAL"),
    ("topic alter-config", "klamm config set --topic TOPIC NAME=VALUE"),
    ("topic trim-prefix", "klamm topic delete-records TOPIC --before OFFSET"),
    ("topic describe-storage", "klamm topic size TOPIC"),
    ("group seek", "klamm group reset-offsets GROUP"),
    ("group offset-delete", "klamm group delete-offsets GROUP"),
    ("cluster info", "klamm cluster describe"),
    ("cluster metadata", "klamm cluster describe"),
    ("cluster config", "klamm config describe --cluster"),
    ("cluster logdirs", "klamm broker log-dirs"),
    ("cluster maintenance", "klamm broker maintenance"),
    ("cluster quotas", "klamm quota list"),
    ("cluster txn", "klamm transaction list"),
    ("acl create", "klamm acl add"),
    ("acl delete", "klamm acl remove"),
    ("acl user", "klamm user"),
    ("security acl", "klamm acl"),
    ("security user", "klamm user"),
    ("registry schema", "klamm schema"),
    ("registry subject", "klamm schema list"),
    ("profile set", "klamm profile alter PROFILE"),
    ("profile edit", "klamm profile alter PROFILE"),
    ("profile print", "klamm profile describe"),
    ("profile current", "klamm profile describe"),
    ("profile clear", "klamm profile use --none"),
];

/// The command, or nothing for any; an option of kcat or rpk; and what to type instead.
#[rustfmt::skip]
const OPTIONS: &[(&str, &str, &str)] = &[
    ("consume", "-t", "a positional topic name: klamm consume TOPIC"),
    ("produce", "-t", "a positional topic name: klamm produce TOPIC"),
    ("consume", "-c", "--max-count N"),
    ("consume", "--num", "--max-count N"),
    ("consume", "-G", "--group NAME"),
    ("consume", "-s", "--decode, or --schema for values with a schema"),
    ("consume", "-r", "--registry URL"),
    ("consume", "--use-schema-registry", "--decode"),
    ("consume", "--regex", "a topic name that begins with ^"),
    ("consume", "-q", "no option, since only records go to standard output"),
    ("produce", "-l", "a positional file name: klamm produce TOPIC FILE"),
    ("produce", "--tombstone", "--null-marker ''"),
    ("topic", "--replicas", "--replication-factor N"),
    ("topic", "--topic-config", "--config NAME=VALUE"),
    ("", "-C", "klamm consume TOPIC"),
    ("", "-P", "klamm produce TOPIC"),
    ("", "-L", "klamm cluster describe, or klamm topic describe TOPIC"),
    ("", "-Q", "klamm topic offsets TOPIC --at TIME"),
    ("", "-G", "klamm consume TOPIC --group NAME"),
    ("", "-t", "klamm consume TOPIC, or klamm produce TOPIC"),
    ("", "-X", "--property NAME=VALUE"),
    ("", "-F", "--command-config FILE, which also reads kcat's files"),
    ("", "--brokers", "--bootstrap-server HOST:PORT"),
];

/// Replaces the parser's guesses with Klamm's equivalent, if `words` are the spelling of rpk or kcat. They do not
/// include the program.
pub(crate) fn with_equivalent(mut error: clap::Error, words: &[String]) -> clap::Error {
    if let Some(equivalent) = equivalent(&error, words) {
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::SuggestedSubcommand);
        let tip = StyledStr::from(format!("in Klamm, use {equivalent}"));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip]));
    }
    error
}

fn equivalent(error: &clap::Error, words: &[String]) -> Option<&'static str> {
    if !matches!(
        error.kind(),
        ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand
    ) {
        return None;
    }
    let path = words.get(..2).map(|path| path.join(" "));
    if let Some((_, equivalent)) = COMMANDS
        .iter()
        .find(|(theirs, _)| Some(*theirs) == path.as_deref())
    {
        return Some(equivalent);
    }

    // kcat has no commands, so its mode says more than the option at which the parser has stopped.
    let first = words.first()?;
    let mode = words
        .iter()
        .find(|word| ["-C", "-P", "-L", "-Q", "-G"].contains(&word.as_str()));
    let unknown = match mode {
        Some(mode) if first.starts_with('-') => mode.clone(),
        _ => error.get(ContextKind::InvalidArg)?.to_string(),
    };
    let mut options = OPTIONS.iter();
    let found = options.find(|(command, theirs, _)| {
        *theirs == unknown && (command.is_empty() || command == first)
    });
    found.map(|(.., equivalent)| *equivalent)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;

    fn message(line: &str) -> String {
        let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        let arguments = ["klamm".to_owned()].into_iter().chain(words.clone());
        let error = Cli::definition()
            .try_get_matches_from(arguments)
            .expect_err(line);
        with_equivalent(error, &words).to_string()
    }

    #[test]
    fn each_spelling_fails_with_its_equivalent() {
        let commands = COMMANDS
            .iter()
            .map(|(theirs, ours)| (format!("{theirs} orders"), ours));
        let options = OPTIONS.iter().map(|(command, theirs, ours)| {
            let action = if *command == "topic" { "create" } else { "" };
            (format!("{command} {action} {theirs} orders"), ours)
        });
        for (line, equivalent) in commands.chain(options) {
            let message = message(&line);
            assert!(
                message.contains(&format!("use {equivalent}")),
                "{line}: {message}"
            );
        }

        assert!(message("-b host -P -t orders").contains("use klamm produce TOPIC"));
        assert!(message("topic list -X a=b").contains("use --property"));
        assert!(!message("topic lisst").contains("in Klamm"));
    }

    #[test]
    fn each_equivalent_is_a_command() {
        for (_, ours) in COMMANDS {
            let words = ours
                .split(' ')
                .take_while(|word| word.starts_with(char::is_lowercase));
            let error = Cli::definition()
                .try_get_matches_from(words.chain(["--help"]))
                .unwrap_err();
            assert_eq!(error.kind(), ErrorKind::DisplayHelp, "{ours}");
        }
    }
}
