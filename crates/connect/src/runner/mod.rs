//! Runs one connector or task: reports its status, and starts it again with back-off when it fails or panics.
//!
//! A [halt](Error::halt) protects data, and its reason may go out of sight while the danger stays. So only an
//! operator starts such a job again.
//!
//! A job is a connector or a task. The herder steers it by an `Order`: a target state, or `None` to end it. A gap
//! is a place where the topics of a change-capture source lack changes. Such a source stores its gaps with its
//! offsets, and they are shown as warnings.

mod connector;
mod dead_letters;
mod own_offsets;
mod pipeline;
mod sink;
mod sink_batch;
mod sink_questions;
mod sink_topics;
mod source;
mod source_writer;
mod stored_gaps;
mod sweep;
mod tolerance;
mod topic_creation;
mod topic_watch;
mod verification;

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::select;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

pub(crate) use self::pipeline::check_worker_converters;
use self::stored_gaps::StoredGaps;
use self::tolerance::Tolerance;
use crate::config::{Config, Harm, Secrets, Settings};
use crate::herder::{Herder, Order, RunningJob};
use crate::job::Job;
use crate::limits::{GAP_CHECK_INTERVAL, PROBATION, TRACE_BYTES_MAX};
use crate::metrics::{Counter, Counters};
use crate::store::config_state::{ConfigState, TargetState};
use crate::store::statuses::{JobState, Status};
use crate::topic_scope::TOPIC_SCOPE;
use crate::unstable::PluginKind;
use crate::{Background, Error, Plugin, Warnings};

const UNREAD_GAPS: &str = "unread gaps";

/// Starts a job that `configs` has.
pub(crate) fn start(herder: &Arc<Herder>, job: &Job, configs: &ConfigState) -> RunningJob {
    let connector = &configs.connectors[&job.connector];
    let orders = watch::Sender::new(Some(configs.target(&job.connector)));
    let (reports, status) = watch::channel(herder.status(JobState::Unassigned));
    let run = Run {
        herder: Arc::clone(herder),
        job: job.clone(),
        // A task runs with the connector's settings from the time when its own config was committed.
        connector_settings: if job.task.is_some() {
            &connector.applied
        } else {
            &connector.settings
        }
        .clone(),
        task_settings: job
            .task
            .map(|task| connector.tasks[task as usize].clone())
            .unwrap_or_default(),
        config_offset: configs.offset,
        counters: herder.metrics.register(job),
        orders: orders.subscribe(),
        reports,
        version: None,
        last_failure: None,
        warnings: Warnings::default(),
        skips: Warnings::default(),
        facts: None,
        stored_gaps: None,
        // There is nothing to redact until `review` has seen the resolved settings.
        secrets: Secrets::of(&Settings::new(), |_| false),
    };

    // The job holds the herder alive, so it has to be dropped when the worker is cancelled.
    let running = select(
        Arc::clone(herder).cancelled().boxed(),
        run.supervise().boxed(),
    );
    RunningJob {
        config_offset: configs.offset,
        status,
        orders,
        task: Background::spawn(running.map(drop).boxed()),
    }
}

/// The job's own side of a [`RunningJob`].
struct Run {
    herder: Arc<Herder>,
    job: Job,
    /// As stored. Variables are resolved at each attempt, so a corrected secret is picked up.
    connector_settings: Settings,
    task_settings: Settings,
    config_offset: i64,
    counters: Arc<Counters>,
    orders: watch::Receiver<Order>,
    reports: watch::Sender<Status>,
    version: Option<String>,
    /// The error that ended the attempt before this one, and until when a running task shows it.
    last_failure: Option<(Error, Instant)>,
    /// The warnings of the present attempt.
    warnings: Warnings,
    /// The warnings of skipped records. They outlast an attempt, since its offsets are committed.
    skips: Warnings,
    /// The figures that a sink task set last, or a source's count of gaps. They outlast an attempt,
    /// so a failed task still shows them.
    facts: Option<serde_json::Value>,
    /// `None` for other connectors than those of change capture, and for a task that has started.
    stored_gaps: Option<StoredGaps>,
    secrets: Secrets,
}

/// Whether a connector is part of a `klamm database copy`.
fn is_of_copy(config: &Config) -> bool {
    let name = config.settings().get(klamm_columns::copy::NAME);
    name.is_some_and(|name| !name.is_empty())
}

impl Run {
    /// Runs attempts until one ends without an error, or the job is ordered to end.
    async fn supervise(mut self) {
        // This is the initial back-off; `None` with `klamm.restart.enable=false`.
        let policy = self.herder.settings.restart;
        let mut backoff = policy;
        while self.order().is_some() {
            let began = Instant::now();
            self.counters.add(Counter::Starts, 1);
            let attempt = AssertUnwindSafe(self.attempt()).catch_unwind().await;
            let Err(error) = attempt.unwrap_or_else(|panic| Err(panicked(&*panic))) else {
                return;
            };

            self.counters.add(Counter::Failures, 1);
            self.report(JobState::Failed, Some(&error)).await;
            // An attempt that has outlasted the longest pause resets the back-off.
            if policy.is_some_and(|policy| began.elapsed() > policy.max_pause()) {
                backoff = policy;
            }

            // An error may ask for a longer pause, as after a server's `Retry-After`.
            let pause = match backoff.as_mut() {
                Some(backoff) if !error.is_halt() => Some(backoff.next_pause().max(error.wait())),
                _ => None,
            };
            let next = pause.map_or("waits for a restart".to_owned(), |pause| {
                format!("restarts in {pause:?}")
            });
            let reason = self.shown(&error);
            tracing::error!(
                "{} {} failed and {next}: {reason}",
                self.job.kind(),
                self.job
            );

            // An order to end cuts the wait short. So does a new order to stop, which the next attempt reports. A
            // job that failed while stopped keeps waiting, or it would retry without a pause.
            let failed_under = self.order();
            tokio::select! {
                () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
                _ = self.orders.wait_for(|order| order.is_none_or(|target| target == TargetState::Stopped && *order != failed_under)) => {}
            }
            // Only a task goes on showing its error after the restart.
            self.last_failure = self.job.task.map(|_| (error, Instant::now() + PROBATION));
        }
    }

    /// Runs the job once, until it fails or is ordered to end. The large futures are boxed to keep this one small.
    async fn attempt(&mut self) -> Result<(), Error> {
        let herder = Arc::clone(&self.herder);
        let (plugin, config) = herder.configure(&self.connector_settings)?;
        self.review(plugin, &config)?;
        self.stored_gaps = StoredGaps::of(plugin, &config);

        let version = Some(plugin.plugin_version().to_owned());
        if self.job.task.is_none() {
            self.version = version;
            return connector::run(self, plugin, &config).boxed().await;
        }

        // As in Kafka, a task has a version from the moment at which its transforms and converters exist.
        let pipeline = pipeline::Pipeline::new(&herder, &config, &self.connector_settings)?;
        self.version = version;
        let tolerance = Tolerance::new(self, &config, matches!(plugin.kind(), PluginKind::Sink(_)))
            .boxed()
            .await?;
        if !self.wait_until_started().await {
            return Ok(());
        }

        // A task that has started reports its gaps itself.
        let stores_gaps = self.stored_gaps.take().is_some();
        let parts = TaskParts {
            settings: herder
                .settings
                .resolve_for_task(&self.task_settings, &self.connector_settings),
            config,
            pipeline,
            tolerance: Arc::new(tolerance),
        };
        match plugin.kind() {
            PluginKind::Source(factory) => {
                source::run(self, &**factory, parts, stores_gaps)
                    .boxed()
                    .await
            }
            PluginKind::Sink(factory) => sink::run(self, &**factory, parts).boxed().await,
            _ => Err(Error::new(format!("{} is not a connector", plugin.class()))),
        }
    }

    /// Notes the secrets to redact, and warns of settings that the connector would ignore. Stored settings may be
    /// older than the validation that would refuse them, so they stop a job only if it would expose data.
    fn review(&mut self, plugin: &Plugin, config: &Config) -> Result<(), Error> {
        let definition = plugin.config();
        // If the worker checks ACLs, the reader of a trace may lack the right to the connector's variables. So
        // every value that a config provider has filled in counts as a secret.
        let is_provided = |name: &str| {
            self.herder.settings.checks_rights
                && self.connector_settings.get(name) != config.settings().get(name)
        };
        self.secrets = Secrets::of(config.settings(), |name| {
            definition.is_password(name) || is_provided(name)
        });

        self.warnings = Warnings::default();
        // The plug-in does not know `klamm.topics`, which the worker itself obeys.
        for remark in plugin
            .review(config.settings())
            .into_iter()
            .filter(|remark| remark.name != TOPIC_SCOPE)
        {
            if remark.harm == Harm::Exposes {
                return Err(Error::halt(format!(
                    "the connector would copy data that its settings are meant to hide; change the settings: {}",
                    remark.message
                )));
            }
            // The connector's status has the warning once for all its tasks.
            if self.job.task.is_none() {
                self.warnings.set(
                    &remark.name,
                    &format!("connector {}: {}", self.job, remark.message),
                );
            }
        }
        Ok(())
    }

    /// Returns an error as the log may show it.
    fn shown(&self, error: &Error) -> String {
        self.secrets.redact(&error.to_string())
    }

    fn order(&mut self) -> Order {
        self.orders.has_changed().ok()?;
        *self.orders.borrow_and_update()
    }

    fn task_number(&self) -> usize {
        self.job.task.unwrap_or(0) as usize
    }

    /// Reports a pause for as long as it lasts. Returns false if the job is to end.
    async fn wait_until_started(&mut self) -> bool {
        loop {
            let state = match self.order() {
                None => return false,
                Some(TargetState::Started) => break,
                Some(TargetState::Stopped) if self.job.task.is_none() => JobState::Stopped,
                // A task has no stopped state. It pauses until the stop removes it.
                Some(_) => JobState::Paused,
            };
            self.report(state, None).await;

            // A task that has not started shows the stored gaps. The connector does so only if it has no tasks, or
            // is stopped and thus loses them.
            let has_tasks = self
                .herder
                .configs
                .state()
                .find(&self.job)
                .is_some_and(|connector| !connector.tasks.is_empty());
            if self.stored_gaps.is_some()
                && (self.job.task.is_some() || state == JobState::Stopped || !has_tasks)
            {
                Box::pin(self.report_stored_gaps(state)).await;
            } else if self.counters.source.gaps().is_some() {
                // A paused capture keeps reporting, since its database retains more and more of its log.
                let _ = timeout(GAP_CHECK_INTERVAL, self.orders.changed()).await;
            } else {
                let _ = self.orders.changed().await;
            }
        }

        // The task reports the gaps from now on.
        if self.stored_gaps.is_some() && self.job.task.is_none() {
            self.show_gaps(&[]);
        }
        true
    }

    /// Reads and reports the stored gaps. Returns at the next order, or when the next check is due.
    /// They are checked repeatedly, because the last task may store its offsets late, and an
    /// operator may reset them.
    async fn report_stored_gaps(&mut self, state: JobState) {
        let Some(stored) = &mut self.stored_gaps else {
            return;
        };
        let read = tokio::select! {
            _ = self.orders.changed() => return,
            read = stored.read(&self.herder, &self.job.connector) => read,
        };

        match &read {
            Ok(messages) => self.show_gaps(messages),
            Err(error) => {
                let message = format!(
                    "cannot read the connector's stored list of missing changes (gaps): \
                    {}",
                    self.shown(error)
                );
                self.warnings.set(UNREAD_GAPS, &message);
            }
        }
        self.report(state, None).await;
        let _ = timeout(GAP_CHECK_INTERVAL, self.orders.changed()).await;
    }

    fn show_gaps(&self, messages: &[String]) {
        self.warnings.clear(UNREAD_GAPS);
        stored_gaps::show(&self.warnings, messages);
        self.counters.source.set_gaps(messages.len());
    }

    /// Writes the status if it has changed. A running task's error is one that it is retrying, or one
    /// that it may meet again: a task that fails at the same record each time never looks healthy.
    async fn report(&mut self, state: JobState, error: Option<&Error>) {
        let recent = self
            .last_failure
            .as_ref()
            .filter(|(_, until)| state == JobState::Running && Instant::now() < *until);
        let error = error.or(recent.map(|(error, _)| error));
        let trace = error.map(|error| self.secrets.redact(&trace(error)));

        // Only a source that looks for gaps has a count. A sink sets `facts` directly.
        if let Some(gaps) = self.counters.source.gaps() {
            // The source of a `klamm database copy` also reports its tables. It hands each report over once, so the
            // previous one is kept until there is another.
            let earlier = || self.facts.take()?.as_object_mut()?.remove("copy");
            let copy = self.counters.source.take_copy_facts().or_else(earlier);

            let mut facts = serde_json::Map::new();
            facts.extend((gaps > 0).then(|| ("gaps".to_owned(), gaps.into())));
            facts.extend(copy.map(|copy| ("copy".to_owned(), copy)));
            self.facts = (!facts.is_empty()).then(|| facts.into());
        }
        let warnings = [self.warnings.messages(), self.skips.messages()].concat();
        let is_unchanged = {
            let last = self.reports.borrow();
            last.state == state
                && last.trace == trace
                && last.warnings == warnings
                && last.facts == self.facts
        };
        if is_unchanged {
            return;
        }

        self.counters.note_facts(self.facts.as_ref());
        let version = self.version.clone();
        let facts = self.facts.clone();
        let status = Status {
            trace,
            warnings,
            facts,
            version,
            ..self.herder.status(state)
        };
        self.reports.send_replace(status.clone());
        self.herder.statuses.put(&self.job, Some(status)).await;
    }

    async fn note_topic(&self, topic: &str) {
        if self.herder.settings.tracks_topics {
            self.herder.statuses.note_topic(&self.job, topic).await;
        }
    }
}

/// The parts that source and sink tasks have in common.
struct TaskParts {
    /// The task's own settings.
    settings: Settings,
    /// The connector's settings.
    config: Config,
    pipeline: pipeline::Pipeline,
    tolerance: Arc<Tolerance>,
}

fn trace(error: &Error) -> String {
    format!("{}\n", shortened(&error.trace()))
}

fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(TRACE_BYTES_MAX)]
}

fn panicked(panic: &(dyn Any + Send)) -> Error {
    let message = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or(panic.downcast_ref::<&str>().copied());
    Error::new(format!(
        "The connector panicked: {}",
        message.unwrap_or("it gave no reason")
    ))
}
