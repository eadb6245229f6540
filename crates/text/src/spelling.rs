//! Finds the name that a misspelled one probably means.

/// Returns the candidate most like `name`, with at most `far` characters inserted, removed or
/// replaced. Names come from outside, so candidates of a very different length are skipped without
/// comparing them.
pub fn nearest<'c>(
    name: &str,
    candidates: impl IntoIterator<Item = &'c str>,
    far: usize,
) -> Option<&'c str> {
    let length = name.chars().count();
    candidates
        .into_iter()
        .filter(|candidate| candidate.chars().count().abs_diff(length) <= far)
        .map(|candidate| (edit_distance(name, candidate, far), candidate))
        .filter(|(distance, _)| *distance <= far)
        .min()
        .map(|(_, candidate)| candidate)
}

/// Returns how many characters must be inserted, removed or replaced to turn `a` into `b`.
/// A result above `limit` is only a lower bound.
fn edit_distance(a: &str, b: &str, limit: usize) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, from) in a.chars().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, to) in b.iter().enumerate() {
            let replaced = diagonal + usize::from(from != *to);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(row[j] + 1).min(diagonal + 1);
        }
        // The minimum never falls from row to row, so most candidates are rejected early.
        if row.iter().all(|distance| *distance > limit) {
            return limit + 1;
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edit_distance_counts_single_characters() {
        let cases = [
            ("", "", 0),
            ("abc", "", 3),
            ("", "abc", 3),
            ("kitten", "sitting", 3),
            ("ab", "ba", 2),
        ];
        for (a, b, expected) in cases {
            assert_eq!(edit_distance(a, b, expected), expected, "{a} to {b}");
            assert!((0..expected).all(|limit| edit_distance(a, b, limit) > limit));
        }
    }

    #[test]
    fn the_nearest_is_found_where_it_is_near_enough() {
        let names = ["orders", "payments", "größen"];
        assert_eq!(nearest("ordes", names, 1), Some("orders"));
        assert_eq!(nearest("grössen", names, 2), Some("größen"));
        assert_eq!(nearest("ordes", names, 0), None);
        assert_eq!(nearest("users", names, 1), None);
    }
}
