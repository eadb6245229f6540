//! The nodes' settings beyond those of the harness. Klamm and Kafka get the same.

use std::fs;
use std::path::Path;
use std::process::Command;

use klamm_harness::process::{Node, free_address, output_of};
use klamm_net::SecuritySettings;
use klamm_net::tls::TlsConnector;

use crate::failure::{Failure, Result};
use crate::wire::Endpoint;

/// Retention is looked at and files are deleted often enough for a measurement to see it.
pub(super) const USUAL: &[(&str, &str)] = &[
    ("group.consumer.assignment.interval.ms", "0"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.segment.delete.delay.ms", "1000"),
];

/// Makes an authority and a certificate for the loopback address in a folder.
pub(super) fn make_certificates(klamm: &Path, folder: &Path) -> Result<()> {
    output_of(Command::new(klamm).args(["cert", "dev"]).arg(folder))?;
    Ok(())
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

    let mut client = SecuritySettings::default();
    let authority = certificates.join("ca.pem");
    client.set("ssl.truststore.location", &authority.to_string_lossy());
    client.set("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384");
    let connector =
        TlsConnector::new(&client).map_err(|error| Failure::Other(error.to_string()))?;
    Ok(Endpoint {
        address,
        tls: Some(connector.config()),
    })
}
