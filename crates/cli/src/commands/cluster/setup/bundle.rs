//! A bundle: the plan, and those secrets that one machine needs. It never contains a CA's key.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_net::SecuritySettings;
use klamm_net::tls::{Chain, Judge};
use klamm_security::sasl::scram::{Hash, ITERATIONS_MIN, salted_password};
use serde::{Deserialize, Serialize};

use super::plan::{CompanyCa, FORMAT, Machine, Plan, Service};
use super::secrets::{self, NODE_NAME, Secrets, USERS};
use crate::terminal::failure::{Context, Failure};

#[derive(Deserialize, Serialize)]
pub(super) struct Bundle {
    format: u32,
    pub(super) machine: Machine,
    pub(super) plan: Plan,
    /// The CAs that have signed the certificates of the client listener and of HTTPS.
    pub(super) client_trust_store: String,
    pub(super) node: Option<NodeSecrets>,
    pub(super) services: BTreeMap<Service, ServiceSecrets>,
}

#[derive(Deserialize, Serialize)]
pub(super) struct NodeSecrets {
    /// The stores for connections between nodes.
    pub(super) trust_store: String,
    pub(super) key_store: String,
    /// The key store of a broker's client listener.
    pub(super) client_key_store: Option<String>,
    /// On a controller, the users that the cluster is created with, as `klamm format --add-scram` takes them.
    pub(super) initial_users: Vec<String>,
}

#[derive(Deserialize, Serialize)]
pub(super) struct ServiceSecrets {
    pub(super) key_store: Option<String>,
    pub(super) password: Option<String>,
}

impl Bundle {
    /// With `renews`, the certificates from the cluster's own CA are issued again.
    pub(super) fn new(
        plan: &Plan,
        machine: &Machine,
        secrets: &Secrets,
        renews: bool,
    ) -> Result<Self, Failure> {
        let host = &machine.host;
        let issue = |name| secrets.key_store(plan.rotation.issuing_ca(), name, host, renews);
        let of_company = || plan.company_ca.as_ref().map(|ca| ca.key_store(host));

        let node_secrets = || {
            let key_store = issue(NODE_NAME)?;
            let for_clients = || of_company().unwrap_or_else(|| Ok(key_store.clone()));
            let users = if machine.is_controller() {
                &USERS[..]
            } else {
                &[]
            };
            let users = users
                .iter()
                .map(|user| initial_user(plan, user, &secrets.password(user)?));
            Ok::<_, Failure>(NodeSecrets {
                trust_store: secrets.trust_store(plan.rotation)?,
                client_key_store: machine.is_broker().then(for_clients).transpose()?,
                initial_users: users.collect::<Result<_, _>>()?,
                key_store,
            })
        };
        let node = machine.node.is_some().then(node_secrets).transpose()?;

        let mut services = BTreeMap::new();
        for &service in &machine.services {
            let for_https = |_| of_company().unwrap_or_else(|| issue(service.name()));
            let password = service.user().map(|user| secrets.password(user));
            let own = ServiceSecrets {
                key_store: service.port().map(for_https).transpose()?,
                password: password.transpose()?,
            };
            services.insert(service, own);
        }

        Ok(Self {
            format: FORMAT,
            machine: machine.clone(),
            plan: plan.clone(),
            client_trust_store: client_trust_store(plan, secrets)?,
            node,
            services,
        })
    }
}

pub(super) fn client_trust_store(plan: &Plan, secrets: &Secrets) -> Result<String, Failure> {
    let Some(ca) = &plan.company_ca else {
        return secrets.trust_store(plan.rotation);
    };

    // This text is handed to every client.
    let text = secrets::read(ca.trust_store.as_ref())?;
    if text.contains("PRIVATE KEY") {
        return Err(Failure::new(format!(
            "{} contains a private key; --company-ca accepts only certificates",
            ca.trust_store
        )));
    }
    Ok(text)
}

impl CompanyCa {
    /// Reads a host's key store, and checks that clients would accept it.
    fn key_store(&self, host: &str) -> Result<String, Failure> {
        let path = Path::new(&self.certificates).join(format!("{host}.pem"));
        let text = secrets::read(&path)?;
        let what = || format!("cannot use {}", path.display());

        let mut settings = SecuritySettings::default();
        settings.set("ssl.keystore.location", &path.to_string_lossy());
        settings.set("ssl.truststore.location", &self.trust_store);
        let judge = Judge::new(&settings).context(what)?;
        if let Some(chain) = Chain::of_key_store(&settings).context(what)? {
            judge.server(&chain, Some(host)).context(what)?;
        }
        Ok(text)
    }
}

/// The password is salted here, so that a bundle does not reveal the administrator's.
fn initial_user(plan: &Plan, user: &str, password: &str) -> Result<String, Failure> {
    // The cluster id is random, so this salt is unique, and yet the same in all bundles.
    let salt = format!("{}/{user}", plan.cluster_id);
    let iterations = NonZeroU32::new(ITERATIONS_MIN).unwrap_or(NonZeroU32::MIN);
    let salted = salted_password(Hash::Sha512, password, salt.as_bytes(), iterations);
    let salted = salted.context(|| format!("the password of {user}"))?;

    let [salt, salted] = [salt.as_bytes(), &salted].map(|bytes| BASE64_STANDARD.encode(bytes));
    Ok(format!(
        "SCRAM-SHA-512=[name={user},iterations={iterations},salt={salt},saltedpassword={salted}]"
    ))
}
