//! Filters by example, and seeded fuzzing of both parsers.

use klamm_filter::{Filter, Json, Path, Record};
use klamm_random::Random;

const ORDER: &str = r#"{"amount": 100.10, "country": "DE", "id": 9007199254740993, "price": "12.50", "paid": true,
    "note": null, "items": [{"sku": "a", "n": 1}, {"sku": "b", "n": 3}], "tags": ["x", "y"], "a.b": {"in": 1},
    "name": "J\u00fcrgen \"J\"", "huge": 1e400, "twice": 1, "twice": 2}"#;

fn parse(text: &str) -> Result<Filter, klamm_filter::Error> {
    Filter::parse(text, &|time| (time == "noon").then_some(5000))
}

fn order() -> Record<'static> {
    Record::new(Some(b"k-7"), Some(ORDER.as_bytes()))
        .at(2, 40, 5001)
        .with_headers(vec![(b"app.trace-id", Some(b"007")), (b"empty", None)])
}

#[test]
fn conditions_mean_what_the_manual_says() {
    let passing = r#"amount > 100 and country = "DE"
        amount = 100.1 AND amount == 1001e-1 and amount <= 100.1 and amount >= 100.1
        id = 9007199254740993 and id > 9007199254740992 and id != 9007199254740992
        price > 9 and price = 12.5 and price != "12.5"
        amount > "20" and amount = "100.1" and @offset > "9" and price < "9"
        huge > 1e399 and huge < 1.0000000000000000000001e400
        paid = true and paid != false and note = null and absent = null and note exists
        items.sku = "b" and items[0].sku = 'a' and items.n > 2 and tags = "y" and tags != "z"
        country in ("AT", "DE") and country not in ("AT", 1) and country < "E"
        `a.b`.`in` = 1 and name = "Jürgen \"J\"" and name contains 'ürg' and name matches '^J\S+ '
        country = "AT" and paid = false or amount > 0
        not (country = "AT" or amount < 0) and not absent > 0
        @key = "k-7" and @partition = 2 and @offset >= 40 and @timestamp > "noon" and @value.paid = true
        @header.app.trace-id = "007" and @header.app.trace-id = 7 and @header.empty exists
        twice = 1 and twice = 2 and @value contains "sku""#;
    let failing = r#"amount > 100.1
        id = 9007199254740992
        country = "de"
        country > 1
        absent != 1
        absent exists
        note != null
        note contains "null"
        tags != "x"
        items[2].sku exists
        country = "AT" and (paid = false or amount > 0)
        @header.app exists"#;
    for (lines, expected) in [(passing, true), (failing, false)] {
        for line in lines.lines() {
            assert_eq!(
                parse(line).unwrap().matches(&order()),
                Ok(expected),
                "{line}"
            );
        }
    }
}

#[test]
fn dates_with_a_time_compare_as_moments() {
    for (field, test) in [
        ("2025-01-31T10:00:00.000Z", "< '2025-01-31 14:00'"),
        ("2025-01-31T10:00:00.000Z", "= '2025-01-31T10:00:00Z'"),
        ("2025-01-31T10:00:00.000000001Z", "> '2025-01-31T10:00Z'"),
        ("2025-01-31T10:00:00.10", "< '2025-01-31T10:00:00.9'"),
        ("2024-03-01T00:30+01:00", "= '2024-02-29 23:30'"),
        ("2100-03-01 00:30:00+01", "= '2100-02-28 23:30'"),
        ("2024-12-31T20:00-0530", "= '2025-01-01T01:30Z'"),
        ("2025-01-31T10:00Z", ">= '2025-01'"),
        ("2025-01-31T10:00 or so", "!= '2025-01-31T10:00'"),
    ] {
        let value = format!(r#"{{"at":"{field}"}}"#);
        let holds = |filter: String| {
            parse(&filter)
                .unwrap()
                .matches(&Record::new(None, Some(value.as_bytes())))
        };
        assert_eq!(holds(format!("at {test}")), Ok(true), "{field} {test}");
    }
    let (mut random, filter) = (
        Random::new(4),
        parse("@value = '2025-01-31 10:00'").unwrap(),
    );
    for _ in 0..5000 {
        let end = soup(
            &mut random,
            &["T", "10", ":", "0", "+", "-", ".", "Z", "ä", "T10:00"],
            6,
        );
        let text = format!("2025-01-31{end}");
        let is_equal = filter
            .matches(&Record::new(None, Some(text.as_bytes())))
            .unwrap();
        assert!(!is_equal || text.starts_with("2025-01-31T"), "{text}");
    }
}

#[test]
fn data_without_fields_is_reported() {
    let filter = parse("a = 1").unwrap();
    let deep = format!("{}1{}", "[".repeat(200), "]".repeat(200));
    for value in [
        b"plain".as_slice(),
        b"\0\0\0\0\x01\x02",
        b"{\"a\":1",
        deep.as_bytes(),
    ] {
        let record = Record::new(None, Some(value));
        assert!(filter.is_blind_to(&record) && filter.matches(&record) == Ok(false));
        assert!(
            !parse("@value contains 'a' or @offset = 1")
                .unwrap()
                .is_blind_to(&record)
        );
    }
    assert!(!filter.is_blind_to(&Record::new(Some(b"plain"), None)));
}

#[test]
fn mistakes_are_named_with_their_place() {
    for (text, expected) in [
        ("", "1: expected the name of a field"),
        ("länge = DE", "9: expected a number, a text in quotes"),
        ("a > 1 b", "7: expected “and”"),
        ("a > 1,5", "6: expected “and”"),
        ("a > 2025-01-31", "5: 2025-01-31 is not a number"),
        ("a = 1 && b = 2", "7: write the operators"),
        ("a = \"x", "5: this quote is not closed"),
        ("a < null", "5: expected a number or a text"),
        ("(a = 1", "7: expected “)”"),
        ("@topic = 1", "2: expected key, value"),
        ("@timestamp > 'soon'", "14: expected a time"),
        ("a matches '('", "11: the regular expression cannot be used"),
        (
            "a matches '(?!x)'",
            "11: the regular expression cannot be used: filters do not support lookaround",
        ),
        (
            "a matches '(\\w{999}){999}'",
            "11: the regular expression cannot be used",
        ),
        (&"(".repeat(4000), "34: the filter is nested"),
        (&"a".repeat(5000), "1: the filter has more than"),
    ] {
        let error = parse(text).unwrap_err().to_string();
        assert!(
            error.starts_with(&format!("at character {expected}")),
            "{text}: {error}"
        );
    }
}

#[test]
fn numbers_compare_as_integers_of_128_bits_do() {
    let mut random = Random::new(1);
    for _ in 0..5000 {
        let base = i128::from(random.next_u64() as i64 >> random.below(64))
            * 10i128.pow(random.below(12) as u32);
        let numbers = [base, base + random.below(3) as i128 - 1, -base];
        let (left, right) = (*random.pick(&numbers), *random.pick(&numbers));
        let [a, b] = [left, right].map(|number| {
            let (sign, digits) = (if number < 0 { "-" } else { "" }, number.abs().to_string());
            let (whole, fraction) = digits.split_at(1 + random.index(digits.len()));
            format!("{sign}{whole}.{fraction}0e{}", fraction.len())
        });
        let value = format!("{{\"n\":{a}}}");
        for (sign, expected) in [
            ("<", left < right),
            ("=", left == right),
            (">", left > right),
        ] {
            let filter = parse(&format!("n {sign} {b}")).unwrap();
            assert_eq!(
                filter.matches(&Record::new(None, Some(value.as_bytes()))),
                Ok(expected),
                "{a} {sign} {b}"
            );
        }
    }
}

fn soup(random: &mut Random, pieces: &[&str], count_max: usize) -> String {
    (0..=random.index(count_max))
        .map(|_| *random.pick(pieces))
        .collect()
}

#[test]
fn no_text_breaks_the_parser_of_filters() {
    let pieces: Vec<_> = concat!(
        "amount|items|.sku|[0]|@key|@header.a|@timestamp|@| = 1| > -2.5e3| != null| exists| in (1,'a')|a = 1|",
        " contains \"ä\"| matches 'a'| and | or |not |(|)|,|.|[|`|`a b`|'|\"|\\|ä|\0|-|1e99999999999999999999| "
    )
    .split('|')
    .collect();
    let (mut random, record, mut filters, mut lists) = (Random::new(2), order(), 0, 0);
    for _ in 0..40_000 {
        let text = soup(&mut random, &pieces, 6);
        if let Ok(filter) = parse(&text) {
            assert_ne!(
                parse(&format!("not ({text})")).unwrap().matches(&record),
                filter.matches(&record)
            );
            filters += 1;
        }
        for path in Path::parse_list(&text).unwrap_or_default() {
            assert_eq!(
                Path::parse_list(&path.to_string()).unwrap(),
                [path],
                "{text}"
            );
            lists += 1;
        }
        let member = Path::of_member(&text);
        assert_eq!(Path::parse_list(&member.to_string()).unwrap(), [member]);
    }
    assert!(filters > 200 && lists > 200, "{filters} {lists}");
}

#[test]
fn json_is_read_as_serde_reads_it_and_keeps_its_digits() {
    let pieces = [
        "[",
        "]",
        "{\"a\":",
        "{",
        "}",
        ",",
        " ",
        "\n",
        "\"",
        "\\",
        "\"ä\\n\"",
        "\\ud800",
        "-1.10",
        "0",
        "null",
        "true",
    ];
    let (mut random, mut valid) = (Random::new(3), 0);
    for _ in 0..40_000 {
        let text = format!("[{}]", soup(&mut random, &pieces, 6));
        let read = |text: &str| serde_json::from_str::<serde_json::Value>(text).ok();
        let written = Json::parse(&text).map(|json| json.to_string());
        assert_eq!(
            written.as_deref().map(|it| read(it).unwrap()),
            read(&text),
            "{text}"
        );
        if let Some(written) = written {
            assert_eq!(
                written.matches("-1.10").count(),
                text.matches("-1.10").count()
            );
            valid += 1;
        }
    }
    assert!(valid > 1000);
}
