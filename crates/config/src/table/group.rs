//! Settings of a group, and of a client metrics subscription.

use crate::setting::settings;

settings! { pub(super) GROUP:
    int "consumer.session.timeout.ms" = "45000", at_least(1), per_resource, done, broker("group.consumer.session.timeout.ms"):
        "A consumer without a heartbeat for this long leaves the group.";
    int "consumer.heartbeat.interval.ms" = "5000", at_least(1), per_resource, done, broker("group.consumer.heartbeat.interval.ms"):
        "Heartbeat interval sent to consumers.";
    int "consumer.assignment.interval.ms" = "1000", at_least(0), per_resource, done, broker("group.consumer.assignment.interval.ms"):
        "Minimum interval between two assignment computations for this consumer group.";
    boolean "consumer.assignor.offload.enable" = "true", any, per_resource, moot, broker("group.consumer.assignor.offload.enable"), internal():
        "In Kafka, whether assignments are computed on a background thread. Klamm always computes them in the \
         coordinator.";
    int "share.session.timeout.ms" = "45000", at_least(1), per_resource, done, broker("group.share.session.timeout.ms"):
        "A share consumer without a heartbeat for this long leaves the group.";
    int "share.heartbeat.interval.ms" = "5000", at_least(1), per_resource, done, broker("group.share.heartbeat.interval.ms"):
        "Heartbeat interval sent to share consumers.";
    int "share.record.lock.duration.ms" = "30000", at_least(1000), per_resource, done, broker("group.share.record.lock.duration.ms"):
        "How long a share consumer holds a record before it is delivered again.";
    int "share.delivery.count.limit" = "5", at_least(2), per_resource, done, broker("group.share.delivery.count.limit"):
        "Maximum number of delivery attempts for a record.";
    int "share.partition.max.record.locks" = "2000", at_least(100), per_resource, done, broker("group.share.partition.max.record.locks"):
        "Maximum number of in-flight records per partition for the group.";
    string "share.auto.offset.reset" = "latest", offset_reset, per_resource, done:
        "Initial start offset of a share group: `latest`, `earliest`, or `by_duration:` followed by an ISO 8601 \
         duration, such as `by_duration:PT1H` for one hour ago.";
    string "share.isolation.level" = "read_uncommitted", one_of("read_committed", "read_uncommitted"), per_resource, done:
        "Whether a share group sees records of open transactions.";
    boolean "share.renew.acknowledge.enable" = "true", any, per_resource, done:
        "Let share consumers renew their record locks.";
    int "share.assignment.interval.ms" = "1000", at_least(0), per_resource, done, broker("group.share.assignment.interval.ms"):
        "Minimum interval between two assignment computations for this share group.";
    boolean "share.assignor.offload.enable" = "true", any, per_resource, moot, broker("group.share.assignor.offload.enable"), internal():
        "In Kafka, whether assignments are computed on a background thread. Klamm always computes them in the \
         coordinator.";
    int "streams.session.timeout.ms" = "45000", at_least(1), per_resource, done, broker("group.streams.session.timeout.ms"):
        "A streams client without a heartbeat for this long leaves the group.";
    int "streams.heartbeat.interval.ms" = "5000", at_least(1), per_resource, done, broker("group.streams.heartbeat.interval.ms"):
        "Heartbeat interval sent to streams clients.";
    int "streams.num.standby.replicas" = "0", at_least(0), per_resource, done, broker("group.streams.num.standby.replicas"):
        "Standby replicas of each stateful task.";
    int "streams.initial.rebalance.delay.ms" = "3000", at_least(0), per_resource, done, broker("group.streams.initial.rebalance.delay.ms"):
        "How long the group waits for more members before its first rebalance.";
    int "streams.assignment.interval.ms" = "1000", at_least(0), per_resource, done, broker("group.streams.assignment.interval.ms"):
        "Minimum interval between two assignment computations for this streams group.";
    boolean "streams.assignor.offload.enable" = "true", any, per_resource, moot, broker("group.streams.assignor.offload.enable"), internal():
        "In Kafka, whether assignments are computed on a background thread. Klamm always computes them in the \
         coordinator.";
    int "streams.task.offset.interval.ms" = "60000", at_least(1), per_resource, done, broker("group.streams.task.offset.interval.ms"), internal():
        "How often clients report the offsets of their tasks.";
    int "streams.num.warmup.replicas" = "2", at_least(0), per_resource, moot, broker("group.streams.num.warmup.replicas"), internal():
        "Kafka's limit on a streams group's warm-up replicas. Klamm ignores it: it assigns one warm-up replica for \
         each task that moves, and only to clients of its `klamm-streams` library.";
    list "streams.rack.aware.assignment.tags" = "", any, per_resource, done, broker("group.streams.rack.aware.assignment.tags"):
        "Client tags for rack-aware task assignment. Klamm only warns members that lack these tags; its assignor does \
         not use them.";
    long "streams.acceptable.recovery.lag" = "10000", at_least(0), per_resource, done, broker("group.streams.acceptable.recovery.lag"), internal():
        "Maximum changelog lag, in records, at which a streams client counts as caught up and may take over a stateful \
         task.";
    string "streams.assignor.name" = null, any, per_resource, done, broker("group.streams.assignors"):
        "Task assignor of the group, one of `group.streams.assignors`.";
    string "errors.deadletterqueue.topic.name" = "", any, per_resource, done:
        "Dead-letter topic for records that a share group cannot process; if empty, they are dropped.";
    boolean "errors.deadletterqueue.copy.record.enable" = "false", any, per_resource, done:
        "Whether dead-letter records include the original record, and not only its topic, partition and offset.";
    boolean "klamm.share.dead.letters.lossless" = "false", any, per_resource, done, when_set():
        "Whether dead-letter records keep the original key, value and headers, and a failed record stays \
         unacknowledged until its dead-letter record is written.";
    long "klamm.share.retry.backoff.ms" = "0", between(0, 86_400_000), per_resource, done, when_set():
        "Backoff before a share group redelivers a released or expired record; it doubles with each further attempt. 0 \
         disables it.";
    long "klamm.share.retry.backoff.max.ms" = "900000", between(1, 604_800_000), per_resource, done, when_set():
        "Maximum backoff before a share group redelivers a record. It is never less than \
         `klamm.share.retry.backoff.ms`.";
    int "klamm.share.retry.backoff.jitter.percent" = "0", between(0, 100), per_resource, done, when_set():
        "Randomly shortens each redelivery backoff by up to this percentage, so that records that failed together are \
         not redelivered together.";
    int "klamm.streams.session.timeout.ms" = "0", at_least(0), per_resource, done, when_set():
        "Overrides `streams.session.timeout.ms` and ignores the broker's minimum and maximum for it, which allows a \
         faster failover. The effective minimum is 1 s; 0 disables it.";
}

settings! { pub(super) CLIENT_METRICS:
    list "metrics" = "", any, per_resource, done:
        "Prefixes of the metrics that clients push to the broker; `*` selects all metrics, and an empty list none.";
    int "interval.ms" = "300000", between(100, 3_600_000), per_resource, done:
        "How often clients push.";
    list "match" = "", client_match, per_resource, done:
        "Selects the clients that push metrics, as `selector=regex,…`.";
}
