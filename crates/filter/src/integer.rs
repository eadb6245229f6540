//! Keys and values that Kafka's `IntegerSerializer` or `LongSerializer` has written.

/// Returns the number that those serializers write as these bytes. Any 4 or 8 bytes give one.
pub fn binary_integer(bytes: &[u8]) -> Option<i64> {
    let short = bytes
        .try_into()
        .map(|bytes| i32::from_be_bytes(bytes).into());
    bytes.try_into().map(i64::from_be_bytes).or(short).ok()
}

/// Like [`binary_integer`], but `None` for bytes that are also readable text, such as `user`.
pub fn evident_integer(bytes: &[u8]) -> Option<i64> {
    let is_unreadable =
        |character: char| character.is_control() && !character.is_ascii_whitespace();
    let number = binary_integer(bytes)?;
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains(is_unreadable) => None,
        _ => Some(number),
    }
}

#[cfg(test)]
mod tests {
    use crate::{Filter, Record};

    fn matches(condition: &str, key: &[u8]) -> bool {
        let filter = Filter::parse(condition, &|_| None).unwrap();
        filter.matches(&Record::new(Some(key), Some(key))).unwrap()
    }

    #[test]
    fn every_integer_is_found_by_its_number() {
        // The third has only control characters, and the fourth is the text `user`.
        for number in [4711, -1, 0x0102_0304, 0x7573_6572, i32::MIN] {
            for bytes in [&number.to_be_bytes()[..], &i64::from(number).to_be_bytes()] {
                assert!(matches(&format!("@key = {number}"), bytes), "{bytes:?}");
                assert!(matches(&format!("@value in (0, {number})"), bytes));
                assert!(!matches(&format!("@key != {number}"), bytes));
                assert!(matches("@key != 7", bytes));
            }
        }
    }

    #[test]
    fn text_keeps_its_meaning() {
        assert!(matches(
            "@key > 4000 and @key < 5000",
            &4711_i64.to_be_bytes()
        ));
        assert!(!matches("@key > 4000", b"user"));
        assert!(matches("@key = 1234", b"1234"));
        assert!(!matches("@key = 825373492", b"1234"));
        assert!(matches("@key contains \"ab\"", b"\0\0ab"));
    }
}
