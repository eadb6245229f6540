//! With its feature `services`, the embedded broker runs the services that the binary runs.

use std::net::TcpStream;

use klamm_embedded::{Broker, Error};
use klamm_harness::process::free_port;
use klamm_harness::waiting::until;

use super::dev::get;

/// Services start beside a broker that is ready already.
fn wait_for_page(address: &str, path: &str, wanted: &str) {
    until(&format!("{address}{path} shows {wanted}"), || {
        TcpStream::connect(address).is_ok() && get(address, path).contains(wanted)
    });
}

#[test]
fn the_registry_and_the_proxy_serve_and_come_back_after_a_restart() {
    let [registry, proxy] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port().unwrap()));
    let settings = [
        ("klamm.registry.listener", &*registry),
        ("klamm.rest.listener", &*proxy),
    ];
    let mut broker = Broker::start_with(&settings).unwrap();
    for is_last in [false, true] {
        wait_for_page(&registry, "/config", "BACKWARD");
        wait_for_page(&proxy, "/topics", "_schemas");
        if !is_last {
            broker.restart().unwrap();
        }
    }
}

#[test]
fn a_wrong_setting_of_a_service_stops_the_start() {
    let settings = [
        ("klamm.rest.listener", "127.0.0.1:0"),
        ("klamm.rest.config.file", "/no/such/file"),
    ];
    let Err(Error::Settings(problem)) = Broker::start_with(&settings) else {
        panic!("it is not refused")
    };
    assert!(problem.contains("/no/such/file"), "{problem}");
}
