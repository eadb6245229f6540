//! What a person types and reads: arguments, help, output, tables, questions, progress and failures.
//!
//! All commands use these, and nothing here knows a command's code.

pub(crate) mod advice;
pub(crate) mod arguments;
pub(crate) mod count;
pub(crate) mod escapes;
pub(crate) mod failure;
pub(crate) mod help;
pub(crate) mod leading_options;
pub(crate) mod nearest;
pub(crate) mod other_tools;
pub(crate) mod output;
pub(crate) mod plan_file;
pub(crate) mod printable;
pub(crate) mod progress_line;
pub(crate) mod quantities;
pub(crate) mod question;
pub(crate) mod rights;
pub(crate) mod table;
pub(crate) mod topic_patterns;
pub(crate) mod yaml;
