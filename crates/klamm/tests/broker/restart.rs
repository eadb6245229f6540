//! `klamm cluster restart` on two nodes, of which the first is the only voter.

use std::fs;

use klamm_harness::process::free_port;

use super::manual::bash;

/// Each node is started again when it ends. `refused` runs a command that has to end with an exit code.
const SCRIPT: &str = r#"
cluster=$(klamm random-uuid)
for node in 1 2; do
    klamm format --config $node.properties --cluster-id $cluster
    while bash -c 'echo $$ > pid-$0; exec klamm start --config $0.properties' $node; do :; done &
done
until klamm cluster health --brokers 2; do sleep 0.2; done
klamm topic create single --replica-assignment 2

restart() { klamm cluster restart --command "$@"; }
refused() { code=0; restart "${@:2}" 2> error || code=$?; cat error; [ $code = $1 ]; }

refused 2 true --nodes 7
grep 'there is no node 7; klamm cluster describe' error
until restart false > plan; grep 'such as single-0' plan; do sleep 0.2; done
grep 'the order of the nodes is 2,1' plan
grep 'the metadata quorum has 1 voter' plan
refused 1 false --execute
grep 'add replicas, or --allow-interruption' error

refused 1 'exit 3' --execute --allow-interruption
grep 'the command for node 2 failed with exit status: 3; resume with --nodes 2,1$' error

cat pid-1 pid-2 > before
restart 'kill $(cat pid-$KLAMM_NODE_ID)' --execute --allow-interruption > said
grep -E '^(restarting|node|all nodes)' said | cut -d';' -f1 > steps
if cat pid-1 pid-2 | grep -Fxf before; then exit 1; fi
"#;

const STEPS: &str = "\
restarting node 2
node 2 is back, and the cluster is healthy
restarting node 1
node 1 is back, and the cluster is healthy
all nodes were restarted
";

#[test]
fn nodes_are_restarted_one_after_the_other() {
    let folder = tempfile::tempdir().unwrap();
    let [controller, brokers @ ..] = [(); 3].map(|()| free_port().unwrap());
    for (node, port) in (1..).zip(brokers) {
        let mut roles = "broker".to_owned();
        let mut listeners = format!("PLAINTEXT://127.0.0.1:{port}");
        if node == 1 {
            roles += ",controller";
            listeners += &format!(",CONTROLLER://127.0.0.1:{controller}");
        }

        let settings = format!(
            "node.id={node}\nprocess.roles={roles}\nlog.dirs=data-{node}\nlisteners={listeners}\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@127.0.0.1:{controller}\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n"
        );
        fs::write(folder.path().join(format!("{node}.properties")), settings).unwrap();
    }

    let [first, second] = brokers;
    let printed = bash(
        &format!("export KLAMM_BOOTSTRAP=127.0.0.1:{first},127.0.0.1:{second}{SCRIPT}"),
        folder.path(),
    );
    let steps = fs::read_to_string(folder.path().join("steps")).unwrap();
    assert_eq!(steps, STEPS, "{printed}");
}
