//! Users, ACLs, quotas and tokens from the command line. The commands of the manual are run as they stand.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use klamm_harness::in_process::Client;
use klamm_harness::process::free_ports_in_steps;
use klamm_harness::waiting::{equal, until};
use klamm_protocol::ErrorCode;
use klamm_protocol::extensions::{DescribeScramKeysRequest, HoldCommitsRequest};
use klamm_protocol::messages::DescribeTopicPartitionsRequest;

use super::manual::{bash, blocks};
use crate::binary::{Broker, Run, klamm};

/// Returns the first digits of two ranges whose ports that end in 1, 2 and 3 are reserved.
fn free_port_prefixes() -> [String; 2] {
    [(); 2].map(|()| (free_ports_in_steps(10, &[1, 2, 3]).unwrap() / 10).to_string())
}

/// A reader takes longer between two blocks than the brokers need to apply a change. A script has to wait
/// until every broker has a later change.
const SETTLE: &str = r#"
if [ -e admin.properties ]; then
    MARK=$((${MARK:-7000000} + 1))
    klamm quota set --user mark producer_byte_rate=$MARK $ADMIN > /dev/null
    for N in 1 2 3; do
        until klamm quota list -b 127.0.0.1:1909$N $ADMIN | grep $MARK > /dev/null; do sleep 0.1; done
    done
fi
"#;

#[test]
fn a_secure_cluster_in_five_minutes() {
    let folder = tempfile::tempdir().unwrap();
    let [brokers, controllers] = free_port_prefixes();
    let script = blocks("guides/secure/security.md", "sh").join(SETTLE)
        + SETTLE
        + r#"
        klamm topic list $ALICE || echo deleted user is refused
        klamm topic list --command-config job.properties || echo expired token is refused
        echo $NODE_PASSWORD $ADMIN_PASSWORD $TOKEN_KEY $(cat alice.password) > secrets
        klamm config describe --broker 1 --all $ADMIN"#;
    let script = script
        .replace("1909", &brokers)
        .replace("1919", &controllers);
    let printed = bash(
        &script.replace("min.insync", "offsets.topic.num.partitions=1\nmin.insync"),
        folder.path(),
    );
    for line in [
        "hello",
        "refused",
        "orders",
        "deleted user is refused",
        "expired token is refused",
    ] {
        assert!(
            printed.lines().any(|printed| printed == line),
            "{line}: {printed}"
        );
    }
    assert!(
        printed.contains(r#"refused principal="User:alice" host=127.0.0.1 api=DeleteTopics"#),
        "{printed}"
    );
    // A node that is not the active controller asks that one for the topic of offsets, which is a change.
    let is_expected =
        |line: &str| line.contains(r#"api=CreateTopics count=1 names=["__consumer_offsets"]"#);
    assert!(
        printed
            .lines()
            .filter(|line| line.contains("User:node"))
            .all(is_expected),
        "{printed}"
    );
    let secrets = fs::read_to_string(folder.path().join("secrets")).unwrap();
    assert!(
        !secrets
            .split_whitespace()
            .any(|secret| printed.contains(secret)),
        "{printed}"
    );
}

fn authorizing_broker(folder: &Path) -> Broker {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let data = folder.join("data");
    Broker::start_with(&[
        "--data",
        data.to_str().unwrap(),
        "--set",
        authorizer,
        "--set",
        "super.users=User:ANONYMOUS",
    ])
}

#[test]
fn the_examples_for_acls_and_quotas_take_effect() {
    let folder = tempfile::tempdir().unwrap();
    let broker = authorizing_broker(folder.path());
    let examples = [
        "guides/secure/acls.md",
        "guides/secure/quotas.md",
        "guides/secure/securing-a-running-cluster.md",
    ]
    .map(|page| blocks(page, "sh"))
    .concat()
    .concat();
    bash(
        &format!("export KLAMM_BOOTSTRAP={}\n{examples}", broker.address),
        folder.path(),
    );
    for (line, code, part) in [
        (
            "acl check alice --operation write --transactional-id checkout",
            0,
            "ALLOW User:alice",
        ),
        (
            "acl check bob --operation describe --topic orders --host 10.0.0.7",
            0,
            "PREFIXED ord",
        ),
        (
            "acl check bob --operation describe --topic orders --host 10.9.0.7",
            1,
            "DENY User:bob",
        ),
        (
            "acl check bob --operation read --group billing",
            1,
            "denied",
        ),
        ("acl check bob --topic orders", 2, "--host"),
        (
            "acl --add --allow-principal User:c --allow-host ::1 --operation Alter --cluster",
            0,
            "0:0:0:0:0:0:0:1",
        ),
        (
            "acl add --allow c --operation read --topic ord*",
            2,
            "--prefixed",
        ),
        (
            "acl add --allow c --operation write --group g",
            2,
            "read, describe",
        ),
        ("acl remove --execute", 2, "specify a resource"),
        (
            "quota list --user alice --json",
            0,
            "\"consumer_byte_rate\": 5000000",
        ),
        (
            "quota delete --user alice --client-id backfill request_percentage",
            1,
            "no such quota",
        ),
        ("user create shop", 1, "--replace"),
        ("user delete nobody", 1, "klamm user list"),
        ("token create", 1, "authenticate with a password"),
    ] {
        let run = broker.klamm(&line.split(' ').collect::<Vec<_>>());
        assert!(
            run.code == code && (run.out.contains(part) || run.err.contains(part)),
            "{line}: {run:?}"
        );
    }
    let metadata = fs::metadata(folder.path().join("data/__cluster_metadata-0")).unwrap();
    assert_eq!(metadata.permissions().mode() & 0o777, 0o700);
}

#[test]
fn a_malformed_initial_user_is_not_quoted() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("server.properties");
    fs::write(&file, format!("log.dirs={}/data", folder.path().display())).unwrap();
    let user = "SCRAM-SHA-256=[name=a,password=top,secret]";
    let Run { code, err, .. } = klamm(&[
        "format",
        "-s",
        "-c",
        file.to_str().unwrap(),
        "--add-scram",
        user,
    ]);
    assert!(
        code == 2 && err.contains("field 3") && !err.contains("secret"),
        "{err}"
    );
}

#[test]
fn applying_a_file_grants_its_acls_and_revokes_others_only_with_prune() {
    let directory = tempfile::tempdir().unwrap();
    let broker = authorizing_broker(directory.path());
    let apply = |acls: &str, options: &[&str]| {
        let arguments = [&["apply", "-", "--execute"], options].concat();
        let run = broker.klamm_with_input(&arguments, format!("acls: [{acls}]").as_bytes());
        assert_eq!(run.code, 0, "{run:?}");
    };
    let wait_for_readable = |expected: &[&str]| {
        until("the ACLs apply", || {
            let mut topics = vec!["orders", "orders-eu", "orders-secret", "visits"];
            topics.retain(|topic| {
                let check = ["acl", "check", "ann", "--operation=read", "--topic", topic];
                broker.klamm(&check).code == 0
            });
            equal(topics, expected)
        });
    };

    apply(
        "{allow: 'User:ann', operations: [read], topic-prefix: orders}, \
         {deny: 'User:ann', operations: [read], topic: orders-secret}",
        &[],
    );
    wait_for_readable(&["orders", "orders-eu"]);

    // The ACL for `orders` differs from the pruned one only in its pattern type.
    let literal = "{allow: 'User:ann', operations: [read], topic: [orders, visits]}";
    apply(literal, &[]);
    wait_for_readable(&["orders", "orders-eu", "visits"]);
    apply(literal, &["--prune"]);
    wait_for_readable(&["orders", "visits"]);
}

#[test]
fn describing_all_topics_omits_those_that_the_user_may_not_describe() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(&[
        &format!("--data={}", directory.path().display()),
        "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--set=allow.everyone.if.no.acl.found=true",
    ]);
    broker.out(&["topic", "create", "orders", "salaries", "visits"]);
    broker.out(&[
        "acl",
        "add",
        "--allow=ann",
        "--operation=describe",
        "--topic=salaries",
    ]);
    let mut anonymous = Client::connect(broker.address.parse().unwrap()).unwrap();

    let mut request = DescribeTopicPartitionsRequest::default();
    until("the topic is hidden", || {
        let topics = anonymous.ask(&request, 0).topics.into_iter();
        let names = topics.map(|topic| topic.name.unwrap().to_string());
        equal(Vec::from_iter(names), ["orders", "visits"])
    });

    // The cursor must not reveal the name either.
    request.response_partition_limit = 1;
    let cursor = anonymous.ask(&request, 0).next_cursor.unwrap();
    assert_eq!(&*cursor.topic_name, "visits");
}

#[test]
fn choosing_a_dead_letter_topic_requires_write_on_it() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let broker = Broker::start_with(&[
        "--data",
        data.to_str().unwrap(),
        "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--set=allow.everyone.if.no.acl.found=true",
    ]);
    let choose = |group: &str, topic: &str| {
        let setting = format!("errors.deadletterqueue.topic.name={topic}");
        broker.klamm(&["config", "set", "--group", group, &setting])
    };
    assert_eq!(choose("earlier", "dlq.pay").code, 0);

    // With this ACL, the topic is closed to everyone else.
    broker.out(&[
        "acl",
        "add",
        "--allow",
        "pay",
        "--operation",
        "all",
        "--topic",
        "dlq.pay",
    ]);
    until("the ACL applies", || {
        choose("probe", "dlq.other").code == 0 && choose("probe", "dlq.pay").code == 1
    });
    let refused = choose("shop", "dlq.pay");
    assert_eq!(refused.code, 1);
    let reason = "requires WRITE on the topic that it specifies\n";
    assert!(refused.err.ends_with(reason), "{}", refused.err);

    assert_eq!(choose("shop", "dlq.shop").code, 0);
    assert_eq!(choose("earlier", "dlq.pay").code, 0);
}

#[test]
fn only_an_explicit_acl_lets_a_backup_read_passwords_without_alter() {
    // Without an ACL on the user resource, `allow.everyone.if.no.acl.found` would allow reading it.
    for (is_granted, expected) in [
        (true, ErrorCode::NONE),
        (false, ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let broker = Broker::start_with(&[
            &format!("--data={}", directory.path().display()),
            "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "--set=allow.everyone.if.no.acl.found=true",
        ]);
        let allow = |operation, resource| {
            broker.out(&["acl", "add", "--allow=ANONYMOUS", operation, resource])
        };
        if is_granted {
            allow("--operation=read", "--user-principal=*");
        }
        allow("--operation=describe-configs", "--cluster");
        until("the cluster's ACL applies", || {
            broker.klamm(&["acl", "list"]).code != 0
        });

        let mut client = Client::connect(broker.address.parse().unwrap()).unwrap();
        let keys = client.ask(&DescribeScramKeysRequest::default(), 0);
        let hold = client.ask(&HoldCommitsRequest::default(), 0);
        assert_eq!([keys.error_code, hold.error_code], [expected; 2]);
    }
}
