//! Records in and out.

use super::exposition::{Kind, Page};
use crate::replicas::traffic::TrafficSample;

/// A counter, its name and its help.
type Field = (fn(&TrafficSample) -> u64, &'static str, &'static str);

const FIELDS: [Field; 3] = [
    (
        |it| it.messages_in,
        "kafka_server_brokertopicmetrics_messagesin_total",
        "Records appended for clients.",
    ),
    (
        |it| it.bytes_in,
        "kafka_server_brokertopicmetrics_bytesin_total",
        "Bytes of record batches appended for clients.",
    ),
    (
        |it| it.bytes_out,
        "kafka_server_brokertopicmetrics_bytesout_total",
        "Bytes of record batches sent to clients.",
    ),
];

/// Writes the sums of all topics without a label, and each topic's with its name.
pub(super) fn write(page: &mut Page, all: TrafficSample, topics: &[(&str, TrafficSample)]) {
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
        let sum = TrafficSample::of([&one, &two]);
        assert_eq!(sum, TrafficSample { messages_in: 5, bytes_in: 150, bytes_out: 70 });
        let mut page = Page::default();
        write(&mut page, sum, &[("t", TrafficSample::of([&two]))]);
        assert_eq!(
            page.samples(),
            [
                "kafka_server_brokertopicmetrics_messagesin_total 5",
                "kafka_server_brokertopicmetrics_messagesin_total{topic=\"t\"} 2",
                "kafka_server_brokertopicmetrics_bytesin_total 150",
                "kafka_server_brokertopicmetrics_bytesin_total{topic=\"t\"} 50",
                "kafka_server_brokertopicmetrics_bytesout_total 70",
                "kafka_server_brokertopicmetrics_bytesout_total{topic=\"t\"} 70",
            ]
        );
    }
}
