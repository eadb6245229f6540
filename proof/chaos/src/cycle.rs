//! A run: the cluster comes up, suffers one fault after the other under load, and its history is checked.

use std::path::Path;

use crate::arguments::Arguments;
use crate::check::check;
use crate::cluster::Cluster;
use crate::draw::{Draws, Kind};
use crate::failure::Result;
use crate::foreign_clients::ForeignClients;
use crate::history::{History, Reading};
use crate::load::{Load, Told};
use crate::report::{Row, print_header, print_row, print_summary, print_violations};
use crate::sync;

pub(crate) async fn run(arguments: &Arguments, seed: u64, folder: &Path) -> Result<bool> {
    let kinds = arguments.kinds();
    let has_own_disks = kinds.contains(&Kind::FullDisk);
    let mut cluster = Cluster::start(arguments, folder, has_own_disks).await?;
    if let Err(missing) =
        sync::wait(&cluster.addresses(), arguments.sync_within(), || Ok(())).await?
    {
        println!("the cluster does not come up: {missing}");
        return Ok(false);
    }
    let admin = cluster.admin()?;
    let mut foreign = match arguments.foreign_clients {
        true => Some(ForeignClients::start(&admin, cluster.bootstrap()).await?),
        false => None,
    };
    let load = Load::start(
        &admin,
        &cluster.bootstrap(),
        arguments.producers,
        arguments.rate,
    )
    .await?;
    let mut draws = Draws::new(seed, arguments.nodes, kinds);
    let mut rows = Vec::new();
    let mut complaints = Vec::new();
    print_header();
    for cycle in 1..=arguments.cycles {
        let row = suffer(
            &mut cluster,
            &load,
            arguments,
            &mut draws,
            cycle,
            &mut complaints,
        )
        .await?;
        print_row(&row);
        let is_in_sync = row.in_sync_after.is_some();
        if let Some(clients) = foreign.take_if(|_| is_in_sync) {
            foreign = Some(clients.end_cycle(row.draw.kind).await?);
        }
        rows.push(row);
        if !is_in_sync {
            break;
        }
    }
    print_summary(&rows);
    if let Some(clients) = foreign {
        clients.finish();
    }
    let told = load.finish(&admin).await?;
    let is_clean = judge(told, complaints);
    if is_clean && !arguments.keep {
        cluster.release_disks()?;
    }
    Ok(is_clean)
}

async fn suffer(
    cluster: &mut Cluster,
    load: &Load,
    arguments: &Arguments,
    draws: &mut Draws,
    cycle: u32,
    complaints: &mut Vec<String>,
) -> Result<Row> {
    let draw = draws.draw();
    tokio::time::sleep(draw.after).await;
    for node in cluster.died() {
        complaints.push(format!("node {node} ended by itself before cycle {cycle}"));
    }
    let controller = cluster.controller().await;
    let before = load.acknowledged();
    load.take_longest_gap();
    cluster.suffer(&draw).await?;
    let addresses = cluster.addresses();
    let in_sync = sync::wait(&addresses, arguments.sync_within(), || {
        cluster.revive_after(&draw)
    })
    .await?;
    for node in cluster.died() {
        complaints.push(format!("node {node} ended by itself in cycle {cycle}"));
    }
    if let Err(missing) = &in_sync {
        complaints.push(format!("not in sync after cycle {cycle}: {missing}"));
    }
    Ok(Row {
        cycle,
        draw,
        controller,
        in_sync_after: in_sync.ok(),
        longest_gap: load.take_longest_gap(),
        acknowledged: load.acknowledged() - before,
    })
}

pub(crate) fn judge(told: Told, mut complaints: Vec<String>) -> bool {
    let Told {
        acknowledged,
        tailed,
        stored,
        unknown,
        complaints: of_consumer,
    } = told;
    complaints.extend(of_consumer);
    let count = |part: &crate::history::ByPartition| part.values().map(Vec::len).sum::<usize>();
    println!(
        "\nacknowledged {}, without an answer {unknown}, stored {}, read along {}",
        count(&acknowledged),
        count(&stored),
        count(&tailed)
    );
    let readings = vec![Reading::of("klamm-client", &tailed)];
    let violations = check(&History {
        acknowledged,
        readings,
        stored,
        ..History::default()
    });
    complaints
        .iter()
        .for_each(|complaint| println!("{complaint}"));
    print_violations(&Vec::from_iter(violations.iter().map(ToString::to_string)));
    let is_clean = violations.is_empty() && complaints.is_empty();
    println!(
        "{}",
        if is_clean {
            "every promise was kept"
        } else {
            "NOT every promise was kept"
        }
    );
    is_clean
}
