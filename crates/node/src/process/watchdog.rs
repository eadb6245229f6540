//! Feeds systemd's watchdog, which kills a process that is frozen or whose worker hangs.
//!
//! The feeding thread depends on no other thread, disk or node. So overload, a disk stall and the failure of other
//! nodes never end the process. systemd starts its timer only after `READY=1`, so a long recovery does not either.

use std::time::Duration;

use klamm_broker::Observer;

use super::supervisor;

/// The number of notifications in each watchdog period.
const NOTIFICATIONS_PER_PERIOD: u32 = 5;

/// Starts feeding the watchdog for the rest of the process, if the unit sets `WatchdogSec`.
pub(super) fn start(node: Observer) {
    let Some(period) = period() else {
        return;
    };
    let feed = move || {
        loop {
            if !node.needs_restart() {
                supervisor::notify("WATCHDOG=1");
            }
            std::thread::sleep(period / NOTIFICATIONS_PER_PERIOD);
        }
    };

    let thread = std::thread::Builder::new().name("klamm-watchdog".to_owned());
    if let Err(error) = thread.spawn(feed) {
        tracing::error!(
            "cannot start the watchdog thread, so systemd will kill this node: {error}"
        );
    }
}

fn period() -> Option<Duration> {
    let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    // A child process inherits the variables of the process that systemd watches.
    if number("WATCHDOG_PID").is_some_and(|pid| pid != u64::from(std::process::id())) {
        return None;
    }
    let micros = number("WATCHDOG_USEC").filter(|micros| *micros > 0)?;
    Some(Duration::from_micros(micros))
}
