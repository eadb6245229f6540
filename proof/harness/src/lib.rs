//! Starts nodes and clusters for tests and instruments, and waits for conditions.

pub mod http;
pub mod in_process;
pub mod isolation;
pub mod process;
pub mod waiting;
