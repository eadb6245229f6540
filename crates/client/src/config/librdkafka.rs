//! librdkafka's names for settings, so that the settings of an `rdkafka` program keep working.
//!
//! A setting that decides where records go or when they are committed is never ignored: it is translated, or
//! refused with the call that replaces it.

use std::fs::File;
use std::io::{self, Read};

use super::client::HasClient;
use super::{ConsumerConfig, ProducerConfig, Setting, parse};

/// librdkafka's name and Kafka's.
const RENAMED: &[(&str, &str)] = &[
    ("compression.codec", "compression.type"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
    ("fetch.wait.max.ms", "fetch.max.wait.ms"),
    ("max.in.flight", "max.in.flight.requests.per.connection"),
    ("message.max.bytes", "max.request.size"),
    ("message.send.max.retries", "retries"),
    ("metadata.broker.list", "bootstrap.servers"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("request.required.acks", "acks"),
    (
        "sasl.oauthbearer.client.id",
        "sasl.oauthbearer.client.credentials.client.id",
    ),
    (
        "sasl.oauthbearer.client.secret",
        "sasl.oauthbearer.client.credentials.client.secret",
    ),
    ("socket.timeout.ms", "request.timeout.ms"),
    ("ssl.ca.location", "ssl.truststore.location"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.pem", "ssl.keystore.key"),
    ("topic.metadata.refresh.interval.ms", "metadata.max.age.ms"),
];

/// Settings of librdkafka's queues, sockets and logs: accepted with a warning.
pub(super) const WITHOUT_EFFECT: &[&str] = &[
    "api.version.request",
    "batch.num.messages",
    "broker.address.family",
    "debug",
    "fetch.error.backoff.ms",
    "fetch.queue.backoff.ms",
    "log.connection.close",
    "log_level",
    "queue.buffering.max.messages",
    "queued.max.messages.kbytes",
    "queued.min.messages",
    "sasl.oauthbearer.method",
    "socket.keepalive.enable",
    "socket.nagle.disable",
    "statistics.interval.ms",
];

const PEM_BYTES_MAX: u64 = 1 << 20;

pub(super) fn kafka_name(name: &str) -> &str {
    RENAMED
        .iter()
        .find(|(theirs, _)| *theirs == name)
        .map_or(name, |(_, ours)| ours)
}

pub(super) const fn settings<C: HasClient>() -> &'static [Setting<C>] {
    &[
        Setting {
            name: "ssl.certificate.location",
            set: |c, v| read_pem(c, "ssl.keystore.certificate.chain", v),
        },
        Setting {
            name: "ssl.key.location",
            set: |c, v| read_pem(c, "ssl.keystore.key", v),
        },
    ]
}

pub(super) const PRODUCER: &[Setting<ProducerConfig>] = &[
    Setting {
        name: "message.timeout.ms",
        set: set_message_timeout,
    },
    Setting {
        name: "queue.buffering.max.kbytes",
        set: |c, v| {
            parse::number(v, 1_usize..).map(|kib| c.buffer_memory = kib.saturating_mul(1024))
        },
    },
    Setting {
        name: "partitioner",
        set: |_, v| match v {
            "murmur2_random" => Ok(()),
            _ => Err(
                "call Producer::with_partitioner; crc32_partition_for_key is librdkafka's default"
                    .to_owned(),
            ),
        },
    },
];

pub(super) const CONSUMER: &[Setting<ConsumerConfig>] = &[Setting {
    name: "enable.auto.offset.store",
    set: |_, v| {
        if parse::boolean(v)? {
            Ok(())
        } else {
            Err("call Consumer::with_manual_offset_store instead".to_owned())
        }
    },
}];

/// In librdkafka 0 means no limit, and the limit may be shorter than `request.timeout.ms`.
fn set_message_timeout(config: &mut ProducerConfig, value: &str) -> Result<(), String> {
    let timeout_ms = match parse::number(value, 0..=i32::MAX)? {
        0 => i32::MAX,
        timeout_ms => timeout_ms,
    };

    config.delivery_timeout_ms = timeout_ms.into();
    // In librdkafka the limit also covers the wait for the topic's metadata.
    config.max_block_ms = config.max_block_ms.min(timeout_ms as u64);
    config.client.request_timeout_ms = config
        .client
        .request_timeout_ms
        .min((timeout_ms as u64).div_ceil(2));
    Ok(())
}

fn read_pem(config: &mut impl HasClient, setting: &str, path: &str) -> Result<(), String> {
    let text = File::open(path).and_then(|file| io::read_to_string(file.take(PEM_BYTES_MAX)));
    let text = text.map_err(|error| format!("cannot read this PEM file: {error}"))?;
    config.client_mut().security.set(setting, &text);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_new_name_is_a_setting() {
        let names = [ProducerConfig::names(), ConsumerConfig::names()].concat();
        for (theirs, ours) in RENAMED {
            assert!(names.contains(ours) && !names.contains(theirs), "{theirs}");
        }
    }

    #[test]
    fn settings_that_move_records_or_commits_are_refused_with_their_replacement() {
        let error = ProducerConfig::default()
            .set("partitioner", "consistent_random")
            .unwrap_err();
        assert!(error.to_string().contains("with_partitioner"), "{error}");
        let error = ConsumerConfig::default()
            .set("enable.auto.offset.store", "false")
            .unwrap_err();
        assert!(
            error.to_string().contains("with_manual_offset_store"),
            "{error}"
        );
    }
}
