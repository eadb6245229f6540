//! `klamm cluster init` and `klamm cluster install`, with a directory for each machine.
//!
//! `proof/systems/deploy/test_setup.py` runs the same commands as root, with systemd.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use klamm_harness::process::free_port;
use tempfile::TempDir;

use crate::binary::{Run, command};

const HOSTS: [&str; 3] = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];

struct Site(TempDir);

impl Site {
    /// Runs `cluster init` for three nodes, with these further options.
    fn new(options: &str) -> Self {
        let site = Self(tempfile::tempdir().unwrap());
        let names = [
            "client",
            "controller",
            "internal",
            "metrics",
            "registry",
            "connect",
        ];
        let ports = names.map(|name| format!("{name}={}", free_port().unwrap()));
        site.out(&format!(
            "cluster init prod {} --port {} {options}",
            HOSTS.join(" "),
            ports.join(",")
        ));
        site
    }

    fn path(&self, relative: &str) -> PathBuf {
        self.0.path().join(relative)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = command(&Vec::from_iter(line.split_whitespace()));
        command
            .current_dir(self.0.path())
            .env("KLAMM_CONFIG_DIR", self.path("config"));
        command
    }

    fn run(&self, line: &str) -> Run {
        self.command(line).output().unwrap().into()
    }

    #[track_caller]
    fn out(&self, line: &str) -> String {
        let run = self.run(line);
        assert_eq!(run.code, 0, "{line}: {run:?}");
        run.out
    }

    /// Also checks that no file has changed.
    #[track_caller]
    fn assert_refused(&self, line: &str, reason: &str) {
        let before = files(self.0.path());
        let run = self.run(line);
        assert!(run.code != 0 && run.err.contains(reason), "{line}: {run:?}");
        let mut after = files(self.0.path());
        after.retain(|path, _| !path.ends_with("server.properties.new"));
        assert!(
            after
                .iter()
                .all(|(path, bytes)| before.get(path) == Some(bytes)),
            "{line} has changed files"
        );
    }

    fn install_line(&self, host: &str) -> String {
        format!(
            "cluster install prod/bundles/{host}.json --prefix {}",
            self.path(host).display()
        )
    }

    fn read(&self, relative: &str) -> String {
        fs::read_to_string(self.path(relative)).unwrap()
    }
}

fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let of_entry = |path: PathBuf| match path.is_dir() {
        true => files(&path),
        false => BTreeMap::from([(path.clone(), fs::read(path).unwrap())]),
    };
    entries.flat_map(of_entry).collect()
}

#[test]
fn repeating_a_command_changes_nothing_and_keeps_the_users_edits() {
    let site = Site::new("--registry 127.0.0.1 --console other");
    let install = site.install_line(HOSTS[0]);
    site.out(&install);
    for file in ["server.properties", "registry/registry.properties"] {
        let file = format!("{}/etc/klamm/{file}", HOSTS[0]);
        fs::write(site.path(&file), site.read(&file) + "# edited\n").unwrap();
    }

    let before = files(site.0.path());
    site.out(&format!("cluster init prod {}", HOSTS.join(" ")));
    assert!(!site.out(&install).contains("to start"));
    assert!(files(site.0.path()) == before);

    site.out("cluster init prod --renew");
    site.out(&install);
    let installed = files(&site.path(HOSTS[0]));
    let changed = installed
        .iter()
        .filter(|(path, bytes)| before[*path] != **bytes);
    let changed = Vec::from_iter(changed.map(|(path, _)| path.file_name().unwrap()));
    assert_eq!(
        changed,
        ["client-listener.pem", "key-store.pem", "key-store.pem"]
    );
}

#[test]
fn each_secret_reaches_only_the_files_that_need_it() {
    let site = Site::new("--connect other --backup other --backup-to s3://bucket/prod");
    site.out(&site.install_line(HOSTS[0]));
    site.out(&site.install_line("other"));

    let all = files(site.0.path());
    let holders = |secret: &str| {
        let holding = all
            .iter()
            .filter(|(_, bytes)| String::from_utf8_lossy(bytes).contains(secret));
        Vec::from_iter(holding.map(|(path, _)| {
            let mode = path.metadata().unwrap().permissions().mode();
            assert_eq!(mode & 0o077, 0, "{path:?}");
            path.strip_prefix(site.0.path()).unwrap().to_str().unwrap()
        }))
    };
    let line = |file: &str, index| {
        site.read(&format!("prod/secrets/{file}"))
            .lines()
            .nth(index)
            .unwrap()
            .to_owned()
    };

    assert!(holders("PRIVATE KEY").len() > 10);
    assert_eq!(
        holders(&line("ca-1/ca.key", 2)),
        ["prod/secrets/ca-1/ca.key"]
    );
    assert_eq!(
        holders(&line("admin.password", 0)),
        [
            "config/profiles/prod.properties",
            "prod/admin.properties",
            "prod/secrets/admin.password"
        ]
    );
    assert_eq!(
        holders(&line("backup.password", 0)),
        [
            "other/etc/klamm/backup/client.properties",
            "prod/bundles/other.json",
            "prod/secrets/backup.password"
        ]
    );
}

#[test]
fn a_plan_that_would_not_work_is_rejected() {
    let site = Site::new("");
    for (arguments, reason) in [
        ("new a b c --controllers a,b", "three or five controllers"),
        ("new a b --controllers c,d,e", "three brokers"),
        ("new a b c --rack a=west", "b needs one too"),
        ("new a b c --port client=9093", "used twice"),
        ("new a b c --backup a", "--backup-to"),
        (
            "new a b c --backup-store secret.access.key=x",
            "credentials.file",
        ),
        ("new a b c:9092", "without a port"),
        ("new --renew", "has no cluster yet"),
        ("config a b c", "not empty"),
        ("other/prod a b c", "belongs to another cluster"),
        ("prod --controllers a,b,c", "cannot change the controllers"),
        (
            "prod --rack 127.0.0.1=west",
            "cannot change a broker's rack",
        ),
        (
            "prod --rotate-ca retire",
            "the next step is --rotate-ca add",
        ),
    ] {
        site.assert_refused(&format!("cluster init {arguments}"), reason);
    }

    // The cluster would not know a new password or CA.
    fs::remove_file(site.path("prod/secrets/admin.password")).unwrap();
    site.assert_refused("cluster init prod", "admin.password");
}

#[test]
fn an_installation_never_takes_over_other_data_or_hides_missing_data() {
    let site = Site::new("");
    let [first, second] = [HOSTS[0], HOSTS[1]].map(|host| site.install_line(host));
    let data = site.path("127.0.0.1/var/lib/klamm/data");
    site.out(&first);

    site.assert_refused(
        &first.replace("1.json", "2.json"),
        "this machine is 127.0.0.1",
    );
    site.assert_refused(&format!("{first} --log-dirs /elsewhere"), "edit log.dirs");
    site.assert_refused(
        &format!("{second} --log-dirs {}", data.display()),
        "the data of node 1",
    );
    site.assert_refused(
        &format!("{second} --log-dirs {}", site.path("prod").display()),
        "other files",
    );
    site.assert_refused(
        &second.replace("bundles/127.0.0.2", "cluster"),
        "not written by klamm cluster init",
    );

    fs::copy(
        site.path("prod/bundles/127.0.0.1.json"),
        site.path("prod/bundles/old.json"),
    )
    .unwrap();
    site.out("cluster init prod --rotate-ca add");
    site.out(&first);
    site.assert_refused(
        &first.replace("127.0.0.1.json", "old.json"),
        "use the latest bundle",
    );

    let directory_id = || {
        let text = fs::read_to_string(data.join("meta.properties")).unwrap();
        text.lines()
            .find_map(|line| line.strip_prefix("directory.id="))
            .unwrap()
            .to_owned()
    };
    assert!(site.read("prod/cluster.json").contains(&directory_id()));
    fs::remove_dir_all(&data).unwrap();
    site.assert_refused(&first, "--new-disk");
    site.out(&format!("{first} --new-disk"));
    assert!(
        !site.read("prod/cluster.json").contains(&directory_id()),
        "an empty disk has a voter's identity"
    );
}

#[test]
fn a_companys_certificates_must_fit_their_hosts() {
    let site = Site(tempfile::tempdir().unwrap());
    site.out("cert dev company --host a,b");
    for host in ["a", "b", "c"] {
        fs::copy(
            site.path("company/node.pem"),
            site.path(&format!("company/{host}.pem")),
        )
        .unwrap();
    }
    let init = "cluster init prod a b c --company-ca company/ca.pem --company-certificates company";
    let run = site.run(init);
    assert!(run.code == 1 && run.err.contains("c.pem"), "{run:?}");

    site.out("cert dev company --host c --renew");
    fs::copy(site.path("company/node.pem"), site.path("company/c.pem")).unwrap();
    site.out(init);
    assert_eq!(site.read("prod/ca.pem"), site.read("company/ca.pem"));
    assert!(
        site.read("prod/bundles/c.json")
            .contains(site.read("company/c.pem").lines().nth(2).unwrap())
    );
}

/// Only Linux has more than one loopback address.
#[cfg(target_os = "linux")]
#[test]
fn a_second_data_disk_is_replaced_like_the_first() {
    let site = Site::new("");
    let [first, second] = ["first", "second"].map(|disk| site.path(disk));
    let install = site.install_line(HOSTS[0]);
    site.out(&format!(
        "{install} --log-dirs {},{}",
        first.display(),
        second.display()
    ));
    let kept = site.read("first/meta.properties");

    fs::remove_dir_all(&second).unwrap();
    site.assert_refused(&install, "--new-disk");
    site.out(&format!("{install} --new-disk"));
    assert!(site.read("second/meta.properties").contains("node.id=1"));
    assert_eq!(site.read("first/meta.properties"), kept);
}

#[test]
fn a_removed_broker_leaves_the_profile_and_the_bundles() {
    let site = Site::new("");
    let three = site.read("prod/cluster.json");
    site.out("cluster init prod 127.0.0.4");
    assert!(site.out("profile describe prod").contains("127.0.0.4"));

    fs::write(site.path("prod/cluster.json"), three).unwrap();
    site.out("cluster init prod");
    assert!(!site.out("profile describe prod").contains("127.0.0.4"));
    assert!(!site.path("prod/bundles/127.0.0.4.json").exists());
    assert!(site.path("prod/bundles/127.0.0.3.json").exists());
}

#[test]
fn a_cluster_runs_its_services_with_few_permissions_and_gets_a_new_ca() {
    use klamm_harness::process::Server;
    use klamm_harness::waiting::{equal, until};

    let site = Site::new(
        "--registry 127.0.0.1 --connect 127.0.0.2 --backup other --backup-to s3://bucket",
    );
    let succeeds = |line: &str| {
        let line = format!("{line} --profile prod");
        until(&line, || {
            let run = site.run(&line);
            equal(run.code, 0).map_err(|_| run.err)
        })
    };
    // An installation prints the commands that its units would run.
    let printed = HOSTS
        .map(|host| site.out(&site.install_line(host)))
        .concat();
    let start = |unit: &str| {
        let start = format!("to start {unit}, run: {} ", env!("CARGO_BIN_EXE_klamm"));
        let lines = printed.lines().filter_map(|line| line.strip_prefix(&start));
        Vec::from_iter(lines.map(|line| Server::launch(site.command(line)).unwrap()))
    };
    for host in HOSTS {
        let file = format!("{host}/etc/klamm/server.properties");
        fs::write(
            site.path(&file),
            site.read(&file) + "offsets.topic.num.partitions=1\n",
        )
        .unwrap();
    }
    let _nodes = start("klamm");
    succeeds("cluster health --brokers 3");
    succeeds("apply prod/permissions.yaml --execute");
    succeeds("topic create orders --if-not-exists");

    site.out(&site.install_line("other"));
    let as_backup = "--command-config other/etc/klamm/backup/client.properties";
    let backup = format!("backup --to backups --once {as_backup}");
    until("a backup with the passwords", || {
        let run = site.run(&backup);
        equal(
            (run.code, (run.out + &run.err).contains("left out")),
            (0, false),
        )
    });
    let run = site.run(&format!(
        "acl add --allow backup --operation all --cluster {as_backup}"
    ));
    assert!(run.err.contains("CLUSTER_AUTHORIZATION_FAILED"), "{run:?}");

    let run = site.run("cluster health --strict --profile prod");
    let is_named = |service| run.err.contains(&format!("{service} does not respond"));
    assert!(
        run.code == 1 && is_named("registry") && is_named("worker"),
        "{run:?}"
    );

    let _services = [start("klamm-registry"), start("klamm-connect")];
    succeeds("schema list");
    succeeds("connect list");

    // The guide restores a deleted administrator with a node's key.
    site.out("user delete admin --yes --profile prod");
    let plan: serde_json::Value = serde_json::from_str(&site.read("prod/cluster.json")).unwrap();
    site.out(&format!(
        "user create admin --password-file prod/secrets/admin.password -b 127.0.0.1:{} \
         --property security.protocol=SSL --property ssl.keystore.type=PEM --property ssl.truststore.type=PEM \
         --property ssl.keystore.location={node}/key-store.pem --property ssl.truststore.location={node}/ca.pem",
        plan["ports"]["internal"],
        node = "127.0.0.1/etc/klamm/node",
    ));
    succeeds("topic list");

    site.out("cluster init prod --rotate-ca add");
    for host in &HOSTS[..2] {
        site.out(&site.install_line(host));
    }
    let run = site.run("cluster init prod --rotate-ca switch");
    assert!(run.code == 1 && run.err.contains(HOSTS[2]), "{run:?}");
    site.out(&site.install_line(HOSTS[2]));

    for step in ["switch", "retire"] {
        let line = format!("cluster init prod --rotate-ca {step}");
        until(&line, || equal(site.run(&line).code, 0));
        for host in HOSTS {
            site.out(&site.install_line(host));
        }
    }
    assert_eq!(
        site.read("prod/ca.pem"),
        site.read("prod/secrets/ca-2/ca.pem")
    );
    for line in ["cluster health --brokers 3", "schema list", "connect list"] {
        succeeds(line);
    }
}
