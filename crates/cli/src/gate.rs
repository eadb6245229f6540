//! What happens between parsing a command line and running it, for every command alike.
//!
//! The table of commands says what each one changes and which cluster it reaches. So this is the one place that
//! chooses the profile and that refuses a change under a read-only one.
//!
//! A profile is a stored file with one cluster's addresses and logins.

use clap::{ArgMatches, Command};

use crate::connection::{Connection, Profile, choice, missing_login};
use crate::terminal::failure::{Failure, note};
use crate::terminal::help::{self, Reach, Row};
use crate::terminal::{output, rights};

/// The option with which a command writes to another cluster than it reads.
const TARGET_PROFILE: &str = "to_profile";

/// Prepares the process for this command line, or refuses it.
pub(crate) fn admit(mut command: &Command, mut matches: &ArgMatches) -> Result<(), Failure> {
    let mut words = Vec::new();
    while let Some((word, below)) = matches.subcommand() {
        words.push(word);
        command = command.find_subcommand(word).unwrap_or(command);
        matches = below;
    }
    // Only hidden commands have no row.
    let Some(row) = help::row_of(&words.join(" ")) else {
        return Ok(());
    };

    let changes = row.effect.changes(command, matches);
    // A closed pipe ends a command with the status 0. That must not happen between two steps of a change whose output
    // only reports on it.
    if changes && row.effect.is_one_change() {
        output::outlive_reader();
    }
    // A command ends early if its brokers want a login that it lacks. A server keeps waiting for them.
    if !row.effect.serves() {
        missing_login::enable();
    }
    // From here on, an authorization failure names the right that this command needs.
    rights::explain_refusals_of(row);

    let flag = text(matches, "profile");
    let profile = profile_for(row, flag, changes)?;
    if changes {
        let target = text(matches, TARGET_PROFILE).map(Profile::named);
        if let Some(changed) = target.transpose()?.as_ref().or(profile.as_ref()) {
            changed.refuse_change(row.path)?;
        }
    }

    // The choice of the cluster holds for the rest of the process. Other commands name their clusters in options of
    // their own, or have none.
    match row.reach {
        Reach::Cluster(rights) => {
            let asks_brokers = !rights.is_empty();
            let options = Connection::among(matches, asks_brokers);
            choice::choose(options, profile, flag.is_some())
        }
        Reach::Named(_) | Reach::Local => Ok(()),
    }
}

/// Returns the chosen profile, if it has a bearing on this command.
fn profile_for(row: &Row, flag: Option<&str>, changes: bool) -> Result<Option<Profile>, Failure> {
    let Some(name) = choice::profile_name(flag)? else {
        return Ok(None);
    };
    let path = row.path;

    match row.reach {
        Reach::Cluster(_) => Profile::named(&name).map(Some),
        Reach::Local if flag.is_none() || !changes => Ok(None),
        Reach::Local | Reach::Named(_) if flag.is_some() => Err(Failure::usage(format!(
            "klamm {path} does not accept --profile; klamm help {path} shows its options"
        ))),
        // Its own options may name the profile's cluster, so a read-only profile still holds.
        Reach::Local | Reach::Named(_) => {
            note(&format!(
                "klamm {path} does not use the addresses of profile {name}"
            ));
            Profile::named(&name).map(Some)
        }
    }
}

fn text<'m>(matches: &'m ArgMatches, id: &str) -> Option<&'m str> {
    let value = matches.try_get_one::<String>(id).ok()?;
    value.map(String::as_str)
}
