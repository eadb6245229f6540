//! Records in and out.

use std::sync::Arc;

use super::exposition::{Kind, Page};
use crate::replicas::traffic::TrafficSample;

/// A counter, its name and its help.
type Field = (fn(&TrafficSample) -> u64, &'static str, &'static str);

const FIELDS: [Field; 8] = [
    (
        |sample| sample.messages_in,
        "kafka_server_brokertopicmetrics_messagesin_total",
        "Records appended for clients.",
    ),
    (
        |sample| sample.bytes_in,
        "kafka_server_brokertopicmetrics_bytesin_total",
        "Bytes of record batches received from clients and appended.",
    ),
    (
        |sample| sample.bytes_out,
        "kafka_server_brokertopicmetrics_bytesout_total",
        "Bytes of record batches sent to clients.",
    ),
    (
        |sample| sample.bytes_refused,
        "kafka_server_brokertopicmetrics_bytesrejected_total",
        "Bytes of record batches that were rejected.",
    ),
    (
        |sample| sample.appends + sample.refusals,
        "kafka_server_brokertopicmetrics_totalproducerequests_total",
        "Batches that clients sent.",
    ),
    (
        |sample| sample.refusals,
        "kafka_server_brokertopicmetrics_failedproducerequests_total",
        "Produced batches that were rejected.",
    ),
    (
        |sample| sample.reads,
        "kafka_server_brokertopicmetrics_totalfetchrequests_total",
        "Partition fetches that returned records to a client.",
    ),
    (
        |sample| sample.failed_reads,
        "kafka_server_brokertopicmetrics_failedfetchrequests_total",
        "Partition fetches that failed because of a disk error or damaged records.",
    ),
];

/// Writes the sums of all topics without a label, and each topic's with its name.
pub(super) fn write(page: &mut Page, all: TrafficSample, topics: &[(Arc<str>, TrafficSample)]) {
    for (value, name, help) in FIELDS {
        let mut family = page.family(name, Kind::Counter, help);
        family.sample(&[], value(&all));
        for (topic, sample) in topics {
            family.sample(&[("topic", topic)], value(sample));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::traffic::Traffic;

    #[test]
    fn counters_of_a_topic_and_of_all_are_one_family() {
        let [one, two] = [Traffic::default(), Traffic::default()];
        one.add_in(3, 100);
        two.add_in(2, 50);
        two.add_out(70);
        one.add_refused(9);
        let sum = TrafficSample::of([&one, &two]);
        let mut page = Page::default();
        write(&mut page, sum, &[("t".into(), TrafficSample::of([&two]))]);
        assert_eq!(
            page.samples(),
            [
                "kafka_server_brokertopicmetrics_messagesin_total 5",
                "kafka_server_brokertopicmetrics_messagesin_total{topic=\"t\"} 2",
                "kafka_server_brokertopicmetrics_bytesin_total 150",
                "kafka_server_brokertopicmetrics_bytesin_total{topic=\"t\"} 50",
                "kafka_server_brokertopicmetrics_bytesout_total 70",
                "kafka_server_brokertopicmetrics_bytesout_total{topic=\"t\"} 70",
                "kafka_server_brokertopicmetrics_bytesrejected_total 9",
                "kafka_server_brokertopicmetrics_bytesrejected_total{topic=\"t\"} 0",
                "kafka_server_brokertopicmetrics_totalproducerequests_total 3",
                "kafka_server_brokertopicmetrics_totalproducerequests_total{topic=\"t\"} 1",
                "kafka_server_brokertopicmetrics_failedproducerequests_total 1",
                "kafka_server_brokertopicmetrics_failedproducerequests_total{topic=\"t\"} 0",
                "kafka_server_brokertopicmetrics_totalfetchrequests_total 1",
                "kafka_server_brokertopicmetrics_totalfetchrequests_total{topic=\"t\"} 1",
                "kafka_server_brokertopicmetrics_failedfetchrequests_total 0",
                "kafka_server_brokertopicmetrics_failedfetchrequests_total{topic=\"t\"} 0",
            ]
        );
    }
}
