//! Maven's version ranges, with which settings pin a plug-in (KIP-891). A worker has one version of each
//! plug-in.

#![allow(missing_docs)]

use std::ops::{Bound, RangeBounds};

use crate::Plugin;

type Numbers = Vec<u64>;

pub struct VersionRange {
    text: String,
    intervals: Vec<(Bound<Numbers>, Bound<Numbers>)>,
}

impl VersionRange {
    /// Reads `1.2`, `[1.2]` or `[1,2),(3,)`. `None` and `latest` match every version.
    pub fn parse(text: Option<&str>) -> Result<Self, String> {
        let text = text
            .map(str::trim)
            .filter(|text| *text != "latest")
            .unwrap_or("(,)");
        if !text.starts_with(['[', '(']) {
            let exactly = Bound::Included(numbers(text));
            return Ok(Self {
                text: format!("[{text},{text}]"),
                intervals: vec![(exactly.clone(), exactly)],
            });
        }

        let interval = |part: &str| {
            let part = part.trim_start_matches([',', ' ']);
            let inner = part.strip_prefix(['[', '('])?.strip_suffix([']', ')'])?;
            // Without a comma, as in `[1.2]`, the one version is both ends.
            let (low, high) = inner.split_once(',').unwrap_or((inner, inner));
            Some((
                bound(low, part.starts_with('[')),
                bound(high, part.ends_with(']')),
            ))
        };

        let intervals = text
            .split_inclusive([']', ')'])
            .map(interval)
            .collect::<Option<_>>();
        Ok(Self {
            text: text.to_owned(),
            intervals: intervals.ok_or_else(|| format!("Unbounded range: {text}"))?,
        })
    }

    pub fn check(&self, plugin: &Plugin) -> Result<(), String> {
        if self.contains(plugin.plugin_version()) {
            return Ok(());
        }
        let available = vec![plugin.plugin_version(); plugin.roles().len()].join(", ");
        Err(format!(
            "Plugin {} not found that matches the version range {}, available versions: [{available}]",
            plugin.class(),
            self.text
        ))
    }

    fn contains(&self, version: &str) -> bool {
        self.intervals
            .iter()
            .any(|interval| interval.contains(&numbers(version)))
    }
}

fn bound(version: &str, is_included: bool) -> Bound<Numbers> {
    match version.trim() {
        "" => Bound::Unbounded,
        version if is_included => Bound::Included(numbers(version)),
        version => Bound::Excluded(numbers(version)),
    }
}

fn numbers(version: &str) -> Numbers {
    let mut numbers: Numbers = version
        .split(['.', '-'])
        .map_while(|part| part.parse().ok())
        .collect();
    // Trailing zeros are dropped, so that `1.2` equals `1.2.0`.
    while numbers.pop_if(|last| *last == 0).is_some() {}
    numbers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_compare_numbers_and_respect_their_brackets() {
        let matches = |range| {
            VersionRange::parse(Some(range))
                .map(|range| range.contains("4.10.0"))
                .ok()
        };
        assert_eq!(
            ["4.10", "[4.9,)", "(,1],[4.10]", "latest"].map(matches),
            [Some(true); 4]
        );
        assert_eq!(
            ["4.1", "[4.9,4.10)", "(4.10,)", ""].map(matches),
            [Some(false); 4]
        );
        assert_eq!(["[", "[1]x", "(é", "[1]]"].map(matches), [None; 4]);
    }
}
