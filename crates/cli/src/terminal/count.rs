//! Numbers of things in sentences.

/// Returns `1 record` or `2 records`. `what` is the singular.
pub(crate) fn counted(count: impl Into<u64>, what: &str) -> String {
    match count.into() {
        1 => format!("1 {what}"),
        count => format!("{count} {what}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_is_singular() {
        assert_eq!(
            [0u32, 1, 2].map(|count| counted(count, "record")),
            ["0 records", "1 record", "2 records"]
        );
    }
}
