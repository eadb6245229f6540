//! Runs the commands of the manual as they stand.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::time::Duration;

use klamm_harness::process::Process;
use rustix::process::{Pid, Signal, kill_process_group};

use crate::binary::isolated;

/// Returns the blocks of a page of the manual that are in this language.
pub(crate) fn blocks(page: &str, language: &str) -> Vec<String> {
    let text =
        fs::read_to_string(format!("{}/../../docs/{page}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    text.split(&format!("```{language}\n"))
        .skip(1)
        .map(|rest| rest.split("```").next().unwrap().to_owned())
        .collect()
}

/// Runs a script that has to succeed, ends all that it started, and returns all that was printed.
pub(super) fn bash(script: &str, folder: &Path) -> String {
    let binaries = Path::new(env!("CARGO_BIN_EXE_klamm")).parent().unwrap();
    let printed = File::create(folder.join("printed")).unwrap();
    let mut bash = isolated("bash");
    bash.args(["-euo", "pipefail", "-c", script])
        .current_dir(folder)
        .process_group(0);
    bash.env(
        "PATH",
        format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap()),
    );
    bash.stdout(printed.try_clone().unwrap()).stderr(printed);
    let mut bash = Process::spawn(&mut bash).unwrap();
    let status = bash.wait_at_most(Duration::from_secs(180)).unwrap();

    // The group is gone already if the script left nothing running.
    let _ = kill_process_group(Pid::from_child(&bash), Signal::KILL);
    let printed = fs::read_to_string(folder.join("printed")).unwrap();
    assert!(status.is_some_and(|status| status.success()), "{printed}");
    printed
}

/// Each machine is a folder. `on` runs a block there, and `stop` ends the node that it has started.
const MACHINES: &str = r#"
klamm() {
    if [ $1 = start ]; then bash -c 'echo $$ > pid; exec klamm "$@"' - "$@" & else command klamm "$@"; fi
}
on() {
    mkdir -p $1; cd $1
    sed "s/^node.id=1/node.id=$1/; /^listeners/s/127.0.0.1/127.0.0.$1/g" ../server.properties > server.properties
    eval "$2"; cd ..
}
stop() { kill $(cat $1/pid); wait $(cat $1/pid); }
until_done() { until bash -ec "$1"; do sleep 0.2; done; }
"#;

#[test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "only Linux answers on all of 127.0.0.0/8"
)]
fn a_cluster_is_started_restarted_grown_mended_and_shrunk() {
    let [broker, controller] =
        [(); 2].map(|()| klamm_harness::process::free_port().unwrap().to_string());
    let local = |text: &String| {
        text.replace("10.0.0.", "127.0.0.")
            .replace("9092", &broker)
            .replace("9093", &controller)
    };
    let folder = tempfile::tempdir().unwrap();
    let settings = local(&blocks("guides/operate/operations.md", "properties")[0])
        .replace("/var/lib/klamm", "data");
    fs::write(folder.path().join("server.properties"), settings).unwrap();
    let blocks: Vec<_> = blocks("guides/operate/operations.md", "sh")
        .iter()
        .map(local)
        .collect();
    let [
        ids,
        first,
        look,
        trouble,
        healthy,
        join,
        reassign,
        vote,
        vote_anew,
        leave,
    ] = &blocks[..]
    else {
        panic!(
            "the page has {} blocks, and this test does not know them all",
            blocks.len()
        );
    };
    let start = first.lines().last().unwrap();
    let (remove_voter, add_voter) = vote_anew.split_once('\n').unwrap();
    let [plan, decommission, last_vote] = leave.lines().collect::<Vec<_>>()[..] else {
        panic!("{leave}")
    };
    let healthy_of_four = healthy.replace("--brokers 3", "--brokers 4");
    let script = format!(
        "{MACHINES}{ids}
        for N in 1 2 3; do on $N '{first}'; done
        {look}
        seq 100 | klamm produce orders
        {trouble}
        stop 2; on 2 '{start}'
        {healthy}
        on 4 '{join}'
        {reassign}
        until_done '{vote}'
        stop 3; rm -r 3/data; on 3 '{join}'
        {remove_voter}
        until_done '{add_voter}'
        {healthy_of_four}
        {plan}
        {decommission} &
        until klamm broker decommission 3 | grep 'has no replicas'; do sleep 0.2; done
        MOVING=$!; stop 3; wait $MOVING
        {last_vote}
        {healthy}
        echo records: $(klamm consume orders --from-beginning --until-end | sort -u | wc -l)"
    );
    let printed = bash(&script, folder.path());
    assert!(
        printed.lines().any(|line| line == "records: 100"),
        "{printed}"
    );
}

#[test]
fn a_tiered_topic_is_made_and_clients_are_asked_for_metrics() {
    let address = format!(
        "127.0.0.1:{}",
        klamm_harness::process::free_ports_from(&[0, 1]).unwrap()
    );
    let tiering = blocks("guides/operate/tiered-storage.md", "sh")[0]
        .replace("/tmp/tier", "$PWD/tier")
        .replace(
            "&\n",
            &format!("--listen {address} &\nuntil klamm cluster health; do sleep 0.1; done\n"),
        );
    let metrics = blocks("reference/metrics.md", "sh").concat();
    let script = format!(
        "export KLAMM_BOOTSTRAP={address}\n{tiering}{metrics}klamm config describe --client-metrics shop"
    );
    let printed = bash(&script, tempfile::tempdir().unwrap().path());
    assert!(
        printed.contains("remote.storage.enable") && printed.contains("client_id=shop-.*"),
        "{printed}"
    );
}
