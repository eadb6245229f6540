//! The signals that ask the process to stop or to reload.

use std::io::{self, Read};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

/// Waits for Ctrl-C (SIGINT) or SIGTERM. From the first call on neither ends the process by itself any more.
pub(crate) async fn asked_to_stop() -> io::Result<()> {
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut terminated = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = interrupted.recv() => {}
        _ = terminated.recv() => {}
    }
    Ok(())
}

/// Returns the SIGHUPs to come. From the first call on none ends the process any more.
///
/// Operators send it to reload certificates, and systemd does not restart a service that died of it.
fn hangups() -> io::Result<Signal> {
    signal(SignalKind::hangup())
}

/// Waits as [`asked_to_stop`] does, for a server, which neither SIGHUP nor a blocked standard error may stop.
pub(crate) async fn server_asked_to_stop() -> io::Result<()> {
    crate::logging::use_queue();
    let _hangups = hangups()?;
    asked_to_stop().await
}

/// Waits for a request to stop, or for `happened`. A signal that cannot be waited for counts as one.
pub(crate) async fn asked_to_stop_or(happened: Option<oneshot::Receiver<()>>) {
    let Some(happened) = happened else {
        let _ = asked_to_stop().await;
        return;
    };
    tokio::select! {
        _ = asked_to_stop() => {}
        _ = happened => {}
    }
}

/// Returns a receiver that completes when standard input is closed. Anything written to it is
/// discarded.
pub(crate) fn stdin_closed() -> oneshot::Receiver<()> {
    let (told, closed) = oneshot::channel();
    std::thread::spawn(move || {
        let mut thrown_away = [0; 256];
        while matches!(io::stdin().read(&mut thrown_away), Ok(1..)) {}
        // The receiver may be gone.
        let _ = told.send(());
    });
    closed
}
