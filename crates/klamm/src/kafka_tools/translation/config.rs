//! Translates `kafka-configs`, which gives both the resource and the change by flags.

/// Returns the words after `klamm config` in Klamm's form. `None` if they are not Kafka's.
pub(super) fn translate(words: &[&str]) -> Option<Vec<String>> {
    let action = words
        .iter()
        .position(|word| matches!(*word, "--describe" | "--alter"))?;
    let mut change = Change {
        is_describe: words[action] == "--describe",
        ..Change::default()
    };

    let mut rest = words
        .iter()
        .enumerate()
        .filter(|(at, _)| *at != action)
        .map(|(_, word)| *word);
    while let Some(word) = rest.next() {
        match word {
            "--entity-type" => change.kind = rest.next()?.to_owned(),
            "--entity-name" => change.name = Some(rest.next()?.to_owned()),
            "--entity-default" | "--broker-defaults" => change.name = None,
            "--add-config" => change.set.extend(settings(rest.next()?)),
            "--delete-config" => change
                .delete
                .extend(rest.next()?.split(',').map(str::to_owned)),
            "--command-property" => change.flags.push("--property".to_owned()),
            _ => change.flags.push(word.to_owned()),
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

/// Splits `a=1,b=[2,3]` into settings. Commas within brackets belong to the value, and the brackets
/// do not.
pub(crate) fn settings(text: &str) -> Vec<String> {
    let mut settings = vec![String::new()];
    let mut is_inside = false;
    for c in text.chars() {
        match c {
            '[' | ']' => is_inside = c == '[',
            ',' if !is_inside => settings.push(String::new()),
            _ => settings.last_mut().expect("there is always one").push(c),
        }
    }
    settings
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
