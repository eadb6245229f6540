//! Options as Kafka's tools read them: with one dash or two, with `=` or a space, and cut short where that is clear.

use std::iter::Peekable;
use std::str::FromStr;

use klamm_client::Admin;

use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};

const OF_ALL: &str = "bootstrap-server= command-config= command-property= help version";

/// The name under which [`Flags::among`] lists an argument that is none of Kafka's options.
pub(super) const OTHER: &str = "";

/// A tool's command line, checked against its options.
#[derive(Clone, Default)]
pub(super) struct Flags {
    given: Vec<(&'static str, String)>,
    /// The arguments that belong to no option.
    pub(super) words: Vec<String>,
}

impl Flags {
    pub(super) fn parse(options: &'static str, arguments: &[String]) -> Result<Self, Failure> {
        let mut flags = Self::default();
        let mut arguments = arguments.iter().map(String::as_str).peekable();
        while let Some(argument) = arguments.next() {
            let Some(text) = argument.strip_prefix("--").or(argument.strip_prefix('-')) else {
                flags.words.push(argument.to_owned());
                continue;
            };
            let (name, joined) = name_and_value(text);
            flags.take(find(options, name)?, joined, &mut arguments)?;
        }
        Ok(flags)
    }

    /// Finds these options among the arguments of one of Klamm's own commands. They count only with
    /// two dashes and their whole name. Each other argument keeps its place, as a value of [`OTHER`].
    pub(super) fn among(options: &[&'static str], arguments: &[&str]) -> Result<Self, Failure> {
        let mut flags = Self::default();
        let mut have_options_ended = false;
        let mut arguments = arguments.iter().copied().peekable();
        while let Some(argument) = arguments.next() {
            have_options_ended |= argument == "--";
            let (name, joined) = name_and_value(argument.strip_prefix("--").unwrap_or_default());
            match options.iter().find(|option| bare(option) == name) {
                Some(option) if !have_options_ended => {
                    flags.take(option, joined, &mut arguments)?
                }
                _ => flags.given.push((OTHER, argument.to_owned())),
            }
        }
        Ok(flags)
    }

    /// Adds an option. Its value is `joined` to it by `=`, or is the next argument.
    fn take<'a>(
        &mut self,
        option: &'static str,
        joined: Option<&'a str>,
        arguments: &mut Peekable<impl Iterator<Item = &'a str>>,
    ) -> Result<(), Failure> {
        let name = bare(option);
        let value = match (joined, option.chars().last()) {
            (Some(value), Some('=' | '?')) => value,
            (Some(_), _) => return Err(Failure::new(format!("--{name} takes no value"))),
            (None, Some('=')) => arguments
                .next()
                .ok_or_else(|| Failure::new(format!("--{name} needs a value")))?,
            (None, Some('?')) => arguments
                .next_if(|next| !next.starts_with('-'))
                .unwrap_or_default(),
            (None, _) => "",
        };
        self.given.push((name, value.to_owned()));
        Ok(())
    }

    pub(super) fn usage(options: &'static str) -> impl Iterator<Item = String> {
        let line = |option: &str| {
            format!(
                "  --{}",
                option.replace('=', " VALUE").replace('?', " [VALUE]")
            )
        };
        all(options).map(line)
    }

    /// Returns the options in their order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.given
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
    }

    /// Adds a client setting, as if `--command-property` gave it.
    pub(super) fn with_property(mut self, name: &str, value: &str) -> Self {
        self.given
            .push(("command-property", format!("{name}={value}")));
        self
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.iter().any(|(given, _)| given == name)
    }

    /// Returns the value of an option that may stand once.
    pub(super) fn value(&self, name: &str) -> Result<Option<&str>, Failure> {
        match self.values(&[name])[..] {
            [] => Ok(None),
            [value] => Ok(Some(value)),
            _ => Err(Failure::new(format!("--{name} is given more than once"))),
        }
    }

    pub(super) fn required(&self, name: &str) -> Result<&str, Failure> {
        self.value(name)?
            .ok_or_else(|| Failure::new(format!("--{name} is needed")))
    }

    /// Returns the values of options that mean the same.
    pub(super) fn values(&self, names: &[&str]) -> Vec<&str> {
        self.iter()
            .filter(|(given, _)| names.contains(given))
            .map(|(_, value)| value)
            .collect()
    }

    pub(super) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, Failure> {
        let parse = |text: &str| {
            text.parse()
                .map_err(|_| Failure::new(format!("--{name}: '{text}' is no valid number")))
        };
        self.value(name)?.map(parse).transpose()
    }

    /// Returns the items of a value with commas. An option that is not given has none.
    pub(super) fn list<T: FromStr>(&self, name: &str) -> Result<Vec<T>, Failure> {
        let parse = |item: &str| {
            item.parse()
                .map_err(|_| Failure::new(format!("--{name}: '{item}' is not valid")))
        };
        let items = self
            .value(name)?
            .unwrap_or_default()
            .split(',')
            .map(str::trim);
        items.filter(|item| !item.is_empty()).map(parse).collect()
    }

    /// Returns the `name=value` of these options. A value is kept as it is, since it may be a separator.
    pub(super) fn pairs(&self, names: &[&str]) -> Result<Vec<(String, String)>, Failure> {
        let pair = |text: &str| {
            let (name, value) = text.split_once('=')?;
            Some((name.trim().to_owned(), value.to_owned()))
        };
        let pairs: Option<_> = self.values(names).into_iter().map(pair).collect();
        pairs.ok_or_else(|| Failure::new(format!("--{} takes name=value", names[0])))
    }

    /// Returns the one of these options that is given.
    pub(super) fn action(&self, actions: &[&'static str]) -> Result<&'static str, Failure> {
        match actions
            .iter()
            .filter(|action| self.has(action))
            .collect::<Vec<_>>()[..]
        {
            [action] => Ok(action),
            _ => Err(Failure::new(format!(
                "give exactly one of --{}",
                actions.join(", --")
            ))),
        }
    }

    /// Refuses each of `options` unless one of `needed` is given. Ignoring it would do more than
    /// was asked.
    pub(super) fn only_with(&self, options: &[&str], needed: &[&str]) -> Result<(), Failure> {
        match options.iter().find(|option| self.has(option)) {
            Some(option) if !needed.iter().any(|name| self.has(name)) => Err(Failure::new(
                format!("--{option} goes only with --{}", needed.join(" or --")),
            )),
            _ => Ok(()),
        }
    }

    /// Names the arguments that Kafka's tools pass over in silence, as the 2 of `--broker-list 1, 2`.
    pub(super) fn note_ignored_words(&self) {
        for word in &self.words {
            note(&format!(
                "'{word}' is not the value of any option, and is ignored"
            ));
        }
    }

    /// Returns the addresses of `--bootstrap-controller`.
    pub(super) fn controllers(&self) -> Option<&str> {
        self.values(&["bootstrap-controller", "C"]).pop()
    }

    /// Returns the client of a tool that operates a cluster. It asks the brokers or the controllers.
    pub(super) fn admin(&self) -> Result<Admin, Failure> {
        self.admin_for(self.controllers())
    }

    /// Like [`Self::admin`], with these controllers in place of the given ones.
    pub(super) fn admin_for(&self, controllers: Option<&str>) -> Result<Admin, Failure> {
        // The `--broker-list` of these tools has ids, and not addresses as that of older ones.
        let mut flags = self.clone();
        flags.given.retain(|(name, _)| *name != "broker-list");
        let connection = flags.connection_with(&["c", "config", "admin.config"], &[])?;

        match controllers {
            Some(_) if self.has("bootstrap-server") || self.has("b") => Err(Failure::new(
                "give either --bootstrap-server or --bootstrap-controller",
            )),
            Some(controllers) => connection.controllers_admin(controllers),
            None => connection.admin(),
        }
    }

    pub(super) fn connection(&self) -> Result<Connection, Failure> {
        self.connection_with(&[], &[])
    }

    /// `files` and `properties` are a tool's older names of `--command-config` and `--command-property`.
    pub(super) fn connection_with(
        &self,
        files: &[&str],
        properties: &[&str],
    ) -> Result<Connection, Failure> {
        let servers = self.values(&[
            "bootstrap-server",
            "broker-list",
            "bootstrap_broker_list",
            "b",
        ]);
        let file = self.values(&[&["command-config"], files].concat()).pop();
        if servers.is_empty() && file.is_none() && self.controllers().is_none() {
            return Err(Failure::new("--bootstrap-server is needed"));
        }

        // Java's clients accept a listener's name before an address, and ignore it.
        let addresses = servers
            .iter()
            .flat_map(|list| list.split(','))
            .filter_map(|address| address.rsplit("://").next());
        let servers = Some(addresses.collect::<Vec<_>>().join(",")).filter(|list| !list.is_empty());
        let properties = self.pairs(&[&["command-property"], properties].concat())?;
        Ok(Connection::patient(
            servers,
            file.map(Into::into),
            properties,
        ))
    }
}

fn all(options: &'static str) -> impl Iterator<Item = &'static str> {
    options.split_whitespace().chain(OF_ALL.split(' '))
}

fn name_and_value(text: &str) -> (&str, Option<&str>) {
    text.split_once('=')
        .map_or((text, None), |(name, value)| (name, Some(value)))
}

/// Returns an option's name, without the sign for its value.
pub(super) fn bare(option: &str) -> &str {
    option.trim_end_matches(['=', '?'])
}

fn find(options: &'static str, name: &str) -> Result<&'static str, Failure> {
    let exact = all(options).find(|option| bare(option) == name);
    let begun: Vec<_> = all(options)
        .filter(|option| !name.is_empty() && option.starts_with(name))
        .collect();
    match (exact, &begun[..]) {
        (Some(option), _) | (None, &[option]) => Ok(option),
        // `--bootstrap` means the brokers, also in a tool that can ask controllers.
        (None, &["bootstrap-controller=", option @ "bootstrap-server="]) => Ok(option),
        _ if name == "zookeeper" => Err(Failure::new(
            "Klamm has no ZooKeeper; give --bootstrap-server",
        )),
        _ => Err(Failure::new(format!(
            "{name} is not a recognized option; --help lists the options that Klamm supports"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> String {
        let arguments: Vec<_> = line.split(' ').map(str::to_owned).collect();
        match Flags::parse("topic= topic-id= partitions= list codec?", &arguments) {
            Ok(flags) => flags
                .iter()
                .map(|(name, value)| format!("{name}:{value} "))
                .chain(flags.words.clone())
                .collect(),
            Err(_) => "refused".to_owned(),
        }
    }

    #[test]
    fn options_are_read_as_kafkas_tools_read_them() {
        let table = [
            ("--topic=a=b -list", "topic:a=b list: "),
            (
                "--partition -1 --bootstrap h",
                "partitions:-1 bootstrap-server:h ",
            ),
            (
                "--codec --list --codec lz4 word",
                "codec: list: codec:lz4 word",
            ),
            ("--top a", "refused"),
            ("--topic", "refused"),
            ("--list=x", "refused"),
            ("--", "refused"),
        ];
        for (line, expected) in table {
            assert_eq!(parsed(line), expected, "{line}");
        }
    }
}
