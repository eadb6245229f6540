//! Input: MongoDB's reply to the request with the id 1, with a cursor's documents or a refusal.

use klamm_capture::unstable::Parsers;

/// Returns whether it is a reply.
pub fn run(input: &[u8]) -> bool {
    crate::block_on(Parsers::read_mongodb_reply(input))
}
