//! Fields that some visitors must not see: the rules, and the hiding itself.
//!
//! A record is masked once, in [`records::Reader`](crate::records::Reader). Pages, searches, the live tail and
//! exports get only the result, so none of them can tell anything about a masked field.
//!
//! Data is shown only on positive proof. A value whose fields cannot be told apart is hidden whole, and so are
//! keys and headers unless a rule names them as harmless.

mod mask;
mod rules;

pub(crate) use self::mask::{MASKED, Mask};
pub use self::rules::{Masks, MasksError};
