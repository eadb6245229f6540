//! The difference between two texts, line by line.

use maud::{Html, html};

use crate::limits::{DIFF_PAIRS_MAX, SCHEMA_LINES_MAX, SHOWN_BYTES_MAX};
use crate::text::{cut, plural};

/// Unchanged lines that are shown around a change.
const CONTEXT_LINES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Change {
    Kept,
    Removed,
    Added,
}

pub(crate) fn diff(old: &str, new: &str) -> Html {
    let lines = compare(&Vec::from_iter(old.lines()), &Vec::from_iter(new.lines()));
    let is_near_change = |at: &usize| {
        let around =
            &lines[at.saturating_sub(CONTEXT_LINES)..lines.len().min(at + CONTEXT_LINES + 1)];
        around.iter().any(|(change, _)| *change != Change::Kept)
    };
    let shown: Vec<_> = (0..lines.len()).filter(is_near_change).collect();
    let Some(last) = shown.last() else {
        return html! { p.notice.plain { "There are no differences." } };
    };

    let gap = |count: usize| html! { @if count > 0 { span.skipped { (plural(count, "unchanged line")) } } };
    html! {
        div.card.diff {
            @for (index, &at) in shown.iter().enumerate().take(SCHEMA_LINES_MAX) {
                // The gap counts the lines since the last one that was shown.
                (gap(at - index.checked_sub(1).map_or(0, |before| shown[before] + 1)))
                @let (change, line) = lines[at];
                @let text = cut(line, SHOWN_BYTES_MAX);
                @match change {
                    Change::Kept => span { (text) },
                    Change::Removed => del { (text) },
                    Change::Added => ins { (text) },
                }
            }
            @if shown.len() > SCHEMA_LINES_MAX {
                span.skipped { "The rest is too long to show." }
            } @else {
                (gap(lines.len() - last - 1))
            }
        }
    }
}

/// Finds the longest common subsequence. If the changed middle is too large, all of it counts as replaced.
fn compare<'t>(old: &[&'t str], new: &[&'t str]) -> Vec<(Change, &'t str)> {
    // A line of JSON gets a comma when another is added after it. That does not count as a change.
    let is_same =
        |(old, new): &(&&str, &&str)| old.trim_end_matches(',') == new.trim_end_matches(',');
    // `start` and `end` count the equal lines at both ends. Only the middle needs the table.
    let start = old.iter().zip(new).take_while(is_same).count();
    let end = old[start..]
        .iter()
        .rev()
        .zip(new[start..].iter().rev())
        .take_while(is_same)
        .count();
    let before = &old[start..old.len() - end];
    let after = &new[start..new.len() - end];

    // `common[i * width + j]` is the length of the longest common subsequence of `before[i..]` and
    // `after[j..]`. It is at most the square root of `DIFF_PAIRS_MAX`, which fits 16 bits.
    let width = after.len() + 1;
    let is_small = before.len() * after.len() <= DIFF_PAIRS_MAX;
    let mut common = vec![
        0u16;
        if is_small {
            (before.len() + 1) * width
        } else {
            0
        }
    ];
    if is_small {
        for (i, line) in before.iter().enumerate().rev() {
            for (j, other) in after.iter().enumerate().rev() {
                let at = i * width + j;
                common[at] = if is_same(&(line, other)) {
                    common[at + width + 1] + 1
                } else {
                    common[at + width].max(common[at + 1])
                };
            }
        }
    }

    let mut lines: Vec<_> = new[..start]
        .iter()
        .map(|line| (Change::Kept, *line))
        .collect();
    let mut i = 0;
    let mut j = 0;
    // Each step goes the way that keeps more common lines. In a tie, the removal comes first.
    while i < before.len() || j < after.len() {
        let change = match before.get(i).zip(after.get(j)) {
            None if i == before.len() => Change::Added,
            Some(pair) if is_small && is_same(&pair) => Change::Kept,
            Some(_) if is_small && common[(i + 1) * width + j] < common[i * width + j + 1] => {
                Change::Added
            }
            _ => Change::Removed,
        };
        lines.push((
            change,
            if change == Change::Removed {
                before[i]
            } else {
                after[j]
            },
        ));
        i += usize::from(change != Change::Added);
        j += usize::from(change != Change::Removed);
    }

    lines.extend(
        new[new.len() - end..]
            .iter()
            .map(|line| (Change::Kept, *line)),
    );
    lines
}

#[cfg(test)]
mod tests {
    use klamm_random::Random;

    use super::Change::{Added, Kept, Removed};
    use super::*;

    #[test]
    fn a_diff_is_short_and_gives_both_texts_back() {
        let changes = Vec::from_iter(
            compare(&["a", "b", "c"], &["x", "a", "c,", "d"])
                .iter()
                .map(|it| it.0),
        );
        assert_eq!(changes, [Added, Kept, Removed, Kept, Added]);
        let mut random = Random::new(1);
        for size in (0..500).map(|round| round % 10).chain([3000]) {
            let [old, new] = [size, size + random.index(3)]
                .map(|count| Vec::from_iter((0..count).map(|_| *random.pick(&["a", "b", "c"]))));
            let lines = compare(&old, &new);
            let without =
                |change| Vec::from_iter(lines.iter().filter(|it| it.0 != change).map(|it| it.1));
            assert_eq!((without(Added), without(Removed)), (old, new));
        }
    }
}
