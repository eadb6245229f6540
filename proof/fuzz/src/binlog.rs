//! Input: a byte whose lowest bit chooses MariaDB, and the packets in which a server sends its binlog.

use klamm_capture::unstable::Parsers;

/// Returns whether all events were read, and rows among them.
pub fn run(input: &[u8]) -> bool {
    let Some((server, packets)) = input.split_first() else {
        return false;
    };
    crate::block_on(Parsers::read_binlog(packets, server & 1 == 1)).is_ok_and(|rows| rows > 0)
}
