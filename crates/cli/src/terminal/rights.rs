//! Adds the missing right to a refusal.
//!
//! A broker names only the kind of resource, by its error code. The table of commands says which operations a command
//! needs on that kind, so this works against Apache Kafka too. It reads the code's name from the finished line,
//! because refusals reach the user through the errors of every library.

use std::sync::OnceLock;

use crate::terminal::help::{Right, Row};

static RUNNING: OnceLock<&Row> = OnceLock::new();

/// Names the command that this process runs.
pub(crate) fn explain_refusals_of(row: &'static Row) {
    RUNNING.get_or_init(|| row);
}

/// Returns the line, with the missing right at its end if it tells of a refusal.
pub(crate) fn named_in(line: &str) -> String {
    line.to_owned() + &clause(RUNNING.get().copied(), line)
}

/// Whether a broker's message already names the missing right, because it depends on a value and not on the command.
pub(super) fn is_named(message: &str) -> bool {
    message.contains(" requires WRITE on ")
}

fn clause(row: Option<&Row>, line: &str) -> String {
    if !line.contains("_AUTHORIZATION_FAILED") || is_named(line) {
        return String::new();
    }

    let rights = row.map_or(&[][..], |row| row.reach.rights());
    let missing = rights.iter().filter_map(|right| {
        let (code, operations, resource) = match right {
            Right::Topic(operations) => ("TOPIC", operations, "topic"),
            Right::Group(operations) => ("GROUP", operations, "group"),
            Right::Whole(operations) => ("CLUSTER", operations, "cluster"),
            Right::TransactionalId(operations) => {
                ("TRANSACTIONAL_ID", operations, "transactional id")
            }
            Right::User(operations) => ("DELEGATION_TOKEN", operations, "token's owner"),
        };
        let is_refused = line.contains(&format!("{code}_AUTHORIZATION_FAILED"));
        is_refused.then(|| format!("{operations} on the {resource}"))
    });

    match (row, Vec::from_iter(missing).as_slice()) {
        (None, _) | (_, []) => "; the cluster's audit log shows the missing permission".to_owned(),
        (Some(row), missing) => format!("; klamm {} needs {}", row.path, missing.join(", and ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::terminal::help::row_of;

    #[test]
    fn the_refused_kind_of_resource_chooses_the_right() {
        let of = |line| clause(row_of("group delete-offsets"), line);
        assert_eq!(
            of("billing: GROUP_AUTHORIZATION_FAILED"),
            "; klamm group delete-offsets needs DELETE on the group"
        );
        assert!(of("TOPIC_AUTHORIZATION_FAILED").ends_with("needs READ on the topic"));
        assert_eq!(of("billing: NON_EMPTY_GROUP"), "");
        assert!(clause(None, "TOPIC_AUTHORIZATION_FAILED").contains("audit log"));
    }
}
