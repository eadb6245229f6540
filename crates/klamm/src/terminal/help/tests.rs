//! Walks all commands: each has a heading, an effect that fits its options, and examples that parse.

use clap::{Command, CommandFactory};

use super::table::{EFFECTS, HEADINGS};
use super::{Effect, arrange, effect_of};
use crate::cli::Cli;
use crate::kafka_tools::translation;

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
    collect(&Cli::command(), "", &mut all);
    all
}

/// Returns what `klamm PATH --help` prints.
fn help_of(path: &str) -> String {
    let words = ["klamm"]
        .into_iter()
        .chain(path.split_whitespace())
        .chain(["--help"]);
    arrange(Cli::command())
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

#[test]
fn every_command_says_whether_it_plans_or_acts() {
    let commands = all_commands();
    for (path, command) in &commands {
        let only_holds_others = command.is_subcommand_required_set();
        assert_eq!(
            effect_of(path).is_none(),
            only_holds_others,
            "{path}: see help/table.rs"
        );
        let Some(effect) = effect_of(path) else {
            continue;
        };
        let plans = matches!(effect, Effect::Plans | Effect::PlansExcept(_));
        assert_eq!(plans, has_option(command, "execute"), "{path}");
        assert_eq!(
            effect == Effect::ActsUnlessDryRun,
            !plans && has_option(command, "dry-run"),
            "{path}"
        );
        if let Effect::PlansExcept(options)
        | Effect::ActsUnless(options)
        | Effect::ReadsUnless(options)
        | Effect::ServesUnless(options) = effect
        {
            let mut names = options
                .split(' ')
                .filter_map(|word| word.strip_prefix("--"));
            assert!(names.all(|name| has_option(command, name)), "{path}");
        }
        assert!(
            effect != Effect::Reads || !has_option(command, "yes"),
            "{path} asks, so it acts"
        );
        assert!(help_of(path).contains(&effect.sentence()), "{path}");
    }
    for (path, _) in EFFECTS
        .iter()
        .filter(|(path, _)| cfg!(feature = "iceberg") || !path.starts_with("table"))
    {
        assert!(
            commands.iter().any(|(known, _)| known == path),
            "there is no command {path}"
        );
    }
}

#[test]
fn every_command_has_an_example_and_all_examples_parse() {
    let mut faults = Vec::new();
    for (path, command) in all_commands()
        .into_iter()
        .chain([(String::new(), Cli::command())])
    {
        let examples = examples(&command);
        if !examples
            .iter()
            .any(|words| words[1..].join(" ").starts_with(&path))
        {
            faults.push(format!("klamm {path} has no example of its own"));
        }
        for words in examples {
            let arguments = translation::translate(words.iter().map(Into::into));
            // clap returns a help text as an error, too.
            if let Err(error) = Cli::command().try_get_matches_from(arguments)
                && error.use_stderr()
            {
                faults.push(format!("{}: {error}", words.join(" ")));
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
