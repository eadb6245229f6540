//! Damaged, missing and old files in a cluster of real processes.

mod commands;
mod repairs;
mod site;
