//! Translates `kafka-configs`, which gives both the resource and the change by flags.

use crate::kafka_tools::configs::settings;
use crate::kafka_tools::flags::{Flags, OTHER};

const OPTIONS: [&str; 9] = [
    "describe",
    "alter",
    "entity-type=",
    "entity-name=",
    "entity-default",
    "broker-defaults",
    "add-config=",
    "delete-config=",
    "command-property=",
];

/// Returns the words after `klamm config` in Klamm's form. `None` if they are not Kafka's.
pub(super) fn translate(words: &[&str]) -> Option<Vec<String>> {
    let flags = Flags::among(&OPTIONS, words).ok()?;
    let mut change = Change {
        is_describe: flags.action(&["describe", "alter"]).ok()? == "describe",
        ..Change::default()
    };

    for (name, value) in flags.iter() {
        match name {
            "entity-type" => change.kind = value.to_owned(),
            "entity-name" => change.name = Some(value.to_owned()),
            "entity-default" | "broker-defaults" => change.name = None,
            "add-config" => change.set.extend(settings(value)),
            "delete-config" => change.delete.extend(value.split(',').map(str::to_owned)),
            "command-property" => change
                .flags
                .extend(["--property", value].map(str::to_owned)),
            OTHER => change.flags.push(value.to_owned()),
            _ => {}
        }
    }
    change.words()
}

/// The request that the flags make.
#[derive(Default)]
struct Change {
    is_describe: bool,
    /// The entity type, such as `topics`; empty where a flag as `--topic` says it.
    kind: String,
    name: Option<String>,
    set: Vec<String>,
    delete: Vec<String>,
    flags: Vec<String>,
}

impl Change {
    fn words(self) -> Option<Vec<String>> {
        let (action, names) = match (
            self.is_describe,
            self.set.is_empty(),
            self.delete.is_empty(),
        ) {
            (true, true, true) => ("describe", Vec::new()),
            (false, false, true) => ("set", self.set),
            (false, true, false) => ("delete", self.delete),
            // Setting and deleting at once would be two commands here, and doing neither is no
            // command.
            _ => return None,
        };

        let whose = match (self.kind.as_str(), self.name) {
            ("", _) => Vec::new(),
            ("topics", Some(name)) => vec!["--topic".to_owned(), name],
            ("brokers", Some(id)) => vec!["--broker".to_owned(), id],
            ("brokers", None) => vec!["--cluster".to_owned()],
            ("client-metrics", Some(name)) => vec!["--client-metrics".to_owned(), name],
            ("groups", Some(name)) => vec!["--group".to_owned(), name],
            _ => return None,
        };
        Some([vec![action.to_owned()], names, whose, self.flags].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entities_and_changes_become_klamms_words() {
        let table = [
            (
                "--describe --entity-type topics --entity-name t",
                Some("describe --topic t"),
            ),
            (
                "--describe --topic t --all",
                Some("describe --topic t --all"),
            ),
            (
                "--entity-type topics --entity-name t --alter --add-config a=1,b=[2,3]",
                Some("set a=1 b=2,3 --topic t"),
            ),
            (
                "--alter --entity-type brokers --entity-default --delete-config a,b",
                Some("delete a b --cluster"),
            ),
            (
                "--alter --broker 1 --add-config a=1 --delete-config b",
                None,
            ),
            ("describe --topic t", None),
        ];
        for (kafkas, klamms) in table {
            let words: Vec<&str> = kafkas.split(' ').collect();
            assert_eq!(
                translate(&words).map(|words| words.join(" ")).as_deref(),
                klamms,
                "{kafkas}"
            );
        }
    }
}
