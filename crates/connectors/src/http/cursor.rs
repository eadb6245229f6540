//! The HTTP source's position in a list of items.
//!
//! Several items may share a cursor, and a server may or may not repeat the items of the cursor
//! that it was asked with. So the position is the last cursor together with the hashes of the items
//! that had it.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use klamm_connect_api::Error;
use klamm_connect_api::data::{Map, json};
use serde_json::Value as Json;
use twox_hash::XxHash3_64;

use crate::limits::SEEN_ITEMS_MAX;

pub(super) struct Cursor {
    pointer: String,
    pub(super) value: String,
    /// The hashes of the delivered items whose cursor is `value`. `None` for a cursor that was configured or stored
    /// without hashes; its items count as delivered in a response that does not move the cursor.
    seen: Option<BTreeSet<u64>>,
    page_size: Option<usize>,
    longest_page: usize,
    /// The hash of the last response's first item, if the cursor has moved past it.
    passed: Option<u64>,
    /// The last response was as long as any, and did not move the cursor.
    pub(super) may_be_stuck: bool,
}

impl Cursor {
    pub(super) fn new(pointer: String, value: String, page_size: Option<usize>) -> Self {
        Self {
            pointer,
            value,
            seen: None,
            page_size,
            longest_page: 0,
            passed: None,
            may_be_stuck: false,
        }
    }

    pub(super) fn load(&mut self, offset: &Map) {
        if let Some(value) = offset.get("cursor") {
            self.value = json::to_unquoted(value);
            let seen = offset.get("seen").and_then(|seen| seen.as_str());
            self.seen = seen.map(|seen| {
                seen.split(' ')
                    .filter_map(|digits| u64::from_str_radix(digits, 16).ok())
                    .collect()
            });
        }
    }

    pub(super) fn offset(&self) -> Map {
        let seen: Vec<_> = self
            .seen
            .iter()
            .flatten()
            .map(|hash| format!("{hash:x}"))
            .collect();
        Map::from([
            ("cursor", self.value.as_str().into()),
            ("seen", seen.join(" ").into()),
        ])
    }

    /// Returns the new items of a response, and moves the cursor past them.
    pub(super) fn advance(&mut self, items: Vec<Json>) -> Result<Vec<Json>, Error> {
        self.may_be_stuck = false;
        let (Some(first), Some(last)) = (items.first(), items.last()) else {
            return Ok(items);
        };
        let last_cursor = self.of(last).ok_or_else(|| {
            Error::data(format!(
                "an item in the response has no value at offset.pointer {}",
                self.pointer
            ))
        })?;
        self.check_order(first, &last_cursor)?;

        let is_unmoved = last_cursor == self.value;
        self.longest_page = self.longest_page.max(items.len());
        // A full page that does not move the cursor hides all later items. Without `page.size`, the longest
        // response so far may be one. A single item is only the server repeating the last one.
        self.may_be_stuck = is_unmoved
            && self.page_size.is_none()
            && items.len() == self.longest_page
            && items.len() > 1;
        let is_full = self.page_size.is_some_and(|size| items.len() >= size);

        // These are the hashes for the next position. `is_new` still needs the old position, so that changes last.
        let kept = if is_unmoved { self.seen.clone() } else { None };
        let mut seen = kept.unwrap_or_default();
        seen.extend(
            items
                .iter()
                .filter(|item| self.of(item).as_ref() == Some(&last_cursor))
                .map(hash),
        );
        let new: Vec<_> = items
            .into_iter()
            .filter(|item| self.is_new(item, is_unmoved))
            .collect();
        // The next request would get the same page, or the hashes would outgrow an offset. After a halt, the worker
        // does not restart the task by itself.
        if (is_unmoved && is_full && new.is_empty()) || seen.len() > SEEN_ITEMS_MAX {
            return Err(Error::halt(
                "all items of a page have the same value at offset.pointer, so later items cannot be reached. Request \
                 larger pages or point to a unique field, and restart the task",
            ));
        }

        self.value = last_cursor;
        self.seen = Some(seen);
        Ok(new)
    }

    fn is_new(&self, item: &Json, is_unmoved: bool) -> bool {
        match self.of(item) {
            Some(cursor) if cursor == self.value => self
                .seen
                .as_ref()
                .map_or(!is_unmoved, |seen| !seen.contains(&hash(item))),
            _ => !is_unmoved,
        }
    }

    /// Halts if the response's items are in the wrong order. A list may be read downwards, but its
    /// last item has to be the one that is farthest from the cursor.
    fn check_order(&mut self, first: &Json, last: &str) -> Result<(), Error> {
        let Some(first_cursor) = self
            .of(first)
            .filter(|cursor| cursor != last && last != self.value)
        else {
            return Ok(());
        };

        let is_reversed = compare(&first_cursor, last) == Some(Ordering::Greater)
            && compare(last, &self.value) == Some(Ordering::Greater);
        let is_repeated = self.passed == Some(hash(first));
        if is_reversed || is_repeated {
            return Err(Error::halt(
                "the response's last item is not its newest, so its items would be sent again and again. Have \
                 connection.url list the oldest first, and restart the task",
            ));
        }

        self.passed = Some(hash(first));
        Ok(())
    }

    fn of(&self, item: &Json) -> Option<String> {
        let cursor = item
            .pointer(&self.pointer)
            .filter(|cursor| !cursor.is_null())?;
        Some(
            cursor
                .as_str()
                .map_or_else(|| cursor.to_string(), str::to_owned),
        )
    }
}

fn hash(item: &Json) -> u64 {
    XxHash3_64::oneshot(item.to_string().as_bytes())
}

/// `None` unless both are integers or both are times.
fn compare(one: &str, other: &str) -> Option<Ordering> {
    let rank = |text: &str| {
        text.parse::<i128>()
            .ok()
            .or_else(|| Some(text.parse::<jiff::Timestamp>().ok()?.as_nanosecond()))
    };
    Some(rank(one)?.cmp(&rank(other)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(items: &[(i32, i32)]) -> Vec<Json> {
        items
            .iter()
            .map(|(at, id)| serde_json::json!({ "at": at, "id": id }))
            .collect()
    }

    fn cursor(initial: &str, page_size: Option<usize>) -> Cursor {
        Cursor::new("/at".to_owned(), initial.to_owned(), page_size)
    }

    #[test]
    fn items_that_share_a_cursor_arrive_once_across_a_restart() {
        let (mut before, mut after) = (cursor("0", None), cursor("0", None));
        assert_eq!(before.advance(page(&[(1, 1), (2, 2)])).unwrap().len(), 2);
        after.load(&before.offset());
        assert_eq!(
            after.advance(page(&[(2, 2), (2, 3)])).unwrap(),
            page(&[(2, 3)])
        );
        assert!(after.may_be_stuck);
        assert_eq!(
            after.advance(page(&[(2, 2), (2, 3), (3, 4)])).unwrap(),
            page(&[(3, 4)])
        );
        assert!(after.advance(page(&[(3, 4)])).unwrap().is_empty() && !after.may_be_stuck);
    }

    #[test]
    fn an_offset_without_hashes_goes_on_after_its_cursor() {
        let mut cursor = cursor("0", None);
        cursor.load(&Map::from([("cursor", "2".into())]));
        assert!(cursor.advance(page(&[(2, 2)])).unwrap().is_empty());
    }

    #[test]
    fn a_full_page_of_one_cursor_halts() {
        let mut cursor = cursor("0", Some(2));
        assert_eq!(cursor.advance(page(&[(1, 1), (1, 2)])).unwrap().len(), 2);
        assert!(
            cursor
                .advance(page(&[(1, 1), (1, 2)]))
                .unwrap_err()
                .is_halt()
        );
    }

    #[test]
    fn the_newest_item_first_halts_unless_the_list_is_read_downwards() {
        assert!(
            cursor("0", None)
                .advance(page(&[(2, 2), (1, 1)]))
                .unwrap_err()
                .is_halt()
        );
        let mut downwards = cursor("9", None);
        assert_eq!(downwards.advance(page(&[(4, 4), (3, 3)])).unwrap().len(), 2);
        assert_eq!(downwards.advance(page(&[(2, 2), (1, 1)])).unwrap().len(), 2);
    }
}
