//! A cluster that balances itself: it begins lopsided, and has to end even, at rest and without throttles.

use std::collections::BTreeMap;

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
    let is_uneven = !has_even_replicas(&plan, workload.shape.replicas())
        || plan.skew(Measure::Leaders).is_uneven;
    if is_uneven || !plan.steps.is_empty() || !plan.notes.is_empty() {
        let loads: Vec<_> = plan
            .brokers
            .iter()
            .map(|broker| (broker.id, &broker.rack, broker.before))
            .collect();
        return Err(format!(
            "the cluster is not balanced: steps {:?}, notes {:?}, brokers {loads:?}",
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

/// Whether the replicas are as even as the racks allow.
fn has_even_replicas(plan: &Plan, replication_factor: usize) -> bool {
    let mut racks: BTreeMap<Option<&str>, Vec<u64>> = BTreeMap::new();
    for broker in &plan.brokers {
        let counts = racks.entry(broker.rack.as_deref()).or_default();
        counts.push(broker.before.replicas);
    }
    if racks.len() != replication_factor {
        return !plan.skew(Measure::Replicas).is_uneven;
    }

    // Each rack has one replica of every partition, however few brokers share them.
    let total: u64 = racks.values().flatten().sum();
    let partitions = total / replication_factor as u64;
    racks.values().all(|counts| {
        let fewest = counts.iter().copied().min().unwrap_or(0);
        counts.iter().sum::<u64>() == partitions && counts.iter().all(|&count| count <= fewest + 1)
    })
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
