//! One text for each JSON value. Numbers keep all their digits.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use super::number;
use crate::limits::DEPTH_MAX;

/// `None` if the text is no JSON. Of two members of one name the last one counts, as in `jsonb`.
pub(super) fn normalized(text: &str) -> Option<String> {
    let mut out = String::with_capacity(text.len());
    write(serde_json::from_str(text).ok()?, 0, &mut out)?;
    Some(out)
}

fn write(value: &RawValue, depth: usize, out: &mut String) -> Option<()> {
    let text = value.get();
    match text.as_bytes().first()? {
        _ if depth > DEPTH_MAX => out.push_str(text),
        b'{' => {
            let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
            out.push('{');
            for (index, (name, member)) in members.into_iter().enumerate() {
                out.extend((index > 0).then_some(','));
                out.push_str(&serde_json::to_string(&name).ok()?);
                out.push(':');
                write(member, depth + 1, out)?;
            }
            out.push('}');
        }
        b'[' => {
            out.push('[');
            for (index, item) in items(text)?.into_iter().enumerate() {
                out.extend((index > 0).then_some(','));
                write(item, depth + 1, out)?;
            }
            out.push(']');
        }
        // A letter can be written as itself or as an escape.
        b'"' if text.contains('\\') => out.push_str(&serde_json::to_string(&string(text)?).ok()?),
        b'-' | b'0'..=b'9' => out.push_str(&number::normalized(text)?),
        _ => out.push_str(text),
    }
    Some(())
}

/// `None` if the text is no array.
pub(super) fn items(text: &str) -> Option<Vec<&RawValue>> {
    serde_json::from_str(text).ok()
}

/// `None` if the text is no string.
pub(super) fn string(text: &str) -> Option<String> {
    serde_json::from_str(text).ok()
}
