//! BER, as far as PKCS#12 needs it. Unlike DER it has open lengths and strings in pieces, and Bouncy Castle
//! writes both.

/// Real stores nest about ten deep.
const DEPTH_MAX: usize = 32;
const CONSTRUCTED: u8 = 0x20;

/// One value.
#[derive(Clone, Copy)]
pub(super) struct Element<'b> {
    tag: u8,
    pub(super) content: &'b [u8],
    /// The content with its tag and length.
    pub(super) whole: &'b [u8],
}

impl<'b> Element<'b> {
    /// Returns the value that `bytes` begin with.
    pub(super) fn parse(bytes: &'b [u8]) -> Option<Self> {
        Self::first(bytes, 0)
    }

    /// Returns the values inside this one.
    pub(super) fn items(self) -> Option<Vec<Self>> {
        let mut rest = self.content;
        let mut items = Vec::new();
        while self.tag & CONSTRUCTED != 0 && !rest.is_empty() {
            let item = Self::parse(rest)?;
            rest = &rest[item.whole.len()..];
            items.push(item);
        }
        Some(items)
    }

    pub(super) fn item(self, index: usize) -> Option<Self> {
        self.items()?.get(index).copied()
    }

    /// Returns the bytes of a string, which may come in pieces.
    pub(super) fn octets(self) -> Option<Vec<u8>> {
        if self.tag & CONSTRUCTED == 0 {
            return Some(self.content.to_vec());
        }
        let piece = |piece: &Self| (piece.tag & CONSTRUCTED == 0).then_some(piece.content);
        Some(
            self.items()?
                .iter()
                .map(piece)
                .collect::<Option<Vec<_>>>()?
                .concat(),
        )
    }

    /// Reads the first value of `bytes`. `depth` counts the open lengths around it. `None` if it is cut short, is
    /// nested too deeply, or has a size of more than four bytes.
    fn first(bytes: &'b [u8], depth: usize) -> Option<Self> {
        let (&[tag, length], rest) = bytes.split_first_chunk()?;
        let (content, rest) = match length {
            // A short length is the size itself.
            ..0x80 => rest.split_at_checked(length.into())?,
            // An open length: the values inside end with two zero bytes.
            0x80 if depth < DEPTH_MAX => {
                let mut end = 0;
                while !rest[end..].starts_with(&[0, 0]) {
                    end += Self::first(&rest[end..], depth + 1)?.whole.len();
                }
                (&rest[..end], &rest[end + 2..])
            }
            // A long length: the low bits count the bytes of the size.
            0x81..=0x84 => {
                let (digits, rest) = rest.split_at_checked(usize::from(length - 0x80))?;
                rest.split_at_checked(
                    digits
                        .iter()
                        .fold(0, |size, digit| size << 8 | usize::from(*digit)),
                )?
            }
            _ => return None,
        };

        Some(Self {
            tag,
            content,
            whole: &bytes[..bytes.len() - rest.len()],
        })
    }
}
