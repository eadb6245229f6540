//! Subject names as the store and the API match them. Their form is described in `klamm-serdes`.

pub(crate) use klamm_serdes::unstable::subject::{DEFAULT_CONTEXT, beside, context, join, split};

/// Its config and mode apply to every context that has none.
pub(crate) const GLOBAL: &str = ":.__GLOBAL:";

/// Returns the subject that stands for a subject's context.
pub(crate) fn scope(subject: &str) -> String {
    join(context(subject), "")
}

/// Whether a subject begins with a prefix; `:*:` stands for every context.
pub(crate) fn has_prefix(subject: &str, prefix: &str) -> bool {
    let (context, name) = split(subject);
    let (wanted, start) = split(prefix);
    (wanted == "*" || wanted == context) && name.starts_with(start)
}

/// Whether a switch of `scope` to IMPORT concerns a subject.
pub(crate) fn is_within(subject: &str, scope: &str) -> bool {
    [subject, "", GLOBAL, &self::scope(subject)].contains(&scope)
}
