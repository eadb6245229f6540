//! Ending a producer without sending what it still holds.

use super::Producer;

impl Producer {
    /// Stops sending permanently, so that unsent records cannot land behind those of a successor.
    ///
    /// Pending deliveries fail, and so does every later send.
    pub fn discard(&self) {
        if let Some(sender) = &self.sender.task {
            sender.abort();
        }
    }
}
