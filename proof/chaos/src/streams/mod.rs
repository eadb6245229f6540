//! Exactly-once under fire: three instances of a word count, while nodes are cut off or killed.
//!
//! Instances are killed too. They are also stopped past their session timeout, which makes zombies, and lose
//! their disks.

mod words;

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use klamm_harness::process::{self, Server};
use tokio::time::{Instant, sleep};

use self::words::Words;
use crate::arguments::Arguments;
use crate::cluster::Cluster;
use crate::draw::{Draw, Draws, Kind};
use crate::failure::{Failure, Result};
use crate::sync;

const INSTANCES: u16 = 3;
const APPLICATION: &str = "chaos";

/// The faults of nodes unless `--faults` names others.
const NODE_FAULTS: &[Kind] = &[
    Kind::Kill,
    Kind::Kill,
    Kind::Kill,
    Kind::Pause,
    Kind::KillAll,
    Kind::Isolate,
    Kind::Mute,
    Kind::Deafen,
    Kind::Part,
];
/// Every other fault is one of these, so that short runs have them too. Only a node that clients still reach
/// can give old answers for long.
const CUT_OFFS: &[Kind] = &[Kind::Isolate, Kind::Silence];
/// Such a cut-off lasts this long plus twice the drawn time, to outlast sessions, transactions and requests.
const CUT_OFF_TIME_MIN: Duration = Duration::from_secs(5);

/// Without a cache each word gives one count; with little room for changes, stores are saved often.
const INSTANCE_SETTINGS: &str = "\
processing.guarantee=exactly_once_v2
statestore.cache.max.bytes=0
statestore.uncommitted.max.bytes=100000
commit.interval.ms=300
transaction.timeout.ms=5000
request.timeout.ms=5000
repartition.purge.interval.ms=5000
";

/// Returns whether every input was counted once.
pub(crate) async fn run(
    arguments: &Arguments,
    seed: u64,
    folder: &Path,
    seconds: u64,
) -> Result<bool> {
    let program = program()?;
    let mut cluster = Cluster::start(arguments, folder, false).await?;
    in_sync(&cluster, arguments).await?;
    count_under_fire(&mut cluster, arguments, &program, seed, folder, seconds)
        .await
        .map(|()| true)
}

/// Returns the application. Building it blocks, so it is done before the proxies run.
pub(crate) fn program() -> Result<PathBuf> {
    klamm_peers::streams::example("workloads").map_err(Failure::new)
}

/// Harms nodes and instances for so long. Fails unless every input was counted once.
pub(crate) async fn count_under_fire(
    cluster: &mut Cluster,
    arguments: &Arguments,
    program: &Path,
    seed: u64,
    folder: &Path,
    seconds: u64,
) -> Result<()> {
    let words = Words::create(cluster.bootstrap(), APPLICATION).await?;
    let instances =
        (1..=INSTANCES).map(|id| start_instance(program, id, folder, &cluster.bootstrap()));
    let mut instances = instances.collect::<Result<Vec<_>>>()?;
    let (until, counted) = (Instant::now() + Duration::from_secs(seconds), Cell::new(0));
    let nodes = harm_nodes(cluster, arguments, seed, until);
    let faults =
        async { tokio::try_join!(nodes, harm_instances(&mut instances, seed, until, &counted)) };
    let (sent, total) = tokio::sync::oneshot::channel();
    let load = async {
        let (count, faults) = tokio::try_join!(words.send(arguments.rate, until), faults)?;
        println!(
            "\n{} faults of nodes, {} of instances; {count} words sent",
            faults.0, faults.1
        );
        sent.send(count)
            .map_err(|_| Failure::new("the reader has ended early"))
    };
    let ((), mut counts) = tokio::try_join!(load, words.follow(&counted, total))?;
    for instance in &mut instances {
        instance.server.check_alive()?;
        stop(&mut instance.server).await?;
    }
    counts.finish().await?;
    println!(
        "{} counts read with read_committed: every input was counted once",
        counted.get()
    );
    Ok(())
}

struct Instance {
    server: Server,
    /// Its `state.dir`.
    state: PathBuf,
}

/// Starts an instance. It closes when its standard input ends.
fn start_instance(program: &Path, id: u16, folder: &Path, bootstrap: &str) -> Result<Instance> {
    let folder = folder.join(format!("instance-{id}"));
    let state = folder.join("data");
    let settings = folder.join("application.properties");
    let own = format!(
        "application.id={APPLICATION}\nbootstrap.servers={bootstrap}\nstate.dir={}\n",
        state.display()
    );
    fs::create_dir_all(&state)?;
    fs::write(&settings, own + INSTANCE_SETTINGS)?;

    let mut command = Command::new(program);
    command
        .arg("word-count")
        .arg(settings)
        .stdin(Stdio::piped());
    let mut server = Server::new(command, folder.join("log.txt"));
    server.spawn()?;
    Ok(Instance { server, state })
}

/// An instance that is still closing after a minute is killed. That is one more fault, and no finding.
async fn stop(instance: &mut Server) -> Result<()> {
    match instance.stop_async().await {
        Ok(_) | Err(process::Error::TimedOut(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

pub(crate) async fn in_sync(cluster: &Cluster, arguments: &Arguments) -> Result<Duration> {
    let waited = sync::wait(&cluster.addresses(), arguments.sync_within(), || Ok(())).await?;
    waited.map_err(|missing| Failure::new(format!("the cluster is not in sync: {missing}")))
}

/// Returns the number of faults.
async fn harm_nodes(
    cluster: &mut Cluster,
    arguments: &Arguments,
    seed: u64,
    until: Instant,
) -> Result<u32> {
    let mut kinds: Vec<_> = arguments
        .faults
        .iter()
        .copied()
        .filter(|kind| *kind != Kind::FullDisk)
        .collect();
    let mut cut_offs = None;
    if kinds.is_empty() {
        cut_offs = Some(Draws::new(
            seed.wrapping_add(1),
            arguments.nodes,
            CUT_OFFS.to_vec(),
        ));
        kinds = NODE_FAULTS.to_vec();
    }
    let (mut draws, mut faults) = (Draws::new(seed, arguments.nodes, kinds), 0_u32);
    while Instant::now() < until {
        let cut_off = cut_offs
            .as_mut()
            .filter(|_| faults % 2 == 0)
            .map(Draws::draw);
        let draw = cut_off.map_or_else(
            || draws.draw(),
            |it| Draw {
                lasts: CUT_OFF_TIME_MIN + 2 * it.lasts,
                ..it
            },
        );
        sleep(6 * draw.after).await;
        println!("node {}: {} for {:.1?}", draw.node, draw.kind, draw.lasts);
        cluster.suffer(&draw).await?;
        if let Some(node) = cluster.died().first() {
            return Err(Failure::new(format!("node {node} ended by itself")));
        }
        in_sync(cluster, arguments).await?;
        faults += 1;
    }
    Ok(faults)
}

/// Returns the number of faults.
async fn harm_instances(
    instances: &mut [Instance],
    seed: u64,
    until: Instant,
    counted: &Cell<u64>,
) -> Result<u32> {
    let kinds = vec![
        Kind::Kill,
        Kind::Kill,
        Kind::Pause,
        Kind::Wipe,
        Kind::Restart,
    ];
    let (mut draws, mut faults) = (Draws::new(!seed, INSTANCES, kinds), 0);
    while Instant::now() < until {
        let draw = draws.draw();
        sleep(3 * draw.after).await;
        for instance in &mut *instances {
            instance.server.check_alive()?;
        }
        println!(
            "instance {}: {} for {:.1?}; {} counted so far",
            draw.node,
            draw.kind,
            draw.lasts,
            counted.get()
        );
        let Instance { server, state } = &mut instances[usize::from(draw.node) - 1];
        match draw.kind {
            Kind::Pause => server.pause()?,
            Kind::Restart => stop(server).await?,
            _ => server.kill()?,
        }
        if draw.kind == Kind::Wipe {
            fs::remove_dir_all(&state)?;
            fs::create_dir(&state)?;
        }

        sleep(draw.lasts).await;
        server.resume()?;
        server.spawn()?;
        faults += 1;
    }
    Ok(faults)
}
