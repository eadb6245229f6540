//! The activity of brokers, topics, groups and clients: rates between two samples of a cluster.
//!
//! Records are counted by the partitions' end offsets, which every broker reports. Bytes and
//! clients come from [`nodes`], so they are unknown on Apache Kafka. A rate counts only what both
//! samples have.
//!
//! Public futures are boxed and never inlined, so that their machine code exists only once.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use klamm_backlog::offsets::{self, Offsets};
use klamm_backlog::{Error, Operation, time};
use klamm_client::{Admin, ClusterDescription, LogDir, OffsetSpec, Topic, TopicPartition};
use serde::Serialize;
use tokio::time::{Instant, timeout};

use crate::lag::GroupLag;
use crate::nodes::{self, Answers, ClientTraffic, Counters, Traffic};

/// A broker that hangs delays a sample by this much.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(4);
/// The groups with most records left, whose lag is also measured as a time.
const TIMED_GROUPS_MAX: usize = 30;

/// A cluster's counters at one moment.
#[derive(Debug)]
pub struct Sample {
    at: Instant,
    cluster: ClusterDescription,
    topics: Vec<Arc<Topic>>,
    ends: Offsets,
    directories: BTreeMap<i32, Vec<LogDir>>,
    traffic: Answers<Counters<Traffic>>,
    clients: Answers<Counters<ClientTraffic>>,
    groups: Vec<GroupLag>,
    gaps: Vec<String>,
}

/// Rates per second, the busiest first. `None` is unknown.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the names say it")]
pub struct Activity {
    pub cluster_id: String,
    /// By id.
    pub brokers: Vec<BrokerActivity>,
    pub topics: Vec<TopicActivity>,
    /// The group that is furthest behind first.
    pub groups: Vec<GroupActivity>,
    pub clients: Vec<ClientActivity>,
    /// Each part that is missing, with the reason.
    pub gaps: Vec<String>,
}

/// The traffic of clients per second. Transaction markers count as records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the names say it")]
pub struct Rates {
    pub records_in: Option<f64>,
    pub bytes_in: Option<f64>,
    pub bytes_out: Option<f64>,
}

/// A row of [`Activity`].
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the names say it")]
pub struct BrokerActivity {
    pub broker: i32,
    pub fenced: bool,
    pub leaders: usize,
    pub replicas: usize,
    pub out_of_sync: usize,
    pub size_bytes: Option<u64>,
    /// How full its fullest disk is.
    pub disk_percent: Option<u64>,
    #[serde(flatten)]
    pub rates: Rates,
}

/// A row of [`Activity`].
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the names say it")]
pub struct TopicActivity {
    pub topic: String,
    pub partitions: usize,
    /// All replicas on the brokers' disks.
    pub size_bytes: Option<u64>,
    #[serde(flatten)]
    pub rates: Rates,
}

/// A row of [`Activity`].
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the names say it")]
pub struct GroupActivity {
    pub group: String,
    pub state: String,
    pub lag: Option<i64>,
    pub lag_seconds: Option<f64>,
    /// The offsets that it commits per second.
    pub records_read: Option<f64>,
}

/// A row of [`Activity`]: a user with a client id, over all brokers.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the names say it")]
pub struct ClientActivity {
    pub user: String,
    pub client_id: String,
    pub bytes_in: f64,
    pub bytes_out: f64,
    pub requests: f64,
}

impl Sample {
    /// Samples the cluster. A part that fails or takes too long is left out, and named in
    /// [`Activity::gaps`].
    #[inline(never)]
    pub fn take(admin: &Admin) -> Operation<'_, Self> {
        Box::pin(async move {
            let include_internal = true;
            let topics = admin.list_topics(include_internal).await?;
            let include_fenced = true;
            let cluster = admin.describe_cluster(include_fenced).await?;

            let led = topics.iter().flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .filter(|partition| partition.leader.is_some())
                    .map(|partition| TopicPartition::new(&topic.name, partition.index))
            });
            let at = Instant::now();
            let led = led.collect();
            let serving = cluster
                .brokers
                .iter()
                .filter(|node| !node.is_fenced)
                .map(|node| node.broker.id);
            let disks = serving.map(|id| async move {
                (
                    id,
                    in_time(async { Ok(admin.describe_log_dirs(id).await?) }).await,
                )
            });

            let (ends, disks, traffic, clients, groups) = tokio::join!(
                in_time(offsets::known(admin, led, OffsetSpec::Latest)),
                join_all(disks),
                nodes::topic_traffic(admin),
                nodes::client_traffic(admin),
                in_time(groups(admin)),
            );
            // These two fail only if the brokers cannot be listed. Each broker's own failure is in its answer.
            let traffic = traffic?;
            let clients = clients?;

            let mut gaps = Vec::new();
            if let Err(reason) = &ends {
                gaps.push(format!("records: {reason}"));
            }
            if let Err(reason) = &groups {
                gaps.push(format!("groups: {reason}"));
            }
            // Only the first broker that lacks a part is named. Its answer on clients also stands for that on topics.
            gaps.extend(disks.iter().find_map(|(id, answer)| {
                Some(format!(
                    "the disks of broker {id}: {}",
                    answer.as_ref().err()?
                ))
            }));
            gaps.extend(clients.iter().find_map(|(id, answer)| {
                Some(format!(
                    "bytes and clients: broker {id} {}",
                    answer.why_unknown()?
                ))
            }));

            let directories: BTreeMap<_, _> = disks
                .into_iter()
                .filter_map(|(id, answer)| Some((id, answer.ok()?)))
                .collect();
            let ends = ends.unwrap_or_default();
            let groups = groups.unwrap_or_default();
            Ok(Self {
                at,
                cluster,
                topics,
                ends,
                directories,
                traffic,
                clients,
                groups,
                gaps,
            })
        })
    }

    /// Returns the activity since an earlier sample.
    pub fn since(&self, earlier: &Self) -> Activity {
        // The lower bound prevents a division by zero.
        let seconds = self.at.duration_since(earlier.at).as_secs_f64().max(0.001);
        let mut brokers = BTreeMap::new();
        let mut topics = BTreeMap::new();
        for node in &self.cluster.brokers {
            let row = BrokerActivity {
                broker: node.broker.id,
                fenced: node.is_fenced,
                ..Default::default()
            };
            brokers.insert(node.broker.id, row);
        }

        for topic in &self.topics {
            let mut row = TopicActivity {
                topic: topic.name.to_string(),
                partitions: topic.partitions.len(),
                ..Default::default()
            };
            for partition in &topic.partitions {
                let name = TopicPartition {
                    topic: topic.name.clone(),
                    partition: partition.index,
                };
                let records = self
                    .ends
                    .get(&name)
                    .zip(earlier.ends.get(&name))
                    .map(|(new, old)| (new - old).max(0) as f64 / seconds);
                add(&mut row.rates.records_in, records);

                for id in &partition.replicas {
                    // A replica can be on a broker that the cluster does not list. That broker is
                    // shown as fenced.
                    let broker = brokers.entry(*id).or_insert(BrokerActivity {
                        broker: *id,
                        fenced: true,
                        ..Default::default()
                    });
                    broker.replicas += 1;
                    broker.out_of_sync += usize::from(!partition.isr.contains(id));
                    if partition.leader == Some(*id) {
                        broker.leaders += 1;
                        add(&mut broker.rates.records_in, records);
                    }
                }
            }
            topics.insert(&*topic.name, row);
        }

        for (id, broker) in &mut brokers {
            // A directory of unknown size reports -1, and gets no percentage.
            for directory in self.directories.get(id).into_iter().flatten() {
                let used = (directory.total_bytes - directory.usable_bytes).max(0) as u128 * 100;
                broker.disk_percent = broker.disk_percent.max(
                    used.checked_div(directory.total_bytes.max(0) as u128)
                        .map(|percent| percent as u64),
                );

                // A broker whose directories are empty has the size 0, not an unknown size.
                add(&mut broker.size_bytes, Some(0));
                for replica in &directory.replicas {
                    let size = u64::try_from(replica.size_bytes).ok();
                    add(&mut broker.size_bytes, size);
                    if let Some(topic) = topics.get_mut(&*replica.partition.topic) {
                        add(&mut topic.size_bytes, size);
                    }
                }
            }

            let counts =
                |traffic: &Traffic| (traffic.topic.clone(), [traffic.bytes_in, traffic.bytes_out]);
            // A broker adds no bytes unless both samples have its counters. A topic that it does not list had none.
            let Some(rates) = rates(*id, &earlier.traffic, &self.traffic, counts) else {
                continue;
            };
            for (name, topic) in &mut topics {
                let [bytes_in, bytes_out] = rates.get(*name).copied().unwrap_or_default();
                for rates in [&mut topic.rates, &mut broker.rates] {
                    add(&mut rates.bytes_in, Some(bytes_in));
                    add(&mut rates.bytes_out, Some(bytes_out));
                }
            }
        }

        let mut topics: Vec<_> = topics.into_values().collect();
        // The sum mixes units and serves only for the order. Records decide where bytes are unknown.
        let load = |rates: &Rates| {
            (rates.bytes_in.unwrap_or(0.0)
                + rates.bytes_out.unwrap_or(0.0)
                + rates.records_in.unwrap_or(0.0)) as u64
        };
        topics.sort_by_key(|topic| Reverse((load(&topic.rates), topic.size_bytes)));
        Activity {
            cluster_id: self.cluster.cluster_id.clone(),
            brokers: brokers.into_values().collect(),
            topics,
            groups: self.groups_since(earlier, seconds),
            clients: self.clients_since(earlier),
            gaps: self.gaps.clone(),
        }
    }

    fn groups_since(&self, earlier: &Self, seconds: f64) -> Vec<GroupActivity> {
        let mut before = BTreeMap::new();
        for lag in &earlier.groups {
            before.extend(lag.positions.iter().filter_map(|position| {
                Some(((&lag.group.id, &position.partition), position.offset?))
            }));
        }

        let row = |lag: &GroupLag| {
            let read = lag.positions.iter().filter_map(|position| {
                Some((position.offset? - before.get(&(&lag.group.id, &position.partition))?).max(0))
            });
            GroupActivity {
                group: lag.group.id.clone(),
                state: lag.group.state.clone(),
                lag: lag.records(),
                lag_seconds: lag.behind_ms().map(|ms| ms as f64 / 1000.0),
                records_read: read
                    .reduce(i64::saturating_add)
                    .map(|read| read as f64 / seconds),
            }
        };

        let mut rows: Vec<_> = self.groups.iter().map(row).collect();
        rows.sort_by_key(|row| Reverse((row.lag_seconds.unwrap_or(0.0) as u64, row.lag)));
        rows
    }

    /// Returns the rates of each client, summed over the brokers, the busiest first. Idle clients are left out.
    fn clients_since(&self, earlier: &Self) -> Vec<ClientActivity> {
        let counts = |client: &ClientTraffic| {
            (
                (client.user.clone(), client.client_id.clone()),
                [client.bytes_in, client.bytes_out, client.requests],
            )
        };

        let mut sums = BTreeMap::<_, [f64; 3]>::new();
        for (client, rates) in self
            .clients
            .keys()
            .filter_map(|id| rates(*id, &earlier.clients, &self.clients, counts))
            .flatten()
        {
            for (sum, rate) in sums.entry(client).or_default().iter_mut().zip(rates) {
                *sum += rate;
            }
        }

        let rows = sums
            .into_iter()
            .map(
                |((user, client_id), [bytes_in, bytes_out, requests])| ClientActivity {
                    user,
                    client_id,
                    bytes_in,
                    bytes_out,
                    requests,
                },
            );
        let mut rows: Vec<_> = rows
            .filter(|row| row.requests + row.bytes_out > 0.0)
            .collect();
        rows.sort_by_key(|row| Reverse((row.bytes_in + row.bytes_out) as u64));
        rows
    }
}

async fn groups(admin: &Admin) -> Result<Vec<GroupLag>, Error> {
    let mut groups = GroupLag::of(admin, admin.list_groups(&[], &[]).await?).await?;
    groups.sort_by_cached_key(|group| Reverse(group.records()));
    let timed = groups.len().min(TIMED_GROUPS_MAX);
    GroupLag::measure_times(admin, &mut groups[..timed], time::now_ms()).await?;
    Ok(groups)
}

/// Why a part of a sample is missing.
#[derive(Debug, thiserror::Error)]
enum Gap {
    #[error("the request timed out")]
    Late,
    #[error(transparent)]
    Failed(Error),
}

async fn in_time<T>(asked: impl Future<Output = Result<T, Error>>) -> Result<T, Gap> {
    timeout(ANSWER_TIME_MAX, asked)
        .await
        .map_err(|_| Gap::Late)?
        .map_err(Gap::Failed)
}

/// Returns a node's rates by key. A counter that is new or has fallen began at 0 in between.
fn rates<T, K: Ord, const N: usize>(
    node: i32,
    earlier: &Answers<Counters<T>>,
    later: &Answers<Counters<T>>,
    counts: impl Fn(&T) -> (K, [u64; N]),
) -> Option<BTreeMap<K, [f64; N]>> {
    let earlier = earlier.get(&node)?.known()?;
    let later = later.get(&node)?.known()?;
    let seconds =
        (later.at_ms > earlier.at_ms).then(|| (later.at_ms - earlier.at_ms) as f64 / 1000.0)?;

    // Counters that were reset in between, as by a restart, have no earlier values.
    let before = if earlier.since_ms == later.since_ms {
        earlier.rows.iter().map(&counts).collect()
    } else {
        BTreeMap::new()
    };
    let rates = later.rows.iter().map(&counts).map(|(key, new)| {
        let old = before.get(&key).copied().unwrap_or([0; N]);
        (
            key,
            std::array::from_fn(|i| new[i].checked_sub(old[i]).unwrap_or(new[i]) as f64 / seconds),
        )
    });
    Some(rates.collect())
}

fn add<T: std::ops::AddAssign + Default>(sum: &mut Option<T>, part: Option<T>) {
    if let Some(part) = part {
        *sum.get_or_insert_default() += part;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nodes::Answer;

    #[test]
    fn a_counter_that_begins_again_gives_no_negative_rate() {
        let counters = |at_ms, since_ms, rows: &[(char, u64)]| {
            [(
                1,
                Answer::Known(Counters {
                    at_ms,
                    since_ms,
                    rows: rows.to_vec(),
                }),
            )]
            .into()
        };
        let earlier = counters(1000, 0, &[('a', 10), ('b', 50)]);
        let rates = |later| {
            rates(1, &earlier, &later, |(key, count): &(char, u64)| {
                (*key, [*count])
            })
        };
        let expected = [('a', [10.0]), ('b', [2.0]), ('c', [3.0])];
        assert_eq!(
            rates(counters(3000, 0, &[('a', 30), ('b', 4), ('c', 6)])),
            Some(expected.into())
        );
        assert_eq!(
            rates(counters(3000, 2000, &[('a', 30)])),
            Some([('a', [15.0])].into())
        );
        assert_eq!(rates([(1, Answer::NotAvailable)].into()), None);
    }
}
