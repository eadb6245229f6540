//! Fields that some visitors must not see: the rules, and the hiding itself.
//!
//! A record is masked once, in [`records::Reader`](crate::records::Reader). Pages, searches, the live tail and
//! exports get only the result, so none of them can tell anything about a masked field.
//!
//! Data is shown only on positive proof. A value whose fields cannot be told apart is hidden whole, and so is a
//! field whose content cannot be read (`opaque`). Keys and headers are hidden unless a rule names them as
//! harmless.
//!
//! A rule lists the fields to hide (`cover`), or those to show (`only`), or both. Doubt always hides: a field to
//! hide is found by its name at any depth, and a field to show only by its whole path.

mod cover;
mod marks;
mod mask;
mod only;
mod opaque;
mod rules;

pub(crate) use klamm_reader::MASKED;

pub(crate) use self::cover::Cover;
pub(crate) use self::marks::{EnvelopeFields, Marks, PayloadSchema};
pub(crate) use self::mask::Mask;
pub use self::rules::{Masks, MasksError};
