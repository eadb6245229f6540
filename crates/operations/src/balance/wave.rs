//! Steps that are under way at the same time: begins them, follows them, and cancels those that cannot end.
//!
//! A step changes the replicas, log directories or leader of one partition. Its copiers are the brokers that copy data
//! for it. The overseer is the wave's caller, which can stop it or change its throttle at any time. `all` turns the
//! refusals among a request's outcomes into one error.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use klamm_backlog::Error;
use klamm_backlog::error::all;
use klamm_client::{Admin, ElectionType, ErrorCode, Refusal, RequestError, TopicPartition};
use klamm_protocol::messages::AlterPartitionReassignmentsRequest;
use klamm_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use tokio::time::{Instant, sleep, timeout};

use super::bounds::{ANSWER_TIME_MAX, LOOK, LOOKS_PER_COUNT, STALL_TIME_MAX};
use super::execution::{Order, Overseer};
use super::{Step, throttles};
use crate::moves::UnderWay;
use crate::shown::{self, Replicas};

pub(super) struct Wave<'w> {
    admin: &'w Admin,
    steps: Vec<Step>,
    /// The steps that were cancelled, or changed by another client, by their position.
    is_dropped: Vec<bool>,
    /// The brokers that served at the last look. A request to any other broker would wait for its
    /// timeout.
    serving: Option<Vec<i32>>,
}

/// The replicas of a wave that a broker lists.
type ListedReplicas = BTreeMap<(i32, TopicPartition), Copy>;

#[derive(Default)]
struct Copy {
    directory: String,
    bytes: u64,
    /// The size of its future replica.
    future_bytes: Option<u64>,
}

impl<'w> Wave<'w> {
    pub(super) fn new(admin: &'w Admin, steps: Vec<Step>) -> Self {
        Self {
            admin,
            is_dropped: vec![false; steps.len()],
            steps,
            serving: None,
        }
    }

    /// Begins the steps, waits for them, and returns how many were completed. An adopted wave was begun by an earlier
    /// balancer.
    ///
    /// A wave that fails is cancelled and its throttles are taken off, as far as the cluster answers.
    pub(super) async fn run(
        mut self,
        overseer: &mut dyn Overseer,
        is_adopted: bool,
    ) -> Result<usize, Error> {
        let is_throttled =
            overseer.is_throttled() && self.steps.iter().any(|step| step.copies() > 0);
        let ended = async {
            if is_throttled && overseer.order() == Order::Go {
                throttles::set(
                    self.admin,
                    &self.steps,
                    overseer.throttle(),
                    overseer.node(),
                )
                .await?;
            }
            if !is_adopted {
                self.begin().await?;
            }
            self.follow(overseer).await
        }
        .await;

        if ended.is_err() {
            // Another balancer will adopt the wave, so its moves and throttles stay. This returns the error.
            if overseer.order() == Order::HandOver {
                return ended.map(|()| 0);
            }
            // The throttles stay on while a copy might go on. They also show a successor which
            // moves are the balancer's.
            let all_partitions = None;
            let under_way = self
                .admin
                .list_partition_reassignments(all_partitions)
                .await?;
            self.cancel(&under_way, |_| true).await?;
            self.turn_back().await;
        }

        if is_throttled {
            throttles::clear(self.admin, &self.steps).await?;
        }
        ended?;
        self.elect().await
    }

    fn live(&self) -> impl Iterator<Item = &Step> {
        self.steps
            .iter()
            .zip(&self.is_dropped)
            .filter(|(_, is_dropped)| !**is_dropped)
            .map(|(step, _)| step)
    }

    /// Submits the reassignments. Steps that keep their replicas are left to `steer` and `elect`.
    async fn begin(&self) -> Result<(), Error> {
        let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for step in self.steps.iter().filter(|step| step.before != step.after) {
            let partition_index = step.partition.partition;
            let replicas = Some(step.after.clone());
            let target = ReassignablePartition {
                partition_index,
                replicas,
            };
            topics
                .entry(&step.partition.topic)
                .or_default()
                .push(target);
        }
        if topics.is_empty() {
            return Ok(());
        }

        let topic = |(name, partitions): (&str, _)| ReassignableTopic {
            name: name.to_owned().into(),
            partitions,
        };
        // A user may have added a replica since the plan was checked, so the replication factor must not change. The
        // request goes over a plain connection without retries, since a repeat could undo a later reassignment.
        let mut request = AlterPartitionReassignmentsRequest {
            topics: topics.into_iter().map(topic).collect(),
            allow_replication_factor_change: false,
            ..AlterPartitionReassignmentsRequest::default()
        };

        let any_broker = None;
        let connection = self.admin.connection(any_broker).await?;
        let mut answer = connection.call(&request).await;

        // An older version of the request cannot forbid the change. Nothing was sent then.
        if matches!(answer, Err(RequestError::Encode { .. })) {
            request.allow_replication_factor_change = true;
            answer = connection.call(&request).await;
        }
        let answer = answer?;

        let mut codes = vec![(
            "the reassignment".to_owned(),
            answer.error_code,
            answer.error_message,
        )];
        for topic in answer.responses {
            let of = |index| format!("{}-{index}", topic.name);
            codes.extend(topic.partitions.into_iter().map(|partition| {
                (
                    of(partition.partition_index),
                    partition.error_code,
                    partition.error_message,
                )
            }));
        }
        // A topic that was deleted meanwhile does not fail the wave.
        codes.retain(|(_, code, _)| {
            code.is_error() && *code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        });

        let refused = codes.into_iter().map(|(item, code, message)| {
            (
                item,
                Err::<(), _>(Refusal {
                    code,
                    message: message.map(|message| message.to_string()),
                }),
            )
        });
        all(refused.collect(), String::clone).map(drop)
    }

    /// Polls the cluster until no step is open. Fails if the overseer stops the wave, or if neither the open steps nor
    /// the bytes left have reached a new low for `STALL_TIME_MAX`.
    async fn follow(&mut self, overseer: &mut dyn Overseer) -> Result<(), Error> {
        let mut least_open = usize::MAX;
        let mut least_left = u64::MAX;
        let mut advanced_at = Instant::now();
        let mut first_count = None;
        let mut allowance = 0;
        let has_directories = self.steps.iter().any(|step| !step.directories.is_empty());

        for look in 1u32.. {
            if overseer.order() != Order::Go {
                return Err(Error::BalanceStopped);
            }

            let all_partitions = None;
            let under_way = self
                .admin
                .list_partition_reassignments(all_partitions)
                .await?;
            let include_fenced = false;
            let serving = self.admin.describe_cluster(include_fenced).await?.brokers;
            let takes =
                |id: i32| serving.iter().any(|node| node.broker.id == id) && !overseer.excludes(id);
            let hopeless: Vec<_> = self
                .live()
                .filter(|step| !step.copiers().all(takes) || !overseer.wants(step))
                .map(|step| step.partition.clone())
                .collect();
            self.serving = Some(serving.iter().map(|node| node.broker.id).collect());
            self.cancel(&under_way, |step| hopeless.contains(&step.partition))
                .await?;

            // DescribeLogDirs makes a broker walk all its logs, so bytes are counted only at some looks.
            let counts = look.is_multiple_of(LOOKS_PER_COUNT);
            let listed = if counts || has_directories {
                self.list().await
            } else {
                ListedReplicas::new()
            };
            let astray = self.steer(&listed).await?;
            let open = self
                .live()
                .filter(|step| is_under_way(step, &under_way) || astray.contains(&step.partition));
            let open = open.count();
            if open == 0 {
                return Ok(());
            }

            if counts {
                let (sizes, left) = self.count(&listed);
                let all_bytes: u64 = self.steps.iter().map(Step::copied_bytes).sum();
                overseer.advanced(self.steps.len() - open, all_bytes.saturating_sub(left));

                if open < least_open || left < least_left {
                    least_open = open.min(least_open);
                    least_left = left.min(least_left);
                    advanced_at = Instant::now();
                } else if advanced_at.elapsed() > STALL_TIME_MAX {
                    return Err(Error::BalanceStalled(open));
                }

                let (first_sizes, since) =
                    first_count.get_or_insert_with(|| (sizes.clone(), Instant::now()));
                let traffic = self.own_traffic(first_sizes, &sizes, since.elapsed().as_secs_f64());
                // Each new rate is a change of settings, so differences of up to a tenth of the throttle are ignored.
                if traffic.abs_diff(allowance) > overseer.throttle() / 10 {
                    allowance = traffic;
                }
                if overseer.is_throttled() {
                    let rate = overseer.throttle().saturating_add(allowance);
                    throttles::set(self.admin, &self.steps, rate, overseer.node()).await?;
                }
            }

            sleep(LOOK).await;
        }
        Ok(())
    }

    /// Drops the steps that pass the test, and takes back their reassignments.
    async fn cancel(
        &mut self,
        under_way: &UnderWay,
        test: impl Fn(&Step) -> bool,
    ) -> Result<(), Error> {
        let mut targets = BTreeMap::new();
        for (step, is_dropped) in self
            .steps
            .iter()
            .zip(&mut self.is_dropped)
            .filter(|(step, _)| test(step))
        {
            *is_dropped = true;
            if is_under_way(step, under_way) {
                targets.insert(step.partition.clone(), None);
            }
        }

        if !targets.is_empty() {
            // A move that has ended meanwhile, or that only its new replica could lead, is refused and stays.
            self.admin.alter_partition_reassignments(&targets).await?;
        }
        Ok(())
    }

    /// Ends the copies between log directories, by naming the directory that the replica is in.
    async fn turn_back(&self) {
        for ((broker, partition), copy) in self.list().await {
            let is_own = self
                .steps
                .iter()
                .any(|step| step.partition == partition && step.directories.contains_key(&broker));
            if is_own && copy.future_bytes.is_some() {
                // A copy that is not turned back ends by itself.
                let _ = self
                    .admin
                    .alter_replica_log_dirs(broker, &[(partition, copy.directory)].into())
                    .await;
            }
        }
    }

    /// Returns the directories and sizes of the wave's replicas, from the brokers of the steps that copy data. A broker
    /// that does not answer lists nothing.
    async fn list(&self) -> ListedReplicas {
        let steps = self.steps.iter().filter(|step| step.copies() > 0);
        let mut brokers: Vec<i32> = steps
            .flat_map(|step| step.after.iter().chain(&step.before))
            .copied()
            .collect();
        brokers.sort_unstable();
        brokers.dedup();
        brokers.retain(|id| {
            self.serving
                .as_ref()
                .is_none_or(|serving| serving.contains(id))
        });

        let asked = brokers
            .iter()
            .map(|&id| timeout(ANSWER_TIME_MAX, self.admin.describe_log_dirs(id)));
        let own: std::collections::BTreeSet<_> =
            self.steps.iter().map(|step| &step.partition).collect();

        let mut listed = ListedReplicas::new();
        for (&broker, answer) in brokers.iter().zip(join_all(asked).await) {
            for directory in answer.ok().and_then(Result::ok).unwrap_or_default() {
                for replica in directory
                    .replicas
                    .into_iter()
                    .filter(|replica| own.contains(&replica.partition))
                {
                    let bytes = u64::try_from(replica.size_bytes).unwrap_or(0);
                    let copy = listed.entry((broker, replica.partition)).or_default();
                    if replica.is_future {
                        copy.future_bytes = Some(bytes);
                    } else {
                        copy.directory = directory.path.clone();
                        copy.bytes = bytes;
                    }
                }
            }
        }
        listed
    }

    /// Sends replicas to their log directories, and returns the partitions that are not there yet. A new
    /// replica begins in a directory of its broker's choice.
    async fn steer(&mut self, listed: &ListedReplicas) -> Result<Vec<TopicPartition>, Error> {
        let mut astray = Vec::new();
        let mut orders = BTreeMap::<i32, BTreeMap<_, _>>::new();
        for step in self.live() {
            for (&broker, path) in &step.directories {
                let copy = listed.get(&(broker, step.partition.clone()));
                // A replica that is not listed yet cannot be moved, and is seen at a later look.
                let Some(copy) = copy.filter(|copy| copy.directory != *path) else {
                    continue;
                };
                astray.push(step.partition.clone());
                // A future replica shows that the copy has begun already.
                if copy.future_bytes.is_none() {
                    orders
                        .entry(broker)
                        .or_default()
                        .insert(step.partition.clone(), path.clone());
                }
            }
        }

        for (broker, targets) in orders {
            let mut outcomes = self.admin.alter_replica_log_dirs(broker, &targets).await?;
            // The replica is not ready yet, or was deleted. The next look asks again if it is still listed.
            let passing = [
                ErrorCode::REPLICA_NOT_AVAILABLE,
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            ];
            outcomes.retain(
                |(_, outcome)| !matches!(outcome, Err(refusal) if passing.contains(&refusal.code)),
            );
            all(outcomes, ToString::to_string)?;
        }
        Ok(astray)
    }

    /// Returns each step's present size, and the bytes that are still to copy.
    fn count(&self, listed: &ListedReplicas) -> (Vec<u64>, u64) {
        let mut sizes = Vec::new();
        let mut left = 0;
        for step in &self.steps {
            let copy = |broker| listed.get(&(broker, step.partition.clone()));
            let whole = step
                .before
                .iter()
                .filter_map(|&id| copy(id))
                .map(|copy| copy.bytes)
                .max()
                .unwrap_or(0);
            for copied in step
                .copiers()
                .map(|id| copy(id).map_or(0, |found| found.future_bytes.unwrap_or(found.bytes)))
            {
                left += whole.saturating_sub(copied);
            }
            sizes.push(whole);
        }
        (sizes, left)
    }

    /// Returns the bytes per second that the busiest broker needs to replicate new records of the wave's
    /// partitions. They count against the rate, so a copy would never catch up without this allowance.
    fn own_traffic(&self, first: &[u64], now: &[u64], seconds: f64) -> u64 {
        let mut grown: BTreeMap<i32, u64> = BTreeMap::new();
        for (step, (first, now)) in self
            .steps
            .iter()
            .zip(first.iter().zip(now))
            .filter(|&(_, (first, _))| *first > 0)
        {
            let bytes = now.saturating_sub(*first);
            let followers = step.before.len() - 1 + step.copies();
            *grown.entry(step.before[0]).or_default() += bytes * followers as u64;
            for id in step.copiers() {
                *grown.entry(id).or_default() += bytes;
            }
        }
        (grown.into_values().max().unwrap_or(0) as f64 / seconds.max(1.0)) as u64
    }

    /// Elects the preferred leaders of the steps that have arrived, and returns their number.
    async fn elect(&self) -> Result<usize, Error> {
        let mut topics: Vec<_> = self
            .live()
            .map(|step| step.partition.topic.to_string())
            .collect();
        topics.sort();
        topics.dedup();

        // A deleted partition is not waited for.
        let has_arrived = |topic: &str, replicas: &Replicas| {
            let mut own = self.live().filter(|step| *step.partition.topic == *topic);
            own.all(|step| {
                replicas
                    .get(&step.partition.partition)
                    .is_none_or(|present| *present == step.after)
            })
        };
        // This waits a few seconds at most until every broker shows the new replicas, so that the next wave or plan
        // does not rest on stale metadata.
        shown::by_every_broker(self.admin, &topics, &has_arrived).await;

        // A step has not arrived if its topic is gone, or if a user has given its partition other replicas.
        let mut arrived = Vec::new();
        for topic in self
            .admin
            .describe_topics(topics)
            .await?
            .into_iter()
            .filter_map(|(_, outcome)| outcome.ok())
        {
            for step in self
                .live()
                .filter(|step| step.partition.topic == topic.name)
            {
                let mut partitions = topic.partitions.iter();
                if partitions.any(|partition| {
                    partition.index == step.partition.partition && partition.replicas == step.after
                }) {
                    arrived.push(step.partition.clone());
                }
            }
        }

        if !arrived.is_empty() {
            let mut outcomes = self
                .admin
                .elect_leaders(ElectionType::Preferred, Some(&arrived))
                .await?;
            // A leader that is not available now is elected by a later plan.
            let denied = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
            outcomes
                .retain(|(_, outcome)| matches!(outcome, Err(refusal) if refusal.code == denied));
            all(outcomes, ToString::to_string)?;
        }
        Ok(arrived.len())
    }
}

/// Whether the step's reassignment is running. One with another target is a user's, and has
/// replaced the step's.
fn is_under_way(step: &Step, under_way: &UnderWay) -> bool {
    under_way
        .get(&step.partition)
        .is_some_and(|reassignment| reassignment.target() == step.after)
}
