//! A change event on one line, for a terminal: `update id=7 status="new"→"paid"`.

use std::fmt::Write;

use klamm_filter::Json;
use klamm_reader::{Change, Content};

/// `None` if the value is not a change event.
pub(super) fn line(value: &Content<'_>) -> Option<String> {
    let json = Json::parse(value.text().filter(|text| text.contains("\"op\""))?)?;
    let change = Change::of(&json)?;

    let mut line = change.operation.name().to_owned();
    for column in &change.columns {
        let old = column.old.as_ref().map(|old| format!("{old}→"));
        write!(
            line,
            " {}={}{}",
            column.name,
            old.unwrap_or_default(),
            column.value
        )
        .ok()?;
    }
    Some(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_shows_the_old_values_of_its_changed_columns() {
        let event = r#"{"before":{"id":7,"status":"new"},"after":{"id":7,"status":"paid"},"source":{},"op":"u"}"#;
        assert_eq!(
            line(&Content::Text(event)).unwrap(),
            r#"update id=7 status="new"→"paid""#
        );
        assert_eq!(line(&Content::Text(r#"{"op":"u"}"#)), None);
    }
}
