//! Reads the part `topic-rules` of a file into the settings that store the rules.

use klamm_config::setting::Scope;
use klamm_config::topic_rules::{FIELDS, PATTERN_FIELDS, check_rule, setting_name};

use super::super::Settings;
use super::Result;
use super::tree::Node;
use crate::units::without_unit;

pub(super) fn read(node: &Node) -> Result<Settings> {
    let mut settings = Settings::new();
    for (rule, node) in node.entries()? {
        let clauses = clauses(rule, node)?;
        check_rule(rule, &clauses).map_err(|fault| node.error(fault.to_string()))?;
        for (clause, text) in clauses {
            settings.insert(setting_name(rule, &clause), text);
        }
    }
    Ok(settings)
}

/// Returns the text of each clause of a rule. A clause is one of `FIELDS`, such as `partitions`, or a bound on a
/// topic's setting. The file nests the latter under `settings`, but both are stored side by side.
fn clauses(rule: &str, node: &Node) -> Result<Settings> {
    let mut fields = node.fields(&[&FIELDS[..], &["settings"]].concat())?;
    if let Some(settings) = fields.remove("settings") {
        for (name, value) in settings.entries()? {
            if FIELDS.contains(&name.as_str()) {
                return Err(value.error(format!(
                    "{name} is not a topic setting; move it out of settings, directly under the rule"
                )));
            }
            fields.insert(name.as_str(), value);
        }
    }

    let mut clauses = Settings::new();
    for (clause, value) in fields {
        let items: Vec<_> = value
            .items()
            .iter()
            .map(Node::text)
            .collect::<Result<_>>()?;
        let text = if PATTERN_FIELDS.contains(&clause) {
            // A pattern that begins with ^ need only match the start of a name, and any other the whole name. A list is
            // joined into one pattern, so its first item would decide that for all.
            let prefixes = items.iter().filter(|item| item.starts_with('^')).count();
            if prefixes != 0 && prefixes != items.len() {
                return Err(value.error("either all patterns in a list must begin with ^, or none"));
            }
            items.join("|")
        } else {
            items.join(", ")
        };

        // Values such as `7d` become plain numbers. A clause is stored as a broker's setting, hence the scope.
        let text = without_unit(Scope::Broker, &setting_name(rule, clause), text.trim());
        clauses.insert(clause.to_owned(), text);
    }
    Ok(clauses)
}
