//! Waits for moves of replicas in a terminal: with a line of progress, and until Ctrl-C.

use klamm_client::Admin;
use klamm_operations::moves::{self, Moves, Progress, Watcher};

use crate::signals::asked_to_stop_or;
use crate::terminal::failure::Failure;
use crate::terminal::progress_line::ProgressLine;

/// Carries the moves out. A signal ends the wait, and takes the throttle off.
pub(crate) async fn carry_out(
    admin: &Admin,
    moves: &Moves,
    throttle: Option<u64>,
) -> Result<(), Failure> {
    Ok(moves::carry_out(
        admin,
        moves,
        throttle,
        watcher(),
        Box::pin(asked_to_stop_or(None)),
    )
    .await?)
}

/// Returns a watcher that shows the progress, if there is a terminal.
pub(super) fn watcher<'a>() -> Watcher<'a> {
    let mut line = ProgressLine::new(true);
    if !line.is_shown() {
        return None;
    }
    Some(Box::new(move |progress: Progress| {
        line.show(|| progress.to_string())
    }))
}
