//! `klamm dev`: all four parts answer at the addresses that it prints, and it goes on with the same data.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;

use klamm_harness::process::{Server, free_port};

use crate::binary::{Broker, Run, command};

fn dev(data: &Path, registry_port: u16) -> Command {
    let mut dev = command(&[
        "dev",
        "--sample",
        "--port=0",
        "--connect-port=0",
        "--console-port=0",
    ]);
    dev.args([
        "--set=offsets.topic.num.partitions=1",
        "--connect-set=offset.storage.partitions=1",
        &format!("--registry-port={registry_port}"),
    ]);
    // The parts must reach each other on a machine that has a proxy. This one refuses every connection.
    dev.env(
        "HTTP_PROXY",
        format!("http://127.0.0.1:{}", free_port().unwrap()),
    );
    dev.arg("--data").arg(data);
    dev
}

/// Returns the broker, and the URLs of registry, Connect, console and catalog.
fn start(data: &Path) -> (Broker, [String; 4]) {
    let server = Server::launch(dev(data, 0)).unwrap();
    server.wait_for("everything is ready");
    let said = server.log();
    assert_eq!(
        said.starts_with("klamm: this build is not optimised"),
        env!("KLAMM_OPT_LEVEL") == "0",
        "{said}"
    );
    let of = |part| {
        said.lines()
            .find_map(|line| line.strip_prefix(part))
            .unwrap_or_default()
            .trim()
            .to_owned()
    };
    (
        Broker {
            server,
            address: of("  broker"),
        },
        ["  registry", "  Connect", "  console", "  catalog"].map(of),
    )
}

pub(super) fn get(url: &str, path: &str) -> String {
    let (mut stream, mut page) = (
        TcpStream::connect(url.trim_start_matches("http://")).unwrap(),
        String::new(),
    );
    write!(
        stream,
        "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
    )
    .unwrap();
    stream.read_to_string(&mut page).unwrap();
    page
}

#[test]
fn the_sample_shows_in_all_parts_and_is_loaded_once() {
    let data = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let (broker, [registry, connect, console, _]) = start(data.path());
        let live = broker.out(&[
            "consume",
            "sample.orders",
            "-n",
            "1",
            "--schema",
            "--registry",
            &registry,
        ]);
        assert!(live.contains("\"total_cents\":"), "{live}");
        assert_eq!(
            broker
                .out(&["consume", "sample.products", "--until-end"])
                .lines()
                .count(),
            6
        );
        assert!(get(&connect, "/connectors").contains("sample-products-to-file"));
        assert!(get(&console, "/connectors").contains("sample-products-to-file"));
        assert!(get(&console, "/topics").contains("sample.page-views"));
        broker.stop();
    }
}

#[cfg(feature = "iceberg")]
#[test]
fn the_statements_for_a_table_name_the_port_that_the_catalog_has() {
    let data = tempfile::tempdir().unwrap();
    let (broker, [registry, connect, _, catalog]) = start(data.path());
    let create = [
        "table",
        "create",
        "sample.page-views",
        "--format=bytes",
        "--mode=append",
    ];
    broker.out(
        &[
            &create[..],
            &[
                "--url",
                &connect,
                "--registry",
                &registry,
                "--catalog",
                &catalog,
            ],
        ]
        .concat(),
    );
    let describe = ["table", "describe", "sample.page-views", "--url", &connect];
    let run: Run = command(&describe).output().unwrap().into();
    assert!(
        run.out.contains(&format!("ENDPOINT '{catalog}'")),
        "{catalog}: {run:?}"
    );
}

#[test]
fn a_taken_port_ends_it_and_names_the_flag() {
    let (data, taken) = (
        tempfile::tempdir().unwrap(),
        TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    let run: Run = dev(data.path(), taken.local_addr().unwrap().port())
        .output()
        .unwrap()
        .into();
    assert!(
        run.code == 1 && run.err.contains("--registry-port"),
        "{run:?}"
    );
}

#[test]
fn a_failure_of_the_sample_leaves_the_other_parts_running() {
    let data = tempfile::tempdir().unwrap();
    let (broker, [_, connect, ..]) = start(data.path());
    broker.out(&[
        "config",
        "set",
        "--topic",
        "sample.page-views",
        "max.message.bytes=1",
    ]);
    broker.server.wait_for("its traffic has stopped");
    assert!(get(&connect, "/connectors").contains("sample-products-to-file"));
    broker.stop();
}

#[test]
fn a_folder_with_a_comma_is_refused_before_anything_is_written() {
    let folder = tempfile::tempdir().unwrap();
    let run: Run = dev(Path::new("a,b"), 0)
        .current_dir(folder.path())
        .output()
        .unwrap()
        .into();
    assert!(
        run.code == 2 && run.err.contains("without a comma"),
        "{run:?}"
    );
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}
