//! Share partitions by what their members get: single steps, and groups with bad luck from many seeds.

mod random;
mod sessions;
mod steps;
