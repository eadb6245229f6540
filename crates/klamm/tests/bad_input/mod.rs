//! The running binary and what must not harm it: a start that cannot succeed, damaged files, a full disk,
//! SIGKILL.
//!
//! Always the same is asked: one line that names the thing, nothing lost on disk, and everything that was
//! acknowledged still there.

mod copies;
mod damaged_metadata;
mod damaged_partition;
mod descriptors;
mod empty_volume;
mod folder;
mod full_disk;
mod lost_quorum;
mod sigkill;
mod start;
mod trash;
