//! The table of the loads. Every figure is better when it is lower.

use super::bare::Bare;

/// A load, and the figures that a round of it gives.
pub(super) struct Load {
    pub(super) name: &'static str,
    pub(super) driver: Driver,
    /// What each figure is, with its unit. The first is the load's own.
    pub(super) figures: &'static [&'static str],
    /// The same work without a broker.
    pub(super) bare: Option<Bare>,
    /// Kafka cannot keep up with it on two cores, so its ratio says more about the machine than about the brokers.
    pub(super) overloads_kafka: bool,
    /// It adds hundreds of megabytes to the page cache while it is measured.
    pub(super) fills_page_cache: bool,
}

/// The clients of a load.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Driver {
    /// `clients.go`, which has the load under its name.
    FranzGo,
    ProducerPerformance,
    ConsumerPerformance,
    Everyday,
}

const fn load(name: &'static str, figures: &'static [&'static str]) -> Load {
    Load {
        name,
        driver: Driver::FranzGo,
        figures,
        bare: None,
        overloads_kafka: false,
        fills_page_cache: false,
    }
}

impl Load {
    const fn by(self, driver: Driver) -> Self {
        Self { driver, ..self }
    }

    const fn overloading(self) -> Self {
        Self {
            overloads_kafka: true,
            ..self
        }
    }

    const fn filling_page_cache(self) -> Self {
        Self {
            fills_page_cache: true,
            ..self
        }
    }

    /// All baselines move large files.
    const fn beside(self, bare: Bare) -> Self {
        Self {
            bare: Some(bare),
            ..self.filling_page_cache()
        }
    }
}

/// The load that runs the most code most often. It warms up a new cluster.
pub(super) const BUSY: Load = load(
    "transaction-beside-load",
    &["A transaction beside 2,400 records a second, ms"],
)
.overloading();

/// The loads that the aim for the worst one is about.
pub(super) static SIXTEEN: [Load; 16] = [
    load("one-by-one", &["One record, until it is acknowledged, ms"]),
    load(
        "one-by-one-beside-load",
        &["One record beside 2,400 others a second, ms"],
    )
    .overloading(),
    load("transaction", &["A transaction over three partitions, ms"]),
    BUSY,
    load(
        "commit-beside-load",
        &["An offset commit beside 2,400 records a second, ms"],
    )
    .overloading(),
    load("bulk", &["Write 600 MB to 12 partitions, s"]).beside(Bare::Replicate { mb: 600 }),
    load("bulk-one-partition", &["Write 300 MB to one partition, s"])
        .beside(Bare::Replicate { mb: 300 }),
    load("bulk-zstd", &["Write 400 MB with zstd in the client, s"]).filling_page_cache(),
    load(
        "broker-compresses",
        &["Write 300 MB that the broker compresses, s"],
    )
    .filling_page_cache(),
    load(
        "beside-broker-gzip",
        &["One record while the broker runs gzip, ms"],
    ),
    load("cold-read", &["Read 1 GB from the disk, s"]).beside(Bare::ReadCold { mb: 1_000 }),
    load("new-replicas", &["Copy 500 MB to two new replicas, s"])
        .beside(Bare::CopyTwice { mb: 500 }),
    load("compaction", &["Compact five million records, s"]).beside(Bare::KeepAFifth { mb: 570 }),
    load("queue", &["300,000 jobs through a share group, s"]).overloading(),
    load("fan-out", &["One record to 300 consumers, ms"]).overloading(),
    load("topics", &["Create 30 topics and write to each, s"]),
];

/// The everyday load is the last, since a JVM warms up slowest under it.
static FURTHER: [Load; 5] = [
    load(
        "beside-cold-search",
        &["Slowest write beside a cold search by time, ms"],
    ),
    load(
        "beside-cold-replay",
        &["Slowest write beside a cold replay, ms"],
    ),
    load(
        "producer-performance",
        &["Kafka's ProducerPerformance, 300 MB, s"],
    )
    .by(Driver::ProducerPerformance)
    .filling_page_cache(),
    load(
        "consumer-performance",
        &["Kafka's ConsumerPerformance, 300 MB, s"],
    )
    .by(Driver::ConsumerPerformance),
    load(
        "everyday",
        &[
            "The everyday load, cores",
            "Its median latency, ms",
            "Its 99th percentile, ms",
            "Its memory, MiB",
        ],
    )
    .by(Driver::Everyday),
];

/// Returns all loads, in the order in which they run.
pub(super) fn all() -> impl Iterator<Item = &'static Load> {
    SIXTEEN.iter().chain(&FURTHER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_go_program_has_the_loads_of_the_table() {
        let lines = include_str!("clients.go").lines();
        let cases =
            lines.filter_map(|line| line.trim().strip_prefix("case \"")?.strip_suffix("\":"));
        let in_go = all().filter(|load| load.driver == Driver::FranzGo);
        let names = in_go.map(|load| load.name);
        assert_eq!(Vec::from_iter(cases), Vec::from_iter(names));
    }
}
