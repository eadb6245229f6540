//! The zstd that Klamm uses, under the older version that `mysql_common` asks for.
//!
//! The real one would turn on its default features in the one C library that both versions link. Every test and every
//! fuzz target would then accept zstd's formats from before 1.0, which the released program refuses.

pub use current::{Decoder, stream};
