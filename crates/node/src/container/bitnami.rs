//! The variables and mounted files that only Bitnami's image has: users, passwords and certificates.
//!
//! `Plan::default` and `Plan::put_missing` set a setting only if it is unset. The last argument of `put_missing` is the
//! variable that messages about the setting name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klamm_broker::environment::{Random, SystemRandom};
use klamm_config::SecurityProtocol;
use klamm_security::InitialUser;
use klamm_security::jaas::LoginModule;

use super::plan::{ONE_REPLICA, Plan};
use super::variables::{Variables, read_secret};
use crate::error::{Context, Error};

pub(super) const JAAS_FILE: &str = "kafka_jaas.conf";
pub(super) const JAAS_PROPERTY: &str = "java.security.auth.login.config";
const MECHANISMS: &str = "sasl.enabled.mechanisms";
const SCRIPTS: &str = "docker-entrypoint-initdb.d";
/// The image's password for every user that is given none.
const PUBLIC_PASSWORD: &str = "bitnami";

/// A user's name and password.
type Login = (String, String);

/// Returns whether the variables were written for Bitnami's image. A stray `KAFKA_CFG_*` beside
/// Apache's is not enough.
pub(super) fn is_meant(variables: &Variables) -> bool {
    let has = |name| variables.get(name).is_some();
    let has_own =
        variables.names().any(|name| name.starts_with("KAFKA_CFG_")) || has("KAFKA_ENABLE_KRAFT");
    has_own
        && (has("KAFKA_CFG_PROCESS_ROLES")
            || has("KAFKA_CFG_LISTENERS")
            || !has("KAFKA_PROCESS_ROLES"))
}

/// Returns a file of the image's configuration folders, if it is there.
pub(super) fn mounted(plan: &Plan, name: &str) -> Option<PathBuf> {
    let own = plan
        .variables
        .get("KAFKA_MOUNTED_CONF_DIR")
        .unwrap_or("bitnami/kafka/config");
    let folders = [own.trim_start_matches('/'), "opt/bitnami/kafka/config"];
    folders
        .iter()
        .map(|folder| plan.root.join(folder).join(name))
        .find(|path| path.is_file())
}

pub(super) fn unrun_scripts(root: &Path) -> Option<String> {
    root.join(SCRIPTS).read_dir().ok()?.next()?.ok()?;
    Some(format!(
        "the scripts in /{SCRIPTS} are not run; run them in a separate container that starts after this broker is ready"
    ))
}

/// Adds the settings that the image derives from its own variables.
pub(super) fn complete(plan: &mut Plan) -> Result<(), Error> {
    for name in ONE_REPLICA {
        plan.default(name, "1");
    }

    let listeners = listeners(plan);
    if listeners.values().any(|protocol| protocol.has_tls()) {
        complete_tls(plan)?;
    }
    for (listener, _) in listeners.iter().filter(|(_, protocol)| protocol.has_sasl()) {
        plan.default(MECHANISMS, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512");
        complete_sasl(plan, listener)?;
    }
    Ok(())
}

/// Returns the node's listeners, and those of the controllers that it dials.
fn listeners(plan: &Plan) -> BTreeMap<String, SecurityProtocol> {
    let list = |name| {
        plan.get(name)
            .into_iter()
            .flat_map(|list| list.split(','))
            .map(str::trim)
    };

    let pairs = list("listener.security.protocol.map").filter_map(|pair| pair.split_once(':'));
    let map: BTreeMap<_, _> = pairs
        .map(|(name, protocol)| (name.trim().to_uppercase(), protocol.trim()))
        .collect();

    let names = list("listeners").filter_map(|listener| Some(listener.split_once("://")?.0));
    let protocol = |name: &str| {
        SecurityProtocol::from_name(
            &map.get(&name.to_uppercase())
                .copied()
                .unwrap_or(name)
                .to_uppercase(),
        )
    };
    let names = names.chain(list("controller.listener.names"));
    names
        .filter_map(|name| Some((name.to_owned(), protocol(name)?)))
        .collect()
}

/// Takes the variables that ask clients for certificates. They count in every spelling of the other variables,
/// because a listener would be open without them.
pub(super) fn take_client_auth(plan: &mut Plan) {
    let made = |variable: &str| {
        let name = match variable
            .strip_prefix("KAFKA_TLS_")?
            .strip_suffix("CLIENT_AUTH")?
        {
            "" => "ssl.client.auth".to_owned(),
            listener => {
                format!(
                    "listener.name.{}.ssl.client.auth",
                    listener.strip_suffix('_')?.to_lowercase()
                )
            }
        };
        // A stray variable must not open a listener that another image's file closes.
        let value = plan
            .variables
            .get(variable)
            .filter(|value| plan.is_bitnami || *value != "none")?;
        Some((name, value.to_owned(), variable.to_owned()))
    };

    let all: Vec<_> = plan.variables.names().filter_map(made).collect();
    for (name, value, variable) in all {
        plan.put_missing(&name, &value, &variable);
    }
}

/// Names the variables for users and stores that are set, for a node that is not configured as Bitnami's.
pub(super) fn unread(variables: &Variables) -> Option<String> {
    let names = [
        "KAFKA_CERTIFICATE_PASSWORD",
        "KAFKA_CLIENT_PASSWORDS",
        "KAFKA_CLIENT_USERS",
        "KAFKA_CONTROLLER_PASSWORD",
        "KAFKA_INTER_BROKER_PASSWORD",
        "KAFKA_TLS_TRUSTSTORE_FILE",
        "KAFKA_TLS_TYPE",
    ];
    let set: Vec<_> = names
        .into_iter()
        .filter(|name| variables.get(name).is_some())
        .collect();
    if set.is_empty() {
        return None;
    }

    let set = set.join(", ");
    Some(format!(
        "these variables are read only if KAFKA_CFG_PROCESS_ROLES is set, so they have no effect: {set}"
    ))
}

/// Adds the settings for the mounted stores and their password. Clients need a certificate by default.
fn complete_tls(plan: &mut Plan) -> Result<(), Error> {
    plan.put_missing("ssl.client.auth", "required", "KAFKA_TLS_CLIENT_AUTH");
    let kind = plan
        .variables
        .get("KAFKA_TLS_TYPE")
        .unwrap_or("JKS")
        .to_uppercase();
    let (files, passwords): (&[_], &[_]) = match kind.as_str() {
        "JKS" => (
            &[
                ("ssl.keystore.location", "keystore.jks"),
                ("ssl.truststore.location", "truststore.jks"),
            ],
            &[
                "ssl.key.password",
                "ssl.keystore.password",
                "ssl.truststore.password",
            ],
        ),
        "PEM" => (
            &[
                ("ssl.keystore.key", "keystore.key"),
                ("ssl.keystore.certificate.chain", "keystore.pem"),
                ("ssl.truststore.certificates", "truststore.pem"),
            ],
            &["ssl.key.password"],
        ),
        _ => {
            return Err(Error::new(format!(
                "KAFKA_TLS_TYPE is {kind}; it must be JKS or PEM"
            )));
        }
    };

    for (name, file) in files {
        if plan.get(name).is_some() {
            continue;
        }

        let named = if file.starts_with("trust") {
            plan.variables.get("KAFKA_TLS_TRUSTSTORE_FILE")
        } else {
            None
        };
        let path = named
            .map(PathBuf::from)
            .or_else(|| mounted(plan, &format!("certs/kafka.{file}")));
        let missing =
            format!("a listener uses TLS; mount kafka.{file} in /opt/bitnami/kafka/config/certs");
        let path = path.ok_or_else(|| Error::new(missing))?;
        // The settings for PEM hold the file's text, and those for JKS its path.
        let value = if kind == "PEM" {
            read_secret(&path, name)?
        } else {
            path.display().to_string()
        };
        plan.put_missing(name, &value, "KAFKA_TLS_TYPE");
    }

    plan.put_missing("ssl.keystore.type", &kind, "KAFKA_TLS_TYPE");
    plan.put_missing("ssl.truststore.type", &kind, "KAFKA_TLS_TYPE");
    if let Some(password) = plan
        .variables
        .get("KAFKA_CERTIFICATE_PASSWORD")
        .map(str::to_owned)
    {
        for name in passwords {
            plan.put_missing(name, &password, "KAFKA_CERTIFICATE_PASSWORD");
        }
    }
    Ok(())
}

/// Adds the users and login modules of a SASL listener. The controllers' listener takes only the
/// controllers' user. All others take the clients' users.
fn complete_sasl(plan: &mut Plan, listener: &str) -> Result<(), Error> {
    let prefix = format!("listener.name.{}", listener.to_lowercase());
    let mut controllers = plan
        .get("controller.listener.names")
        .unwrap_or("CONTROLLER")
        .split(',');
    let is_of_controllers = controllers.any(|name| name.trim() == listener);
    let is_of_brokers = plan.get("inter.broker.listener.name").unwrap_or("INTERNAL") == listener;
    let (role, user, setting) = if is_of_controllers {
        (
            "CONTROLLER",
            "controller_user",
            "sasl.mechanism.controller.protocol",
        )
    } else {
        (
            "INTER_BROKER",
            "user",
            "sasl.mechanism.inter.broker.protocol",
        )
    };

    // Nodes dial each other on these two listeners, so this node needs a login of its own there.
    let mut own = None;
    if is_of_controllers || is_of_brokers {
        let unset = || {
            Error::new(format!(
                "the listener {listener} uses SASL, so {setting} must be set"
            ))
        };
        let mechanism = plan.get(setting).ok_or_else(unset)?.to_owned();
        let name = plan
            .variables
            .get(&format!("KAFKA_{role}_USER"))
            .unwrap_or(user)
            .to_owned();
        let login = (name, password(plan, &[&format!("KAFKA_{role}_PASSWORD")]));
        add_scram_user(plan, &mechanism, &login)?;
        if is_of_controllers {
            plan.default(&format!("{prefix}.{MECHANISMS}"), &mechanism);
        }
        own = Some(login);
    }

    let clients = if is_of_controllers {
        Vec::new()
    } else {
        clients(plan)?
    };

    let mechanisms = plan
        .get(&format!("{prefix}.{MECHANISMS}"))
        .or(plan.get(MECHANISMS))
        .unwrap_or_default();
    let mechanisms: Vec<_> = mechanisms
        .split(',')
        .map(|mechanism| mechanism.trim().to_owned())
        .collect();
    for mechanism in &mechanisms {
        for login in &clients {
            add_scram_user(plan, mechanism, login)?;
        }
        // `sasl.jaas.config` would override a mounted JAAS file, so it is set only without one.
        let module = login_module(mechanism, own.as_ref(), &clients);
        if let Some(module) = module
            && mounted(plan, JAAS_FILE).is_none()
        {
            plan.default(
                &format!("{prefix}.{}.sasl.jaas.config", mechanism.to_lowercase()),
                &module.to_text(),
            );
        }
    }
    Ok(())
}

fn clients(plan: &mut Plan) -> Result<Vec<Login>, Error> {
    let list = |text: &str| -> Vec<String> {
        text.split([',', ';', ' '])
            .filter(|word| !word.is_empty())
            .map(str::to_owned)
            .collect()
    };
    let names = plan
        .variables
        .get("KAFKA_BROKER_USER")
        .or(plan.variables.get("KAFKA_CLIENT_USERS"));
    let names = list(names.unwrap_or("user"));
    let passwords = list(&password(
        plan,
        &["KAFKA_CLIENT_PASSWORDS", "KAFKA_BROKER_PASSWORD"],
    ));

    if names.len() != passwords.len() {
        return Err(Error::new(format!(
            "KAFKA_CLIENT_PASSWORDS needs as many passwords as KAFKA_CLIENT_USERS has users, but they list {} and \
             {}; a comma, a semicolon or a space ends a password",
            passwords.len(),
            names.len()
        )));
    }
    Ok(names.into_iter().zip(passwords).collect())
}

/// Returns the first of the variables that is set, or the image's default with a warning.
fn password(plan: &mut Plan, variables: &[&str]) -> String {
    if let Some(password) = variables.iter().find_map(|name| plan.variables.get(name)) {
        return password.to_owned();
    }

    let warning = format!(
        "{} is not set, so the publicly known default password of Bitnami's image is accepted",
        variables[0]
    );
    if !plan.warnings.contains(&warning) {
        plan.warnings.push(warning);
    }
    PUBLIC_PASSWORD.to_owned()
}

fn add_scram_user(plan: &mut Plan, mechanism: &str, (name, password): &Login) -> Result<(), Error> {
    if !mechanism.starts_with("SCRAM-") {
        return Ok(());
    }
    let salt = SystemRandom.next_u128().to_be_bytes();
    let text = format!("{mechanism}=[name=\"{name}\",password=\"{password}\"]");
    let user =
        InitialUser::parse(&text, &salt).context(|| format!("the {mechanism} user {name}"))?;

    let key = |user: &InitialUser| (user.to_record().name, user.to_record().mechanism);
    if !plan.users.iter().any(|known| key(known) == key(&user)) {
        plan.users.push(user);
    }
    Ok(())
}

/// Returns a listener's login module for a mechanism. `own` is the login with which this node dials
/// the same listener of other nodes.
fn login_module(mechanism: &str, own: Option<&Login>, clients: &[Login]) -> Option<LoginModule> {
    let mut options = BTreeMap::new();
    if let Some((name, password)) = own {
        options.extend([
            ("username".to_owned(), name.clone()),
            ("password".to_owned(), password.clone()),
        ]);
    }

    let class = match mechanism {
        "PLAIN" => {
            let users = clients.iter().chain(own);
            options
                .extend(users.map(|(name, password)| (format!("user_{name}"), password.clone())));
            "plain.PlainLoginModule"
        }
        _ if mechanism.starts_with("SCRAM-") => "scram.ScramLoginModule",
        _ => return None,
    };
    Some(LoginModule {
        class: format!("org.apache.kafka.common.security.{class}"),
        options,
    })
}
