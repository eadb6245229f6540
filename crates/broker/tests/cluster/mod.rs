//! Several nodes in one process, over real sockets.

mod answers;
mod bad_sector;
pub(crate) mod coordinators;
mod directories;
mod envelopes;
mod franz_go;
mod hanging_fetchers;
mod membership;
mod pipelines;
mod power_cut;
mod producers;
mod quorum_thread;
mod repairs;
mod replicated;
mod replication;
mod scram_input;
mod settings;
mod share_state;
mod stale_metadata;
mod stragglers;
mod telemetry;
mod throttles;
mod transactions;
