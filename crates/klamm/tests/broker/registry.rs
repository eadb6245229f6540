//! The schema registry with a real broker: the command line, a crash of the broker, and several nodes.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use klamm_harness::waiting::soon;
use klamm_registry::{Client, Config, Error, Schema, SchemaId, SchemaType, Server};

use crate::binary::Broker;

/// Returns a broker with a registry inside, and the registry's URL.
pub(crate) fn with_registry(data: &Path) -> (Broker, String) {
    let broker = Broker::start_with(&[
        "--data",
        data.to_str().unwrap(),
        "-sklamm.registry.listener=127.0.0.1:0",
    ]);
    let line = broker.server.wait_for(" serves ");
    let (_, rest) = line.split_once(" serves ").unwrap();
    let url = rest.split([',', ' ']).next().unwrap().to_owned();
    (broker, url)
}

#[test]
fn records_are_encoded_and_still_decoded_after_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    let (data, file) = (folder.path().join("data"), folder.path().join("order.avsc"));
    let schema =
        r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}"#;
    std::fs::write(&file, format!("\u{feff}{schema}\r\n")).unwrap();
    let (broker, url) = with_registry(&data);
    let produce = [
        "produce",
        "orders",
        "--create",
        "--registry",
        &url,
        "--schema",
        file.to_str().unwrap(),
    ];
    let refused = broker
        .klamm_with_input(&produce, b"{\"id\": 1}\r\n\n{\"id\": \"2\"}\n")
        .err;
    assert!(
        refused.contains("line 3: the value: it does not fit schema 1: id: expected int"),
        "{refused}"
    );
    assert_eq!(
        broker.out(&["consume", "orders", "-e"]),
        "\0\0\0\0\x01\x02\n"
    );
    broker.klamm_with_input(&["produce", "orders"], b"plain\n");
    drop(broker);

    let (broker, url) = with_registry(&data);
    let consumed = broker.klamm(&["consume", "orders", "-e", "--schema", "--registry", &url]);
    assert_eq!((consumed.code, consumed.out.as_str()), (1, "{\"id\":1}\n"));
    assert!(
        consumed
            .err
            .contains("offset 1: the value: it does not begin with a schema id"),
        "{}",
        consumed.err
    );
}

#[test]
fn an_ambiguous_branch_is_named_in_both_directions() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("event.avsc");
    let schema = r#"["string",
        {"type": "record", "name": "Deposit", "fields": [{"name": "cents", "type": "long"}]},
        {"type": "record", "name": "Withdrawal", "fields": [{"name": "cents", "type": "long"}]}]"#;
    std::fs::write(&file, schema).unwrap();
    let (broker, url) = with_registry(&folder.path().join("data"));

    let lines = "{\"Withdrawal\":{\"cents\":5}}\n{\"Deposit\":{\"cents\":5}}\n\"plain\"\n";
    let file = file.to_str().unwrap();
    let produce = [
        "produce",
        "events",
        "--create",
        "--registry",
        &url,
        "--schema",
        file,
    ];
    broker.klamm_with_input(&produce, lines.as_bytes());
    assert_eq!(
        broker.out(&["consume", "events", "-e", "--schema", "--registry", &url]),
        lines
    );
}

#[test]
fn a_topic_that_validates_takes_only_records_that_fit_a_schema_of_its_subject() {
    let folder = tempfile::tempdir().unwrap();
    let (file, (broker, url)) = (
        folder.path().join("id.avsc"),
        with_registry(&folder.path().join("data")),
    );
    std::fs::write(&file, "\"int\"").unwrap();
    let checks = [
        "--config=confluent.value.schema.validation=true",
        "--config=klamm.schema.validation.content=true",
    ];
    assert!(
        broker
            .klamm(&["topic", "create", "ids", checks[1]])
            .err
            .contains("needs confluent.value.schema.validation")
    );
    broker.out(&["topic", "create", "ids", checks[0], checks[1]]);
    let produce = [
        "produce",
        "ids",
        "--registry",
        &url,
        "--schema",
        file.to_str().unwrap(),
    ];
    assert_eq!(broker.klamm_with_input(&produce, b"1\n").code, 0);
    let refused: [(&[u8], _); 3] = [
        (
            b"plain",
            "record 0: the value is refused: it does not begin with a schema id",
        ),
        (b"\0\0\0\0\x02\x02", "the registry has no schema 2"),
        (b"\0\0\0\0\x01\x02\x02", "it does not fit schema 1"),
    ];
    for (value, reason) in refused {
        let said = broker.klamm_with_input(&["produce", "ids"], value).err;
        assert!(said.contains(reason), "{said}");
    }
    assert_eq!(broker.out(&["consume", "ids", "-e"]), "\0\0\0\0\x01\x02\n");
}

#[test]
fn a_topic_that_would_lose_schemas_is_refused() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&["topic", "create", "_schemas"]);
    let refused = broker.klamm(&["registry", "--listen", "127.0.0.1:0"]).err;
    assert!(refused.contains("cleanup.policy is delete"), "{refused}");
}

/// The session of a node that is going to crash. If it expires early, [`register`] retries.
const SHORT_SESSION_MS: &str = "2000";
/// This session outlasts any stall of a busy machine.
const LONG_SESSION_MS: &str = "30000";

/// Returns a broker that allows [`SHORT_SESSION_MS`].
fn broker_for_nodes(data: &Path) -> Broker {
    Broker::start_with(&[
        "--data",
        data.to_str().unwrap(),
        "--set",
        "group.min.session.timeout.ms=1000",
    ])
}

async fn node(broker: &Broker, session_ms: &str) -> (Server, Client) {
    let mut config = Config::default();
    config.set("listeners", "127.0.0.1:0").unwrap();
    config
        .set("kafkastore.bootstrap.servers", &broker.address)
        .unwrap();
    config
        .set("kafkagroup.session.timeout.ms", session_ms)
        .unwrap();
    let server = Server::start(config).await.unwrap();
    let client = Client::new(&format!("http://{}", server.address())).unwrap();
    (server, client)
}

/// Registers a schema of its own, again and again while there is no leader.
async fn register(client: Client, number: usize) -> (i32, Schema) {
    let schema = Schema::new(SchemaType::Json, format!(r#"{{"title":"{number}"}}"#));
    // This future is spawned, and the compiler cannot prove that of `until_async` to be `Send`.
    let registering = async {
        loop {
            match client.register("s", &schema).await {
                Err(Error::Refused {
                    code: 50001..=50004 | 503,
                    ..
                }) => tokio::time::sleep(Duration::from_millis(100)).await,
                registered => return registered.unwrap().id,
            }
        }
    };
    let id = soon(registering).await;
    (id, schema)
}

#[tokio::test]
async fn nodes_give_each_id_once_while_their_leaders_crash() {
    let data = tempfile::tempdir().unwrap();
    let broker = broker_for_nodes(data.path());
    let mut nodes = vec![
        node(&broker, SHORT_SESSION_MS).await,
        node(&broker, SHORT_SESSION_MS).await,
        node(&broker, SHORT_SESSION_MS).await,
    ];
    // The lowest address leads.
    nodes.sort_by_key(|(server, _)| server.address().to_string());
    let mut given = BTreeMap::new();
    for round in 0..2 {
        let mut leader = Some(nodes.remove(0));
        let requests =
            (0..20).map(|index| register(nodes[index % nodes.len()].1.clone(), round * 20 + index));
        let mut requests = tokio::task::JoinSet::from_iter(requests);
        while let Some((id, schema)) = requests.join_next().await.transpose().unwrap() {
            assert_eq!(given.insert(id, schema), None, "id {id} was given twice");
            leader.take_if(|_| requests.len() == 15);
        }
    }
    let (_server, fresh) = node(&broker, LONG_SESSION_MS).await;
    assert_eq!(fresh.versions("s").await.unwrap(), Vec::from_iter(1..=40));
    for (id, schema) in given {
        assert_eq!(fresh.schema(SchemaId::Id(id)).await.unwrap(), schema);
    }
}

#[tokio::test]
async fn a_node_without_its_brokers_does_not_call_a_schema_missing() {
    let data = tempfile::tempdir().unwrap();
    let broker = broker_for_nodes(data.path());
    let (_server, client) = node(&broker, LONG_SESSION_MS).await;
    let (id, schema) = register(client.clone(), 1).await;
    let unknown = client.schema(SchemaId::Id(id + 1)).await;
    assert!(
        matches!(unknown, Err(Error::Refused { code: 40403, .. })),
        "{unknown:?}"
    );

    drop(broker);
    let unknown = client.schema(SchemaId::Id(id + 2)).await;
    assert!(
        matches!(unknown, Err(Error::Refused { code: 50002, .. })),
        "{unknown:?}"
    );
    assert_eq!(client.schema(SchemaId::Id(id)).await.unwrap(), schema);
}

#[test]
fn the_late_record_of_a_deposed_leader_is_undone_before_compaction_keeps_it() {
    let folder = tempfile::tempdir().unwrap();
    let (broker, url) = with_registry(folder.path());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(register(Client::new(&url).unwrap(), 7));
    let late =
        br#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}|{"id":1,"schema":"[]"}"#;
    broker.klamm_with_input(&["produce", "_schemas", "-K", "|"], late);
    // A NOOP, the acknowledged schema, the late record, and the repair.
    let records = broker.out(&[
        "consume",
        "_schemas",
        "--from-beginning",
        "-K",
        "|",
        "-n",
        "4",
        "--timeout",
        "60s",
    ]);
    assert_eq!(
        records.lines().nth(3),
        records.lines().find(|line| line.contains("title")),
        "{records}"
    );
}

#[tokio::test]
async fn other_sites_pages_are_refused_and_programs_use_any_host_name() {
    let data = tempfile::tempdir().unwrap();
    let (_broker, url) = with_registry(data.path());
    let http = klamm_http::client_builder().build().unwrap();
    let cases = [
        ("origin", "http://other.example", 403),
        ("user-agent", "Mozilla/5.0 Gecko/20100101", 403),
        ("user-agent", "curl/8.14.1", 404),
    ];
    for (name, value, status) in cases {
        let request = http
            .delete(format!("{url}/subjects/s"))
            .header("host", "other.example");
        assert_eq!(
            request.header(name, value).send().await.unwrap().status(),
            status,
            "{value}"
        );
    }
}
