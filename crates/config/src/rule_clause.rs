//! Tells the clauses of rules for topics from a broker's other settings.

use crate::setting::{Setting, settings};

/// The beginning of the names of the rules' settings.
pub(crate) const PREFIX: &str = "klamm.topic.rule";

settings! { ROWS:
    string "klamm.topic.rule.RULE.CLAUSE" = null, any, cluster_wide, done:
        "One clause of a topic rule, which restricts how matching topics may be created or changed.";
}

/// The row that stands for every clause. The table cannot list them, since users choose their names.
pub(crate) const CLAUSE: &Setting = &ROWS[0];

/// Whether a broker's setting is meant as a clause. That includes `klamm.topic.rules`, so that it can be refused.
pub fn is_clause(setting: &str) -> bool {
    setting.starts_with(PREFIX)
}
