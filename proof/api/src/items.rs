//! The public items of a crate, one line for each, in a form that moving a private module does not change.

use std::collections::BTreeSet;
use std::path::Path;

use crate::Result;

/// Marker traits that programs on stable Rust cannot name.
const UNSTABLE_MARKERS: [&str; 3] = [
    " Freeze for ",
    " UnsafeUnpin for ",
    " StructuralPartialEq for ",
];

/// Returns the lines for a file of rustdoc's JSON.
pub(crate) fn list(json: &Path) -> Result<BTreeSet<String>> {
    let api = public_api::Builder::from_rustdoc_json(json)
        .omit_blanket_impls(true)
        .build();
    let api =
        api.map_err(|error| format!("{}: {error}; see proof/api/Cargo.toml", json.display()))?;
    let lines = api.items().map(|item| shorten(&item.to_string()));
    // A trait that a type lacks is no promise.
    let is_promise = |line: &String| {
        let is_negative = line.starts_with("impl") && line.contains(" !");
        !is_negative && !UNSTABLE_MARKERS.iter().any(|it| line.contains(it))
    };
    Ok(lines.filter(is_promise).collect())
}

/// Keeps the path of the item itself, and only the last name of every other path.
fn shorten(line: &str) -> String {
    if line.starts_with("pub use ") {
        return line.to_owned();
    }
    let mut keeps_path = !line.starts_with("impl");
    let mut short = String::new();
    for piece in line.split_inclusive(|c| !is_in_name(c) && c != ':') {
        if keeps_path && piece.starts_with("klamm_") {
            keeps_path = false;
            short.push_str(piece);
        } else {
            // `Self::Item` and `T::Item` say more than `Item`, and stay.
            let is_module = piece.starts_with(|c: char| c.is_ascii_lowercase());
            short.push_str(
                piece
                    .rsplit_once("::")
                    .filter(|_| is_module)
                    .map_or(piece, |(_, name)| name),
            );
        }
    }
    short
}

/// Returns one spelling for lines that mean the same, and that versions of rustdoc write differently.
pub(crate) fn normalise(line: &str) -> String {
    let line = line.replace("Sync + Send", "Send + Sync");
    match owner_of_derived_method(&line) {
        Some(owner) => line.replace("Self", owner),
        None => line,
    }
}

/// Returns `T<K>` for `pub fn klamm_x::a::T<K>::clone(..)`. A derive may write this type as `Self` or by its name.
fn owner_of_derived_method(line: &str) -> Option<&str> {
    let (path, _) = line.strip_prefix("pub fn ")?.split_once('(')?;
    let (owner, method) = path.rsplit_once("::")?;
    if !["clone", "cmp", "default", "eq", "partial_cmp"].contains(&method) {
        return None;
    }
    owner.rsplit("::").next()
}

pub(crate) fn is_in_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn self_in_a_derived_method_equals_its_own_type_and_no_other() {
        let eq = |other| {
            normalise(&format!(
                "pub fn klamm_x::T<K>::eq(&self, &{other}) -> bool"
            ))
        };
        assert_eq!(eq("Self"), eq("T<K>"));
        assert_ne!(eq("Self"), eq("U<K>"));
    }

    #[test]
    fn only_the_path_of_the_item_is_kept() {
        let line =
            "pub fn klamm_x::a::T::f(&self, klamm_x::inner::U<core::time::Duration>) -> Self::Item";
        assert_eq!(
            shorten(line),
            "pub fn klamm_x::a::T::f(&self, U<Duration>) -> Self::Item"
        );
        assert_eq!(
            shorten("impl core::marker::Send for klamm_x::inner::U"),
            "impl Send for U"
        );
    }
}
