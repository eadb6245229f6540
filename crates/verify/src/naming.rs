//! Says in words how the first rows of a table differ.

use klamm_connect_api::Error;

use crate::limits::{NAMED_ROWS_MAX, SHOWN_CHARS_MAX};
use crate::plan::{Plan, SidePlan};
use crate::sides::Tables;
use crate::values::Value;

/// The characters that stay before the first one in which two long values differ.
const LEAD_CHARS: usize = 20;

/// The rows that one side has under a key.
#[derive(Clone, Default)]
struct KeyRows {
    rows: u64,
    last: Vec<Value>,
}

/// Reads the rows of the first of these sorted keys again, and returns a sentence on each.
pub(crate) fn name_rows(
    plan: &Plan,
    keys: &[&[u8]],
    source: &mut dyn Tables,
    copy: &mut dyn Tables,
) -> Result<Vec<String>, Error> {
    let keys = &keys[..keys.len().min(NAMED_ROWS_MAX)];
    let of_source = find(plan, &plan.source, source, keys)?;
    let of_copy = find(plan, &plan.copy, copy, keys)?;
    let sentences = of_source
        .iter()
        .zip(&of_copy)
        .filter_map(|(source, copy)| sentence(plan, source, copy));
    Ok(sentences.collect())
}

fn find(
    plan: &Plan,
    side: &SidePlan,
    tables: &mut dyn Tables,
    keys: &[&[u8]],
) -> Result<Vec<KeyRows>, Error> {
    let mut found = vec![KeyRows::default(); keys.len()];
    plan.read_keys(side, tables, keys, &mut |row| {
        if let Ok(place) = keys.binary_search(&row.key) {
            found[place].rows += 1;
            found[place].last = row.values.to_vec();
        }
        Ok(())
    })?;
    Ok(found)
}

/// `None` if the row has become equal meanwhile.
fn sentence(plan: &Plan, source: &KeyRows, copy: &KeyRows) -> Option<String> {
    let row = if source.rows > 0 {
        &source.last
    } else {
        &copy.last
    };
    let naming = if plan.key_length > 0 {
        plan.key_length
    } else {
        row.len()
    };
    let cells = plan.columns.iter().zip(row).take(naming);
    let cells =
        cells.map(|(column, value)| format!("{}={}", column.name, excerpt(&value.to_string(), 0)));
    let key = Vec::from_iter(cells).join(", ");

    let what = match [source.rows, copy.rows] {
        [0, 0] => return None,
        [_, 0] => "the copy lacks this row".to_owned(),
        [0, _] => "only the copy has this row".to_owned(),
        [own, copied] if own != copied => {
            format!("the source has {own} instance(s) of this row, but the copy has {copied}")
        }
        _ => changed_columns(plan, &source.last, &copy.last)?,
    };
    Some(format!("{key}: {what}"))
}

fn changed_columns(plan: &Plan, source: &[Value], copy: &[Value]) -> Option<String> {
    let mut parts = Vec::new();
    for ((column, own), copied) in plan.columns.iter().zip(source).zip(copy) {
        if own == copied {
            continue;
        }
        let own = own.to_string();
        let copied = copied.to_string();
        let common = own
            .chars()
            .zip(copied.chars())
            .take_while(|(left, right)| left == right)
            .count();
        let start = if common < SHOWN_CHARS_MAX {
            0
        } else {
            common - LEAD_CHARS
        };
        parts.push(format!(
            "{} is {} in the source and {} in the copy",
            column.name,
            excerpt(&own, start),
            excerpt(&copied, start)
        ));
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

fn excerpt(text: &str, start: usize) -> String {
    let mut letters = text.chars().skip(start);
    let shown = String::from_iter(letters.by_ref().take(SHOWN_CHARS_MAX));
    let before = if start > 0 { "…" } else { "" };
    let after = if letters.next().is_some() { "…" } else { "" };
    format!("{before}{shown}{after}")
}
