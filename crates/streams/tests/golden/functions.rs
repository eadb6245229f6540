//! The functions that the scripts name.

use klamm_streams::{ProcessError, ProcessResult};

use crate::golden::datum::{Datum, text};

/// What a script's code throws.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Thrown {
    #[error("{0}")]
    IllegalState(String),
    #[error("{0}")]
    NullPointer(String),
}

type Part<'d> = Option<&'d Datum>;

/// Splits `tag:X` into its name and its argument.
pub(crate) fn named(function: &str) -> (&str, String) {
    let (name, argument) = function.split_once(':').unwrap_or((function, ""));
    (name, argument.to_owned())
}

fn of(text: impl Into<String>) -> Datum {
    Datum::Text(text.into())
}

fn first(value: Part<'_>) -> Option<Datum> {
    value.map(|value| of(value.to_string().chars().take(1).collect::<String>()))
}

pub(crate) fn predicate(function: &str) -> impl Fn(Part<'_>) -> bool + Clone + Send + Sync + use<> {
    let (name, argument) = named(function);
    let is_null = name == "isNull";
    assert!(is_null || name == "has", "predicate {function}");
    move |value| match value {
        Some(value) => !is_null && value.to_string().contains(&argument),
        None => is_null,
    }
}

/// A value of a record's key and value: value mappers and key mappers.
pub(crate) fn mapper(
    function: &str,
) -> impl Fn(Part<'_>, Part<'_>) -> Option<Datum> + Clone + Send + Sync + use<> {
    let (name, argument) = named(function);
    let name = name.to_owned();
    move |key, value| match name.as_str() {
        "upper" => value.map(|value| of(value.to_string().to_uppercase())),
        "tag" => Some(of(text(value) + &argument)),
        "drop" => value.filter(|value| value.to_string() != argument).cloned(),
        "keyed" => Some(of(text(key) + ":" + &text(value))),
        "first" => first(value),
        "keyText" => Some(of(text(key))),
        "shout" => Some(of(format!("{}:{}!", text(key), text(value)))),
        name => panic!("mapper {name}"),
    }
}

fn split(value: Part<'_>) -> Vec<String> {
    value.map_or_else(Vec::new, |value| {
        value.to_string().split('+').map(str::to_owned).collect()
    })
}

/// Several values of one.
pub(crate) fn words(
    function: &str,
) -> impl Fn(Part<'_>, Part<'_>) -> Vec<Option<Datum>> + Send + Sync + use<> {
    let has_key = function == "keyedWords";
    assert!(has_key || function == "words", "value mapper {function}");
    move |key, value| {
        let words = split(value).into_iter();
        words
            .map(|word| {
                Some(of(if has_key {
                    format!("{}:{word}", text(key))
                } else {
                    word
                }))
            })
            .collect()
    }
}

type Pair = (Option<Datum>, Option<Datum>);

pub(crate) fn pairs(
    function: &str,
) -> impl Fn(Part<'_>, Part<'_>) -> ProcessResult<Vec<Pair>> + Send + Sync + use<> {
    let name = function.to_owned();
    move |key, value| {
        Ok(match name.as_str() {
            "swap" => vec![(value.cloned(), key.cloned())],
            "firstPair" => vec![(first(value), value.cloned())],
            "keyPair" => vec![(first(key), value.cloned())],
            "wordPairs" => split(value)
                .into_iter()
                .map(|word| (Some(of(word)), Some(of(text(key)))))
                .collect(),
            "noPair" => return Err(null_pointer("the mapper returned null")),
            name => panic!("pair mapper {name}"),
        })
    }
}

fn null_pointer(message: &str) -> ProcessError {
    Thrown::NullPointer(message.to_owned()).into()
}

pub(crate) fn pair(
    function: &str,
) -> impl Fn(Part<'_>, Part<'_>) -> ProcessResult<Pair> + Send + Sync + use<> {
    let pairs = pairs(function);
    move |key, value| Ok(pairs(key, value)?.pop().unwrap_or_default())
}

pub(crate) fn initializer(function: &str) -> impl Fn() -> Option<Datum> + Send + Sync + use<> {
    let start = match function {
        "empty" => Some(of("")),
        "zero" => Some(Datum::Long(0)),
        "nil" => None,
        name => panic!("initializer {name}"),
    };
    move || start.clone()
}

fn number(value: Part<'_>) -> i64 {
    text(value).parse().expect("a number")
}

/// Adds a value to an aggregate, or takes it away.
pub(crate) fn aggregator(
    function: &str,
) -> impl Fn(Part<'_>, Option<Datum>) -> ProcessResult<Option<Datum>> + Clone + Send + Sync + use<>
{
    let (name, argument) = named(function);
    let name = name.to_owned();
    move |value, aggregate| {
        let aggregate = aggregate.as_ref();
        Ok(match name.as_str() {
            "add" => Some(of(text(aggregate) + "+" + &text(value))),
            "cut" => Some(of(text(aggregate) + "-" + &text(value))),
            "addUnless" if text(value) == argument => None,
            "addUnless" => Some(of(text(aggregate) + "+" + &text(value))),
            "sum" => Some(Datum::Long(number(aggregate).wrapping_add(number(value)))),
            "less" => Some(Datum::Long(number(aggregate).wrapping_sub(number(value)))),
            name => panic!("aggregator {name}"),
        })
    }
}

pub(crate) fn reducer(
    function: &str,
) -> impl Fn(Part<'_>, Part<'_>) -> Option<Datum> + Clone + Send + Sync + use<> {
    let name = function.to_owned();
    move |old, new| match name.as_str() {
        "plus" => Some(of(text(old) + "+" + &text(new))),
        "minus" => Some(of(text(old) + "-" + &text(new))),
        "max" if text(new) > text(old) => new.cloned(),
        "max" => old.cloned(),
        "gone" => None,
        name => panic!("reducer {name}"),
    }
}

/// Merges the aggregates of two sessions.
pub(crate) fn merger(
    function: &str,
) -> impl Fn(Part<'_>, Part<'_>) -> Option<Datum> + Send + Sync + use<> {
    assert_eq!(function, "glue", "session merger");
    |left, right| Some(of(text(left) + "|" + &text(right)))
}

/// What a joiner sees besides the two values.
#[derive(Clone, Copy)]
pub(crate) struct Keys<'d> {
    pub(crate) key: Part<'d>,
    pub(crate) mapped: Part<'d>,
}

pub(crate) fn joiner(
    function: &str,
) -> impl Fn(Keys<'_>, Part<'_>, Part<'_>) -> Option<Datum> + Clone + Send + Sync + use<> {
    let name = function.to_owned();
    move |keys, left, right| {
        let pair = text(left) + "/" + &text(right);
        match name.as_str() {
            "pair" => Some(of(pair)),
            "pairOrNull" => (left.is_some() && right.is_some()).then(|| of(pair)),
            "pairKey" => Some(of(text(keys.key) + ":" + &pair)),
            "pairKeys" => Some(of(format!(
                "{}:{}:{pair}",
                text(keys.key),
                text(keys.mapped)
            ))),
            name => panic!("joiner {name}"),
        }
    }
}

pub(crate) fn foreign_key(
    function: &str,
) -> impl Fn(&Datum, &Datum) -> Option<Datum> + Send + Sync + use<> {
    let name = function.to_owned();
    move |key, value| match name.as_str() {
        "owner" => value
            .to_string()
            .split_once('.')
            .map(|(owner, _)| of(owner)),
        "keyOwner" => Some(of(
            text(first(Some(key)).as_ref()) + &text(first(Some(value)).as_ref())
        )),
        name => panic!("foreign key {name}"),
    }
}
