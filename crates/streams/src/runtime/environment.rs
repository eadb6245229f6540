//! The seam between a stream thread and the world.

use std::hash::{BuildHasher, RandomState};
use std::time::SystemTime;

use klamm_client::{ConfigError, Consumer, ConsumerConfig, Producer, ProducerConfig};

/// The clients, the wall clock and the randomness of an application. A simulation replaces them; the
/// defaults are the real ones.
pub trait Environment: Send + Sync {
    /// Makes a consumer.
    fn consumer(&self, config: ConsumerConfig) -> Result<Consumer, ConfigError> {
        Consumer::new(config)
    }

    /// Makes a producer.
    fn producer(&self, config: ProducerConfig) -> Result<Producer, ConfigError> {
        Producer::new(config)
    }

    /// Returns the wall clock's time in milliseconds since 1970.
    fn now_ms(&self) -> i64 {
        SystemTime::UNIX_EPOCH
            .elapsed()
            .map_or(0, |since| since.as_millis() as i64)
    }

    /// Returns a number for a process id or a member id.
    fn random(&self) -> u128 {
        let half = || u128::from(RandomState::new().hash_one(0));
        half() << 64 | half()
    }
}

pub(super) struct System;

impl Environment for System {}
