//! Estimates the memory that decoded data will take, before it is allocated.
//!
//! A few bytes can stand for a large value: a name is repeated for each item, and the smallest JSON value
//! becomes a [`Value`] of 72 bytes. So a bound on the input does not bound the output.

use serde_json::Value;

/// One value in a list or a map, whose capacity may be twice its length.
pub const VALUE_BYTES: usize = 2 * size_of::<Value>();

/// The bytes that are left for one decoded value.
#[derive(Clone)]
pub struct Allowance {
    bytes_max: usize,
    bytes: usize,
}

impl Allowance {
    /// Returns an allowance of which nothing is spent.
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            bytes: 0,
        }
    }

    /// Spends bytes. Returns `None`, now and in all later calls, if that exceeds the allowance.
    pub fn spend(&mut self, bytes: usize) -> Option<()> {
        self.bytes = self.bytes.saturating_add(bytes);
        (self.bytes <= self.bytes_max).then_some(())
    }

    /// Spends the bytes of a text as it is printed in JSON, where a control character takes six.
    pub fn spend_text(&mut self, text: &[u8]) -> Option<()> {
        self.spend(text.len())?;
        self.spend_escapes(text)
    }

    /// Spends what a text grows by when it is printed in JSON.
    pub(crate) fn spend_escapes(&mut self, text: &[u8]) -> Option<()> {
        self.spend(5 * text.iter().filter(|byte| **byte < b' ').count())
    }

    /// Returns the reason for a refusal, if the allowance was exceeded.
    pub fn check(&self) -> Result<(), String> {
        if self.bytes <= self.bytes_max {
            Ok(())
        } else {
            Err(format!(
                "it is too large: decoded, it would take more than {} bytes",
                self.bytes_max
            ))
        }
    }
}

/// Fails if the parsed JSON would take more than `bytes_max`.
pub fn check_json(text: &[u8], bytes_max: usize) -> Result<(), String> {
    let mut values = 1_usize;
    let mut is_quoted = false;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_quoted = !is_quoted,
            b'\\' => _ = bytes.next(),
            b',' | b':' | b'[' | b'{' if !is_quoted => values += 1,
            _ => {}
        }
    }

    let mut allowance = Allowance::new(bytes_max);
    allowance.spend(
        values
            .saturating_mul(VALUE_BYTES)
            .saturating_add(text.len()),
    );
    allowance.check()
}

/// Estimates the bytes of a parsed schema in any of the languages. They have different comments and
/// quotes, so separators count even within those.
pub fn of_schema(text: &str) -> usize {
    let parts = text.bytes().filter(|byte| b",:;[{".contains(byte)).count();
    parts.saturating_mul(VALUE_BYTES).saturating_add(text.len())
}
