//! One listener's security at one moment: its certificate, its logins, and how this node dials others on it.

use klamm_config::{Layers, SecurityConfig, SecurityProtocol};
use klamm_login::{JAAS, JavaOptions, strimzi};
use klamm_net::peer::LinkSecurity;
use klamm_net::tls::{CHECK_REVOCATION, Chain, Judge, TlsAcceptor};
use klamm_net::{SecuritySettings, SettingError};
use klamm_security::Principal;
use klamm_security::sasl::Mechanism;
use klamm_security::ssl_principal::{MappingError, PrincipalRules};

use super::logins::{Logins, ScramUser};

const CLIENT_AUTH: &str = "ssl.client.auth";
const KEY_STORE: &str = "ssl.keystore.location";

/// The facts about a listener that never change while it exists.
pub(super) struct ListenerUse {
    pub(super) name: String,
    pub(super) protocol: SecurityProtocol,
    /// False for the controllers' listener on a node that is only a broker.
    pub(super) listens: bool,
    /// Whether this node dials others on it.
    pub(super) dials: bool,
    /// On a listener for nodes, the setting that names their SASL mechanism.
    pub(super) mechanism_setting: Option<&'static str>,
}

/// One listener's certificates and credentials.
pub(crate) struct ListenerSecurity {
    pub(crate) protocol: SecurityProtocol,
    pub(crate) tls: Option<ListenerTls>,
    pub(crate) logins: Logins,
    pub(super) outgoing: LinkSecurity,
    /// The principal that other nodes see when this one connects; `None` if its settings do not tell.
    pub(super) own_principal: Option<Principal>,
    /// The SCRAM credential with which this node logs in to others, if it uses one.
    pub(super) own_scram_user: Option<ScramUser>,
    /// Why nodes with this listener's stores could not connect to each other.
    own_refusal: Option<SettingError>,
}

/// The server's side of TLS.
pub(crate) struct ListenerTls {
    pub(crate) acceptor: TlsAcceptor,
    rules: PrincipalRules,
    settings: SecuritySettings,
}

/// A listener's security settings cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("listener {listener}: {error}")]
pub struct ListenerSecurityError {
    listener: String,
    error: SettingError,
}

impl ListenerUse {
    pub(super) fn settings(&self, layers: &Layers, mechanism: Option<&str>) -> SecuritySettings {
        let mut settings: SecuritySettings = SecurityConfig::texts(layers, &self.name, mechanism)
            .iter()
            .collect();
        settings.set("security.protocol", self.protocol.name());
        settings.set("sasl.mechanism", mechanism.unwrap_or_default());

        // As in Kafka, a SASL_SSL listener asks for certificates only by a setting with its own name
        // (KIP-684).
        if self.protocol.has_sasl() {
            let own = layers.text(&format!(
                "listener.name.{}.{CLIENT_AUTH}",
                self.name.to_lowercase()
            ));
            settings.set(CLIENT_AUTH, own.unwrap_or("none"));
        }

        if asks_for_certificates(&settings)
            && let Some(value) = JavaOptions::of_process().get(CHECK_REVOCATION)
        {
            settings.set(CHECK_REVOCATION, value);
        }
        settings
    }

    /// Returns whether a mechanism has a JAAS line that Kafka would read.
    pub(super) fn has_own_line(&self, layers: &Layers, mechanism: Mechanism) -> bool {
        let name =
            format!("listener.name.{}.{}.{JAAS}", self.name, mechanism.name()).to_lowercase();
        layers
            .text(&name)
            .is_some_and(|line| !line.trim().is_empty())
    }

    /// Returns the settings of a mechanism, with its module of the JAAS file unless a setting holds one, and
    /// with Strimzi's options translated. Waits for the disk.
    pub(super) fn sasl_settings(
        &self,
        layers: &Layers,
        mechanism: Mechanism,
    ) -> Result<SecuritySettings, SettingError> {
        let mut settings = self.settings(layers, Some(mechanism.name()));
        if settings.get(JAAS).is_none() {
            // Set to nothing, it keeps the file's section for clients from counting.
            settings.set(JAAS, "");
        }
        if !self.has_own_line(layers, mechanism) {
            let own = format!("{}.KafkaServer", self.name.to_lowercase());
            JavaOptions::of_process().complete(&mut settings, &[&own, "KafkaServer"], mechanism)?;
        }
        if mechanism == Mechanism::OauthBearer {
            strimzi::translate(&mut settings)?;
        }
        Ok(settings)
    }

    /// Returns the settings by which this node logs in to others.
    pub(super) fn own_settings(&self, layers: &Layers) -> Result<SecuritySettings, SettingError> {
        let name = self
            .mechanism_setting
            .map(|name| layers.text(name).unwrap_or("GSSAPI").trim());
        match name.and_then(|name| name.parse().ok()) {
            Some(mechanism) if self.protocol.has_sasl() => self.sasl_settings(layers, mechanism),
            _ => Ok(self.settings(layers, name)),
        }
    }

    /// Returns the layers with the present values of config providers. Waits for the disk.
    pub(super) fn with_current_secrets(&self, layers: &Layers) -> Result<Layers, SettingError> {
        layers
            .with_current_secrets(&self.name)
            .map_err(|error| SettingError::new(error.name, error.reason))
    }

    pub(super) fn error(&self, error: SettingError) -> ListenerSecurityError {
        ListenerSecurityError {
            listener: self.name.clone(),
            error,
        }
    }
}

impl ListenerSecurity {
    /// Reads the settings and the stores. A reload passes the security `before` it. Waits for the disk.
    pub(super) fn new(
        layers: &Layers,
        listener: &ListenerUse,
        before: Option<&Self>,
    ) -> Result<Self, SettingError> {
        let protocol = listener.protocol;
        let own = listener.own_settings(layers)?;
        // This fails if the setting names a Java plugin, which Klamm cannot load. Kafka also uses the plugin on
        // PLAINTEXT listeners, where it can name clients by their addresses.
        klamm_login::built_in_class(&own, "principal.builder.class")?;

        let tls = (listener.listens && protocol.has_tls())
            .then(|| ListenerTls::new(listener.settings(layers, /* mechanism */ None)));
        let tls = tls.transpose()?;
        let logins = if listener.listens && protocol.has_sasl() {
            Logins::new(layers, listener, before.map(|before| &before.logins))?
        } else {
            Logins::default()
        };

        let own_principal = match &tls {
            _ if protocol.has_sasl() => logins.own_principal(&own),
            Some(tls) => tls.own_principal(),
            None => Some(Principal::anonymous()),
        };

        let outgoing = outgoing(listener, &own, &logins.mechanisms)?;

        // If nodes dial this listener, a handshake in memory shows whether it accepts a client with its own stores.
        let dialled = if outgoing.tls.is_some() {
            tls.as_ref()
        } else {
            None
        };
        let own_refusal = dialled.and_then(|tls| tls.acceptor.check_accepts(&tls.settings).err());
        let own_scram_user = if protocol.has_sasl() {
            ScramUser::of(&own)
        } else {
            None
        };
        Ok(Self {
            protocol,
            tls,
            logins,
            outgoing,
            own_principal,
            own_scram_user,
            own_refusal,
        })
    }

    /// Reads the revocation lists again, for both directions. Waits for the disk.
    pub(super) fn reload_revocations(
        &self,
        settings: &SecuritySettings,
    ) -> Result<(), SettingError> {
        if let Some(tls) = &self.tls {
            tls.acceptor.reload_revocations(settings)?;
        }
        if let Some(connector) = &self.outgoing.tls {
            connector.reload_revocations(settings)?;
        }
        Ok(())
    }

    /// Returns whether every client has to show a certificate or log in.
    pub(crate) fn authenticates(&self) -> bool {
        let requires_certificate =
            |tls: &ListenerTls| tls.settings.get(CLIENT_AUTH) == Some("required");
        self.protocol.has_sasl() || self.tls.as_ref().is_some_and(requires_certificate)
    }

    /// Checks at the start that nodes with this listener's stores could connect to each other. Their stores
    /// may differ, so only a certificate that lacks a use is sure to be refused.
    pub(super) fn check_between_nodes(
        &self,
        name: &str,
        has_peers: bool,
    ) -> Result<(), SettingError> {
        let (Some(tls), Some(error)) = (&self.tls, &self.own_refusal) else {
            return Ok(());
        };
        match Chain::of_key_store(&tls.settings)?.map(|chain| chain.check_both_uses()) {
            Some(Err(reason)) if has_peers && asks_for_certificates(&tls.settings) => {
                Err(SettingError::new(
                    KEY_STORE,
                    format!(
                        "nodes present this certificate to each other as both server and client, but {reason}"
                    ),
                ))
            }
            _ => {
                tracing::warn!("listener {name}: {error}");
                Ok(())
            }
        }
    }

    /// Checks that a node with the TLS versions and cipher suites of `file` could connect. A node
    /// that starts needs the controllers before it knows the stored settings.
    pub(super) fn check_accepts_starting_node(
        &self,
        file: &SecuritySettings,
    ) -> Result<(), SettingError> {
        if self.own_refusal.is_some() {
            return Ok(());
        }
        let Some(tls) = &self.tls else {
            return Ok(());
        };

        let mut starting = tls.settings.clone();
        for name in ["ssl.cipher.suites", "ssl.enabled.protocols", "ssl.protocol"] {
            starting.set(name, file.get(name).unwrap_or_default());
        }
        tls.acceptor.check_accepts(&starting).map_err(|_| {
            let reason = "a restarted node could not reach the controllers with the TLS versions and \
                ssl.cipher.suites in its configuration file; change the configuration files first";
            SettingError::new("ssl.enabled.protocols", reason)
        })
    }

    /// Checks that replacing `before` locks out neither clients nor other nodes.
    pub(super) fn check_replaces(&self, before: &Self, now_ms: i64) -> Result<(), SettingError> {
        let was_refused = before.own_refusal.is_some();
        let (Some(tls), Some(before)) = (&self.tls, &before.tls) else {
            return Ok(());
        };

        // These are the certificates' names and times. An unchanged certificate may be out of date, so that it blocks
        // no other change.
        let new = tls.acceptor.names();
        let old = before.acceptor.names();
        let refuse = |reason: String| Err(SettingError::new(KEY_STORE, reason));
        if new != old && new.expires_ms < now_ms {
            return refuse("the new certificate has expired".to_owned());
        }
        if new != old && new.begins_ms > now_ms && old.begins_ms <= now_ms {
            return refuse("the new certificate is not valid yet".to_owned());
        }

        if new.subject != old.subject && !tls.settings.is_true("ssl.allow.dn.changes") {
            let new = &new.subject;
            let old = &old.subject;
            return refuse(format!(
                "the new certificate is for {new}, not {old}; set ssl.allow.dn.changes=true to allow this change"
            ));
        }
        if let Some(host) = old.hosts.difference(&new.hosts).next()
            && !tls.settings.is_true("ssl.allow.san.changes")
        {
            return refuse(format!(
                "the new certificate is not valid for {host}; set ssl.allow.san.changes=true to allow this change"
            ));
        }

        // A failed handshake between nodes counts against the change only if it succeeded before.
        match (&self.own_refusal, was_refused) {
            (Some(error), false) => Err(error.clone()),
            _ => Ok(()),
        }
    }
}

impl ListenerTls {
    fn new(settings: SecuritySettings) -> Result<Self, SettingError> {
        const RULES: &str = "ssl.principal.mapping.rules";
        klamm_login::built_in_class(&settings, "ssl.engine.factory.class")?;
        check_revocation_lists(&settings)?;
        let rules = PrincipalRules::parse(settings.get(RULES).unwrap_or("DEFAULT"));
        let rules = rules.map_err(|error| SettingError::new(RULES, error))?;
        Ok(Self {
            acceptor: TlsAcceptor::new(&settings)?,
            rules,
            settings,
        })
    }

    /// Returns the principal for a certificate's distinguished name.
    pub(crate) fn principal(&self, subject: &str) -> Result<Principal, MappingError> {
        self.rules.apply(subject).map(|name| Principal::user(&name))
    }

    fn own_principal(&self) -> Option<Principal> {
        match self.settings.get(CLIENT_AUTH) {
            None | Some("none") => Some(Principal::anonymous()),
            Some(_) => self.principal(&self.acceptor.names().subject).ok(),
        }
    }
}

fn asks_for_certificates(settings: &SecuritySettings) -> bool {
    settings
        .get(CLIENT_AUTH)
        .is_some_and(|demand| demand != "none")
}

/// Java fetches revocation lists if a system property says so. Starting without any would let revoked clients in.
fn check_revocation_lists(settings: &SecuritySettings) -> Result<(), SettingError> {
    if settings.is_true(CHECK_REVOCATION) && !Judge::new(settings)?.has_revocation_lists() {
        let reason = format!(
            "KAFKA_OPTS sets {CHECK_REVOCATION}, but Klamm does not download certificate revocation lists; specify \
             a file that contains them"
        );
        return Err(SettingError::new("klamm.ssl.crl.location", reason));
    }
    Ok(())
}

/// Returns the TLS and the login with which this node dials others on the listener; neither if it does not dial.
fn outgoing(
    listener: &ListenerUse,
    own: &SecuritySettings,
    enabled: &[Mechanism],
) -> Result<LinkSecurity, SettingError> {
    if !listener.dials {
        return Ok(LinkSecurity::default());
    }
    let Some(setting) = listener.mechanism_setting else {
        return Ok(LinkSecurity::default());
    };

    let chosen = own.get("sasl.mechanism").unwrap_or_default();
    let enabled: Vec<_> = enabled.iter().map(|mechanism| mechanism.name()).collect();
    if !enabled.is_empty() && !enabled.contains(&chosen) {
        let enabled = enabled.join(", ");
        return Err(SettingError::new(
            setting,
            format!("nodes cannot authenticate with {chosen}; choose from {enabled}"),
        ));
    }

    klamm_login::link_security(own).map_err(|error| match error.name {
        "sasl.mechanism" => SettingError {
            name: setting,
            ..error
        },
        name => SettingError::new(
            name,
            format!("{} (for connections to other nodes)", error.reason),
        ),
    })
}
