//! Java's regular expressions, judged by what `java.util.regex` answered to `data/Patterns.java`.

use klamm_text::pattern::{MatchError, Pattern};

/// The table writes `%`, and what is not printable ASCII, as `%HEX;`.
fn decoded(field: &str) -> String {
    let mut parts = field.split('%');
    let head = parts.next().unwrap().to_owned();
    parts.fold(head, |text, part| {
        let (code, rest) = part.split_once(';').unwrap();
        format!(
            "{text}{}{rest}",
            char::from_u32(u32::from_str_radix(code, 16).unwrap()).unwrap()
        )
    })
}

/// Returns the row for a pattern: Java's message, or the replacement and then each text with its result.
fn answers(row: &[String]) -> Vec<String> {
    let pattern = match Pattern::new(&row[0]) {
        Ok(pattern) => pattern,
        Err(error) => return vec![row[0].clone(), error.to_string()],
    };
    let mut ours = row[..2].to_vec();
    for text in row[2..].iter().step_by(2) {
        let replaced = pattern
            .replace_all(text, &row[1])
            .unwrap_or_else(|error| format!("!{error}"));
        ours.extend([
            text.clone(),
            format!("{}{replaced}", u8::from(pattern.matches(text).unwrap())),
        ]);
    }
    ours
}

#[test]
fn results_and_messages_are_those_of_java() {
    let table = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/data/patterns.txt"
    ));
    let rows: Vec<Vec<_>> = table
        .unwrap()
        .lines()
        .map(|line| line.split('\t').map(decoded).collect())
        .collect();
    let differences: Vec<_> = (rows.iter().map(|java| (java, answers(java))))
        .filter(|(java, ours)| *java != ours || java.len() == 2 && Pattern::new(&java[0]).is_ok())
        .map(|(java, ours)| format!("java {java:?}\nours {ours:?}"))
        .collect();
    assert!(rows.len() > 500);
    assert!(
        differences.is_empty(),
        "{} differ:\n{}",
        differences.len(),
        differences.join("\n")
    );
}

#[test]
fn the_syntax_of_earlier_releases_keeps_its_meaning() {
    let table = [
        (r"(?P<first_part>\w+)-.*", "ab-c", "${first_part}", "ab"),
        (r"(?<first_part>\Q.\E)x", ".x", "$1", "."),
        ("[[:alpha:]_]+[[:^digit:]]", "xy_-", "y", "y"),
        (r"\p{Greek}\u{e9}\U0001F600", "αé😀", "y", "y"),
        (r"\b{start}a**", "aa", "y", "y"),
        ("a{ 2 }", "aa", "y", "y"),
    ];
    for (source, text, replacement, replaced) in table {
        let pattern = Pattern::new(source).unwrap();
        assert_eq!(pattern.matches(text), Ok(true), "{source}");
        assert_eq!(
            pattern.replace_first(text, replacement).unwrap(),
            replaced,
            "{source}"
        );
    }
}

#[test]
fn what_cannot_be_translated_is_refused() {
    let deep = "(".repeat(30_000);
    let long = "a".repeat(70_000);
    for source in [
        r"\Ga",
        r"\X",
        r"\N{DASH}",
        r"\b{g}",
        "(?c)a",
        r"\p{InGreek}",
        "(?<=a+)b",
        &deep,
        &long,
    ] {
        assert!(Pattern::new(source).is_err(), "{source}");
    }
    assert!(Pattern::new("((a{1000}){1000}){1000}").is_err());
}

#[test]
fn a_match_that_takes_too_much_work_is_an_error() {
    let is_given_up = |result| matches!(result, Err(MatchError::GivenUp { .. }));
    let exploding = Pattern::new(r"(a|aa)+\1(?=c)b").unwrap();
    let text = "a".repeat(60);
    assert!(is_given_up(exploding.matches(&text)));
    assert!(is_given_up(Pattern::any_matches(
        &[exploding.clone(), Pattern::new(".*").unwrap()],
        &text
    )));
    assert!(exploding.replace_all(&text, "").is_err());
    assert!(is_given_up(
        Pattern::new("(?!b).*")
            .unwrap()
            .matches(&"a".repeat(20_000))
    ));
}

#[test]
fn patterns_without_look_around_take_long_texts() {
    let text = "a".repeat(50_000);
    assert_eq!(
        Pattern::new(r"^(a+)+\bb$").unwrap().is_found_in(&text),
        Ok(false)
    );
    assert_eq!(
        Pattern::new("^a+$").unwrap().is_found_in(&(text + "\n")),
        Ok(true)
    );
}
