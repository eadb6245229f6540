//! Runs a client command to its end.

use std::pin::{Pin, pin};
use std::time::Duration;

use tokio::runtime::Runtime;

use crate::connection::missing_login;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::progress_line::ProgressLine;

/// The time after which a command says that it still waits for the cluster.
pub(crate) const DELAY_NOTED: Duration = Duration::from_secs(2);

/// Returns a runtime with a thread for each core, for a command that runs connectors. On a single thread, a source and
/// its sink would take turns.
pub(crate) fn on_all_cores() -> Result<Runtime, Failure> {
    Runtime::new().context(|| "cannot start the runtime threads".to_owned())
}

/// Client commands run on one thread: they wait more than they compute.
pub(crate) fn block_on(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    block_on_erased(pin!(command))
}

/// The runtime's loop is generic over its future. This way it is compiled once, and not for each command.
#[inline(never)]
fn block_on_erased(
    command: Pin<&mut dyn Future<Output = Result<(), Failure>>>,
) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context(|| "cannot start the runtime".to_owned())?;
    runtime.block_on(async {
        tokio::select! {
            biased;
            result = command => result,
            failure = missing_login::found() => Err(failure),
        }
    })
}

/// Runs a command, and tells the waiting user if the cluster takes long.
pub(crate) fn noting_delay<'a, T: 'a>(
    command: impl Future<Output = Result<T, Failure>> + 'a,
) -> impl Future<Output = Result<T, Failure>> {
    noting_delay_erased(Box::pin(command))
}

async fn noting_delay_erased<T>(
    mut command: Pin<Box<dyn Future<Output = Result<T, Failure>> + '_>>,
) -> Result<T, Failure> {
    let mut line = ProgressLine::new(true);
    loop {
        tokio::select! {
            result = &mut command => return result,
            () = tokio::time::sleep(DELAY_NOTED) => line.show(|| "waiting for the cluster; Ctrl-C cancels".to_owned()),
        }
    }
}
