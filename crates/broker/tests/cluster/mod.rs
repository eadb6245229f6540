//! Several nodes in one process, over real sockets.

mod answers;
mod cluster;
mod coordinators;
mod directories;
mod envelopes;
mod membership;
mod network;
mod replicated;
mod replication;
mod settings;
mod throttles;
mod transactions;
