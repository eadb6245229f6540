//! Lists of names within a sentence.

/// The names in one sentence.
const NAMES_MAX: usize = 5;

/// Returns the first names, and the number of the others.
pub(crate) fn names(items: &[impl ToString]) -> String {
    let first: Vec<_> = items
        .iter()
        .take(NAMES_MAX)
        .map(ToString::to_string)
        .collect();
    match items.len().saturating_sub(NAMES_MAX) {
        0 => first.join(", "),
        rest => format!("{} and {rest} more", first.join(", ")),
    }
}
