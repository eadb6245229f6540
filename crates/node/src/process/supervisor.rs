//! Reports the node's state to the program that started it: systemd, or a container's health check.

use std::io::{self, Read};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::net::{UnixListener, UnixStream};

use crate::error::{Context, Error};

/// Names the Unix socket on which a node says whether it is ready. It needs no port, certificate or login.
pub(crate) const HEALTH_VARIABLE: &str = "KLAMM_HEALTH_SOCKET";
const READY: &str = "ok";
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Whether the process has more to start than its node.
static IS_SETTING_UP: AtomicBool = AtomicBool::new(false);

/// While this is true, the health check fails although the node serves.
pub fn set_setting_up(is_setting_up: bool) {
    IS_SETTING_UP.store(is_setting_up, Ordering::Release);
}

/// Sends `state`, such as `READY=1`, to systemd if the unit has `Type=notify`.
pub fn notify(state: &str) {
    let Some(name) = std::env::var("NOTIFY_SOCKET")
        .ok()
        .filter(|name| !name.is_empty())
    else {
        return;
    };
    let send = || UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address(&name)?);
    if let Err(error) = send() {
        tracing::warn!("cannot send {state} to NOTIFY_SOCKET {name}: {error}");
    }
}

fn address(name: &str) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.strip_prefix('@') {
        return <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}

/// The node's end of the health check; it never gets a caller unless [`HEALTH_VARIABLE`] is set.
pub(crate) struct HealthSocket(Option<UnixListener>);

impl HealthSocket {
    pub(crate) fn open() -> Self {
        Self(health_path().and_then(|path| {
            // A restarted container can still have the socket of its last run.
            if path
                .symlink_metadata()
                .is_ok_and(|found| found.file_type().is_socket())
            {
                let _ = std::fs::remove_file(&path);
            }
            let failed = |error: &io::Error| {
                tracing::warn!(
                    "{HEALTH_VARIABLE} {}: {error}; the health check will fail",
                    path.display()
                );
            };
            UnixListener::bind(&path).inspect_err(failed).ok()
        }))
    }

    /// Waits for the next health check.
    pub(crate) async fn caller(&self) -> UnixStream {
        let Some(listener) = &self.0 else {
            return std::future::pending().await;
        };
        loop {
            match listener.accept().await {
                Ok((stream, _)) if stream.writable().await.is_ok() => return stream,
                _ => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
    }
}

/// Answers a health check. The answer is a few lines, so it fits the socket's buffer and never
/// waits for the caller.
pub(crate) fn answer(caller: &UnixStream, problems: &[String]) {
    let text = if IS_SETTING_UP.load(Ordering::Acquire) {
        "its embedded services, topics or other definitions are still being set up".to_owned()
    } else if problems.is_empty() {
        READY.to_owned()
    } else {
        problems.join("; ")
    };
    let _ = caller.try_write(text.as_bytes());
}

/// Asks the node of this container whether it is ready.
pub fn check_health() -> Result<(), Error> {
    let unset = || {
        Error::new(format!(
            "{HEALTH_VARIABLE} is not set; set it to the same path for this command and for the node"
        ))
    };
    let path = health_path().ok_or_else(unset)?;
    let answer = ask(&path)
        .context(|| format!("the node is not ready: no response on {}", path.display()))?;
    if answer == READY {
        Ok(())
    } else {
        Err(Error::new(format!("the node is not ready: {answer}")))
    }
}

fn ask(path: &Path) -> io::Result<String> {
    let mut stream = std::os::unix::net::UnixStream::connect(path)?;
    stream.set_read_timeout(Some(ANSWER_TIME_MAX))?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

fn health_path() -> Option<PathBuf> {
    std::env::var_os(HEALTH_VARIABLE)
        .filter(|path| !path.is_empty())
        .map(PathBuf::from)
}
