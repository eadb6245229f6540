//! The metadata quorum over several processes' worth of nodes, on real loopback sockets: each with its own
//! threads and its own disk in memory.

mod cluster;
mod node;
#[allow(unreachable_pub)]
#[path = "../../../../proof/peers/src/launcher/ports.rs"]
mod ports;
mod voters;
