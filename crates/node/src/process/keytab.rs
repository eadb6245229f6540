//! The option `keyTab` of a node's Kerberos login modules.
//!
//! The system's library takes a keytab only from the environment, which a program cannot safely change while it
//! runs. So the process executes itself again with the variables set, and keeps its id.

use std::collections::BTreeSet;
use std::env;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use klamm_config::SecurityConfig;
use klamm_config::load::LoadedConfig;
use klamm_login::{JAAS, JavaOptions, login_module};
use klamm_net::SecuritySettings;
use klamm_security::sasl::Mechanism;

use crate::error::{Context, Error};

const OF_SERVER: &str = "KRB5_KTNAME";

/// Starts the process again with the keytab of the settings. Returns if there is none, or if the environment
/// names one.
pub(crate) fn adopt(loaded: &LoadedConfig, settings_file: Option<&Path>) -> Result<(), Error> {
    // Settings that came through a pipe cannot be read a second time.
    if env::var_os(OF_SERVER).is_some() || settings_file.is_some_and(|file| !file.is_file()) {
        return Ok(());
    }

    let keytabs: Vec<_> = named(loaded)
        .into_iter()
        .filter(|keytab| Path::new(keytab).is_file())
        .collect();
    let keytab = match &keytabs[..] {
        [] => return Ok(()),
        [keytab] => keytab.as_str(),
        _ => {
            let keytabs = keytabs.join(", ");
            return Err(Error::new(format!(
                "a node can use only one keytab, but its login modules specify {keytabs}; merge them with ktutil"
            )));
        }
    };

    let failed = || format!("cannot restart with the keytab {keytab}");
    let mut again = Command::new(env::current_exe().context(failed)?);
    // The keytab serves both to accept logins and to log in to other nodes. Tickets are cached in memory.
    let variables = [
        (OF_SERVER, keytab),
        ("KRB5_CLIENT_KTNAME", keytab),
        ("KRB5CCNAME", "MEMORY:klamm"),
    ];
    again.envs(
        variables
            .into_iter()
            .filter(|(name, _)| env::var_os(name).is_none()),
    );

    // The program's name may be that of one of Kafka's scripts.
    let mut arguments = env::args_os();
    // `exec` returns only if it has failed.
    Err::<(), _>(
        again
            .arg0(arguments.next().unwrap_or_default())
            .args(arguments)
            .exec(),
    )
    .context(failed)
}

/// Returns the keytabs that the node's login modules name. A module that cannot be read is left to
/// the start, which reports it.
fn named(loaded: &LoadedConfig) -> BTreeSet<String> {
    let LoadedConfig { layers, node, .. } = loaded;
    let listening = node
        .broker_listeners
        .iter()
        .chain(&node.controller_listeners);
    // A broker logs in on the controllers' listener, even if it does not listen there.
    let dialled = node
        .controller_listener_names
        .first()
        .map(|name| (name, node.controller_protocol));
    let listeners = listening
        .map(|listener| (&listener.name, listener.protocol))
        .chain(dialled);

    let keytab = |name: &String| {
        let gssapi = Mechanism::Gssapi;
        let enabled = SecurityConfig::for_listener(layers, name).sasl_enabled_mechanisms;
        if !enabled
            .iter()
            .any(|mechanism| mechanism.trim() == gssapi.name())
        {
            return None;
        }

        let mut settings: SecuritySettings =
            SecurityConfig::texts(layers, name, Some(gssapi.name()))
                .iter()
                .collect();
        // Without a login module in the listener's own setting, the JAAS file of `KAFKA_OPTS` is searched for the
        // listener's section, and then for the general one.
        if layers
            .text(&format!(
                "listener.name.{}.gssapi.{JAAS}",
                name.to_lowercase()
            ))
            .is_none()
        {
            let own = format!("{}.KafkaServer", name.to_lowercase());
            JavaOptions::of_process()
                .complete(&mut settings, &[&own, "KafkaServer"], gssapi)
                .ok()?;
        }
        let module = login_module(&settings).ok()?;
        module
            .option("keyTab")
            .map(|keytab| keytab.trim_start_matches("file:").to_owned())
    };

    listeners
        .filter(|(_, protocol)| protocol.has_sasl())
        .filter_map(|(name, _)| keytab(name))
        .collect()
}

#[cfg(test)]
mod tests {
    use klamm_config::load::{Options, load};

    use super::*;

    #[test]
    fn only_the_keytabs_of_listeners_with_kerberos_count() {
        let mut set = vec![
            "listeners=A://127.0.0.1:1,B://127.0.0.1:2,C://127.0.0.1:3,CONTROLLER://127.0.0.1:4"
                .to_owned(),
            "listener.security.protocol.map=A:SASL_SSL,B:SASL_SSL,C:SSL,CONTROLLER:PLAINTEXT"
                .to_owned(),
            "inter.broker.listener.name=C".to_owned(),
            "listener.name.b.sasl.enabled.mechanisms=PLAIN".to_owned(),
        ];
        set.extend(["a", "b", "c"].map(|name| {
            format!(
                "listener.name.{name}.gssapi.sasl.jaas.config=Krb5LoginModule required keyTab=\"/{name}\";"
            )
        }));
        assert_eq!(
            named(
                &load(&Options {
                    set,
                    ..Options::default()
                })
                .unwrap()
            ),
            ["/a".to_owned()].into()
        );
    }
}
