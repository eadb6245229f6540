//! Routes for the state of connectors and tasks: status, pause, stop, restart, and the two that only workers
//! call.

use serde_json::{Value, json};

use super::connectors::{current, type_name};
use super::{Answer, Request, empty, reply, withheld};
use crate::config::Settings;
use crate::herder::{ALGORITHM_HEADER, Herder, MADE_AT_PARAMETER, Refusal, SIGNATURE_HEADER};
use crate::job::Job;
use crate::rights::Sight;
use crate::store::config_state::{
    Restart, TargetState, restart_record, target_record, task_records,
};
use crate::store::statuses::{JobState, Status};
use crate::validation::without_nulls;

pub(super) async fn status(request: &Request) -> Answer {
    reply(
        200,
        status_json(
            &request.herder,
            request.name(),
            None,
            request.sight(request.name()).await?,
        )?,
    )
}

pub(super) async fn task_status(request: &Request) -> Answer {
    let herder = &request.herder;
    let task = request.task()?;
    let sight = request.sight(request.name()).await?;
    let status = herder
        .connector(request.name())
        .ok()
        .and_then(|_| herder.statuses.state().jobs.get(&task).cloned());

    let mut shown = job_json(&task, &status.ok_or_else(|| no_status(&task))?, None);
    withheld::filter_status(sight, request.name(), &mut shown);
    reply(200, shown)
}

/// With a restart, the jobs that it covers are shown as RESTARTING.
pub(crate) fn status_json(
    herder: &Herder,
    name: &str,
    restart: Option<Restart>,
    sight: Sight,
) -> Result<Value, Refusal> {
    let job = Job::connector(name);
    let settings = herder
        .connector(name)
        .map_err(|_| no_status(&job))?
        .settings;

    let jobs = &herder.statuses.state().jobs;
    let connector = job_json(
        &job,
        jobs.get(&job).ok_or_else(|| no_status(&job))?,
        restart,
    );
    let tasks: Value = jobs
        .range(Job::tasks_of(name))
        .map(|(task, status)| job_json(task, status, restart))
        .collect();

    let mut shown = json!({ "name": name, "connector": connector, "tasks": tasks, "type": type_name(herder, &settings) });
    withheld::filter_status(sight, name, &mut shown);
    Ok(shown)
}

fn job_json(job: &Job, status: &Status, restart: Option<Restart>) -> Value {
    let is_restarting =
        restart.is_some_and(|restart| restart.covers(job, status.state == JobState::Failed));
    let members = [
        job.task.map(|task| ("id", json!(task))),
        Some((
            "state",
            json!(if is_restarting {
                JobState::Restarting
            } else {
                status.state
            }),
        )),
        Some(("worker_id", json!(status.worker_id))),
        Some(("version", json!(status.version))),
        status.trace.as_ref().map(|trace| ("trace", json!(trace))),
        (!status.warnings.is_empty()).then(|| ("warnings", json!(status.warnings))),
        status.facts.clone().map(|facts| ("facts", facts)),
    ];
    members.into_iter().flatten().collect()
}

fn no_status(job: &Job) -> Refusal {
    Refusal::new(404, format!("No status found for {} {job}", job.kind()))
}

pub(super) async fn pause(request: &Request) -> Answer {
    set_target(request, TargetState::Paused).await
}

pub(super) async fn resume(request: &Request) -> Answer {
    set_target(request, TargetState::Started).await
}

pub(super) async fn stop(request: &Request) -> Answer {
    set_target(request, TargetState::Stopped).await
}

/// Kafka lets any worker write this. Here the leader does, so a resume cannot overtake a change of offsets.
async fn set_target(request: &Request, target: TargetState) -> Answer {
    let name = request.name();
    let mut lead = request.herder.lead().await?;
    request
        .herder
        .connector(name)
        .map_err(|_| Refusal::new(404, format!("Unknown connector {name}")))?;

    let (status, mut records) = if target == TargetState::Stopped {
        (204, task_records(name, &[]))
    } else {
        (202, Vec::new())
    };
    records.push(target_record(name, target));
    lead.write(&records).await?;
    Ok(empty(status))
}

pub(super) async fn restart(request: &Request) -> Answer {
    let herder = &request.herder;
    let name = request.name();
    current(request).await.map_err(|_| unknown(name))?;
    let [include_tasks, only_failed] =
        ["includeTasks", "onlyFailed"].map(|name| request.flag(name) == Some(true));
    if !include_tasks && !only_failed {
        return match herder.restart(&Job::connector(name)).await? {
            JobState::Failed => Err(Refusal::new(
                500,
                format!("Failed to start connector: {name}"),
            )),
            _ => Ok(empty(204)),
        };
    }

    let restart = Restart {
        include_tasks,
        only_failed,
    };
    let sight = request.sight(name).await?;
    let mut lead = herder.lead().await?;
    let plan = status_json(herder, name, Some(restart), sight)?;
    lead.write(&[restart_record(name, restart)]).await?;
    reply(202, plan)
}

pub(super) async fn restart_task(request: &Request) -> Answer {
    let herder = &request.herder;
    let task = request.task()?;
    let connector = current(request)
        .await
        .map_err(|_| unknown(request.name()))?;

    if herder.settings.is_standalone && herder.configs.state().find(&task).is_none() {
        return Err(Refusal::new(404, format!("Task {task} not found")));
    }
    if !task
        .task
        .is_some_and(|number| (0..connector.tasks_ever as i32).contains(&number))
    {
        return Err(Refusal::new(404, format!("Unknown task: {task}")));
    }
    herder.restart(&task).await.map(|_| empty(204))
}

fn unknown(name: &str) -> Refusal {
    Refusal::new(404, format!("Unknown connector: {name}"))
}

pub(super) async fn put_tasks(request: &Request) -> Answer {
    check_internal(request, "externally setting task configurations")?;
    let items = request.json()?.items("java.util.Map")?;
    let tasks: Vec<Settings> = items
        .iter()
        .map(|item| {
            item.settings("taskConfig")
                .map(|submitted| without_nulls(&submitted))
        })
        .collect::<Result<_, _>>()?;
    let made_at = request
        .parameter(MADE_AT_PARAMETER)
        .and_then(|offset| offset.parse().ok());

    request
        .herder
        .lead()
        .await?
        .put_tasks(request.name(), &tasks, made_at)
        .await
        .map(|()| empty(204))
}

pub(super) async fn fence(request: &Request) -> Answer {
    check_internal(request, "exactly-once source connectors")?;
    request
        .herder
        .lead()
        .await?
        .fence(request.name())
        .await
        .map(|()| empty(204))
}

fn check_internal(request: &Request, purpose: &str) -> Result<(), Refusal> {
    if request.herder.settings.is_standalone {
        return Err(Refusal::new(
            500,
            format!("Kafka Connect in standalone mode does not support {purpose}."),
        ));
    }
    request.herder.verify(
        request
            .header(ALGORITHM_HEADER)
            .zip(request.header(SIGNATURE_HEADER)),
        &request.body,
    )
}
