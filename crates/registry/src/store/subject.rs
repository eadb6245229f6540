//! Subject names. `:.dev:orders` is the subject `orders` in the context `.dev`; `:.dev:` is that context
//! itself.
//!
//! The default context `.` is never written out, so the empty name stands for it.

pub(crate) const DEFAULT_CONTEXT: &str = ".";
/// Its config and mode apply to every context that has none.
pub(crate) const GLOBAL: &str = ":.__GLOBAL:";

/// Returns the context and the name within it.
pub(crate) fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':') {
        Some(rest) if rest.starts_with('.') || rest.starts_with("*:") => {
            rest.split_once(':').unwrap_or((rest, ""))
        }
        _ => (DEFAULT_CONTEXT, subject),
    }
}

pub(crate) fn join(context: &str, name: &str) -> String {
    if context == DEFAULT_CONTEXT { name.to_owned() } else { format!(":{context}:{name}") }
}

pub(crate) fn context(subject: &str) -> &str {
    split(subject).0
}

/// Returns the subject that stands for a subject's context.
pub(crate) fn scope(subject: &str) -> String {
    join(context(subject), "")
}

/// Returns the full name of a subject that `parent` mentions: it is in the parent's context unless it names
/// one.
pub(crate) fn beside(parent: &str, subject: &str) -> String {
    let (own, name) = split(subject);
    join(if name.len() == subject.len() { context(parent) } else { own }, name)
}

/// Whether a subject begins with a prefix; `:*:` stands for every context.
pub(crate) fn has_prefix(subject: &str, prefix: &str) -> bool {
    let ((context, name), (wanted, start)) = (split(subject), split(prefix));
    (wanted == "*" || wanted == context) && name.starts_with(start)
}

/// Whether a switch of `scope` to IMPORT concerns a subject.
pub(crate) fn is_within(subject: &str, scope: &str) -> bool {
    [subject, "", GLOBAL, &self::scope(subject)].contains(&scope)
}
