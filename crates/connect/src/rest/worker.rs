//! Routes about the worker itself: version, health, metrics and log levels.

use serde_json::json;

use super::{Answer, METRICS, Request, empty, reply, text};
use crate::Samples;
use crate::herder::Refusal;
use crate::store::config_state::log_level_record;
use crate::unstable::KAFKA_VERSION;

pub(super) async fn root(request: &Request) -> Answer {
    let commit = concat!("klamm-", env!("CARGO_PKG_VERSION"));
    reply(
        200,
        json!({ "version": KAFKA_VERSION, "commit": commit, "kafka_cluster_id": request.herder.cluster_id }),
    )
}

pub(super) async fn health(request: &Request) -> Answer {
    let role = request.herder.role.borrow();
    let (code, status, message) = match (&role.leader_url, role.rebalances) {
        (Some(_), _) => (
            200,
            "healthy",
            "Worker has completed startup and is ready to handle requests.",
        ),
        (None, 0) => (503, "starting", "Worker is still starting up."),
        (None, _) => (
            500,
            "unhealthy",
            "Worker has lost its group membership and runs no tasks; check the brokers.",
        ),
    };
    reply(code, json!({ "status": status, "message": message }))
}

pub(super) async fn metrics(request: &Request) -> Answer {
    let mut samples = Samples::default();
    request.herder.collect_metrics(&[], &mut samples);
    crate::metrics::collect_clients(&mut samples);
    Ok(text(200, METRICS, samples.to_string()))
}

pub(super) async fn loggers(request: &Request) -> Answer {
    reply(200, json!(request.herder.loggers.lock().by_name))
}

pub(super) async fn logger(request: &Request) -> Answer {
    let name = &request.path[2];
    let logger = request.herder.loggers.lock().by_name.get(name).copied();
    reply(
        200,
        json!(logger.ok_or_else(|| Refusal::new(404, format!("Logger {name} not found.")))?),
    )
}

pub(super) async fn set_level(request: &Request) -> Answer {
    let herder = &request.herder;
    let name = &request.path[2];
    let given = request
        .json()?
        .settings("levelMap")?
        .remove("level")
        .flatten();
    let given = given.ok_or_else(|| {
        Refusal::new(
            400,
            "Desired 'level' parameter was not specified in request.",
        )
    })?;
    let level = crate::loggers::level(&given)
        .ok_or_else(|| Refusal::new(404, format!("invalid log level '{given}'.")))?;

    if !request
        .parameter("scope")
        .is_some_and(|scope| scope.eq_ignore_ascii_case("cluster"))
    {
        return reply(200, json!(herder.loggers.lock().set(name, level)));
    }
    herder
        .configs
        .write(None, &[log_level_record(name, level)])
        .await?;
    herder.apply_log_levels();
    Ok(empty(204))
}
