//! Starts nodes and clusters for tests and instruments, and waits for conditions.

pub mod in_process;
pub mod process;
pub mod waiting;
