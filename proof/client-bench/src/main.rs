//! Runs the same loads through `klamm-client` and the `rdkafka` crate, and prints a table that compares them.
//!
//! usage: klamm-client-bench KLAMM [cpu|latency|run]
//!
//! The clients take turns within each round, so a change in the machine's load hits both. The exit status is 1 if
//! a load fails or an aim is missed. docs/client/README.md has the method and the figures.

mod broker;
mod handlers;
mod klamm;
mod load;
mod rival;

use std::time::Duration;

use self::broker::Broker;
use self::load::{RECORDS, Result, Target};

const ROUNDS: usize = 5;
/// The most that `klamm-client` may need, as a part of what `rdkafka` needs.
const PRODUCE_AIM: f64 = 1.0 / 2.0;
const CONSUME_AIM: f64 = 1.0 / 3.0;
const P99_AIM: f64 = 1.0;

/// One figure of both clients, in each round.
struct Row {
    name: String,
    ratio_max: f64,
    klamm: Vec<f64>,
    rdkafka: Vec<f64>,
}

impl Row {
    fn new(name: &str, ratio_max: f64) -> Self {
        Self {
            name: name.to_owned(),
            ratio_max,
            klamm: Vec::new(),
            rdkafka: Vec::new(),
        }
    }

    /// Prints the row, and returns whether its aim is met.
    fn print(mut self) -> bool {
        self.klamm.sort_by(f64::total_cmp);
        self.rdkafka.sort_by(f64::total_cmp);
        let median = |sorted: &[f64]| sorted[ROUNDS / 2];
        let cell = |sorted: &[f64]| {
            format!(
                "{:.2} ({:.2}–{:.2})",
                median(sorted),
                sorted[0],
                sorted[ROUNDS - 1]
            )
        };
        let ratio = median(&self.klamm) / median(&self.rdkafka);
        let is_met = ratio <= self.ratio_max;
        let aim = format!(
            "{}≤ {:.2}",
            if is_met { "" } else { "not " },
            self.ratio_max
        );
        println!(
            "| {} | {} | {} | {ratio:.2} ({aim}) |",
            self.name,
            cell(&self.klamm),
            cell(&self.rdkafka)
        );
        is_met
    }
}

#[tokio::main]
async fn main() -> Result {
    let mut arguments = std::env::args().skip(1);
    let (binary, part) = (arguments.next(), arguments.next());
    let (Some(binary), None | Some("cpu" | "latency" | "run")) = (binary, part.as_deref()) else {
        return Err("usage: klamm-client-bench KLAMM [cpu|latency|run]".into());
    };
    let broker = Broker::start(&binary)?;

    // This load comes first, since it reports the peak of the whole process's memory.
    if matches!(part.as_deref(), None | Some("run")) && !handlers::measure(&broker).await? {
        return Err("an aim of `run` is missed".into());
    }
    if part.as_deref() == Some("run") {
        return Ok(());
    }

    let mut rows = Vec::new();
    if part.as_deref() != Some("latency") {
        rows.extend(measure_cpu(&broker).await?);
    }
    if part.as_deref() != Some("cpu") {
        for linger_ms in ["0", "5"] {
            rows.push(measure_latency(&broker, linger_ms).await?);
        }
    }
    println!(
        "| | `klamm-client` | `rdkafka`, librdkafka {} | Ratio (aim) |",
        rival::version()
    );
    println!("|---|---|---|---|");
    let missed = rows
        .into_iter()
        .map(Row::print)
        .filter(|is_met| !is_met)
        .count();
    if missed > 0 {
        Err(format!("{missed} of the aims are missed").into())
    } else {
        Ok(())
    }
}

async fn measure_cpu(broker: &Broker) -> Result<[Row; 4]> {
    let mut awaited = Row::new(
        "Producing with a future for each record, CPU µs",
        PRODUCE_AIM,
    );
    let mut flushed = Row::new("Producing with one flush, CPU µs", PRODUCE_AIM);
    let mut streamed = Row::new("Consuming with `recv`, CPU µs", CONSUME_AIM);
    let mut polled = Row::new("Consuming with `next` or `poll`, CPU µs", CONSUME_AIM);
    for _ in 0..ROUNDS {
        let mut targets = Vec::new();
        for _ in 0..4 {
            targets.push(broker.create_topic().await?);
        }
        awaited
            .klamm
            .push(cpu_per_record(klamm::produce_awaiting(targets[0].clone())).await?);
        awaited
            .rdkafka
            .push(cpu_per_record(rival::produce_awaiting(targets[1].clone())).await?);
        flushed
            .klamm
            .push(cpu_per_record(klamm::produce_flushing(targets[2].clone())).await?);
        flushed
            .rdkafka
            .push(cpu_per_record(rival::produce_flushing(targets[3].clone())).await?);
        // Both consumers read the same batches. Reading also proves that these producers wrote every record.
        streamed
            .klamm
            .push(cpu_per_record(klamm::consume_singly(targets[0].clone())).await?);
        streamed
            .rdkafka
            .push(cpu_per_record(rival::consume_singly(targets[0].clone())).await?);
        polled
            .klamm
            .push(cpu_per_record(klamm::consume_batches(targets[3].clone())).await?);
        polled
            .rdkafka
            .push(cpu_per_record(rival::consume_polling(targets[3].clone())).await?);
        broker.delete_topics(&targets).await?;
    }
    Ok([awaited, flushed, streamed, polled])
}

async fn measure_latency(broker: &Broker, linger_ms: &'static str) -> Result<Row> {
    let mut row = Row::new(
        &format!("From `send` to `recv` with `linger.ms={linger_ms}`, p99 ms"),
        P99_AIM,
    );
    for _ in 0..ROUNDS {
        let targets: [Target; 2] = [broker.create_topic().await?, broker.create_topic().await?];
        row.klamm
            .push(run(klamm::p99_ms(targets[0].clone(), linger_ms)).await?);
        row.rdkafka
            .push(run(rival::p99_ms(targets[1].clone(), linger_ms)).await?);
        broker.delete_topics(&targets).await?;
    }
    Ok(row)
}

/// Returns the microseconds of CPU that all threads of this process spend on one record of a load.
async fn cpu_per_record(load: impl Future<Output = Result> + Send + 'static) -> Result<f64> {
    let cpu = || {
        Duration::try_from(rustix::time::clock_gettime(
            rustix::time::ClockId::ProcessCPUTime,
        ))
    };
    let before = cpu()?;
    run(load).await?;
    Ok((cpu()? - before).as_secs_f64() * 1e6 / RECORDS as f64)
}

/// Runs a load in a task, as a service would.
async fn run<T: Send + 'static>(
    load: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    const PATIENCE: Duration = Duration::from_secs(120);
    tokio::time::timeout(PATIENCE, tokio::spawn(load)).await??
}
