//! Serves `/metrics`, `/health` and `/ready` of a scheduler.
//!
//! The figures are those of `klamm schedule describe`, read from the cluster at each scrape. So every instance
//! shows the whole inbox, and a standby shows that the active instance hangs.

use std::convert::Infallible;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use klamm_backlog::schedules::{self, Inbox, Schedule, State};
use klamm_backlog::time::now_ms;
use klamm_client::Admin;
use klamm_http::exposition::{self, Kind, Page};
use klamm_http::guard::Guard;
use klamm_http::server::Handler;
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::Config;
use crate::limits::SCRAPE_PATIENCE;
use crate::readiness::Readiness;

struct Site {
    /// One scrape at a time asks the cluster.
    admin: Mutex<Admin>,
    inbox: Inbox,
    readiness: Readiness,
    guard: Guard,
}

/// Answers requests for ever. Browsers may use `host` as the server's name, beside its addresses.
pub async fn serve_metrics(
    listener: TcpListener,
    host: String,
    admin: Admin,
    config: &Config,
) -> Infallible {
    let inbox = config.inbox.clone();
    let readiness = config.readiness.clone();
    let site = Arc::new(Site {
        admin: Mutex::new(admin),
        inbox,
        readiness,
        guard: Guard::new(&[host], &[]),
    });

    let handler: Handler = Arc::new(move |request| {
        let site = site.clone();
        let (head, _) = request.into_parts();
        Box::pin(async move { site.answer(&head).await })
    });
    klamm_http::server::serve(listener, None, handler).await
}

impl Site {
    async fn answer(&self, request: &Parts) -> Response {
        // The guard refuses requests that may come from a web page of another site, such as those under an unknown host
        // name.
        if let Err(foreign) = self.guard.check_head(request) {
            return (
                StatusCode::FORBIDDEN,
                format!("{foreign}; use an IP address\n"),
            )
                .into_response();
        }
        match request.uri.path() {
            // A restart cures none of the inbox's states, so the process is healthy as long as it runs.
            "/health" => "running\n".into_response(),
            "/ready" if self.readiness.get() => "ready\n".into_response(),
            "/ready" => (
                StatusCode::SERVICE_UNAVAILABLE,
                "joining its group, or restoring its state\n",
            )
                .into_response(),
            "/metrics" => {
                let describe = async {
                    schedules::describe(&*self.admin.lock().await, &self.inbox, now_ms()).await
                };
                let reason = match timeout(SCRAPE_PATIENCE, describe).await {
                    Ok(Ok(schedule)) => {
                        return ([(CONTENT_TYPE, exposition::CONTENT_TYPE)], page(&schedule))
                            .into_response();
                    }
                    Ok(Err(error)) => error.to_string(),
                    Err(_) => "the cluster does not answer".to_owned(),
                };
                (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response()
            }
            _ => StatusCode::NOT_FOUND.into_response(),
        }
    }
}

fn page(schedule: &Schedule) -> String {
    let mut page = Page::default();
    let inbox = ("inbox", schedule.inbox.as_str());
    page.family(
        "klamm_schedule_state",
        Kind::Gauge,
        "1 for the current state of a scheduler's inbox topic, and 0 for the other states.",
    );
    for state in State::ALL {
        page.sample(
            &[inbox, ("state", state.name())],
            &u8::from(state == schedule.state()),
        );
    }

    let seconds = |ms: i64| ms as f64 / 1000.0;
    let gauges = [
        (
            "klamm_schedule_pending_records",
            "Delayed records that are waiting for delivery.",
            schedule.pending as f64,
        ),
        (
            "klamm_schedule_lateness_seconds",
            "How long the earliest pending record has been overdue.",
            seconds(schedule.lateness_ms),
        ),
        (
            "klamm_schedule_unread_seconds",
            "Age of the oldest record in the inbox topic that no scheduler has read.",
            seconds(schedule.unread_age_ms),
        ),
        (
            "klamm_schedule_schedulers",
            "Number of schedulers that serve the inbox topic.",
            schedule.schedulers as f64,
        ),
    ];
    for (name, help, value) in gauges {
        page.family(name, Kind::Gauge, help);
        page.sample(&[inbox], &value);
    }

    let counters = [
        (
            "klamm_schedule_delivered_total",
            "Delayed records that were delivered to the target topic.",
            schedule.delivered,
        ),
        (
            "klamm_schedule_cancelled_total",
            "Delayed records that were cancelled or replaced.",
            schedule.cancelled + schedule.replaced,
        ),
        (
            "klamm_schedule_missed_cancellations_total",
            "Cancellations that matched no pending record.",
            schedule.missed_cancellations,
        ),
        (
            "klamm_schedule_dead_letters_total",
            "Delayed records that were written to the dead-letter topic.",
            schedule.dead_letters,
        ),
    ];
    for (name, help, value) in counters {
        page.family(name, Kind::Counter, help);
        page.sample(&[inbox], &value);
    }
    page.into_string()
}
