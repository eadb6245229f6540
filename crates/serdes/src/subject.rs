//! Subject names. `:.dev:orders` is the subject `orders` in the context `.dev`; `:.dev:` is that context
//! itself.
//!
//! The default context `.` is never written out, so the empty name stands for it.

/// The context of a subject that names none.
pub const DEFAULT_CONTEXT: &str = ".";

/// Returns the context and the name within it.
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':') {
        Some(rest) if rest.starts_with('.') || rest.starts_with("*:") => {
            rest.split_once(':').unwrap_or((rest, ""))
        }
        _ => (DEFAULT_CONTEXT, subject),
    }
}

/// Returns the subject with this name in a context.
pub fn join(context: &str, name: &str) -> String {
    if context == DEFAULT_CONTEXT {
        name.to_owned()
    } else {
        format!(":{context}:{name}")
    }
}

/// Returns the context of a subject.
pub fn context(subject: &str) -> &str {
    split(subject).0
}

/// Returns the full name of a subject that `parent` mentions: it is in the parent's context unless it names
/// one.
pub fn beside(parent: &str, subject: &str) -> String {
    let (own, name) = split(subject);
    join(
        if name.len() == subject.len() {
            context(parent)
        } else {
            own
        },
        name,
    )
}
