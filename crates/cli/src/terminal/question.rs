//! Asks a person before a step that cannot be taken back. Scripts are never asked.
//!
//! A question and a dry run name the clusters and servers for which the command has made clients.
//!
//! A person is at the terminal if all three standard streams are terminals and the command runs in the
//! foreground. Anything less could wait for an answer that nobody gives.

use std::io::{self, IsTerminal, Write};
use std::sync::{Mutex, PoisonError};

use clap::Args;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;
use crate::terminal::printable::printable_lines;

/// Any value but the empty one and `0` answers all questions with yes.
const YES_VARIABLE: &str = "KLAMM_YES";

/// A line for each cluster or server that the command talks to.
static TARGETS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The option of a command that asks.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct Consent {
    /// Skip the confirmation prompt [env: KLAMM_YES]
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

/// The options of a command that destroys something at once.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct Caution {
    /// Only show what would be done
    #[arg(long)]
    pub(crate) dry_run: bool,

    #[command(flatten)]
    pub(crate) consent: Consent,
}

impl Caution {
    /// Asks a person. A dry run ends here.
    pub(crate) fn confirm(self, consequence: impl FnOnce() -> String) -> Result<(), Failure> {
        if self.dry_run {
            return end_dry_run(&consequence());
        }
        self.consent.confirm(consequence)
    }

    /// Ends a dry run before a step that needs no question.
    pub(crate) fn announce(self, step: impl FnOnce() -> String) -> Result<(), Failure> {
        if self.dry_run {
            return end_dry_run(&step());
        }
        Ok(())
    }
}

/// Prints what the command would do, in whole sentences, and ends it with the exit code 0.
pub(crate) fn end_dry_run(consequence: &str) -> Result<(), Failure> {
    let mut output = Output::stdout();
    output.line(with_targets(consequence))?;
    output.line("This was a dry run, so nothing was changed.")?;
    output.flush()?;
    Err(Failure::DryRun)
}

/// Has later questions name a cluster or a server. `kind` is as `Cluster`.
pub(crate) fn concerns(kind: &str, name: &str) {
    let line = format!("{kind}: {name}");
    let mut targets = TARGETS.lock().unwrap_or_else(PoisonError::into_inner);
    if !targets.contains(&line) {
        targets.push(line);
    }
}

fn with_targets(consequence: &str) -> String {
    let targets = TARGETS.lock().unwrap_or_else(PoisonError::into_inner);
    let lines = targets.iter().map(String::as_str).chain([consequence]);
    Vec::from_iter(lines).join("\n")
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
        printable_lines(&with_targets(&consequence()))
    )
    .and_then(|()| io::stdin().read_line(&mut answer))
    .map_err(|error| {
        Failure::new(format!(
            "cannot prompt for confirmation: {error}; use --yes to skip the prompt"
        ))
    })?;

    if is_yes(&answer) {
        Ok(())
    } else {
        Err(Failure::new("cancelled, because the answer was not yes"))
    }
}

/// Asks a person for a secret, which the terminal does not show. `None` if there is no person.
pub(crate) fn ask_secret(prompt: &str) -> Result<Option<String>, Failure> {
    if !has_person() {
        return Ok(None);
    }
    let failed = || "cannot prompt on the terminal".to_owned();
    let shown = tcgetattr(io::stdin()).context(failed)?;
    let mut hidden = shown.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    hidden.local_modes.insert(LocalModes::ECHONL);

    tcsetattr(io::stdin(), OptionalActions::Now, &hidden).context(failed)?;
    let mut answer = String::new();
    let asked = write!(io::stderr(), "{}", printable_lines(prompt))
        .and_then(|()| io::stdin().read_line(&mut answer));
    tcsetattr(io::stdin(), OptionalActions::Now, &shown).context(failed)?;

    asked.context(failed)?;
    Ok(Some(answer.trim_end_matches(['\r', '\n']).to_owned()))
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
