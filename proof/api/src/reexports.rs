//! Items that a library exports from another crate, under the paths that its users write.

use std::collections::BTreeSet;

use crate::items::is_in_name;

/// Items that the client exports under another name. Their lines keep the first one.
const RENAMED: [(&str, &str); 3] = [
    ("Operation", "AclOperation"),
    ("ResourceType", "AclResourceType"),
    ("Hash", "ScramMechanism"),
];

/// Types that a library exports from one of its own modules: the inner path and the exported path.
const NESTED: [(&str, &str); 2] = [
    (
        "klamm_backlog::error::TooFewBrokers",
        "klamm_operations::placement::TooFewBrokers",
    ),
    (
        "klamm_backlog::offsets::Progress",
        "klamm_operations::lag::Progress",
    ),
];

/// A crate's name and its lines.
type Described<'a> = (&'a str, &'a BTreeSet<String>);

/// Returns the lines of `inner` that are about items which the library exports.
pub(crate) fn reached((library, own): Described<'_>, (inner, lines): Described<'_>) -> Vec<String> {
    let exports_all = own.contains(&format!("pub use {library}::<<{inner}::*>>"));
    let is_exported = |name: &str| {
        let name = RENAMED
            .iter()
            .find(|(inner, _)| library == "klamm_client" && *inner == name)
            .map_or(name, |(_, outer)| outer);
        exports_all || own.contains(&format!("pub use {library}::{name}"))
    };
    let (mut reached, mut names) = (Vec::new(), BTreeSet::new());
    for line in lines {
        let Some((before, rest)) = line.split_once(&format!("{inner}::")) else {
            continue;
        };
        let (path, after) = rest.split_at(
            rest.find(|c| !is_in_name(c) && c != ':')
                .unwrap_or(rest.len()),
        );
        let path: Vec<&str> = path
            .split("::")
            .skip_while(|name| !is_exported(name.trim_end_matches(':')))
            .collect();
        if !path.is_empty() {
            reached.push(format!("{before}{library}::{}{after}", path.join("::")));
            names.extend(path.into_iter().map(|name| name.trim_end_matches(':')));
        }
    }
    for (inner_path, exported_path) in NESTED {
        if own.contains(&format!("pub use {exported_path}")) {
            reached.extend(lines.iter().filter_map(|line| {
                let (before, after) = line.split_once(inner_path)?;
                (!after.starts_with(is_in_name)).then(|| format!("{before}{exported_path}{after}"))
            }));
            names.extend(inner_path.rsplit("::").next());
        }
    }
    // Implementations and shapes name their type without a path.
    let is_reached = |line: &&String| {
        subject(line).is_some_and(|name| names.contains(name))
            || exports_all && line.starts_with("impl")
    };
    reached.extend(lines.iter().filter(is_reached).cloned());
    reached
}

/// Returns the type that an `impl` or `whole` line is about.
fn subject(line: &str) -> Option<&str> {
    let rest = match line.strip_prefix("whole ") {
        Some(shape) => shape.split_once(' ')?.1,
        None => {
            let header = line.strip_prefix("impl")?;
            // An inherent implementation names its type first, or after its parameters.
            let inherent = || {
                header
                    .strip_prefix(' ')
                    .or_else(|| Some(header.split_once("> ")?.1))
            };
            header
                .split_once(" for ")
                .map(|(_, subject)| subject)
                .or_else(inherent)?
        }
    };
    rest.split(|c| !is_in_name(c)).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_counts_only_if_it_is_exported_again() {
        let own = BTreeSet::from(["pub use klamm_x::T".to_owned()]);
        let inner = [
            "pub fn klamm_y::a::T::f()",
            "pub fn klamm_y::Tail::f()",
            "impl Send for T",
            "impl Send for Tail",
        ];
        let reached = reached(
            ("klamm_x", &own),
            ("klamm_y", &inner.map(str::to_owned).into()),
        );
        assert_eq!(reached, ["pub fn klamm_x::T::f()", "impl Send for T"]);
    }

    #[test]
    fn a_nested_type_counts_only_while_its_module_exports_it() {
        let inner = [
            "pub struct klamm_backlog::offsets::Progress",
            "pub struct klamm_backlog::offsets::ProgressBar",
            "impl Send for Progress",
        ];
        let reached_by = |line: &str| {
            reached(
                ("klamm_operations", &[line.to_owned()].into()),
                ("klamm_backlog", &inner.map(str::to_owned).into()),
            )
        };
        assert_eq!(
            reached_by("pub use klamm_operations::lag::Progress"),
            [
                "pub struct klamm_operations::lag::Progress",
                "impl Send for Progress"
            ]
        );
        assert!(reached_by("pub mod klamm_operations::lag").is_empty());
    }
}
