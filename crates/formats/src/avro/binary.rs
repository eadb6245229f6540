//! Avro's binary encoding of single values. Everything in Klamm that writes Avro walks its own data, and
//! calls [`Encode`] for the bytes.

/// Appends values in Avro's binary encoding. A record is its fields in their order, and a `fixed` its bytes.
pub trait Encode {
    /// Writes an `int`, a `long`, or the index of an enum's symbol or of a union's branch.
    fn put_long(&mut self, number: i64);
    /// Writes a `boolean`.
    fn put_boolean(&mut self, truth: bool);
    /// Writes a `float`.
    fn put_float(&mut self, number: f32);
    /// Writes a `double`.
    fn put_double(&mut self, number: f64);
    /// Writes `bytes` or a `string`.
    fn put_bytes(&mut self, bytes: &[u8]);

    /// Begins an array or a map. Its items, or its keys and values in turn, and [`Encode::end_items`] follow.
    #[inline]
    fn begin_items(&mut self, count: usize) {
        // A count of 0 marks the end, so an empty block is left out.
        if count > 0 {
            self.put_long(count as i64);
        }
    }

    /// Ends an array or a map.
    #[inline]
    fn end_items(&mut self) {
        self.put_long(0);
    }

    /// Writes a whole array or map.
    fn put_items<T>(&mut self, items: &[T], mut put: impl FnMut(&mut Self, &T)) {
        self.begin_items(items.len());
        for item in items {
            put(self, item);
        }
        self.end_items();
    }

    /// Writes a union of `null` and one other type, in that order.
    fn put_optional<T>(&mut self, value: Option<T>, put: impl FnOnce(&mut Self, T)) {
        self.put_long(value.is_some().into());
        if let Some(value) = value {
            put(self, value);
        }
    }
}

impl Encode for Vec<u8> {
    #[inline]
    fn put_long(&mut self, number: i64) {
        // The sign moves into the lowest bit. Then each byte has seven bits, and a mark if more follow.
        let mut rest = ((number << 1) ^ (number >> 63)) as u64;
        while rest >= 0x80 {
            self.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.push(rest as u8);
    }

    #[inline]
    fn put_boolean(&mut self, truth: bool) {
        self.push(truth.into());
    }

    #[inline]
    fn put_float(&mut self, number: f32) {
        self.extend_from_slice(&number.to_le_bytes());
    }

    #[inline]
    fn put_double(&mut self, number: f64) {
        self.extend_from_slice(&number.to_le_bytes());
    }

    #[inline]
    fn put_bytes(&mut self, bytes: &[u8]) {
        self.put_long(bytes.len() as i64);
        self.extend_from_slice(bytes);
    }
}

/// Reads an `int` or a `long`; `None` if the input ends within it, or if it has more than 64 bits.
#[inline]
pub fn take_long(input: &mut &[u8]) -> Option<i64> {
    const BYTES_MAX: usize = 10;
    let mut folded = 0_u64;
    for (index, &byte) in input.iter().take(BYTES_MAX).enumerate() {
        folded |= u64::from(byte & 0x7f) << (7 * index);
        // The tenth byte has room for one bit.
        if byte < 0x80 && (index < BYTES_MAX - 1 || byte <= 1) {
            *input = &input[index + 1..];
            return Some((folded >> 1) as i64 ^ -((folded & 1) as i64));
        }
    }
    None
}

/// Reads `bytes` or a `string`.
pub(super) fn take_bytes<'i>(input: &mut &'i [u8]) -> Option<&'i [u8]> {
    let length = usize::try_from(take_long(input)?).ok()?;
    input.split_off(..length)
}

/// Reads the count of the next block of an array or a map. 0 is the end.
pub(super) fn take_item_count(input: &mut &[u8]) -> Option<u64> {
    let count = take_long(input)?;
    // A negative count is followed by the block's size in bytes.
    if count < 0 {
        usize::try_from(take_long(input)?).ok()?;
    }
    Some(count.unsigned_abs())
}
