//! Client connections: accepting them, reading frames, answering in order.

mod address_limits;
pub(crate) mod connection;
mod handshake;
mod in_flight_memory;
pub(crate) mod listener;
mod phase_timer;
mod request_memory;
mod request_share;
mod reset;
mod response_memory;
mod seat;
mod send_buffer;
