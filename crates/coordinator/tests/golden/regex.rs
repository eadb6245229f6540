//! Regular expressions over topic names, as RE2/J reads them.

use klamm_coordinator::re2::TopicPattern;

use crate::golden::rows;

#[test]
fn patterns_match_as_in_re2j() {
    let rows = rows("regex/re2j.jsonl");
    let names: Vec<&str> = rows[0]["names"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it.as_str().unwrap())
        .collect();
    let mut wrong = Vec::new();
    for row in &rows[1..] {
        let regex = row["regex"].as_str().unwrap();
        let matched = TopicPattern::new(regex).ok().map(|pattern| {
            names
                .iter()
                .filter(|name| pattern.matches(name))
                .map(|name| name.to_string())
                .collect::<Vec<_>>()
        });
        let expected = row.get("matches").map(|matches| {
            matches
                .as_array()
                .unwrap()
                .iter()
                .map(|it| it.as_str().unwrap().to_owned())
                .collect::<Vec<_>>()
        });
        if matched != expected {
            wrong.push(format!("{regex}: {matched:?} instead of {expected:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
