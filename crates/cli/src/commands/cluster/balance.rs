//! `klamm cluster balance`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::Args;
use klamm_client::Admin;
use klamm_operations::balance::{Execution, Load, Measure, Options, Plan, Progress, Step};
use klamm_operations::units::shown_bytes;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::signals::asked_to_stop_or;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::progress_line::ProgressLine;
use crate::terminal::quantities::{duration, size};
use crate::terminal::table::Table;

/// The width of the bar of the broker with the most replicas.
const BAR_WIDTH: u64 = 16;
/// The time between two lines of progress when there is no terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

const EXAMPLES: &str = "\
Replicas are moved in batches of about a minute. Ctrl-C cancels the current
batch and removes the throttles; run the command again to continue. It also
works with Apache Kafka.

Examples:
  klamm cluster balance
  klamm cluster balance --steps --exclude 'logs-*'
  klamm cluster balance --execute --throttle 100MB

With klamm.balance.enable=true, the cluster balances itself automatically.";

/// Balance replicas, disk usage, traffic and leadership across brokers and log directories
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Balance {
    /// Do not move this topic; a trailing * matches a prefix
    #[arg(long, value_name = "TOPIC", value_delimiter = ',')]
    exclude: Vec<String>,

    /// Do not move replicas to this broker
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    exclude_broker: Vec<i32>,

    /// Move replicas off disks whose usage exceeds this percentage [default: the cluster's setting, or 85]
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u64).range(1..=100))]
    disk_max_percent: Option<u64>,

    /// How long to measure traffic before planning; 0s ignores traffic
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration)]
    watch: Duration,

    /// Reassignment throttle per broker, in bytes per second
    #[arg(long, value_name = "BYTES", default_value = "50MiB", value_parser = rate)]
    throttle: u64,

    /// List every step of the plan
    #[arg(long)]
    steps: bool,

    /// Print the plan as JSON
    #[arg(long)]
    json: bool,

    /// Execute the plan
    #[arg(short = 'x', long)]
    execute: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Balance {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        if !self.execute {
            let plan = self.show_plan(&admin).await?;
            return self.say(
                (!plan.steps.is_empty()).then_some("Nothing was changed; add --execute to do it."),
            );
        }

        let is_stopped = AtomicBool::new(false);
        // A second signal is for a cluster that does not answer.
        let signals = async {
            asked_to_stop_or(None).await;
            is_stopped.store(true, Ordering::Relaxed);
            note(
                "stopping; a second signal exits immediately, and leaves the reassignments and throttles for \
             the next run",
            );
            asked_to_stop_or(None).await;
        };
        tokio::select! {
            result = self.execute(&admin, &is_stopped) => result,
            () = signals => Err(Failure::new("stopped; run the command again to remove the throttles")),
        }
    }

    async fn execute(&self, admin: &Admin, is_stopped: &AtomicBool) -> Result<(), Failure> {
        let is_quiet_terminal = true;
        let mut line = ProgressLine::new(is_quiet_terminal);
        let mut logged_at = Instant::now();
        let mut execution = Execution::new(
            admin,
            self.throttle,
            is_stopped,
            move |progress: Progress| {
                line.show(|| progress.to_string());
                if !line.is_shown() && logged_at.elapsed() >= LOG_INTERVAL {
                    logged_at = Instant::now();
                    note(&progress.to_string());
                }
            },
        );

        // This finishes the moves of a run that was killed, so it comes before the plan. It fails if the cluster
        // balances itself or drains a broker.
        execution.prepare().await?;
        let plan = self.show_plan(admin).await?;
        let left_out = execution.run(&plan).await?;
        // The execution owns the progress line, which is cleared when it is dropped.
        drop(execution);

        match left_out {
            0 => self.say(
                (!plan.steps.is_empty())
                    .then_some("All steps are done, and the throttles have been removed."),
            ),
            _ => Err(Failure::new(format!(
                "{left_out} of {} steps were skipped, because their partitions or disks have changed; run \
                 the command again",
                plan.steps.len()
            ))),
        }
    }

    async fn show_plan(&self, admin: &Admin) -> Result<Plan, Failure> {
        let mut options = Options::default();
        options.excluded_topics = self.exclude.clone();
        options.excluded_brokers = self.exclude_broker.iter().copied().collect();
        options.disk_percent_max = self.disk_max_percent;
        options.traffic_sample = self.watch;

        let plan = Plan::make(admin, &options).await?;
        if let Some(id) = self
            .exclude_broker
            .iter()
            .find(|id| plan.brokers.iter().all(|broker| broker.id != **id))
        {
            return Err(klamm_backlog::Error::NoSuchBroker(*id).into());
        }

        let mut output = Output::stdout();
        if self.json {
            output.json(&as_json(&plan))?
        } else {
            output.line(self.as_text(&plan))?
        }
        output.flush().map(|()| plan)
    }

    fn say(&self, line: Option<&str>) -> Result<(), Failure> {
        let mut output = Output::stdout();
        if let Some(line) = line
            && !self.json
        {
            output.line(line)?;
        }
        output.flush()
    }

    fn as_text(&self, plan: &Plan) -> String {
        let mut parts = vec![brokers(plan).render()];
        if plan
            .brokers
            .iter()
            .any(|broker| broker.directories.len() > 1)
        {
            parts.push(directories(plan).render());
        }
        if self.steps && !plan.steps.is_empty() {
            parts.push(steps(plan).render());
        }
        parts.push(skews(plan).render());

        let notes: String = plan
            .notes
            .iter()
            .map(|note| format!("Note: {note}.\n"))
            .collect();
        parts.push(if plan.steps.is_empty() {
            format!("{notes}There is nothing to move.")
        } else {
            format!("{notes}The plan is to {}.", plan.summary())
        });
        parts.join("\n")
    }
}

fn rate(text: &str) -> Result<u64, String> {
    let bytes = size(text).ok().map(i64::unsigned_abs);
    bytes
        .filter(|bytes| *bytes >= 1024)
        .ok_or_else(|| "expected a rate of at least 1KiB, such as 50MB or 50000000".to_owned())
}

fn changed(before: String, after: String) -> String {
    if before == after {
        before
    } else {
        format!("{before} → {after}")
    }
}

fn cell(measure: Measure, before: &Load, after: &Load) -> String {
    let shown = |load: &Load| match measure {
        Measure::Replicas | Measure::Leaders => load.of(measure).to_string(),
        Measure::Bytes => shown_bytes(load.bytes),
        _ => format!("{}/s", shown_bytes(load.of(measure))),
    };
    changed(shown(before), shown(after))
}

fn percent(before: Option<u64>, after: Option<u64>) -> String {
    let shown =
        |percent: Option<u64>| percent.map_or("-".to_owned(), |percent| format!("{percent} %"));
    changed(shown(before), shown(after))
}

/// Returns a row for each broker, with bars for its replicas and the use of its fullest disk. A `>` in the header
/// aligns a column to the right.
fn brokers(plan: &Plan) -> Table {
    let header = [
        ">BROKER",
        "RACK",
        "STATE",
        "BEFORE",
        "AFTER",
        ">REPLICAS",
        ">LEADERS",
        ">BYTES",
        ">TRAFFIC",
        ">DISK",
    ];

    let most = plan
        .brokers
        .iter()
        .map(|broker| broker.before.replicas.max(broker.after.replicas))
        .max()
        .unwrap_or(0);
    let bar = |load: &Load| "█".repeat((load.replicas * BAR_WIDTH).div_ceil(most.max(1)) as usize);

    let mut table = Table::new(&header);
    for broker in &plan.brokers {
        let disks = || broker.directories.iter();
        table.row([
            broker.id.to_string(),
            broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
            broker.state.to_string(),
            bar(&broker.before),
            bar(&broker.after),
            cell(Measure::Replicas, &broker.before, &broker.after),
            cell(Measure::Leaders, &broker.before, &broker.after),
            cell(Measure::Bytes, &broker.before, &broker.after),
            cell(Measure::Traffic, &broker.before, &broker.after),
            percent(
                disks()
                    .filter_map(|directory| directory.percent_before)
                    .max(),
                disks()
                    .filter_map(|directory| directory.percent_after)
                    .max(),
            ),
        ]);
    }
    table
}

fn directories(plan: &Plan) -> Table {
    let mut table = Table::new(&[
        ">BROKER",
        "DIRECTORY",
        ">REPLICAS",
        ">BYTES",
        ">TRAFFIC",
        ">DISK",
    ]);
    for broker in &plan.brokers {
        for directory in &broker.directories {
            let [replicas, bytes, traffic] = [Measure::Replicas, Measure::Bytes, Measure::Traffic]
                .map(|of| cell(of, &directory.before, &directory.after));
            let disk = percent(directory.percent_before, directory.percent_after);
            table.row([
                broker.id.to_string(),
                directory.path.clone(),
                replicas,
                bytes,
                traffic,
                disk,
            ]);
        }
    }
    table
}

fn steps(plan: &Plan) -> Table {
    let ids = |ids: &[i32]| {
        ids.iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(",")
    };

    let mut table = Table::new(&["PARTITION", "REPLICAS", ">SIZE", "REASON", "DIRECTORIES"]);
    for step in &plan.steps {
        let paths: Vec<_> = step
            .directories
            .iter()
            .map(|(id, path)| format!("{id}:{path}"))
            .collect();
        let replicas = changed(ids(&step.before), ids(&step.after));
        table.row([
            step.partition.to_string(),
            replicas,
            shown_bytes(step.bytes),
            step.reason.to_string(),
            paths.join(" "),
        ]);
    }
    table
}

fn skews(plan: &Plan) -> Table {
    let mut table = Table::new(&["MEASURE", ">FURTHEST FROM EVEN", ""]);
    for measure in Measure::ALL {
        let skew = plan.skew(measure);
        let verdict = match (skew.is_uneven, skew.stays_uneven) {
            (_, true) => "stays uneven",
            (true, false) => "becomes even",
            (false, false) => "even enough",
        };
        let distance = changed(
            format!("{:.0} %", skew.before),
            format!("{:.0} %", skew.after),
        );
        table.row([measure.to_string(), distance, verdict.to_owned()]);
    }
    table
}

fn as_json(plan: &Plan) -> Value {
    let load = |load: &Load| {
        json!({
            "replicas": load.replicas,
            "bytes": load.bytes,
            "traffic": load.traffic,
            "leaders": load.leaders,
            "leader_traffic": load.leader_traffic,
        })
    };

    let brokers = plan.brokers.iter().map(|broker| {
        let directories = broker.directories.iter().map(|directory| {
            json!({
                "path": directory.path,
                "before": load(&directory.before),
                "after": load(&directory.after),
                "percent_before": directory.percent_before,
                "percent_after": directory.percent_after,
            })
        });
        json!({
            "id": broker.id,
            "rack": broker.rack,
            "state": broker.state.to_string(),
            "before": load(&broker.before),
            "after": load(&broker.after),
            "directories": directories.collect::<Value>(),
        })
    });

    let step = |step: &Step| {
        json!({
            "topic": *step.partition.topic,
            "partition": step.partition.partition,
            "before": step.before,
            "after": step.after,
            "directories": step.directories,
            "bytes": step.bytes,
            "reason": step.reason.to_string(),
        })
    };

    json!({
        "brokers": brokers.collect::<Value>(),
        "steps": plan.steps.iter().map(step).collect::<Value>(),
        "copied_bytes": plan.copied_bytes(),
        "notes": plan.notes,
    })
}
