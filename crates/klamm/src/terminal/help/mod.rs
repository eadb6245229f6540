//! The help of all commands: the headings of `klamm --help`, and the sentence that says whether a command
//! changes something.
//!
//! A new command needs a line in `table.rs`, and an `after_help` with `Examples:` beside its arguments. The
//! tests in `tests.rs` walk all commands, and parse every example.

mod table;
#[cfg(test)]
mod tests;

use std::fmt::Write;

use clap::{ArgMatches, Command};

use self::table::{EFFECTS, HEADINGS};

/// Whether a command only reads, only plans, or acts.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Effect {
    /// It changes nothing, whatever its options are.
    Reads,
    /// It acts at once, and ends.
    Acts,
    /// It acts at once, unless it gets this option.
    ActsUnless(&'static str),
    /// It acts at once, unless it gets `--dry-run`.
    ActsUnlessDryRun,
    /// It is a server, which runs until it is stopped.
    Serves,
    /// It runs until it is stopped, unless it gets this option.
    ServesUnless(&'static str),
    /// It prints a plan, and acts only with `--execute`.
    Plans,
    /// As `Plans`, but this one option acts without `--execute`.
    PlansExcept(&'static str),
    /// It changes nothing, unless it gets one of these options.
    ReadsUnless(&'static str),
    /// It checks a backup, and stores what it finds damaged.
    ChecksBackup,
}

impl Effect {
    /// Returns the text for the help, in lines that fit 80 columns.
    fn sentence(self) -> String {
        let plans = "Without --execute, this command only prints its plan.";
        match self {
            Self::Reads => "This command changes nothing.".to_owned(),
            Self::Acts => "This command acts at once.".to_owned(),
            Self::ActsUnless(option) => {
                format!("This command acts at once. With {option}, it changes nothing.")
            }
            Self::ActsUnlessDryRun => {
                "This command acts at once. With --dry-run, it changes nothing.".to_owned()
            }
            Self::Serves => "This command acts at once, and runs until it is stopped.".to_owned(),
            Self::ServesUnless(option) => {
                format!("This command acts at once. Without {option}, it runs until it is stopped.")
            }
            Self::Plans => plans.to_owned(),
            Self::PlansExcept(option) => format!("{plans} {option} acts at once."),
            Self::ReadsUnless(options) => {
                format!("This command changes nothing, except with {options}.")
            }
            Self::ChecksBackup => {
                "This command changes no cluster and no restore point. It notes damage that it\n\
                 finds in the backup's location."
                    .to_owned()
            }
        }
    }
}

/// Returns the command line with the headings and the effects in its help.
pub(crate) fn arrange(root: Command) -> Command {
    let options = heading(&root, "Options");
    let template = template(
        &format!("{}{options}{{options}}", grouped_commands(&root)),
        None,
    );
    root.help_template(template)
        .mut_subcommands(|command| with_effects(command, ""))
}

/// Returns whether this command line asks for a change that has an end, and not only for output.
pub(crate) fn asks_for_change(mut matches: &ArgMatches) -> bool {
    let mut words = Vec::new();
    while let Some((word, below)) = matches.subcommand() {
        words.push(word);
        matches = below;
    }

    match effect_of(&words.join(" ")) {
        Some(Effect::Acts | Effect::ActsUnless(_) | Effect::ActsUnlessDryRun) => true,
        Some(Effect::Plans | Effect::PlansExcept(_)) => {
            matches!(matches.try_get_one("execute"), Ok(Some(&true)))
        }
        _ => false,
    }
}

/// Adds the effect to the help of a command and of all commands below it. `parents` is as `topic `.
fn with_effects(command: Command, parents: &str) -> Command {
    let path = format!("{parents}{}", command.get_name());
    let command = command.mut_subcommands(|child| with_effects(child, &format!("{path} ")));
    match effect_of(&path) {
        Some(effect) => command.help_template(template("{all-args}", Some(effect))),
        None => command,
    }
}

/// `None` for a command that only holds subcommands.
fn effect_of(path: &str) -> Option<Effect> {
    EFFECTS
        .iter()
        .find(|(known, _)| *known == path)
        .map(|(_, effect)| *effect)
}

/// Returns clap's usual layout, with the effect below the first line.
fn template(arguments: &str, effect: Option<Effect>) -> String {
    let effect = effect
        .map(|effect| format!("{}\n\n", effect.sentence()))
        .unwrap_or_default();
    format!(
        "{{about-with-newline}}\n{effect}{{usage-heading}} {{usage}}\n\n{arguments}{{after-help}}"
    )
}

/// Lists the top-level commands below their headings, since clap has only one heading for all of them.
fn grouped_commands(root: &Command) -> String {
    let name_width = HEADINGS
        .iter()
        .flat_map(|(_, names)| *names)
        .map(|name| name.len())
        .max()
        .unwrap_or(0);
    let literal = root.get_styles().get_literal();

    let mut text = String::new();
    for (title, names) in HEADINGS {
        text += &heading(root, title);
        // A build without a cargo feature lacks that feature's commands.
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let name = command.get_name();
            let about = command
                .get_about()
                .map(ToString::to_string)
                .unwrap_or_default();
            let _ = writeln!(text, "  {literal}{name:name_width$}{literal:#}  {about}");
        }
        text.push('\n');
    }
    text
}

fn heading(root: &Command, title: &str) -> String {
    let style = root.get_styles().get_header();
    format!("{style}{title}:{style:#}\n")
}
