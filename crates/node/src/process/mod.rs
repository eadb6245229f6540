//! A node that owns its process: it takes SIGHUP, answers its supervisor and exports to OpenTelemetry.

mod environment;
pub(crate) mod keytab;
mod opentelemetry;
pub mod supervisor;
mod watchdog;

use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use klamm_broker::environment::TaskThread;
use klamm_broker::{
    FormatOptions, FormattedDirectory, LogLevel, Recovery, Server, StartProgress, format_with_users,
};
use klamm_config::NodeConfig;
use klamm_config::load::{LoadedConfig, Options, load};
use klamm_security::InitialUser;
use tokio::signal::unix::{SignalKind, signal};

pub use self::environment::raise_open_files_limit;
use self::opentelemetry::Export;
use self::supervisor::HealthSocket;
use crate::error::{Context, Error};
use crate::node::Launch;

/// Returns the checked settings of a file and flags, and logs those that have no effect.
///
/// If the settings name a Kerberos keytab, the process first starts again with it.
pub fn load_settings(options: &Options) -> Result<LoadedConfig, Error> {
    adopt_settings(load(options)?, options)
}

/// Does what [`load_settings`] does after the loading.
pub(crate) fn adopt_settings(
    loaded: LoadedConfig,
    options: &Options,
) -> Result<LoadedConfig, Error> {
    keytab::adopt(&loaded, options.file.as_deref())?;
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    Ok(loaded)
}

/// Formats a node's folders on the real disk.
pub fn format(
    node: &NodeConfig,
    options: &FormatOptions,
    users: &[InitialUser],
) -> Result<Vec<FormattedDirectory>, Error> {
    let (environment, threads) = environment::start(1, 1, Arc::default())?;
    let formatted = format_with_users(&environment, node, options, users);
    threads.stop();
    formatted.map_err(Error::new)
}

/// Plans the recovery of the metadata quorum on the real disk, and with `execute` carries it out.
pub fn recover_quorum(
    node: &NodeConfig,
    from: &[PathBuf],
    execute: bool,
) -> Result<Recovery, Error> {
    let (environment, threads) = environment::start(1, 1, Arc::default())?;
    let recovery = klamm_broker::recover_quorum(&environment, node, from, execute);
    threads.stop();
    recovery.map_err(Error::new)
}

/// Runs a node on threads of its own until `stop`, or until it cannot go on. Calls `ready` once it serves.
pub fn run(
    loaded: LoadedConfig,
    log_level: Arc<LogLevel>,
    stop: Pin<Box<dyn Future<Output = ()> + Send>>,
    ready: Box<dyn FnOnce(&Server) + Send>,
) -> Result<(), Error> {
    run_with_progress(loaded, log_level, stop, ready, Arc::default())
}

/// Runs a node as [`run`] does, and keeps `progress` current during its start.
pub(crate) fn run_with_progress(
    loaded: LoadedConfig,
    log_level: Arc<LogLevel>,
    stop: Pin<Box<dyn Future<Output = ()> + Send>>,
    ready: Box<dyn FnOnce(&Server) + Send>,
    progress: Arc<StartProgress>,
) -> Result<(), Error> {
    raise_open_files_limit();
    let (environment, threads) = environment::start(
        loaded.node.worker_threads,
        loaded.node.log_dirs.len(),
        log_level,
    )?;

    let (outcome, result) = std::sync::mpsc::channel();
    let launch = Launch::new(loaded, environment.clone()).with_progress(progress);
    environment.spawn(TaskThread::Control, move || async move {
        let _ = outcome.send(serve(launch, stop, ready).await);
    });

    let result = result
        .recv()
        .unwrap_or_else(|_| Err(Error::new("the broker exited unexpectedly")));
    threads.stop();
    result
}

/// Starts the node, and answers signals and health checks until `stop` or a failure. Then it stops the node. A failure
/// is returned in preference to an error of the stop.
async fn serve(
    launch: Launch,
    mut stop: Pin<Box<dyn Future<Output = ()>>>,
    ready: Box<dyn FnOnce(&Server) + Send>,
) -> Result<(), Error> {
    // Operators send SIGHUP to reload certificates. Without a handler it would end the process.
    let mut hangups = signal(SignalKind::hangup()).context(|| "cannot handle SIGHUP".to_owned())?;

    // The callback runs inside `start`, so the socket that it opens comes back through a channel.
    let (health_opened, opened_health) = std::sync::mpsc::channel();
    let launch = launch.with_services()?.when_serving(move |server| {
        note_own_listeners(server);
        if let Some(export) = Export::configured() {
            export.start(server);
        }
        // The socket exists before the node says that it is ready, so the first health check after that passes.
        let _ = health_opened.send(HealthSocket::open());
        ready(server);
        watchdog::start(server.observer());
    });

    let mut node = tokio::select! {
        started = launch.start() => started?,
        _ = &mut stop => return Ok(()),
    };
    let health = opened_health
        .try_recv()
        .expect("a node that has started has run its steps");

    let failure = loop {
        tokio::select! {
            reason = node.failed() => break Some(reason),
            _ = &mut stop => break None,
            Some(()) = hangups.recv() => node.server().reload_certificates(),
            caller = health.caller() => supervisor::answer(&caller, &node.server().readiness_problems()),
        }
    };

    // systemd learns of the stop, and health checks fail from here on.
    supervisor::notify("STOPPING=1");
    drop(health);
    let stopped = node.stop().await;
    match failure {
        Some(reason) => Err(Error::new(reason)),
        None => stopped,
    }
}

/// Lets the clients of this process, such as the services, reach the node behind a port that is mapped to another.
fn note_own_listeners(server: &Server) {
    let Some(image) = server.observer().image() else {
        return;
    };
    let Some(registration) = image.cluster.broker(server.node_id()) else {
        return;
    };

    for (name, socket) in server.addresses() {
        if let Some(advertised) = registration.endpoint(name) {
            klamm_client::unstable::note_own_listener(&advertised.host, advertised.port, *socket);
        }
    }
}
