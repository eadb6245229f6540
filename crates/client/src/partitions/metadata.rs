//! The acknowledgements behind a committed offset, as the text of that offset's metadata.
//!
//! The text is `klamm1:TOPIC_ID:BASE_OFFSET:LEADER_EPOCH:MARKS`. The [marks](super::gaps) are their
//! distances from the one before, in Elias's gamma code: as many zeros as the number has bits after
//! its first, and then the number. The bits stand in base64's URL-safe letters, padded with zeros.
//!
//! A text that is cut at any place says less, and nothing wrong. So it can be shortened for a
//! broker with a lower `offset.metadata.max.bytes`.

use klamm_protocol::Uuid;

const FORMAT: &str = "klamm1";
const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const LETTER_BITS: usize = 6;
/// The format, an id, the longest offset, the longest epoch and four colons.
const HEADER_BYTES_MAX: usize = FORMAT.len() + 22 + 19 + 10 + 4;
/// The marks get this much under any limit, so that 64 records can be worked on at once.
const MARKS_BITS_MIN: usize = 64 * bits_reserved(1);

/// The records that are done, as a commit names them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AcknowledgedOffsets {
    /// The first offset that is not done.
    pub(super) base_offset: i64,
    /// No record that is done has a higher leader epoch.
    pub(super) leader_epoch: i32,
    /// The further offsets that are not done, in order. Nothing behind the last is done.
    pub(super) marks: Vec<i64>,
}

/// Returns one bit more than the code of a distance has. With that bit, two distances never
/// reserve less than their sum, which replaces them when the mark between them is done.
pub(super) const fn bits_reserved(distance: u64) -> usize {
    2 * distance.ilog2() as usize + 2
}

/// Returns the bits that open records may reserve in metadata of this size.
pub(super) fn marks_bits_max(metadata_bytes: usize) -> usize {
    // Offsets without records move the last mark by any distance, and cannot be refused.
    let last_mark_bits = bits_reserved(u64::MAX);
    metadata_bytes
        .saturating_sub(HEADER_BYTES_MAX)
        .saturating_mul(LETTER_BITS)
        .saturating_sub(last_mark_bits)
        .max(MARKS_BITS_MIN)
}

impl AcknowledgedOffsets {
    /// Returns the metadata. It is empty without marks, and for a topic without an id, since a copy
    /// of it could not be told from the original.
    pub(super) fn encode(&self, topic_id: Uuid) -> String {
        if self.marks.is_empty() || topic_id.is_zero() {
            return String::new();
        }

        let mut bits = Vec::new();
        let mut before = self.base_offset;
        for &mark in &self.marks {
            let distance = mark.abs_diff(before);
            let zeros = distance.ilog2();
            bits.extend((0..zeros).map(|_| 0));
            bits.extend((0..=zeros).rev().map(|bit| (distance >> bit) as u8 & 1));
            before = mark;
        }
        bits.resize(bits.len().next_multiple_of(LETTER_BITS), 0);

        let mut text = format!("{}{}:", head(topic_id, self.base_offset), self.leader_epoch);
        for letter in bits.chunks(LETTER_BITS) {
            let index = letter.iter().fold(0, |index, bit| (index << 1) | bit);
            text.push(char::from(LETTERS[usize::from(index)]));
        }
        text
    }

    /// Reads the metadata that stands beside `base_offset` of this topic. `None` if it is another
    /// program's, is damaged, or names another topic or offset, as one that a mirror has copied.
    pub(super) fn decode(text: &str, topic_id: Uuid, base_offset: i64) -> Option<Self> {
        // Without an id, a mirror's copy of the text could not be told from the original.
        if topic_id.is_zero() {
            return None;
        }
        let (leader_epoch, letters) = text
            .strip_prefix(&head(topic_id, base_offset))?
            .split_once(':')?;

        let mut bits = Vec::new();
        for letter in letters.bytes() {
            let index = LETTERS.iter().position(|known| *known == letter)?;
            bits.extend((0..LETTER_BITS).rev().map(|bit| (index >> bit) as u8 & 1));
        }

        let mut marks = Vec::new();
        let mut before = base_offset;
        let mut rest = &bits[..];
        // The padding, or a code that is cut off, ends the marks.
        while let Some(zeros) = rest.iter().position(|bit| *bit == 1)
            && let Some((code, behind)) = rest.split_at_checked(2 * zeros + 1)
        {
            let distance = code.iter().try_fold(0_i64, |number, bit| {
                Some(number.checked_mul(2)? | i64::from(*bit))
            })?;
            before = before.checked_add(distance)?;
            marks.push(before);
            rest = behind;
        }

        Some(Self {
            base_offset,
            leader_epoch: leader_epoch.parse().ok()?,
            marks,
        })
    }
}

fn head(topic_id: Uuid, base_offset: i64) -> String {
    format!("{FORMAT}:{topic_id}:{base_offset}:")
}

#[cfg(test)]
mod tests {
    use klamm_random::Random;

    use super::*;

    const TOPIC: Uuid = Uuid::from_u128(7);
    /// Groups keep this text, so every later release must read it.
    const STORED: &str = "klamm1:AAAAAAAAAAAAAAAAAAAABw:100:2:sBkA";

    #[test]
    fn the_text_counts_only_beside_its_own_topic_and_offset() {
        let acknowledged = AcknowledgedOffsets {
            base_offset: 100,
            leader_epoch: 2,
            marks: vec![101, 104, 304],
        };
        assert_eq!(acknowledged.encode(TOPIC), STORED);
        assert_eq!(acknowledged.encode(Uuid::ZERO), "");
        assert_eq!(
            AcknowledgedOffsets::decode(STORED, TOPIC, 100),
            Some(acknowledged)
        );

        assert_eq!(
            AcknowledgedOffsets::decode(STORED, Uuid::from_u128(8), 100),
            None
        );
        for other_offset in [10, 99, 1000] {
            assert_eq!(
                AcknowledgedOffsets::decode(STORED, TOPIC, other_offset),
                None
            );
        }
        for foreign in ["", "bgAD", "{\"host\":\"ä\"}", &STORED.replace("m1", "m2")] {
            assert_eq!(AcknowledgedOffsets::decode(foreign, TOPIC, 100), None);
        }
    }

    #[test]
    fn a_text_reads_back_a_cut_one_says_less_and_a_damaged_one_has_ordered_marks() {
        for seed in 0..500 {
            let mut random = Random::new(seed);
            let base_offset = random.below(1 << 62) as i64;
            let mut marks = Vec::new();
            for _ in 0..=random.below(20) {
                let bound = 1 << random.below(50);
                marks.push(marks.last().unwrap_or(&base_offset) + 1 + random.below(bound) as i64);
            }
            let acknowledged = AcknowledgedOffsets {
                base_offset,
                leader_epoch: random.below(9) as i32 - 1,
                marks,
            };
            let text = acknowledged.encode(TOPIC);
            let decode = |text: &str| AcknowledgedOffsets::decode(text, TOPIC, base_offset);
            assert_eq!(decode(&text).as_ref(), Some(&acknowledged), "seed {seed}");

            for _ in 0..10 {
                if let Some(cut) = decode(&text[..random.index(text.len())]) {
                    assert!(acknowledged.marks.starts_with(&cut.marks), "seed {seed}");
                }

                let mut damaged = text.clone().into_bytes();
                let at = random.index(damaged.len());
                let count = random.index(40);
                let noise = match random.below(3) {
                    0 => random.bytes(count),
                    1 => vec![b'A'; count],
                    _ => (0..count).map(|_| *random.pick(LETTERS)).collect(),
                };
                damaged.splice(at..at, noise);
                if let Some(read) = decode(&String::from_utf8_lossy(&damaged)) {
                    let all = [&[base_offset], &read.marks[..]].concat();
                    assert!(all.is_sorted_by(|low, high| low < high), "seed {seed}");
                }
            }
        }
    }
}
