//! Finds the changes of a copy's settings that may publish a column which is hidden today.
//!
//! The command cannot tell which columns a pattern matches, so it reports each pattern that stops hiding.

use klamm_connect::config::Settings;

/// Returns the patterns of the columns that the `new` settings of a source may reveal.
pub(super) fn revealed(old: &Settings, new: &Settings) -> Vec<String> {
    let mut revealed = Vec::new();
    for name in old
        .keys()
        .chain(new.keys().filter(|name| !old.contains_key(*name)))
    {
        let before = patterns(old, name);
        let after = patterns(new, name);
        let Some(("column" | "field", kind)) = name.split_once('.') else {
            continue;
        };

        let is_hiding =
            kind == "exclude.list" || kind.starts_with("mask.") || kind.starts_with("truncate.");
        match kind {
            _ if is_hiding => revealed.extend(only_in(&before, &after)),
            "include.list" if before.is_empty() => {}
            "include.list" if after.is_empty() => {
                revealed.push(format!("all but {}", before.join(",")))
            }
            "include.list" | "reveal.list" => revealed.extend(only_in(&after, &before)),
            _ => {}
        }
    }

    // A column that is now excluded altogether is not revealed by the end of its mask.
    let excluded = ["column.exclude.list", "field.exclude.list"].map(|name| patterns(new, name));
    revealed.retain(|pattern| !excluded.concat().contains(&pattern.as_str()));
    revealed
}

fn patterns<'s>(settings: &'s Settings, name: &str) -> Vec<&'s str> {
    let list = settings.get(name).map_or("", String::as_str);
    let patterns = list.split(',').map(str::trim);
    patterns.filter(|pattern| !pattern.is_empty()).collect()
}

fn only_in(these: &[&str], others: &[&str]) -> Vec<String> {
    let only = these.iter().filter(|pattern| !others.contains(pattern));
    only.map(|pattern| (*pattern).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(text: &str) -> Settings {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn only_a_change_that_hides_less_reveals_columns() {
        for (old, new, expected) in [
            ("column.exclude.list=a,b", "column.exclude.list=b,c", "a"),
            ("column.exclude.list=a", "", "a"),
            ("field.exclude.list=a", "", "a"),
            (
                "column.mask.with.3.chars=a",
                "column.truncate.to.9.chars=a",
                "a",
            ),
            ("column.mask.with.3.chars=a", "column.exclude.list=a", ""),
            ("column.include.list=a", "column.include.list=a,b", "b"),
            ("column.include.list=a", "", "all but a"),
            ("", "column.reveal.list=a", "a"),
            ("", "column.include.list=a column.exclude.list=b", ""),
            ("table.exclude.list=a", "", ""),
        ] {
            assert_eq!(
                revealed(&settings(old), &settings(new)).join(" "),
                expected,
                "{old} {new}"
            );
        }
    }
}
