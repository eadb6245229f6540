//! What clients do: produce, consume alone and in groups, and administer, all at once.

mod abandoned;
mod admin;
mod balanced;
mod committed;
mod copiers;
mod deleted;
mod denied;
mod ledger;
mod lives;
mod members;
mod operator;
mod phases;
mod producers;
pub(crate) mod pulse;
mod readers;
mod relay;
mod remade;
mod retained;
mod retriers;
mod scheduled;
mod schedulers;
mod sharers;
pub(crate) mod steady;
mod steady_jobs;
mod streams;
mod throttle;
mod tier;
mod unclean;
mod upkeep;
mod writers;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use klamm_client::{ConfigError, Consumer, ConsumerConfig, TopicPartition};
use klamm_net::Network;
use parking_lot::Mutex;
use tokio::task::{JoinHandle, spawn_local};

use crate::check::Checks;
use crate::names::{INPUT, MIGRATING_GROUP, OUTPUT, PARTITIONS, TOPICS, partitions};
use crate::network::{Host, Net};
use crate::random::Dice;
use crate::shape::{Layout, Shape};
use crate::store::Store;
use crate::suite::Suite;
use crate::trace::Trace;

pub(crate) use deleted::DELETING_TOPIC;
use phases::eventually;
use retained::Retention;

/// `request.timeout.ms` of all clients.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// What all clients of a run share.
#[derive(Clone)]
pub(crate) struct Workload {
    /// Decides what this client does.
    pub(crate) dice: Dice,
    seed: u64,
    suite: Suite,
    /// The cluster.
    pub(crate) layout: Layout,
    /// Which nodes it has.
    pub(crate) shape: Shape,
    /// The network.
    pub(crate) net: Net,
    /// What must hold.
    pub(crate) checks: Checks,
    /// Where they note what they did.
    pub(crate) trace: Trace,
    /// The remote store, if the topics are tiered or relayed.
    pub(crate) store: Option<Store>,
    /// Whether only one node is cut off, and clients must outlast that without being replaced.
    pub(crate) is_stranded: bool,
    /// Whether the brokers are in racks, and the topics are relayed.
    pub(crate) is_relayed: bool,
    /// Whether no disk loses a record that its node has acknowledged, even as the only copy.
    pub(crate) is_lossless: bool,
    /// Whether nothing but the store fails.
    pub(crate) is_calm: bool,
    /// Whether somebody sets a broker's clock during the run.
    pub(crate) has_clock_jumps: bool,
    /// By how much the clients' pauses are lengthened.
    pub(crate) stretch: u64,
    jobs: Arc<Mutex<scheduled::Jobs>>,
    retries: Arc<Mutex<retriers::Retries>>,
    stopping: Arc<AtomicBool>,
    next_client: Arc<AtomicU64>,
}

/// What a client is.
#[derive(Clone, Copy)]
enum Kind {
    Producer(u32),
    Reader,
    Member(&'static str),
    Admin,
    Operator,
    Remaker,
    Writer(&'static str),
    Copier,
    CommittedReader,
    Sharer,
    Instance,
    Retained(Retention),
    Denied,
    Unclean,
    Deleter,
    JobSender,
    JobReader,
    Scheduler,
    Retrier,
}

/// Returns the clients of a suite.
fn clients(suite: Suite) -> &'static [Kind] {
    use Kind::*;
    const A: Kind = Writer(writers::IDS[0]);
    const B: Kind = Writer(writers::IDS[1]);
    match suite {
        Suite::Records | Suite::Tiered => &[
            Producer(0),
            Producer(1),
            Producer(2),
            Reader,
            Member("group-a"),
            Member("group-a"),
            Member("group-b"),
            Member("group-b"),
            Admin,
            Operator,
            Remaker,
        ],
        Suite::Transactions | Suite::TieredTransactions => {
            &[A, A, B, Copier, Copier, CommittedReader, Operator]
        }
        Suite::Groups => &[
            Producer(0),
            Member("group-a"),
            Member("group-a"),
            Member("group-a"),
            Member(MIGRATING_GROUP),
            Member(MIGRATING_GROUP),
            Operator,
        ],
        Suite::Policies => &[
            Producer(0),
            Reader,
            Retained(Retention::ByTime),
            Retained(Retention::BySize),
            Denied,
            Unclean,
            Operator,
            Deleter,
        ],
        Suite::Relay => &[
            Producer(0),
            Producer(1),
            Producer(2),
            Reader,
            Member("group-a"),
        ],
        Suite::Balance => &[
            Producer(0),
            Producer(1),
            Reader,
            Member("group-a"),
            Member("group-a"),
            Admin,
        ],
        // These have clients of their own.
        Suite::Mirrors | Suite::Remedies | Suite::Outages => &[],
        Suite::Queues => &[
            Producer(0),
            // Only a reader can tell whether a producer with `acks=0` makes progress.
            Reader,
            JobSender,
            JobReader,
            Scheduler,
            Scheduler,
            Retrier,
            Retrier,
        ],
        Suite::Shares => &[Producer(0), Sharer, Sharer, Sharer, Operator],
        Suite::Streams => &[A, Instance, Instance, Instance, CommittedReader, Operator],
    }
}

/// Returns how many clients a suite has.
pub(crate) fn client_count(suite: Suite) -> usize {
    clients(suite).len()
}

impl Workload {
    /// No client yet.
    pub(crate) fn new(
        seed: u64,
        suite: Suite,
        layout: Layout,
        net: Net,
        checks: Checks,
        trace: Trace,
        store: Option<Store>,
    ) -> Self {
        let dice = Dice::new(seed, "workload");
        let shape = layout.shape;
        let (stopping, next_client) = (Arc::default(), Arc::default());
        Self {
            dice,
            seed,
            suite,
            layout,
            shape,
            net,
            checks,
            trace,
            store,
            is_stranded: false,
            is_relayed: false,
            is_lossless: layout.is_durable,
            is_calm: false,
            has_clock_jumps: false,
            stretch: 1,
            jobs: Arc::default(),
            retries: Arc::default(),
            stopping,
            next_client,
        }
    }

    /// Starts the clients but those left out. They end some time after [`Workload::stop`].
    pub(crate) fn start(&self, without: &BTreeSet<usize>) -> Vec<JoinHandle<()>> {
        let chosen = clients(self.suite)
            .iter()
            .enumerate()
            .filter(|(number, _)| !without.contains(number));
        let clients = chosen.map(|(number, kind)| self.of_client(number).start_client(*kind));
        let is_switched = self.is_relayed && !self.is_calm;
        let switching = is_switched
            .then(|| spawn_local(relay::switch(self.of_client(client_count(self.suite)))));
        clients.chain(switching).collect()
    }

    pub(crate) fn suite(&self) -> Suite {
        self.suite
    }

    /// The same with dice of a client's own, so that what one client does is not decided by whether there is
    /// another.
    fn of_client(&self, number: usize) -> Self {
        let dice = Dice::new(self.seed, &format!("client {number}"));
        Self {
            dice,
            next_client: Arc::new(AtomicU64::new(1000 * (number as u64 + 1))),
            ..self.clone()
        }
    }

    fn start_client(self, kind: Kind) -> JoinHandle<()> {
        match kind {
            Kind::Producer(index) => spawn_local(producers::run(self, index)),
            Kind::Reader => spawn_local(readers::run(self)),
            Kind::Member(group) => spawn_local(members::run(self, group)),
            Kind::Admin => spawn_local(admin::run(self)),
            Kind::Operator => spawn_local(operator::run(self)),
            Kind::Remaker => spawn_local(remade::run(self)),
            Kind::Writer(id) => spawn_local(writers::run(self, id)),
            Kind::Copier => spawn_local(copiers::run(self)),
            Kind::CommittedReader => spawn_local(committed::run(self)),
            Kind::Sharer => spawn_local(sharers::run(self)),
            Kind::Instance => spawn_local(streams::run(self)),
            Kind::Retained(retention) => spawn_local(retained::run(self, retention)),
            Kind::Denied => spawn_local(denied::run(self)),
            Kind::Deleter => spawn_local(deleted::run(self)),
            Kind::JobSender => spawn_local(scheduled::send(self)),
            Kind::JobReader => spawn_local(scheduled::watch(self)),
            Kind::Scheduler => spawn_local(schedulers::run(self)),
            Kind::Retrier => spawn_local(retriers::run(self)),
            Kind::Unclean => spawn_local(unclean::run(self)),
        }
    }

    /// Whether the nodes run the balancer.
    pub(crate) fn is_balanced(&self) -> bool {
        self.suite == Suite::Balance
    }

    /// Lets all clients finish what they are doing.
    pub(crate) fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }

    /// Returns the true time, in milliseconds since 1970.
    fn now_ms(&self) -> i64 {
        crate::clock::START_MS + self.trace.now_ms() as i64
    }

    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    fn name(&self, what: &str) -> String {
        format!(
            "{what}-{}",
            self.next_client.fetch_add(1, Ordering::Relaxed)
        )
    }

    fn network(&self, name: &str) -> Arc<dyn Network> {
        Arc::new(Host::of_client(self.net.clone(), name))
    }

    /// Returns dice that fall the same way for all clients.
    fn dice_of_run(&self, question: &str) -> Dice {
        Dice::new(self.seed, question)
    }

    /// Whether the cluster has `transaction.version` 1.
    fn has_old_transactions(&self) -> bool {
        self.suite == Suite::Transactions && self.dice_of_run("transaction version").percent(25)
    }

    fn consumer_config(
        &self,
        name: &str,
        own: &[(&str, &str)],
    ) -> Result<ConsumerConfig, ConfigError> {
        let common = common(self, name);
        let common = common.iter().map(|(name, value)| (*name, value.as_str()));
        ConsumerConfig::from_properties(common.chain(own.iter().copied()))
    }

    /// Returns a consumer with these settings. It is a violation if they are refused.
    fn consumer(&self, name: &str, own: &[(&str, &str)]) -> Option<Consumer> {
        let opened = self
            .consumer_config(name, own)
            .and_then(|config| Consumer::with_network(config, self.network(name)));
        opened
            .map_err(|error| self.trace.violation(format_args!("{name}: {error}")))
            .ok()
    }

    pub(crate) async fn pause(&self, ms_max: u64) {
        let ms = self.dice.below(ms_max);
        // A stretched pause ends early when the run does.
        for _ in 0..self.stretch {
            tokio::time::sleep(Duration::from_millis(ms)).await;
            if self.is_stopping() {
                break;
            }
        }
    }

    fn some_partition(&self) -> TopicPartition {
        let topic = self.dice.pick(&TOPICS);
        TopicPartition::new(topic, self.dice.below(PARTITIONS as u64) as i32)
    }
}

/// Settings that all clients have, patient enough for a restart and impatient enough for a run.
fn common(workload: &Workload, name: &str) -> Vec<(&'static str, String)> {
    vec![
        (
            "bootstrap.servers",
            workload.shape.bootstrap_servers(workload.dice.next()),
        ),
        ("client.id", name.to_owned()),
        (
            "request.timeout.ms",
            REQUEST_TIMEOUT.as_millis().to_string(),
        ),
        ("default.api.timeout.ms", "8000".to_owned()),
        ("socket.connection.setup.timeout.ms", "2000".to_owned()),
        ("reconnect.backoff.max.ms", "300".to_owned()),
        ("retry.backoff.max.ms", "300".to_owned()),
    ]
}
