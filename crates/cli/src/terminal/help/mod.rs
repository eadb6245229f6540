//! The help of all commands: the headings of `klamm --help`, and the sentence that says whether a command
//! changes something.
//!
//! A new command needs a row in `table.rs`, and an `after_help` with `Examples:` beside its arguments. The
//! tests in `tests.rs` walk all commands, and parse every example.

mod row;
mod table;
#[cfg(test)]
mod tests;

use std::fmt::Write;

use clap::{Arg, ArgAction, Command};

use self::row::Effect;
pub(crate) use self::row::{Reach, Right, Row};
use self::table::{COMMANDS, HEADINGS};

/// Returns the command line with the headings and the effects in its help, and with `--dry-run` for plans.
pub(crate) fn arrange(root: Command) -> Command {
    let options = heading(&root, "Options");
    let template = template(
        &format!("{}{options}{{options}}", grouped_commands(&root)),
        None,
    );
    root.help_template(template)
        .mut_subcommands(|command| with_effects(command, ""))
}

/// `None` for a command that only holds subcommands.
pub(crate) fn row_of(path: &str) -> Option<&'static Row> {
    COMMANDS.iter().find(|row| row.path == path)
}

/// Whether these words are a command, or the first words of one.
pub(crate) fn begins_a_command(words: &str) -> bool {
    let mut rests = COMMANDS
        .iter()
        .filter_map(|row| row.path.strip_prefix(words));
    rests.any(|rest| rest.is_empty() || rest.starts_with(' '))
}

/// Adds the effect to the help of a command and of all commands below it. `parents` is as `topic `.
fn with_effects(command: Command, parents: &str) -> Command {
    let path = format!("{parents}{}", command.get_name());
    let command = command.mut_subcommands(|child| with_effects(child, &format!("{path} ")));
    match row_of(&path) {
        Some(row) => with_dry_run(command, row.effect)
            .help_template(template("{all-args}", Some(row.effect))),
        None => command,
    }
}

/// Gives `--dry-run` to a command that plans, so that a script can add it to any command that destroys.
fn with_dry_run(command: Command, effect: Effect) -> Command {
    let id_of = |name: &str| {
        let mut arguments = command.get_arguments();
        let found = arguments.find(|argument| argument.get_long() == Some(name));
        found.map(|argument| argument.get_id().clone())
    };
    if !effect.plans() || id_of("dry-run").is_some() {
        return command;
    }

    let acting = match effect {
        Effect::PlansExcept(option) => option,
        _ => "",
    };
    let dry_run = Arg::new("dry_run")
        .long("dry-run")
        .action(ArgAction::SetTrue)
        .conflicts_with_all(row::names_in(acting).chain(["execute"]).filter_map(id_of))
        .help("Print the plan and change nothing; this is the default")
        .help_heading(None::<&str>);
    command.arg(dry_run)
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
