//! `klamm complete-names`: the names of topics, groups, connectors and the like, for the completion scripts.

use std::time::Duration;

use clap::{Args, Command};
use klamm_config::setting::Scope;
use klamm_config::table;

use super::typed::TypedWords;
use crate::commands::connect::Api;
use crate::commands::registry::RegistryAddress;
use crate::connection::{Connection, Profile, choice};
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;

/// The user waits after pressing a key.
const PATIENCE: Duration = Duration::from_secs(1);

/// Print the names that can complete a command line
#[derive(Args, Debug)]
pub(crate) struct CompleteNames {
    /// The preceding words of the command line, without the program name
    #[arg(last = true)]
    words: Vec<String>,
}

/// The kind of names that may come next on a command line.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Names {
    Topics,
    Groups,
    Brokers,
    Connectors,
    Subjects,
    Profiles,
    Settings(Scope),
}

impl CompleteNames {
    /// Prints the names. The scripts hide a failure, so names that cannot be fetched quickly are left out.
    pub(crate) async fn run(&self, commands: Command) -> Result<(), Failure> {
        let typed = TypedWords::parse(commands, &self.words);
        let Some(wanted) = names_after(&typed) else {
            return Ok(());
        };
        let names = tokio::time::timeout(PATIENCE, names(&typed, wanted)).await;
        let names = names.context(|| "cannot fetch the names".to_owned())??;

        let mut output = Output::stdout();
        for name in &names {
            output.line(name)?;
        }
        output.flush()
    }
}

async fn names(typed: &TypedWords, wanted: Names) -> Result<Vec<String>, Failure> {
    Ok(match wanted {
        Names::Settings(scope) => table::all(scope)
            .map(|setting| setting.name.to_owned())
            .collect(),
        Names::Profiles => Profile::names()?,
        Names::Topics => {
            let include_internal = false;
            let topics = cluster(typed)?
                .admin()?
                .list_topics(include_internal)
                .await?;
            topics.iter().map(|topic| topic.name.to_string()).collect()
        }
        Names::Groups => {
            // The empty filters match groups of all states and types.
            let groups = cluster(typed)?.admin()?.list_groups(&[], &[]).await?;
            groups.into_iter().map(|group| group.id).collect()
        }
        Names::Brokers => {
            let include_fenced = false;
            let brokers = cluster(typed)?
                .admin()?
                .describe_cluster(include_fenced)
                .await?
                .brokers;
            brokers
                .iter()
                .map(|node| node.broker.id.to_string())
                .collect()
        }
        Names::Connectors => {
            // The choice holds for the whole process, and its profile may name the worker.
            cluster(typed)?;
            let worker = Api::of_flags(typed.value("url"), typed.value("token"));
            serde_json::from_value(worker.get(&["connectors"]).await?).unwrap_or_default()
        }
        Names::Subjects => {
            let file = typed.value("registry-config").map(Into::into);
            let registry = RegistryAddress::of(typed.value("registry"), file, cluster(typed)?);
            registry.client()?.subjects().await.unwrap_or_default()
        }
    })
}

/// Chooses the cluster that the command line names, and returns a connection to it.
fn cluster(typed: &TypedWords) -> Result<Connection, Failure> {
    let flag = typed.value("profile");
    let profile = choice::profile_name(flag.as_deref())
        .ok()
        .flatten()
        .map(|name| Profile::named(&name));
    let options = Connection::for_a_moment(
        typed.value("bootstrap-server"),
        typed.value("command-config"),
    );
    choice::choose(options, profile.transpose()?, flag.is_some())?;
    Ok(choice::chosen())
}

/// Returns the kind of names that follow these words.
fn names_after(typed: &TypedWords) -> Option<Names> {
    let (command, action) = typed.path.split_once(' ').unwrap_or((&typed.path, ""));
    // The last word may be an option that still lacks its value.
    if let Some(option) = &typed.open_option {
        return value_of(command, action, option);
    }

    let is_first = typed.positionals == 0;
    let (names, takes_several) = match (command, action) {
        // These take no topic that exists. With an empty action, a subcommand comes next.
        ("topic" | "queue", "create" | "") | ("topic", "undelete") | ("table", "list" | "") => {
            return None;
        }
        ("topic", "alter") => (Names::Topics, false),
        ("consume" | "topic", _) => (Names::Topics, true),
        ("partition", "elect-leader" | "move-dir" | "accept-loss") => (Names::Topics, true),
        ("produce", _) => (Names::Topics, false),
        ("table" | "queue" | "schedule", _) if !action.is_empty() => (Names::Topics, false),
        ("group", "describe" | "delete") => (Names::Groups, true),
        ("group", "reset-offsets" | "delete-offsets") => (Names::Groups, false),
        ("broker", "log-dirs" | "decommission") => (Names::Brokers, true),
        ("connect", "pause" | "resume" | "stop" | "restart" | "delete") => {
            (Names::Connectors, true)
        }
        ("connect", "describe" | "edit" | "offsets") => (Names::Connectors, false),
        ("schema", _) if !action.is_empty() => (Names::Subjects, false),
        ("profile", "describe" | "alter" | "delete") => (Names::Profiles, false),
        ("config", "describe" | "set" | "delete") => (Names::Settings(scope_of(typed)), true),
        ("settings", _) => (Names::Settings(Scope::Broker), true),
        _ => return None,
    };
    (is_first || takes_several).then_some(names)
}

/// Returns the kind of names that an option takes as its value.
fn value_of(command: &str, action: &str, option: &str) -> Option<Names> {
    match (command, option) {
        (_, "profile" | "to-profile") => Some(Names::Profiles),
        (_, "topic") => Some(Names::Topics),
        (_, "group" | "share") => Some(Names::Groups),
        (_, "broker") => Some(Names::Brokers),
        ("acl", "connector") => Some(Names::Connectors),
        ("acl" | "produce", "subject") => Some(Names::Subjects),
        ("start" | "format", "set") => Some(Names::Settings(Scope::Broker)),
        ("topic", "config" | "delete-config") if action != "list" => {
            Some(Names::Settings(Scope::Topic))
        }
        _ => None,
    }
}

/// Returns the kind of resource whose settings `klamm config` is about.
fn scope_of(typed: &TypedWords) -> Scope {
    match (typed.value("topic"), typed.value("group")) {
        (Some(_), _) => Scope::Topic,
        (_, Some(_)) => Scope::Group,
        _ => Scope::Broker,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;

    #[test]
    fn places_know_their_names() {
        let table = [
            ("topic describe", Some(Names::Topics)),
            ("topic describe orders", Some(Names::Topics)),
            ("topic create", None),
            (
                "topic create a --config",
                Some(Names::Settings(Scope::Topic)),
            ),
            ("produce", Some(Names::Topics)),
            ("produce -b h:1", Some(Names::Topics)),
            ("produce orders", None),
            ("consume -e", Some(Names::Topics)),
            ("consume -en", None),
            ("consume orders --group", Some(Names::Groups)),
            ("consume orders --from", None),
            ("config set --topic", Some(Names::Topics)),
            (
                "config set --topic orders",
                Some(Names::Settings(Scope::Topic)),
            ),
            ("config describe --broker", Some(Names::Brokers)),
            ("start --set", Some(Names::Settings(Scope::Broker))),
            ("group reset-offsets", Some(Names::Groups)),
            ("group", None),
            ("connect pause lines", Some(Names::Connectors)),
            ("schema check", Some(Names::Subjects)),
            ("schema check orders-value", None),
            ("--profile", Some(Names::Profiles)),
            ("-b h:1 topic delete", Some(Names::Topics)),
            #[cfg(feature = "iceberg")]
            ("table create", Some(Names::Topics)),
            ("", None),
        ];
        for (line, expected) in table {
            let words = Vec::from_iter(line.split_whitespace().map(str::to_owned));
            let typed = TypedWords::parse(Cli::definition(), &words);
            assert_eq!(names_after(&typed), expected, "{line}");
        }
    }
}
