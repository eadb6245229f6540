//! Starts nodes and clusters for tests and instruments, and waits for conditions.

pub mod process;
pub mod waiting;
