//! What the table says of one command. The help, the gate before each command, and the walk over all commands read it.

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};

/// One command.
#[derive(Debug)]
pub(crate) struct Row {
    /// Its words on the command line, as `topic delete`.
    pub(crate) path: &'static str,
    pub(crate) effect: Effect,
    #[cfg_attr(
        not(test),
        expect(dead_code, reason = "only the walk over all commands reads it")
    )]
    pub(super) duty: Duty,
    pub(crate) reach: Reach,
}

pub(super) const fn row(path: &'static str, effect: Effect, duty: Duty, reach: Reach) -> Row {
    Row {
        path,
        effect,
        duty,
        reach,
    }
}

/// Which options a user may expect of a command.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Duty {
    /// It shows facts, and so has `--json`.
    Shows,
    /// It prints one text that has no structure, such as a page of the manual.
    Prints,
    /// It creates or changes something.
    Changes,
    /// It can remove something or take a step that has no way back, and so has `--dry-run`.
    Destroys,
}

/// The cluster that a command works on, and the rights that it needs there.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reach {
    /// The one that a profile or the usual options name.
    Cluster(&'static [Right]),
    /// Those that its own file or options name. It takes no profile.
    Named(&'static [Right]),
    /// None, or one that it runs itself.
    Local,
}

/// The operations that a command needs on one kind of resource, as a part of a sentence.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Right {
    Topic(&'static str),
    Group(&'static str),
    /// On the cluster as a whole.
    Whole(&'static str),
    TransactionalId(&'static str),
    /// On the owner of a delegation token.
    User(&'static str),
}

impl Reach {
    pub(crate) fn rights(self) -> &'static [Right] {
        match self {
            Self::Cluster(rights) | Self::Named(rights) => rights,
            Self::Local => &[],
        }
    }
}

/// Whether a command only reads, only plans, or acts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Effect {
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
    /// It is a server for visitors, and itself refuses their changes to the cluster of a read-only profile.
    ServesVisitors,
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
    /// Whether this command line would change something.
    pub(crate) fn changes(self, command: &Command, matches: &ArgMatches) -> bool {
        let is_given = |options: &str| {
            let is_named = |long: &str| names_in(options).any(|name| name == long);
            command
                .get_arguments()
                .filter(|argument| argument.get_long().is_some_and(is_named))
                .map(|argument| matches.value_source(argument.get_id().as_str()))
                .any(|source| source == Some(ValueSource::CommandLine))
        };

        match self {
            _ if is_given("--dry-run") => false,
            Self::Reads | Self::ChecksBackup | Self::ServesVisitors => false,
            Self::Acts | Self::ActsUnlessDryRun | Self::Serves | Self::ServesUnless(_) => true,
            Self::ActsUnless(option) => !is_given(option),
            Self::ReadsUnless(options) => is_given(options),
            Self::Plans => is_given("--execute"),
            Self::PlansExcept(option) => is_given("--execute") || is_given(option),
        }
    }

    /// Whether its change has an end, and its output only tells of that change.
    pub(crate) fn is_one_change(self) -> bool {
        self.plans()
            || matches!(
                self,
                Self::Acts | Self::ActsUnless(_) | Self::ActsUnlessDryRun
            )
    }

    pub(crate) fn serves(self) -> bool {
        matches!(self, Self::Serves | Self::ServesVisitors)
    }

    pub(super) fn plans(self) -> bool {
        matches!(self, Self::Plans | Self::PlansExcept(_))
    }

    /// Returns the text for the help, in lines that fit 80 columns.
    pub(super) fn sentence(self) -> String {
        let plans = "Without --execute, this command only prints its plan.";
        match self {
            Self::Reads => "This command changes nothing.".to_owned(),
            Self::Acts => "This command takes effect immediately.".to_owned(),
            Self::ActsUnless(option) => {
                format!("This command takes effect immediately. With {option}, it changes nothing.")
            }
            Self::ActsUnlessDryRun => {
                "This command takes effect immediately. With --dry-run, it changes nothing.".to_owned()
            }
            Self::Serves | Self::ServesVisitors => {
                "This command starts immediately, and runs until it is stopped.".to_owned()
            }
            Self::ServesUnless(option) => {
                format!("This command starts immediately. Without {option}, it runs until it is stopped.")
            }
            Self::Plans => plans.to_owned(),
            Self::PlansExcept(option) => format!("{plans} {option} acts immediately."),
            Self::ReadsUnless(options) => {
                format!("This command changes nothing, except with {options}.")
            }
            Self::ChecksBackup => {
                "This command does not change any cluster or restore point. It records any damage\nthat \
                 it finds in the backup location."
                    .to_owned()
            }
        }
    }
}

/// Returns the names of the options in a text such as `--alter or --reset`.
pub(super) fn names_in(options: &str) -> impl Iterator<Item = &str> {
    options
        .split(' ')
        .filter_map(|word| word.strip_prefix("--"))
}
