//! Reads certificates, their names and their keys. Nothing here decides whether one is trusted.

pub(super) mod asn1;
pub(super) mod certificate;
pub(super) mod names;
pub(super) mod signature;
