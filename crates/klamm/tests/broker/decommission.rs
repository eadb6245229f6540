//! `klamm broker decommission` on three nodes, of which the first is the only voter.

use std::fs;

use klamm_harness::process::free_port;

use super::manual::bash;

const SCRIPT: &str = r#"
cluster=$(klamm random-uuid)
for node in 1 2 3; do
    klamm format --config $node.properties --cluster-id $cluster
    klamm start --config $node.properties & last=$!
done
until klamm cluster health --brokers 3; do sleep 0.2; done
klamm topic create orders --replica-assignment 3:1,2:3
seq 100 | klamm produce orders
klamm broker decommission 1 2>&1 | grep 'only voter'

advised_to_stop() { until [ $(grep -c 'stop the process' said) = $1 ]; do kill -0 $drain; sleep 0.1; done; }
touch said
klamm broker decommission 3 --execute --throttle 50000000 > said & drain=$!
advised_to_stop 1
klamm export > exported
if grep draining exported; then exit 1; fi
{ klamm doctor || true; } | grep 'Broker 3 is being decommissioned'
{ klamm broker decommission 2 2>&1 || true; } | grep 'add a broker'

# The advice is taken back when a new topic lands on the broker. The cluster would move a replica away between two
# looks of the command, so this one has no place to go to.
klamm topic create late --replica-assignment 3:1:2
until grep 'has been assigned replicas again' said; do kill -0 $drain; sleep 0.1; done
klamm topic delete late
advised_to_stop 2
kill $last
wait $drain
grep 'broker 3 is unregistered' said
until ! { klamm doctor || true; } | grep -E 'draining|decommissioned|throttle'; do sleep 0.2; done
echo records: $(klamm consume orders --from-beginning --until-end | sort -u | wc -l)
"#;

fn drain(balances_itself: bool) {
    let folder = tempfile::tempdir().unwrap();
    let [controller, brokers @ ..] = [(); 4].map(|()| free_port().unwrap());
    for (node, port) in (1..).zip(brokers) {
        let (roles, second_listener) = match node {
            1 => (
                "broker,controller",
                format!(",CONTROLLER://127.0.0.1:{controller}"),
            ),
            _ => ("broker", String::new()),
        };
        let settings = [
            format!("node.id={node}\nprocess.roles={roles}\nlog.dirs=data-{node}"),
            format!("listeners=PLAINTEXT://127.0.0.1:{port}{second_listener}"),
            format!(
                "controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@127.0.0.1:{controller}"
            ),
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_owned(),
            format!("klamm.balance.enable={balances_itself}\nklamm.balance.interval.ms=500"),
        ];
        fs::write(
            folder.path().join(format!("{node}.properties")),
            settings.join("\n"),
        )
        .unwrap();
    }
    let printed = bash(
        &format!("export KLAMM_BOOTSTRAP=127.0.0.1:{}{SCRIPT}", brokers[0]),
        folder.path(),
    );
    assert!(
        printed.lines().any(|line| line == "records: 100"),
        "{printed}"
    );
}

#[test]
fn the_command_drains_a_broker() {
    drain(false);
}

#[test]
fn a_cluster_that_balances_itself_drains_a_broker() {
    drain(true);
}
