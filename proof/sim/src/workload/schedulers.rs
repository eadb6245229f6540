//! Schedulers of delayed records: they stop, crash, stall until they are fenced, and have their clocks set.

use std::error::Error;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_scheduler::Config;

use super::scheduled::TARGET;
use super::streams::Instance;
use super::{Workload, common};

/// Runs one scheduler after the other, until the workload stops.
pub(super) async fn run(workload: Workload) {
    while !workload.is_stopping() {
        workload.pause(1500).await;
        let name = workload.name("scheduler");
        let instance = Arc::new(Instance::new(&workload, &name));
        let stop = misfortunes(&workload, &name, &instance);
        workload
            .live(&name, serve(&workload, &name, instance.clone(), stop))
            .await;
    }
}

/// Delivers what is left, with a right clock.
pub(super) async fn finish(workload: &Workload) -> ! {
    let name = workload.name("scheduler");
    let ended = serve(
        workload,
        &name,
        Arc::new(Instance::new(workload, &name)),
        pending(),
    )
    .await;
    workload.note_end(&name, ended);
    pending().await
}

/// Returns when the scheduler is to close.
async fn misfortunes(workload: &Workload, name: &str, instance: &Instance) {
    while workload.is_stopping() || workload.is_stranded || !workload.dice.percent(3) {
        workload.pause(600).await;
        workload.maybe_stall(name, 5).await;
        // The promise covers one wrong clock, so the brokers' clocks are right in such a run.
        if !workload.has_clock_jumps && workload.dice.percent(10) {
            let ahead_ms = *workload
                .dice
                .pick(&[0, 0, -3000, 3000, -1_800_000, 1_800_000]);
            workload.trace.note(format_args!(
                "the clock of {name} is set to {ahead_ms} ms ahead"
            ));
            instance.ahead_ms.store(ahead_ms, Ordering::Relaxed);
        }
    }
}

/// No failure of the cluster may end a scheduler.
async fn serve(
    workload: &Workload,
    name: &str,
    instance: Arc<Instance>,
    stop: impl Future<Output = ()>,
) -> Result<(), Box<dyn Error>> {
    let mut config = Config::new(TARGET, "");
    config.environment = Some(instance);
    config.inbox_retention = Duration::ZERO;
    config.rate_max = *workload.dice.pick(&[None, Some(40)]);
    let own = [
        ("state.dir", String::new()),
        ("max.block.ms", "5000".to_owned()),
    ];
    config.settings = common(workload, name)
        .into_iter()
        .chain(own)
        .map(|(name, value)| (name.to_owned(), value))
        .collect();
    if let Err(error) = klamm_scheduler::run(config, stop).await {
        workload
            .trace
            .violation(format_args!("{name} gives up: {error}"));
    }
    Ok(())
}
