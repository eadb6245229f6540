//! Copies the partitions that share their leader in the source, their leader in the target, and their nearest replica.
//!
//! A lane works in sessions. It finds each copy's end, checks it against the source, and then fetches and
//! appends in a pipeline. Any failure ends the session. The next one begins at once without the partitions
//! that failed, which join again after a pause.
//!
//! A `Route` is a partition of the source with its *copy* in the target. The mirror's `progress` has each route's
//! ends, failures and time of retry. The `Reader` chooses between the source's leader and a follower in the
//! mirror's rack. After its `failed` it reads the leader for a while. Only a promotion, which makes copies
//! writable, runs lanes with `Removals::Ignored`.
//!
//! A session fetches in *rounds*. A backlog is *spread* over several fetches of one round. A *share* fetches some
//! of the partitions that are behind, and a *guess* fetches ahead in one of them, at an estimated offset.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::ops::Range;
use std::sync::Arc;

use futures_util::future::join_all;
use klamm_client::BrokerConnection;
use klamm_client::unstable::{Fetch, Replica, SentWrites, nearby_replica};
use tokio::sync::{SemaphorePermit, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

use super::fetch_session::{Cursor, FetchSession, Purpose};
use super::reader::Reader;
use super::spread::{Answer, ask};
use super::window::Harvest;
use crate::Mirror;
use crate::cluster::compare::{self, RemoteLog};
use crate::cluster::site::{PartitionView, Site};
use crate::error::{Context, Error};
use crate::limits::{APPENDS_IN_FLIGHT_MAX, CONCURRENCY_MAX};
use crate::plan::Removals;
use crate::progress::{AppendStats, Route, Sighting};

/// The brokers that all partitions of a lane have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Brokers {
    source_leader: Option<i32>,
    target_leader: Option<i32>,
    nearby: Option<Replica>,
}

/// The running lanes. Dropping it ends them.
pub(crate) struct Lanes {
    removals: Removals,
    running: BTreeMap<Brokers, (Vec<Route>, AbortHandle)>,
    tasks: JoinSet<()>,
}

impl Lanes {
    pub(crate) fn new(removals: Removals) -> Self {
        Self {
            removals,
            running: BTreeMap::new(),
            tasks: JoinSet::new(),
        }
    }

    /// Restarts the lanes whose routes have changed.
    pub(crate) fn assign(&mut self, mirror: &Arc<Mirror>, routes: Vec<Route>) {
        // The progress and the metrics drop the partitions that are no longer copied.
        mirror.progress.assign(&routes);
        mirror.forget_ended_partitions();

        let mut wanted: BTreeMap<Brokers, Vec<Route>> = BTreeMap::new();
        for route in routes {
            let brokers = Brokers {
                source_leader: route.source.leader,
                target_leader: route.copy.leader,
                // A promotion reads leaders, since it would lose the records that a stalled follower holds back.
                nearby: if self.removals == Removals::Followed {
                    nearby_replica(&mirror.source.admin, &route.source.name)
                } else {
                    None
                },
            };
            wanted.entry(brokers).or_default().push(route);
        }

        self.running.retain(|brokers, (routes, task)| {
            // A lane never returns, so a finished one has panicked and is started again.
            let stays = wanted.get(brokers) == Some(routes) && !task.is_finished();
            if !stays {
                task.abort();
            }
            stays
        });
        // The set keeps the results of ended tasks until they are taken.
        while self.tasks.try_join_next().is_some() {}

        for (brokers, routes) in wanted {
            let reader = Reader::new(brokers.nearby.clone());
            let start = || {
                (
                    routes.clone(),
                    self.tasks
                        .spawn(run(mirror.clone(), routes, self.removals, reader)),
                )
            };
            self.running.entry(brokers).or_insert_with(start);
        }
    }
}

async fn run(mirror: Arc<Mirror>, routes: Vec<Route>, removals: Removals, mut reader: Reader) {
    loop {
        let due = mirror.wait_until_due(&routes).await;
        let Err(error) = Lane::run(&mirror, &routes, due, removals, &mut reader).await;
        for route in &routes {
            mirror.fail(route, &error);
        }
    }
}

impl Mirror {
    /// Waits until a partition may be tried, and returns all that may.
    async fn wait_until_due<'r>(&self, routes: &'r [Route]) -> Vec<&'r Route> {
        loop {
            match self.progress.due(routes) {
                (due, _) if !due.is_empty() => return due,
                (_, Some(next)) => sleep_until(next).await,
                (_, None) => pending().await,
            }
        }
    }

    fn fail(&self, route: &Route, error: &Error) {
        if self.progress.failed(route, error) {
            self.stale.notify_one();
        }
    }
}

struct Lane<'m> {
    mirror: &'m Mirror,
    source: BrokerConnection,
    target: BrokerConnection,
    /// The time of the leader's last answer, which the partitions of the present session share.
    seen: Sighting,
}

/// The appends that follow from one fetch.
#[derive(Default)]
struct Appends<'r> {
    writes: Vec<(&'r PartitionView, Vec<u8>)>,
    copied: Vec<(&'r Route, AppendStats)>,
    bytes: usize,
    /// The bytes of a guess that are not appended.
    dropped_bytes: usize,
    has_failure: bool,
}

/// The appends of a round, which wait for their commit.
struct InFlight<'m> {
    requests: Vec<(SentWrites, Vec<(&'m Route, AppendStats)>)>,
    _budget: Option<SemaphorePermit<'m>>,
}

/// The answers of one round, in the order in which they are appended.
struct Round<'m> {
    answers: Vec<Answer>,
    budget: Option<SemaphorePermit<'m>>,
}

impl<'m> Lane<'m> {
    /// Connects, and runs sessions until a connection fails.
    async fn run(
        mirror: &'m Mirror,
        routes: &'m [Route],
        mut due: Vec<&'m Route>,
        removals: Removals,
        reader: &mut Reader,
    ) -> Result<Infallible, Error> {
        // A lane has at least one route, and all have the same leaders.
        let source = connect(&mirror.source, &routes[0].source).await?;
        let target = connect(&mirror.target, &routes[0].copy).await?;
        let mut lane = Self {
            mirror,
            source,
            target,
            seen: Sighting::default(),
        };

        loop {
            // Each session gets a new shared time, so that it does not renew that of partitions that it leaves out.
            lane.seen = Sighting::at(mirror.now_ms());
            let cursors = lane.align(&due).await?;
            if !cursors.is_empty() {
                let leader_id = mirror.source.known_leader(&routes[0].source)?;
                let (connection, rack) = reader
                    .choose(&mirror.source, (leader_id, &lane.source))
                    .await;
                let session = FetchSession::new(cursors, reader.session_id, removals);
                for route in session.routes() {
                    mirror.progress.begin_session(route, &lane.seen);
                }
                // The session ends when a paused partition may join again, or when the reader has to choose again.
                let until = mirror
                    .progress
                    .next_retry(routes)
                    .into_iter()
                    .chain(reader.session_end())
                    .min();
                lane.pump(session, (&connection, &rack), until, reader)
                    .await?;
            }

            due = mirror.wait_until_due(routes).await;
        }
    }

    /// Returns a cursor for each partition whose copy can be continued.
    async fn align(&self, routes: &[&'m Route]) -> Result<Vec<Cursor<'m>>, Error> {
        let (sources, copies): (Vec<_>, Vec<_>) = routes
            .iter()
            .map(|route| (route.source.clone(), route.copy.clone()))
            .unzip();
        let copies = self.mirror.target.probe(&self.target, &copies).await?;
        let sources = self.mirror.source.ranges(&self.source, &sources).await?;
        let found: Vec<_> = routes
            .iter()
            .copied()
            .zip(sources.into_iter().zip(copies))
            .collect();

        let mut cursors = Vec::new();
        for chunk in found.chunks(CONCURRENCY_MAX) {
            let mut aligning = Vec::new();
            for (route, (source, copy)) in chunk.iter().cloned() {
                aligning.push(async move {
                    let aligned = async { self.align_one(route, source?, copy?).await };
                    aligned
                        .await
                        .inspect_err(|error| self.mirror.fail(route, error))
                        .ok()
                        .flatten()
                });
            }
            cursors.extend(join_all(aligning).await.into_iter().flatten());
        }
        Ok(cursors)
    }

    /// Checks a copy against its source, and returns the cursor at which copying goes on; `None` if the copy has
    /// diverged. `source` and `copy` are the offsets that the two logs have.
    async fn align_one(
        &self,
        route: &'m Route,
        source: Range<i64>,
        copy: Range<i64>,
    ) -> Result<Option<Cursor<'m>>, Error> {
        let mirror = self.mirror;
        let theirs = RemoteLog {
            site: &mirror.source,
            leader: &self.source,
            view: &route.source,
            offsets: source.clone(),
        };
        let ours = RemoteLog {
            site: &mirror.target,
            leader: &self.target,
            view: &route.copy,
            offsets: copy.clone(),
        };

        mirror
            .progress
            .saw_source_end(route, source.end, mirror.now_ms());
        // The last batches are compared, unless that was done before and the copy has since had no failure and no
        // other writer.
        if !mirror.progress.is_verified(route, copy.end)
            && compare::has_diverged(&theirs, &ours).await?
        {
            // The partition stops. The task that follows the topics is woken, and truncates it if the flow allows.
            mirror.progress.diverged(route, source.end, copy.end);
            mirror.stale.notify_one();
            return Ok(None);
        }

        // The markers of the copy's open transactions may be among the deleted offsets, so the first append aborts
        // those transactions. A new copy, which ends at 0, has missed nothing.
        let mut lost = Vec::new();
        if source.start > copy.end && copy.end > 0 {
            let name = route.name();
            let from = copy.end;
            let to = source.start - 1;
            tracing::warn!(
                "{}: {name}: the source deleted offsets {from} to {to} before they were copied",
                mirror.flow
            );
            lost = mirror
                .target
                .open_producers(&self.target, &route.copy)
                .await?;
        }

        mirror.progress.aligned(route, copy.end);
        let fetch_offset = copy.end.max(source.start);
        Ok(Some(Cursor {
            route,
            log_start_offset: copy.start,
            end_offset: copy.end,
            fetch_offset,
            lost,
            high_watermark: source.end,
            // No batches have been fetched yet whose sizes a guess could use.
            sample: None,
        }))
    }

    /// Copies until a partition fails, or until one that failed before is due again.
    async fn pump(
        &self,
        session: FetchSession<'m>,
        from: (&BrokerConnection, &str),
        until: Option<Instant>,
        reader: &mut Reader,
    ) -> Result<(), Error> {
        let (sender, receiver) = mpsc::channel(APPENDS_IN_FLIGHT_MAX);
        let mut acknowledging = std::pin::pin!(self.acknowledge(receiver));
        let fetched = tokio::select! {
            biased;
            ended = &mut acknowledging => return ended,
            fetched = self.fetch(session, from, sender, until, reader) => fetched,
        };
        // The last appends count even if the source is gone: group offsets wait for them.
        fetched.and(acknowledging.await)
    }

    /// Fetches, and sends the appends, until a partition fails or the session's time is over.
    async fn fetch(
        &self,
        mut session: FetchSession<'m>,
        from: (&BrokerConnection, &str),
        in_flight: mpsc::Sender<InFlight<'m>>,
        until: Option<Instant>,
        reader: &mut Reader,
    ) -> Result<(), Error> {
        let bandwidth = &self.mirror.flow.bandwidth;
        loop {
            let began = Instant::now();
            // This waits while too many rounds are uncommitted. The channel closes when `acknowledge` ends.
            let Ok(room) = in_flight.reserve().await else {
                return Ok(());
            };
            bandwidth.ready().await;

            let round = self.fetch_round(&mut session, from, reader).await;
            let Some(round) = round.inspect_err(|_| reader.failed())? else {
                tracing::info!(
                    "{}: the nearest replica does not respond; reading from the leader",
                    self.mirror.source.name()
                );
                reader.failed();
                return Ok(());
            };

            // The session's window sizes the next round by these totals, and by the time that this one takes.
            let mut harvest = Harvest::default();
            let mut requests = Vec::new();
            let mut has_failure = false;
            for answer in round.answers {
                let appends = self.take(&mut session, &answer, reader.reads_follower())?;
                harvest.fetches += 1;
                harvest.bytes += appends.bytes;
                harvest.dropped_bytes += appends.dropped_bytes;
                harvest.has_empty_share |= answer.purpose == Purpose::Share && appends.bytes == 0;
                has_failure = appends.has_failure;

                // Appends count towards the limit with their encoded size, which compression may have reduced.
                let written: usize = appends.writes.iter().map(|(_, bytes)| bytes.len()).sum();
                bandwidth.spend(written + appends.dropped_bytes);
                if !appends.writes.is_empty() {
                    let sent = self.mirror.target.send_writes(&self.target, appends.writes);
                    requests.push((sent.await?, appends.copied));
                }
                if has_failure {
                    break;
                }
            }
            if !requests.is_empty() {
                // A spread round holds its part of the mirror's memory budget until its appends are committed.
                room.send(InFlight {
                    requests,
                    _budget: round.budget,
                });
            }

            let is_over = until.is_some_and(|until| until <= Instant::now());
            // A follower that has stopped sending although the leader has more may have lost its leader.
            let is_stalled = || {
                harvest.bytes == 0
                    && reader.reads_follower()
                    && self.mirror.progress.is_behind(session.routes())
            };
            if has_failure || is_over && is_stalled() {
                reader.failed();
            }
            session.window.end_round(&harvest, began.elapsed());
            if has_failure || is_over {
                return Ok(());
            }
        }
    }

    /// Fetches once in the session, or several times at once for a backlog. `None` if a follower does not answer.
    async fn fetch_round(
        &self,
        session: &mut FetchSession<'m>,
        (connection, rack): (&BrokerConnection, &str),
        reader: &mut Reader,
    ) -> Result<Option<Round<'m>>, Error> {
        let source = &self.mirror.source;
        // Spreading makes up for long round trips, which a follower in the mirror's rack does not have. `prepare`
        // opens spare connections, and returns `None` without a backlog, budget or connections.
        let spread = if reader.reads_follower() {
            None
        } else {
            reader.spares.prepare(self.mirror, session).await
        };
        if let Some(spread) = spread {
            let fetches = session.spread(&spread.plan);
            let answers = reader.spares.fetch(source, (connection, rack), fetches);
            return Ok(Some(Round {
                answers: answers.await?,
                budget: Some(spread.budget),
            }));
        }

        let request = Fetch {
            rack,
            ..session.request()
        };
        let answer = tokio::select! {
            biased;
            answer = ask(source, connection, request, Purpose::Follow) => answer?,
            () = reader.overdue() => return Ok(None),
        };
        // The reader keeps the id, so that the lane's next session replaces this one at the broker.
        reader.session_id = answer.fetched.session_id;
        session.answered(answer.fetched.session_id);
        Ok(Some(Round {
            answers: vec![answer],
            budget: None,
        }))
    }

    /// Turns the answer to one fetch into appends, and notes the progress of its partitions.
    fn take(
        &self,
        session: &mut FetchSession<'m>,
        answer: &Answer,
        is_follower: bool,
    ) -> Result<Appends<'m>, Error> {
        let response = &answer.fetched;
        let mirror = self.mirror;
        let now_ms = self.mirror.now_ms();
        let mut appends = Appends::default();
        // A follower may lag, so only the leader's answer shows that the known ends are up to date.
        if !is_follower {
            self.seen.renew(now_ms);
        }

        for data in &response.partitions {
            let too_old = || {
                Error::new(format!(
                    "{} does not support topic ids in fetch requests; Kafka 3.1 or newer is required",
                    mirror.source.name()
                ))
            };

            // Every requested partition is found, unless the response has topic names in place of ids.
            let (at, route) = session
                .find(data.topic_id, data.partition)
                .ok_or_else(too_old)?;

            let fetched = response.batches(data);
            // A guess loses the batches that were already fetched, and all of them if it would leave a gap.
            let batches = session.continuation(at, fetched, answer.purpose);
            appends.dropped_bytes += fetched.len() - batches.len();
            // A guess that has missed says nothing about the offsets that the copy needs next.
            if batches.is_empty() && matches!(answer.purpose, Purpose::Guess(_)) {
                continue;
            }

            let checked = mirror.source.check(data.error_code);
            match checked.and_then(|()| session.take(at, data, batches, mirror.flow.settings.codec))
            {
                Ok(Some(append)) => {
                    mirror.count_fetched(route, append.copied);
                    appends.bytes += append.copied.bytes as usize;
                    appends.writes.push((&route.copy, append.bytes));
                    appends.copied.push((route, append.copied));
                }
                // There is nothing to append, which clears the failures of a copy that has caught up.
                Ok(None) => mirror.progress.succeeded(route),
                Err(error) => {
                    mirror.fail(route, &error);
                    appends.has_failure = true;
                    continue;
                }
            }

            if is_follower {
                mirror
                    .progress
                    .saw_followers_end(route, data.high_watermark)
            } else {
                mirror
                    .progress
                    .saw_source_end(route, data.high_watermark, now_ms)
            }
        }
        Ok(appends)
    }

    /// Notes committed appends, until one is refused.
    async fn acknowledge(&self, mut in_flight: mpsc::Receiver<InFlight<'m>>) -> Result<(), Error> {
        let mirror = self.mirror;
        while let Some(round) = in_flight.recv().await {
            for (sent, appends) in round.requests {
                let answers = mirror.target.written(sent).await?;
                for ((route, copied), answer) in appends.into_iter().zip(&answers) {
                    match answer {
                        Ok(offsets) => {
                            mirror.progress.appended(route, offsets.end);
                            mirror.count_committed(route, copied);
                        }
                        Err(error) => mirror.fail(route, error),
                    }
                }
                if answers.iter().any(Result::is_err) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

async fn connect(site: &Site, view: &PartitionView) -> Result<BrokerConnection, Error> {
    site.admin
        .dedicated_connection(site.known_leader(view)?)
        .await
        .context(site.name())
}
