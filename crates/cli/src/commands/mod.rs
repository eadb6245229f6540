//! Klamm's own commands, each in the file or folder of its name.
//!
//! A command parses its options, calls a library and shows the result. It may use another command, but never in a
//! circle.
//!
//! Users filter the log by target, so a command's lines name theirs: its path without this folder, as in
//! `RUST_LOG=klamm::consume=info`.

pub(crate) mod acl;
pub(crate) mod backup;
pub(crate) mod broker;
pub(crate) mod cert;
pub(crate) mod cluster;
pub(crate) mod completions;
pub(crate) mod config;
pub(crate) mod connect;
pub(crate) mod console;
pub(crate) mod consume;
pub(crate) mod container;
pub(crate) mod database;
pub(crate) mod definitions;
pub(crate) mod dev;
pub(crate) mod doctor;
pub(crate) mod fault;
pub(crate) mod features;
pub(crate) mod format;
pub(crate) mod group;
pub(crate) mod log;
pub(crate) mod manual;
pub(crate) mod migrate;
pub(crate) mod mirror;
pub(crate) mod partition;
pub(crate) mod produce;
pub(crate) mod profile;
pub(crate) mod queue;
pub(crate) mod quorum;
pub(crate) mod quota;
pub(crate) mod random_uuid;
pub(crate) mod registry;
pub(crate) mod rest;
pub(crate) mod schedule;
pub(crate) mod schema;
pub(crate) mod settings;
pub(crate) mod start;
pub(crate) mod streams;
#[cfg(feature = "iceberg")]
pub(crate) mod tables;
pub(crate) mod token;
pub(crate) mod top;
pub(crate) mod topic;
pub(crate) mod transaction;
pub(crate) mod trash;
pub(crate) mod user;
