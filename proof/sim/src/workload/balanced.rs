//! A cluster that balances itself: it begins lopsided, and has to end even, at rest and without throttles.

use klamm_client::{AlterConfig, ConfigChange, ConfigResource, NewTopic};
use klamm_operations::balance::{Measure, Options, Plan};

use super::admin::{Admin, all_done};
use super::{TOPICS, Workload, eventually};

const LOPSIDED: &str = "lopsided";

/// Creates a topic whose partitions all have the same brokers.
pub(super) async fn prepare(workload: &Workload, admin: &Admin) -> Result<(), String> {
    let replicas = &workload.shape.broker_ids()[..workload.shape.replicas()];
    let assignment = (0..6).map(|index| (index, replicas.to_vec())).collect();
    all_done(
        admin
            .client()
            .create_topics(
                &[NewTopic {
                    assignment,
                    ..NewTopic::new(LOPSIDED)
                }],
                false,
            )
            .await,
    )
}

/// Waits until the balancer has come to rest, and switches it off for the audits of the folders.
pub(super) async fn settle(workload: &Workload) -> Result<(), String> {
    let admin = Admin::open(workload).ok_or("no client")?;
    let admin = admin.client();
    eventually(workload, async || {
        is_even(workload, admin)
            .await
            .and(has_no_throttles(admin).await)
    })
    .await?;
    let off = AlterConfig {
        name: "klamm.balance.enable".to_owned(),
        change: ConfigChange::Set("false".to_owned()),
    };
    all_done(
        admin
            .alter_configs(&[(ConfigResource::broker(None), vec![off])], false)
            .await,
    )?;
    eventually(workload, async || has_no_throttles(admin).await).await
}

async fn is_even(workload: &Workload, admin: &klamm_client::Admin) -> Result<(), String> {
    let plan = Plan::make(admin, &Options::default())
        .await
        .map_err(|error| error.to_string())?;
    let is_uneven = [Measure::Replicas, Measure::Leaders]
        .into_iter()
        .any(|it| plan.skew(it).is_uneven);
    if is_uneven || !plan.steps.is_empty() || !plan.notes.is_empty() {
        return Err(format!(
            "the cluster is not balanced: {:?} {:?}",
            plan.steps, plan.notes
        ));
    }
    for topic in admin
        .list_topics(true)
        .await
        .map_err(|error| error.to_string())?
    {
        if let Some(wrong) = topic
            .partitions
            .iter()
            .find(|it| it.replicas.len() != workload.shape.replicas())
        {
            return Err(format!(
                "the number of replicas of {} has changed: {wrong:?}",
                topic.name
            ));
        }
    }
    Ok(())
}

async fn has_no_throttles(admin: &klamm_client::Admin) -> Result<(), String> {
    let topics = TOPICS
        .into_iter()
        .chain([LOPSIDED])
        .map(ConfigResource::topic);
    let resources: Vec<_> = topics.chain([ConfigResource::broker(None)]).collect();
    for (resource, entries) in admin
        .describe_configs(&resources, false)
        .await
        .map_err(|it| it.to_string())?
    {
        let is_throttle = |name: &str| {
            ["throttled", "alter.log.dirs.io", "in.flight"]
                .iter()
                .any(|it| name.contains(it))
        };
        let entries = entries.map_err(|refusal| refusal.to_string())?;
        if let Some(left) = entries
            .iter()
            .find(|entry| entry.is_set() && is_throttle(&entry.name))
        {
            return Err(format!(
                "{resource:?} still has {}={:?}",
                left.name, left.value
            ));
        }
    }
    Ok(())
}
