//! The cluster that this process's command line means.
//!
//! A command's broker, registry, worker and catalog are separate options. They all look here, so that they belong to
//! one cluster. A flag overrides a variable, and two of a kind that name different clusters are an error.

use std::sync::OnceLock;

use super::{BOOTSTRAP_VARIABLE, Connection, Profile, Source, brokers_of, variable};
use crate::terminal::failure::Failure;

pub(crate) const PROFILE_VARIABLE: &str = "KLAMM_PROFILE";

static CHOSEN: OnceLock<Connection> = OnceLock::new();

/// Returns the name of the profile that `--profile`, the variable or `klamm profile use` chooses, in this order. An
/// empty flag chooses none.
pub(crate) fn profile_name(flag: Option<&str>) -> Result<Option<String>, Failure> {
    match (flag, variable(PROFILE_VARIABLE)) {
        (Some(name), _) => Ok(Some(name.to_owned()).filter(|name| !name.is_empty())),
        (None, Some(name)) => Ok(Some(name)),
        // A shell that specifies brokers has made a more recent choice than the stored one.
        (None, None) if variable(BOOTSTRAP_VARIABLE).is_some() => Ok(None),
        (None, None) => Profile::default_name(),
    }
}

/// Decides for the rest of the process which cluster is meant. `options` are the command's own.
pub(crate) fn choose(
    options: Connection,
    profile: Option<Profile>,
    is_by_flag: bool,
) -> Result<(), Failure> {
    let source = match profile {
        Some(profile) => source_beside(&options, profile, is_by_flag)?,
        None => Source::Environment,
    };
    CHOSEN.get_or_init(|| Connection { source, ..options });
    Ok(())
}

/// Returns the connection that the command line names, also for a command that has no such options.
pub(crate) fn chosen() -> Connection {
    let unnamed = || Connection {
        source: Source::Environment,
        ..Connection::default()
    };
    CHOSEN.get().cloned().unwrap_or_else(unnamed)
}

/// A profile counts only for its own brokers. Others must get neither its login nor its registry.
fn source_beside(
    options: &Connection,
    profile: Profile,
    is_by_flag: bool,
) -> Result<Source, Failure> {
    let own = brokers_of(profile.brokers());
    let is_foreign = |brokers: &String| !brokers_of(brokers).is_subset(&own);
    let name = profile.name();

    let named = options.named_brokers()?;
    match &named {
        Some(brokers) if is_foreign(brokers) && is_by_flag => {
            return Err(Failure::usage(format!(
                "profile {name} has the brokers {}, but the command also specifies {brokers}; use only \
                 one of them",
                profile.brokers()
            )));
        }
        Some(brokers) if is_foreign(brokers) => return Ok(Source::Environment),
        _ if is_by_flag => return Ok(Source::Profile(profile)),
        _ => {}
    }

    match variable(BOOTSTRAP_VARIABLE).filter(is_foreign) {
        Some(brokers) if named.is_none() => Err(Failure::usage(format!(
            "{PROFILE_VARIABLE} selects profile {name}, but {BOOTSTRAP_VARIABLE} specifies different \
             brokers, {brokers}; unset one, or choose with --profile or --bootstrap-server"
        ))),
        _ => Ok(Source::ProfileOfEnvironment(profile)),
    }
}
