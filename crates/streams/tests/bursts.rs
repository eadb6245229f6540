//! One record causes far more async calls than a transaction has time for.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use klamm_harness::waiting::{PATIENCE, until_async};
use klamm_streams::{
    AsyncCalls, BoxError, Buffer, EmitStrategy, JoinWindows, KStream, ProcessResult, Processor,
    ProcessorContext, PunctuationId, PunctuationType, Record, Retries, SessionWindows,
    StoreBuilder, StreamsBuilder, StreamsConfig, StreamsError, TestRecord, TimeWindows, Topology,
    TopologyTestDriver, with_stores,
};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::embedded::Outcome;
use crate::mortal::Mortal;
use crate::site::{Site, metric};

const KEYS: usize = 600;
const IN_FLIGHT: usize = 10;
const MINUTE: Duration = Duration::from_secs(60);
/// The key of the record that causes the burst.
const TRIGGER: &str = "trigger";

/// The service behind the calls. Each call takes one of its permits.
struct Service {
    permits: Semaphore,
    begun: AtomicUsize,
}

impl Service {
    fn with_permits(count: usize) -> Arc<Self> {
        Arc::new(Self {
            permits: Semaphore::new(count),
            begun: AtomicUsize::new(0),
        })
    }

    /// Calls it for each key, and writes the keys to `out`.
    fn call_for(self: &Arc<Self>, keys: &KStream<String, String>, site: &Site) {
        let service = self.clone();
        let limits = AsyncCalls::at_most(IN_FLIGHT).timeout(2 * PATIENCE);
        keys.filter(|_, key| key != TRIGGER)
            .map_values_async(limits, move |_, key| {
                let service = service.clone();
                let key = key.clone();
                async move {
                    service.begun.fetch_add(1, Ordering::Relaxed);
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    service.permits.acquire().await?.forget();
                    Ok::<_, BoxError>(key)
                }
            })
            .to(site.topic("out"));
    }
}

#[derive(Clone, Copy, Debug)]
enum Burst {
    Suppress,
    Windows,
    Sessions,
    LeftJoin,
    Punctuation,
    Cache,
}

fn topology(burst: Burst, site: &Site, service: &Arc<Service>) -> Topology {
    let builder = StreamsBuilder::new();
    let usage = builder.stream::<String, String>(site.topic("usage"));
    let windows = usage
        .group_by_key()
        .windowed_by(TimeWindows::of_size(MINUTE));
    let on_close = EmitStrategy::OnWindowClose;
    let first = |first: String, _: &String| first;
    let of_windows = |table: klamm_streams::KTable<_, String>| {
        table
            .to_stream()
            .map(|_, key: &String| (key.clone(), key.clone()))
    };

    let keys = match burst {
        Burst::Suppress => of_windows(
            windows
                .reduce(first, "keys")
                .suppress_until_window_closes(Buffer::unbounded()),
        ),
        Burst::Windows => of_windows(windows.emit_strategy(on_close).reduce(first, "keys")),
        Burst::Sessions => {
            let sessions = SessionWindows::of_inactivity_gap(MINUTE);
            let sessions = usage.group_by_key().windowed_by_sessions(sessions);
            of_windows(sessions.emit_strategy(on_close).reduce(first, "keys"))
        }
        Burst::LeftJoin => {
            let nothing = builder.stream::<String, String>(site.topic("nothing"));
            usage.left_join(
                &nothing,
                |key, _| key.clone(),
                JoinWindows::of_difference(MINUTE),
            )
        }
        Burst::Punctuation => {
            let waiting = StoreBuilder::key_value::<String, String>("waiting");
            usage.process(with_stores(|| Release, [waiting], &[]))
        }
        Burst::Cache => usage.group_by_key().reduce(first, "keys").to_stream(),
    };
    service.call_for(&keys, site);
    builder.build().unwrap()
}

/// Keeps all keys, and forwards them in a punctuation once the trigger is among them.
struct Release;

impl Processor<String, String> for Release {
    type Key = String;
    type Value = String;

    fn init(&mut self, context: &ProcessorContext<'_, String, String>) -> ProcessResult {
        context.schedule(Duration::from_millis(500), PunctuationType::WallClockTime);
        Ok(())
    }

    fn process(
        &mut self,
        record: Record<'_, String, String>,
        context: &ProcessorContext<'_, String, String>,
    ) -> ProcessResult {
        let waiting = context.key_value_store::<String, String>("waiting")?;
        waiting.put(record.key.unwrap(), record.value)
    }

    fn punctuate(
        &mut self,
        _: PunctuationId,
        time: i64,
        context: &ProcessorContext<'_, String, String>,
    ) -> ProcessResult {
        let waiting = context.key_value_store::<String, String>("waiting")?;
        if waiting.get(&TRIGGER.to_owned())?.is_none() {
            return Ok(());
        }
        for key in keys() {
            if waiting.get(&key)?.is_some() {
                if context.must_pause() {
                    break;
                }
                context.forward(Record::new(Some(&key), Some(&key), time))?;
                waiting.put(&key, None)?;
            }
        }
        Ok(())
    }
}

fn keys() -> Vec<String> {
    (0..KEYS).map(|number| format!("{number:04}")).collect()
}

async fn site_with_burst() -> Outcome<Site> {
    let site = Site::with(&[("usage", 1), ("nothing", 1)]).await?;
    for key in keys() {
        site.send("usage", None, (&key, &key), 0).await?;
    }
    // Its time also pushes the windows out of their store's retention.
    site.send("usage", None, (TRIGGER, TRIGGER), 3_600_000)
        .await?;
    site.flush().await?;
    Ok(site)
}

/// The service stops halfway. Results must be committed by then, and a successor of the killed
/// instance, without its files, must send exactly the rest.
async fn commits_between_steps(burst: Burst) -> Outcome {
    let site = site_with_burst().await?;
    let service = Service::with_permits(KEYS / 2);
    let mut config = site.config("a", &[])?;
    config.set("commit.interval.ms", "20")?;
    let killed = Mortal::start(topology(burst, &site, &service), config.clone()).await?;
    let mut results = site.results(IN_FLIGHT * 4).await?;
    killed.kill();

    for task in std::fs::read_dir(config.state_dir.join(&site.id))? {
        // The file with the process id stays, and gives the successor its tasks at once.
        let _ = std::fs::remove_dir_all(task?.path());
    }
    let service = Service::with_permits(KEYS);
    let streams = site.start(topology(burst, &site, &service), &[]).await?;
    results.extend(site.results(KEYS - results.len()).await?);
    streams.close().await?;
    results.extend(site.further_results().await?);

    results.sort();
    assert_eq!(results, keys());
    assert!(service.begun.load(Ordering::Relaxed) <= KEYS - IN_FLIGHT * 4);
    Ok(())
}

#[tokio::test]
async fn suppress_commits_between_steps() -> Outcome {
    commits_between_steps(Burst::Suppress).await
}

#[tokio::test]
async fn closing_windows_commit_between_steps() -> Outcome {
    commits_between_steps(Burst::Windows).await
}

#[tokio::test]
async fn closing_sessions_commit_between_steps() -> Outcome {
    commits_between_steps(Burst::Sessions).await
}

#[tokio::test]
async fn a_left_join_commits_between_steps() -> Outcome {
    commits_between_steps(Burst::LeftJoin).await
}

#[tokio::test]
async fn a_punctuation_commits_between_steps() -> Outcome {
    commits_between_steps(Burst::Punctuation).await
}

#[tokio::test]
async fn a_cache_commits_between_steps() -> Outcome {
    commits_between_steps(Burst::Cache).await
}

#[tokio::test]
async fn a_task_that_waits_for_its_calls_says_so_and_holds_up_nothing_else() -> Outcome {
    let site = site_with_burst().await?;
    let service = Service::with_permits(0);
    let builder = StreamsBuilder::new();
    let usage = builder.stream::<String, String>(site.topic("usage"));
    service.call_for(
        &usage
            .group_by_key()
            .reduce(|first, _| first, "keys")
            .to_stream(),
        &site,
    );
    builder
        .stream::<String, String>(site.topic("nothing"))
        .to(site.topic("out"));
    let streams = site.start(builder.build()?, &[]).await?;

    until_async("the stall is reported", async || {
        streams
            .stalls()
            .iter()
            .any(|stall| stall.cause() == "calls")
    })
    .await;
    assert!(metric(&streams, "stalled-seconds") >= 10.0);
    // The first commit may come after fewer records than there is room for calls.
    assert!((1..=IN_FLIGHT).contains(&service.begun.load(Ordering::Relaxed)));

    site.send("nothing", None, ("", "another task"), 0).await?;
    assert_eq!(site.results(1).await?, ["another task"]);
    let answer = streams
        .store::<String, String>("keys")
        .get("0000".to_owned())
        .await?;
    assert_eq!(answer.value.as_deref(), Some("0000"));

    let closed = timeout(PATIENCE, streams.close_within(Duration::from_millis(100))).await?;
    assert!(
        matches!(closed, Err(StreamsError::CloseTimedOut(_))),
        "{closed:?}"
    );
    Ok(())
}

/// `flat_map` cannot pause, so the thread blocks. No transaction may be open meanwhile.
#[tokio::test]
async fn a_burst_that_cannot_pause_outlasts_the_transaction_timeout() -> Outcome {
    let site = Site::with(&[("usage", 1), ("audit", 1)]).await?;
    let service = Service::with_permits(0);
    let builder = StreamsBuilder::new();
    let usage = builder.stream::<String, String>(site.topic("usage"));
    usage.to(site.topic("audit"));
    service.call_for(
        &usage.flat_map_values(|value| if value == TRIGGER { keys() } else { vec![] }),
        &site,
    );
    let streams = site
        .start(builder.build()?, &[("transaction.timeout.ms", "5000")])
        .await?;
    for value in ["first", TRIGGER] {
        site.send("usage", None, ("", value), 0).await?;
    }

    until_async("the blocked thread is reported", async || {
        streams
            .stalls()
            .iter()
            .any(|stall| stall.cause() == "calls")
    })
    .await;
    service.permits.add_permits(KEYS);
    assert_eq!(site.results(KEYS).await?, keys());
    assert_eq!(service.begun.load(Ordering::Relaxed), KEYS);

    // The next burst gets no answers, and closing ends the wait for them.
    site.send("usage", None, ("", TRIGGER), 0).await?;
    until_async("it waits again", async || {
        service.begun.load(Ordering::Relaxed) > KEYS
    })
    .await;
    let closed = streams.close_within(Duration::from_millis(100)).await;
    assert!(
        matches!(closed, Err(StreamsError::CloseTimedOut(_))),
        "{closed:?}"
    );
    until_async("the thread has ended", async || streams.state().has_ended()).await;
    Ok(())
}

#[tokio::test]
async fn closing_ends_while_a_processor_blocks() -> Outcome {
    let site = Site::with(&[("usage", 1)]).await?;
    let (release, released) = std::sync::mpsc::channel::<()>();
    let released = std::sync::Mutex::new(released);
    let builder = StreamsBuilder::new();
    let usage = builder.stream::<String, String>(site.topic("usage"));
    usage
        .filter(move |_, _| released.lock().unwrap().recv().is_ok())
        .to(site.topic("out"));
    let streams = site.start(builder.build()?, &[]).await?;
    site.send("usage", None, ("", ""), 0).await?;

    until_async("the processor is reported", async || {
        streams
            .stalls()
            .iter()
            .any(|stall| stall.cause() == "processor")
    })
    .await;
    let closed = timeout(PATIENCE, streams.close_within(Duration::from_millis(100))).await?;
    assert!(
        matches!(closed, Err(StreamsError::CloseTimedOut(_))),
        "{closed:?}"
    );
    drop(release);
    until_async("the thread has ended", async || streams.state().has_ended()).await;
    Ok(())
}

#[tokio::test]
async fn a_join_behind_a_call_sees_the_table_as_of_its_record() -> Outcome {
    let site = Site::with(&[("prices", 1), ("trades", 1)]).await?;
    for minute in 0..50 {
        let value = format!("{minute:02}");
        site.send("prices", None, ("tea", &value), minute * 60_000)
            .await?;
        site.send("trades", None, ("tea", &value), minute * 60_000 + 1)
            .await?;
    }
    site.flush().await?;

    let builder = StreamsBuilder::new();
    let prices = builder.table::<String, String>(&site.topic("prices"));
    let check = async |trade: String| {
        tokio::time::sleep(Duration::from_millis(5)).await;
        Ok::<_, BoxError>(trade)
    };
    builder
        .stream::<String, String>(site.topic("trades"))
        .map_values_async(AsyncCalls::at_most(100), move |_, trade| {
            check(trade.clone())
        })
        .join_table(&prices, |trade, price| format!("{trade} {price}"))
        .to(site.topic("out"));
    let streams = site.start(builder.build()?, &[]).await?;

    let expected = Vec::from_iter((0..50).map(|minute| format!("{minute:02} {minute:02}")));
    assert_eq!(site.results(50).await?, expected);
    Ok(streams.close().await?)
}

#[test]
fn a_call_is_repeated_until_its_retries_are_used_up() -> Outcome {
    let attempts = Arc::new(AtomicUsize::new(0));
    let counted = attempts.clone();
    let builder = StreamsBuilder::new();
    let retries = Retries::at_most(2).backoff(Duration::from_millis(1), Duration::from_millis(2));
    builder
        .stream::<String, i64>("failures")
        .map_values_async_retrying(AsyncCalls::at_most(1), retries, move |_, &failures| {
            let attempt = counted.fetch_add(1, Ordering::Relaxed) as i64;
            async move {
                if attempt < failures {
                    Err(format!("failure {attempt}"))
                } else {
                    Ok(attempt)
                }
            }
        })
        .to("attempts");
    let mut driver = TopologyTestDriver::new(&builder.build()?, StreamsConfig::new("app", ""))?;

    driver.pipe("failures", TestRecord::new(String::new(), 2_i64, 0))?;
    assert_eq!(driver.read::<String, i64>("attempts")?[0].value, Some(2));
    attempts.store(0, Ordering::Relaxed);
    let error = driver
        .pipe("failures", TestRecord::new(String::new(), 3_i64, 0))
        .unwrap_err();
    assert!(error.to_string().contains("failure 2"), "{error}");
    Ok(())
}
