//! `klamm complete-names`: names of topics, groups, brokers and settings for the completion scripts.

use clap::Args;
use klamm_client::Admin;
use klamm_config::setting::Scope;
use klamm_config::table;

use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

/// Print the names that may stand next on a command line
#[derive(Args, Debug)]
pub(crate) struct CompleteNames {
    /// The words of the command line before it, without the first
    #[arg(last = true)]
    words: Vec<String>,
}

/// The kind of names that may come next on a command line.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Names {
    Topics,
    Groups,
    Brokers,
    Settings(Scope),
}

impl CompleteNames {
    /// Prints the names. The user waits after pressing a key, so names that cannot be fetched
    /// quickly are silently left out.
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let words: Vec<&str> = self.words.iter().map(String::as_str).collect();
        let Some(wanted) = names_after(&words) else {
            return Ok(());
        };
        let names = match wanted {
            Names::Settings(scope) => table::all(scope)
                .map(|setting| setting.name.to_owned())
                .collect(),
            _ => names(&connection(&words).admin()?, wanted).await?,
        };

        let mut output = Output::stdout();
        for name in &names {
            output.line(name)?;
        }
        output.flush()
    }
}

async fn names(admin: &Admin, wanted: Names) -> Result<Vec<String>, Failure> {
    Ok(match wanted {
        Names::Topics => admin
            .list_topics(false)
            .await?
            .iter()
            .map(|topic| topic.name.to_string())
            .collect(),
        Names::Groups => admin
            .list_groups(&[], &[])
            .await?
            .into_iter()
            .map(|group| group.id)
            .collect(),
        Names::Brokers => admin
            .describe_cluster(false)
            .await?
            .brokers
            .iter()
            .map(|node| node.broker.id.to_string())
            .collect(),
        Names::Settings(_) => Vec::new(),
    })
}

/// Returns a connection to the cluster that the command line names.
fn connection(words: &[&str]) -> Connection {
    let value = |names: [&str; 2]| {
        let at = words.iter().position(|word| names.contains(word))?;
        words.get(at + 1).map(|value| (*value).to_owned())
    };
    Connection::for_a_moment(
        value(["-b", "--bootstrap-server"]),
        value(["--command-config", "--command-config"]),
    )
}

/// Returns the kind of names that follow these words.
fn names_after(words: &[&str]) -> Option<Names> {
    let command = words.first()?;
    let action = words.get(1).copied().unwrap_or_default();
    if let Some(names) = value_of(command, action, words.last()?) {
        return Some(names);
    }

    // Any other option is followed by its own value, or is unknown.
    let is_option = words.last().is_some_and(|word| word.starts_with('-'));
    match (*command, action) {
        _ if is_option => None,
        ("produce", _) => (words.len() == 1).then_some(Names::Topics),
        ("consume", _) => Some(Names::Topics),
        (
            "topic",
            "list" | "describe" | "alter" | "delete" | "offsets" | "size" | "delete-records",
        ) => Some(Names::Topics),
        ("partition", "elect-leader" | "move-dir") => Some(Names::Topics),
        ("group", "describe" | "delete" | "reset-offsets" | "delete-offsets") => {
            Some(Names::Groups)
        }
        ("broker", "log-dirs" | "decommission") => Some(Names::Brokers),
        ("config", "describe" | "set" | "delete") => Some(Names::Settings(scope_of(words))),
        ("settings", _) => Some(Names::Settings(Scope::Broker)),
        _ => None,
    }
}

/// Returns the kind of names that an option takes as its value.
fn value_of(command: &str, action: &str, option: &str) -> Option<Names> {
    match (command, option) {
        ("config" | "group" | "partition", "--topic" | "-t") => Some(Names::Topics),
        (_, "--group" | "-g") => Some(Names::Groups),
        (_, "--broker") => Some(Names::Brokers),
        ("start" | "format", "--set") | ("start", "-s") => Some(Names::Settings(Scope::Broker)),
        ("topic", "--config" | "-c" | "--delete-config") if action != "list" => {
            Some(Names::Settings(Scope::Topic))
        }
        _ => None,
    }
}

/// Returns the kind of resource whose settings `klamm config` is about.
fn scope_of(words: &[&str]) -> Scope {
    let has = |names: [&str; 2]| words.iter().any(|word| names.contains(word));
    match (has(["--topic", "-t"]), has(["--group", "-g"])) {
        (true, _) => Scope::Topic,
        (_, true) => Scope::Group,
        _ => Scope::Broker,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            ("produce orders", None),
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
        ];
        for (line, expected) in table {
            let words: Vec<&str> = line.split(' ').collect();
            assert_eq!(names_after(&words), expected, "{line}");
        }
        assert_eq!(names_after(&[]), None);
    }
}
