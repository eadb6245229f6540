//! The JSON form of a YAML document that Klamm itself has written.

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};
use serde_json::{Map, Value};

use crate::terminal::failure::{Context, Failure};

/// Returns the document as JSON. It must have no anchors and no tags.
pub(crate) fn to_json(yaml: &str) -> Result<Value, Failure> {
    let document = next_value(&mut Parser::new_from_str(yaml))?;
    Ok(document.unwrap_or_else(|| Map::new().into()))
}

/// `None` at the end of a list, of a map or of the text.
fn next_value<'t>(events: &mut Parser<'t, StrInput<'t>>) -> Result<Option<Value>, Failure> {
    let Some(next) = events.next_event() else {
        return Ok(None);
    };
    let (event, _) = next.context(|| "cannot write JSON".to_owned())?;

    Ok(Some(match event {
        Event::StreamStart | Event::DocumentStart(_) => return next_value(events),
        Event::Scalar(text, ScalarStyle::Plain, ..) => plain(&text),
        Event::Scalar(text, ..) => text.into_owned().into(),
        Event::SequenceStart(..) => {
            let items = std::iter::from_fn(|| next_value(events).transpose());
            Value::Array(items.collect::<Result<_, _>>()?)
        }
        Event::MappingStart(..) => {
            let mut map = Map::new();
            while let Some(key) = next_value(events)? {
                let key = key.as_str().map_or_else(|| key.to_string(), str::to_owned);
                map.insert(key, next_value(events)?.unwrap_or_default());
            }
            map.into()
        }
        _ => return Ok(None),
    }))
}

/// A scalar without quotes is a number or a flag only if JSON writes it with the same characters.
fn plain(text: &str) -> Value {
    let value = text.parse::<Value>().ok();
    let exact = value.filter(|value| value.to_string().as_str() == text);
    exact.unwrap_or_else(|| text.into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_keep_their_characters() {
        let yaml =
            "# note\n7:\n  a: [read, 2, \"3\", 1.50, true]\n  b: {}\n  c: |-\n    x\n    y\n";
        assert_eq!(
            to_json(yaml).unwrap(),
            json!({"7": {"a": ["read", 2, "3", "1.50", true], "b": {}, "c": "x\ny"}})
        );
        assert_eq!(to_json("").unwrap(), json!({}));
    }
}
