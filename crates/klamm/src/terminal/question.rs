//! Asks a person before a step that cannot be taken back. Scripts are never asked.
//!
//! A person is at the terminal if all three standard streams are terminals and the command runs in the
//! foreground. Anything less could wait for an answer that nobody gives.

use std::io::{self, IsTerminal, Write};

use clap::Args;

use crate::terminal::failure::Failure;
use crate::terminal::printable::printable_lines;

/// Any value but the empty one and `0` answers all questions with yes.
const YES_VARIABLE: &str = "KLAMM_YES";

/// The option of a command that asks.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct Consent {
    /// Do not ask at a terminal [env: KLAMM_YES]
    #[arg(short = 'y', long)]
    pub(crate) yes: bool,
}

impl Consent {
    /// Whether a question would be put. A command may skip requests that only the question needs.
    pub(crate) fn asks(self) -> bool {
        let is_answered =
            std::env::var_os(YES_VARIABLE).is_some_and(|value| !value.is_empty() && value != "0");
        !self.yes && !is_answered && has_person()
    }

    /// As [`confirm`].
    pub(crate) fn confirm(self, consequence: impl FnOnce() -> String) -> Result<(), Failure> {
        confirm(self.yes, consequence)
    }
}

/// Shows a person the consequence, in whole sentences, and fails unless the answer is yes.
pub(crate) fn confirm(yes: bool, consequence: impl FnOnce() -> String) -> Result<(), Failure> {
    if !(Consent { yes }).asks() {
        return Ok(());
    }

    let mut answer = String::new();
    // A progress line may stand where the question begins.
    write!(
        io::stderr(),
        "\r\x1b[K{}\nGo on? [y/N] ",
        printable_lines(&consequence())
    )
    .and_then(|()| io::stdin().read_line(&mut answer))
    .map_err(|error| {
        Failure::new(format!(
            "cannot ask: {error}; --yes goes on without a question"
        ))
    })?;

    if is_yes(&answer) {
        Ok(())
    } else {
        Err(Failure::new("the answer was not yes, so this was not done"))
    }
}

/// Returns each item on an indented line of its own, to follow a colon.
pub(crate) fn listed(items: impl IntoIterator<Item = impl ToString>) -> String {
    items
        .into_iter()
        .map(|item| format!("\n  {}", item.to_string()))
        .collect()
}

fn has_person() -> bool {
    let foreground = || {
        rustix::termios::tcgetpgrp(io::stdin())
            .is_ok_and(|group| group == rustix::process::getpgrp())
    };
    io::stdin().is_terminal()
        && io::stdout().is_terminal()
        && io::stderr().is_terminal()
        && foreground()
}

fn is_yes(answer: &str) -> bool {
    ["y", "yes"]
        .iter()
        .any(|yes| answer.trim().eq_ignore_ascii_case(yes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_yes_is_yes() {
        assert!(["y\n", "Y\r\n", " yes \n"].into_iter().all(is_yes));
        assert!(
            !["", "\n", "n\n", "yesterday\n", "y n\n"]
                .into_iter()
                .any(is_yes)
        );
    }
}
