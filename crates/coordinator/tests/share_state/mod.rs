//! The share coordinator: what it writes compared with what Kafka 4.4 wrote, and who may write at all.

mod driver;
mod kafka_logs;
mod requests;
