//! Real requests of Kafka's clients, in every version that is advertised, to a running broker: each gets an
//! answer of its own version, to the last byte.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;

use klamm_harness::in_process::{CONTROLLER, Client, Node, PLAINTEXT, framed, read_frame};
use klamm_protocol::messages::ApiVersionsRequest;
use klamm_protocol::{ApiKey, Decode, Reader, header, messages};

/// Decodes a response by its API's name; how many bytes are left.
fn decode_response(name: &str, version: i16, reader: &mut Reader<'_>) -> Result<usize, String> {
    macro_rules! dispatch {
        ($($message:ident)*) => {
            match name {
                $(stringify!($message) => {
                    messages::$message::decode(reader, version).map_err(|error| error.to_string())?;
                })*
                _ => return Err(format!("no message {name}")),
            }
        };
    }
    klamm_protocol::for_each_message!(dispatch);
    Ok(reader.remaining().len())
}

/// What a listener serves: the version ranges by key.
fn advertised(mut client: Client) -> BTreeMap<i16, (i16, i16)> {
    let request = ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    };
    client
        .ask(&request, 3)
        .api_keys
        .iter()
        .map(|api| (api.api_key, (api.min_version, api.max_version)))
        .collect()
}

/// The requests of a golden file, by version.
fn golden_requests(path: &Path) -> Vec<(i16, Vec<u8>)> {
    let text = std::fs::read_to_string(path).unwrap();
    let requests = text.lines().filter_map(|line| {
        let rest = line.strip_prefix("version ")?;
        let (version, hex) = rest.split_once(" request ")?;
        let bytes = (0..hex.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap());
        Some((version.parse().unwrap(), bytes.collect()))
    });
    requests.collect()
}

fn check_listener(node: &Node, listener: &str) -> usize {
    let connect = || Client::connect(node.address(listener)).unwrap();
    let served = advertised(connect());
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../protocol/golden/rpc");
    let mut paths: Vec<_> = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    paths.sort();
    let (mut checked, mut failures) = (0, Vec::new());
    for path in paths {
        for (version, request) in golden_requests(&path) {
            let api = ApiKey::from_i16(i16::from_be_bytes([request[0], request[1]])).unwrap();
            let is_served = served
                .get(&api.as_i16())
                .is_some_and(|(min, max)| (*min..=*max).contains(&version));
            if is_served {
                checked += 1;
                if let Err(reason) = check(&mut connect().stream, api, version, &request) {
                    failures.push(format!("{api} version {version}: {reason}"));
                }
            }
        }
    }
    assert!(
        failures.is_empty(),
        "on {listener}:\n{}",
        failures.join("\n")
    );
    checked
}

fn check(stream: &mut TcpStream, api: ApiKey, version: i16, request: &[u8]) -> Result<(), String> {
    let response = stream
        .write_all(&framed(request))
        .and_then(|()| read_frame(stream))
        .map_err(|error| format!("no answer: {error}"))?;
    let mut reader = Reader::new(&response);
    let correlation =
        header::decode_response(&mut reader, api, version).map_err(|error| error.to_string())?;
    let expected = i32::from_be_bytes(*request[4..].first_chunk().unwrap());
    if correlation != expected {
        return Err(format!("correlation id {correlation}, not {expected}"));
    }
    match decode_response(&format!("{api}Response"), version, &mut reader)? {
        0 => Ok(()),
        rest => Err(format!("{rest} bytes behind the answer")),
    }
}

#[test]
fn every_advertised_version_is_answered() {
    let node = Node::in_temporary_folder(&["group.initial.rebalance.delay.ms=0"]).started();
    let on_broker = check_listener(&node, PLAINTEXT);
    let on_controller = check_listener(&node, CONTROLLER);
    assert!(on_broker > 150, "{on_broker} requests");
    assert!(on_controller > 20, "{on_controller} requests");
}
