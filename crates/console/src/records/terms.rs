//! What a search looks for. The search line, `find`, is a condition if it reads as one, and text otherwise.

use klamm_filter::Filter;

use crate::address::Fields;
use crate::problem::{Problem, Result};
use crate::view::time;

pub(super) struct Terms<'f> {
    pub(super) filter: Option<Filter>,
    /// A record must have all of them.
    pub(super) texts: Vec<&'f str>,
    /// Says how the search line was read, if its visitor may have meant the other way.
    pub(super) doubt: Option<String>,
}

impl<'f> Terms<'f> {
    /// The field `q` is always text. The field `filter` is always a condition, and counts only without `find`.
    pub(super) fn of(fields: &'f Fields) -> Result<Self> {
        // The inner closure reads the times that a condition names.
        let parse = |text| Filter::parse(text, &|text| time::parse(text).ok());
        let mut terms = Self {
            filter: None,
            texts: Vec::from_iter(fields.has("q").then(|| fields.get("q"))),
            doubt: None,
        };

        let line = fields.get("find").trim();
        if line.is_empty() {
            let condition = Some(fields.get("filter")).filter(|text| !text.trim().is_empty());
            terms.filter = condition
                .map(parse)
                .transpose()
                .map_err(|error| Problem::invalid(format!("The condition is invalid {error}.")))?;
        } else if let Some(text) = unquoted(line) {
            terms.texts.push(text);
        } else {
            match parse(line) {
                Ok(filter) => {
                    terms.filter = Some(filter);
                    terms.doubt =
                        Some("To search for this as text, put it in double quotes.".to_owned());
                }
                Err(error) => {
                    terms.texts.push(line);
                    terms.doubt = seems_a_condition(line).then(|| {
                        format!("This was searched as text, because it is not a valid filter condition ({error}).")
                    });
                }
            }
        }
        Ok(terms)
    }
}

fn unquoted(line: &str) -> Option<&str> {
    let inner = line.strip_prefix('"')?.strip_suffix('"')?;
    (!inner.is_empty() && !inner.contains('"')).then_some(inner)
}

fn seems_a_condition(line: &str) -> bool {
    let is_test = |word| matches!(word, "in" | "contains" | "matches" | "exists");
    line.contains(['=', '<', '>']) || line.split(' ').nth(1).is_some_and(is_test)
}
