//! LZ4 blocks that take longer and become smaller: each position is compared with many earlier
//! ones, to find the longest match.
//!
//! A block is a row of sequences: literals, then a match, which repeats bytes from up to 65,535 before. The
//! last sequence has literals only.

const MATCH_BYTES_MIN: usize = 4;
/// A block ends with so many literals.
const LITERALS_AT_END: usize = 5;
/// The last match begins so many bytes before the end of the block.
const LAST_MATCH_BYTES: usize = 12;
const HASH_BITS: u32 = 15;
/// No earlier position.
const NONE: u32 = u32::MAX;
/// The most positions that are tried for a match, whatever the level. It bounds the time for input
/// that is made to have many.
const POSITIONS_MAX: u32 = 1 << 12;

/// An encoder of blocks of at most 64 KiB.
pub(super) struct Encoder {
    positions_max: u32,
    /// The last position with bytes of this hash.
    last: Vec<u32>,
    /// The position before this one with bytes of the same hash.
    previous: Vec<u32>,
    /// Positions before this one are in the two tables.
    known_to: usize,
}

/// Earlier bytes that repeat at the present position.
#[derive(Clone, Copy)]
struct Match {
    from: usize,
    length: usize,
}

impl Encoder {
    /// Returns an encoder for a level from 1 to 17. Each level tries twice as many positions as the
    /// one before.
    pub(super) fn new(level: i32) -> Self {
        let positions_max = 1_u32
            .checked_shl(level.max(1) as u32)
            .unwrap_or(POSITIONS_MAX)
            .min(POSITIONS_MAX);
        Self {
            positions_max,
            last: vec![NONE; 1 << HASH_BITS],
            previous: Vec::new(),
            known_to: 0,
        }
    }

    /// Appends the compressed block to `out`.
    pub(super) fn encode(&mut self, block: &[u8], out: &mut Vec<u8>) {
        // No match reaches into an earlier block.
        self.last.fill(NONE);
        self.previous.clear();
        self.previous.resize(block.len(), NONE);
        self.known_to = 0;

        let mut written = 0;
        let mut at = 0;
        while at + LAST_MATCH_BYTES <= block.len() {
            let Some(mut found) = self.longest(block, at) else {
                at += 1;
                continue;
            };

            // Lazy matching: if a longer match begins at the next byte, this byte becomes a literal.
            while at + 1 + LAST_MATCH_BYTES <= block.len()
                && let Some(next) = self
                    .longest(block, at + 1)
                    .filter(|next| next.length > found.length)
            {
                at += 1;
                found = next;
            }

            let distance = at - found.from;
            write_sequence(&block[written..at], Some((distance, found.length)), out);
            at += found.length;
            written = at;
        }
        write_sequence(&block[written..], None, out);
    }

    fn longest(&mut self, block: &[u8], at: usize) -> Option<Match> {
        self.learn(block, at);
        let ahead = &block[at..block.len() - LITERALS_AT_END];

        let mut best: Option<Match> = None;
        let mut from = self.last[hash(block, at)];
        for _ in 0..self.positions_max {
            if from == NONE {
                break;
            }
            let position = from as usize;
            let length = ahead
                .iter()
                .zip(&block[position..])
                .take_while(|(ahead, before)| ahead == before)
                .count();
            if length >= MATCH_BYTES_MIN && best.is_none_or(|best| length > best.length) {
                best = Some(Match {
                    from: position,
                    length,
                });
                if length == ahead.len() {
                    break;
                }
            }
            from = self.previous[position];
        }
        best
    }

    /// Puts the positions before `at` into the tables.
    fn learn(&mut self, block: &[u8], at: usize) {
        for position in self.known_to..at {
            let hash = hash(block, position);
            self.previous[position] = std::mem::replace(&mut self.last[hash], position as u32);
        }
        self.known_to = self.known_to.max(at);
    }
}

fn hash(block: &[u8], at: usize) -> usize {
    let bytes = [block[at], block[at + 1], block[at + 2], block[at + 3]];
    (u32::from_le_bytes(bytes).wrapping_mul(2_654_435_761) >> (32 - HASH_BITS)) as usize
}

/// Writes literals, and the distance and the length of the match behind them.
fn write_sequence(literals: &[u8], repeat: Option<(usize, usize)>, out: &mut Vec<u8>) {
    let beyond = repeat.map_or(0, |(_, length)| length - MATCH_BYTES_MIN);
    out.push((literals.len().min(15) << 4 | beyond.min(15)) as u8);
    write_rest(literals.len(), out);
    out.extend_from_slice(literals);
    if let Some((distance, _)) = repeat {
        out.extend_from_slice(&(distance as u16).to_le_bytes());
        write_rest(beyond, out);
    }
}

/// Writes the part of a length that did not fit into its half of the token. Each byte of 255 says
/// that another follows.
fn write_rest(length: usize, out: &mut Vec<u8>) {
    let Some(mut rest) = length.checked_sub(15) else {
        return;
    };
    while rest >= 255 {
        out.push(255);
        rest -= 255;
    }
    out.push(rest as u8);
}
