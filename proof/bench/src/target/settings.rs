//! The nodes' settings beyond those of the harness. Klamm and Kafka get the same.

use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use klamm_harness::process::{Node, free_address, output_of};
use klamm_net::SecuritySettings;
use klamm_net::tls::TlsConnector;
use rustls::ClientConfig;

use super::Route;
use crate::failure::{Failure, Result};
use crate::wire::Endpoint;

/// Retention is looked at and files are deleted often enough for a measurement to see it.
pub(super) const USUAL: &[(&str, &str)] = &[
    ("group.consumer.assignment.interval.ms", "0"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.segment.delete.delay.ms", "1000"),
];

/// Kafka does not sync a sole replica's records, so Klamm's syncs are off for the comparison. A
/// cluster runs with Klamm's defaults.
pub(super) const SINGLE_NODE: &[(&str, &str)] = &[("klamm.durable.writes.enable", "false")];

/// Makes an authority in a folder, and a certificate for the loopback address and perhaps one more.
pub(super) fn make_certificates(klamm: &Path, folder: &Path, host: Option<IpAddr>) -> Result<()> {
    let mut command = Command::new(klamm);
    command.args(["cert", "dev"]).arg(folder);
    command.args(host.map(|host| format!("--host={host}")));
    output_of(&mut command)?;
    Ok(())
}

/// Gives a node that has not started a listener for clients and other brokers, with TLS if there are
/// certificates, and returns that.
pub(super) fn add_line_listener(
    node: &Node,
    route: Route,
    certificates: Option<&Path>,
) -> Result<Endpoint> {
    let direct = format!("PLAINTEXT://{}", node.address());
    let protocol = if certificates.is_some() {
        "SSL"
    } else {
        "PLAINTEXT"
    };
    node.add_settings(&format!(
        "listeners=LINE://{},{direct},CONTROLLER://{}\n\
         advertised.listeners=LINE://{},{direct}\n\
         listener.security.protocol.map=LINE:{protocol},CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         inter.broker.listener.name=LINE",
        route.listening,
        node.controller(),
        route.advertised
    ))?;
    if let Some(certificates) = certificates {
        node.add_settings(&fs::read_to_string(certificates.join("node.properties"))?)?;
    }

    Ok(Endpoint {
        address: route.advertised,
        tls: certificates.map(client_config).transpose()?,
    })
}

/// Gives a node that has not started a TLS listener with these certificates, and returns that.
pub(super) fn add_tls_listener(node: &Node, certificates: &Path) -> Result<Endpoint> {
    let address = free_address()?;
    let advertised = format!("SSL://{address},PLAINTEXT://{}", node.address());
    node.add_settings(&format!(
        "listeners={advertised},CONTROLLER://{}\n\
         advertised.listeners={advertised}\n\
         listener.security.protocol.map=SSL:SSL,CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n{}",
        node.controller(),
        fs::read_to_string(certificates.join("node.properties"))?
    ))?;

    Ok(Endpoint {
        address,
        tls: Some(client_config(certificates)?),
    })
}

fn client_config(certificates: &Path) -> Result<Arc<ClientConfig>> {
    let mut client = SecuritySettings::default();
    let authority = certificates.join("ca.pem");
    client.set("ssl.truststore.location", &authority.to_string_lossy());
    client.set("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384");
    let connector =
        TlsConnector::new(&client).map_err(|error| Failure::Other(error.to_string()))?;
    Ok(connector.config())
}
