//! The HTTP port.

use std::sync::Arc;
use std::time::Duration;

use klamm_http::guard::Guard;
use klamm_http::places::{self, Places};
use klamm_net::{Accepted, Listener};
use tokio::sync::Semaphore;

use super::exposition::{CONTENT_TYPE, Page};
use super::http::{self, Reply};
use super::{health, scrape};
use crate::condition::HUNG;
use crate::environment::TaskThread;
use crate::limits::{ACCEPT_RETRY_MS, METRICS_SCRAPES_MAX};
use crate::metrics::Metrics;

/// The state that the connections share.
struct Port {
    metrics: Arc<Metrics>,
    guard: Guard,
    scrapes: Semaphore,
}

/// Serves `/metrics`, `/health`, `/ready` and `/in-sync` for ever.
///
/// It runs on the watch, which opened the socket: on another thread it would outlive the socket's runtime when the
/// node stops. The connections are served on the control thread.
pub(crate) async fn serve(metrics: Arc<Metrics>, mut listener: Box<dyn Listener>) {
    let guard = guard(&metrics);
    let scrapes = Semaphore::new(METRICS_SCRAPES_MAX);
    let port = Arc::new(Port {
        metrics: metrics.clone(),
        guard,
        scrapes,
    });

    let mut places = Places::default();
    loop {
        match listener.accept().await {
            Ok(accepted) => {
                let port = port.clone();
                let place = places.take().await;
                metrics
                    .node()
                    .environment()
                    .spawn(TaskThread::Control, move || exchange(port, place, accepted));
            }
            Err(error) => {
                tracing::warn!("the metrics listener cannot accept a connection: {error}");
                tokio::time::sleep(Duration::from_millis(ACCEPT_RETRY_MS)).await;
            }
        }
    }
}

/// Browsers may use the listener's host, and the names under which they may open the node's console.
fn guard(metrics: &Metrics) -> Guard {
    let layers = metrics.node().layers();
    let lists = ["klamm.metrics.listener", "klamm.console.hosts"]
        .map(|name| layers.text(name).unwrap_or_default());
    let hosts = lists
        .iter()
        .flat_map(|list| list.split(','))
        .map(|host| host.trim().to_owned());
    Guard::new(&Vec::from_iter(hosts), &[])
}

async fn exchange(port: Arc<Port>, place: places::ConnectionPlace, accepted: Accepted) {
    let peer = accepted.peer;
    // A scrape keeps its turn until its page has been sent.
    let mut turn = None;
    let exchange = async {
        let mut stream = accepted.attach(klamm_net::SocketBuffers::default())?;
        let port = &*port;
        let turn = &mut turn;
        let answer = move |path: String| async move {
            if path == "/metrics" {
                *turn = port.scrapes.acquire().await.ok();
            }
            reply(port.metrics.clone(), path).await
        };
        http::serve(&mut stream, &place, &port.guard, answer).await
    };
    if let Err(error) = exchange.await {
        tracing::debug!("the HTTP connection from {peer} ended: {error}");
    }
}

async fn reply(metrics: Arc<Metrics>, path: String) -> Reply {
    match path.as_str() {
        "/metrics" => match scrape::fill(metrics, Page::default()).await {
            Ok(page) => Reply {
                status: "200 OK",
                content_type: CONTENT_TYPE,
                body: page.into_string(),
            },
            Err(stopped) => verdict(&[stopped.to_string()]),
        },
        "/health" if health::needs_restart(&metrics) => verdict(&[HUNG.to_owned()]),
        "/health" => {
            let directories = metrics.replicas().log_dirs().directories().len();
            liveness(&health::offline_directories(&metrics), directories)
        }
        "/in-sync" => {
            // This reads every partition of the cluster, which is too long for the control thread.
            let asked = metrics.clone();
            let problems = metrics
                .node()
                .environment()
                .blocking(move || health::sync_problems(&asked))
                .await;
            verdict(&problems.unwrap_or_else(|stopped| vec![stopped.to_string()]))
        }
        "/ready" => verdict(&health::readiness_problems(&metrics)),
        _ => Reply::text(
            "404 Not Found",
            "the available paths are /metrics, /health, /ready and /in-sync\n",
        ),
    }
}

/// A node is alive while one log directory works. A restart would fix no disk, and would interrupt
/// the good ones.
fn liveness(offline: &[String], directories: usize) -> Reply {
    match offline.len() {
        count if count == 0 || count == directories => verdict(offline),
        _ => Reply::text("200 OK", offline.join("\n") + "\n"),
    }
}

/// Returns `ok`, or the problems, one to a line.
fn verdict(problems: &[String]) -> Reply {
    match problems {
        [] => Reply::text("200 OK", "ok\n"),
        problems => Reply::text("503 Service Unavailable", problems.join("\n") + "\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_make_a_service_unavailable() {
        assert_eq!(verdict(&[]), Reply::text("200 OK", "ok\n"));
        let problems = ["disk a is gone".to_owned(), "disk b is gone".to_owned()];
        let expected = Reply::text(
            "503 Service Unavailable",
            "disk a is gone\ndisk b is gone\n",
        );
        assert_eq!(verdict(&problems), expected);
    }

    #[test]
    fn a_node_with_one_good_disk_lives_and_names_the_bad_one() {
        let offline = ["disk a is gone".to_owned()];
        assert_eq!(liveness(&[], 2), Reply::text("200 OK", "ok\n"));
        assert_eq!(
            liveness(&offline, 2),
            Reply::text("200 OK", "disk a is gone\n")
        );
        assert_eq!(
            liveness(&offline, 1),
            Reply::text("503 Service Unavailable", "disk a is gone\n")
        );
    }
}
