//! Arrays as PostgreSQL writes them, and as JSON, which a copy without arrays has instead.

use super::{Kind, Value, json};
use crate::limits::DEPTH_MAX;

/// `None` if the text is no array, or names its bounds.
pub(super) fn parse(text: &str, item: &Kind) -> Option<Value> {
    if text.starts_with('[') {
        return from_json(text, item, 0);
    }
    let mut rest = text;
    let array = list(&mut rest, item, 0)?;
    rest.is_empty().then_some(array)
}

/// Takes `{ELEMENT,…}` from the start of `rest`.
fn list(rest: &mut &str, item: &Kind, depth: usize) -> Option<Value> {
    if depth >= DEPTH_MAX {
        return None;
    }
    *rest = rest.strip_prefix('{')?;
    let mut items = Vec::new();
    loop {
        if let Some(after) = rest.strip_prefix('}') {
            *rest = after;
            return Some(Value::List(items));
        }
        if !items.is_empty() {
            *rest = rest.strip_prefix(',')?;
        }
        items.push(element(rest, item, depth)?);
    }
}

fn element(rest: &mut &str, item: &Kind, depth: usize) -> Option<Value> {
    if rest.starts_with('{') {
        return list(rest, item, depth + 1);
    }
    let Some(quoted) = rest.strip_prefix('"') else {
        let (word, after) = rest.split_at(rest.find([',', '}'])?);
        *rest = after;
        return Some(if word == "NULL" {
            Value::Null
        } else {
            item.read(word)
        });
    };

    let mut text = String::new();
    let mut letters = quoted.chars();
    loop {
        match letters.next()? {
            '"' => break,
            '\\' => text.push(letters.next()?),
            letter => text.push(letter),
        }
    }
    *rest = letters.as_str();
    Some(item.read(&text))
}

fn from_json(text: &str, item: &Kind, depth: usize) -> Option<Value> {
    let element = |text: &str| match json::string(text) {
        Some(text) => Some(item.read(&text)),
        None if text == "null" => Some(Value::Null),
        None if text.starts_with('[') && *item != Kind::Json && depth < DEPTH_MAX => {
            from_json(text, item, depth + 1)
        }
        None => Some(item.read(text)),
    };
    let items = json::items(text)?.into_iter().map(|raw| element(raw.get()));
    items.collect::<Option<_>>().map(Value::List)
}
