//! A command line that is not finished yet.

use std::collections::BTreeMap;

use clap::{Arg, Command};

use crate::terminal::leading_options::moved_behind_command;

/// What the user has typed before the word that is to be completed.
#[derive(Debug, Default)]
pub(super) struct TypedWords {
    /// The command's words, as `topic delete`.
    pub(super) path: String,
    /// The number of values that belong to no option.
    pub(super) positionals: usize,
    /// The long name of the option whose value comes next.
    pub(super) open_option: Option<String>,
    /// The values of options, by their long names.
    values: BTreeMap<String, String>,
}

impl TypedWords {
    pub(super) fn parse(root: Command, words: &[String]) -> Self {
        let line = ["klamm"]
            .into_iter()
            .chain(words.iter().map(String::as_str));
        let line = moved_behind_command(line.map(Into::into).collect());
        let mut typed = Self::default();
        let mut command = &root;

        for word in line.iter().skip(1).filter_map(|word| word.to_str()) {
            // Bash hands `--topic=orders` over as three words.
            if word == "=" {
                continue;
            }
            if let Some(option) = typed.open_option.take() {
                typed.values.insert(option, word.to_owned());
            } else if word.starts_with('-') {
                let arguments = command.get_arguments().chain(root.get_arguments());
                typed.take_option(word, arguments);
            } else if let Some(below) = command.find_subcommand(word) {
                command = below;
                typed.path = format!("{} {word}", typed.path).trim_start().to_owned();
            } else {
                typed.positionals += 1;
            }
        }
        typed
    }

    pub(super) fn value(&self, option: &str) -> Option<String> {
        self.values.get(option).cloned()
    }

    /// Notes an option's value, or that the next word is its value. Flags without a value and unknown options are
    /// ignored.
    fn take_option<'a>(&mut self, word: &str, arguments: impl Iterator<Item = &'a Arg>) {
        let with_values: Vec<&Arg> = arguments
            .filter(|argument| argument.get_action().takes_values())
            .collect();

        let found = if let Some(long) = word.strip_prefix("--") {
            let (name, value) = long.split_once('=').unwrap_or((long, ""));
            let argument = with_values
                .iter()
                .find(|argument| argument.get_long() == Some(name));
            argument.map(|argument| (argument, value))
        } else {
            // In `-en5`, the first letter that takes a value takes the rest.
            word.char_indices().find_map(|(at, letter)| {
                let argument = with_values
                    .iter()
                    .find(|argument| argument.get_short() == Some(letter))?;
                Some((argument, &word[at + letter.len_utf8()..]))
            })
        };

        let Some((argument, value)) = found else {
            return;
        };
        let name = argument.get_long().unwrap_or_default().to_owned();
        if value.is_empty() {
            self.open_option = Some(name);
        } else {
            self.values.insert(name, value.to_owned());
        }
    }
}
