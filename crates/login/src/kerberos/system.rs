//! Both sides of GSSAPI.
//!
//! The client sends its ticket, and the server proves itself if asked to. Then the server offers security
//! layers and the client chooses one, both in signed messages. Kafka uses no layer, and leaves encryption to
//! TLS.

use std::sync::Arc;

use klamm_net::peer::{Authenticator, Exchange, LoginError, StartedExchange};
use klamm_net::{BoxFuture, SecuritySettings, SettingError};
use klamm_security::jaas::LoginModule;
use klamm_security::sasl::{Acceptor, Identity, Mechanism, Refusal, Step};
use libgssapi::context::{ClientCtx, CtxFlags, SecurityContext, ServerCtx};
use libgssapi::credential::{Cred, CredUsage};
use libgssapi::error::Error;
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_HOSTBASED_SERVICE, GSS_NT_KRB5_PRINCIPAL, OidSet};

use super::Service;
use crate::JAAS;

/// The bit for "no security layer", and a largest message size of 0.
const NO_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Reads a server's key from its keytab.
///
/// # Errors
/// When the login module names no principal, or the keytab lacks its key.
pub fn service(module: &LoginModule) -> Result<Box<dyn Service>, SettingError> {
    let missing = || {
        SettingError::new(
            JAAS,
            "the login module for GSSAPI needs principal=\"kafka/HOST@REALM\"",
        )
    };
    let principal = module.option("principal").ok_or_else(missing)?;
    let key = credential(Some(principal), CredUsage::Accept).map_err(|error| {
        let keytab = module.option("keyTab").unwrap_or("FILE");
        let error = one_line(error);
        SettingError::new(
            JAAS,
            format!("no key for {principal}: {error}; start with KRB5_KTNAME={keytab}"),
        )
    })?;

    // The library completes a name without a realm with the default realm.
    let completed = Name::new(b"any", Some(GSS_NT_KRB5_PRINCIPAL))
        .and_then(|name| name.canonicalize(Some(GSS_MECH_KRB5)));
    let completed = completed.map(|name| name.to_string()).unwrap_or_default();
    let default_realm = completed
        .strip_prefix("any@")
        .unwrap_or_default()
        .to_owned();
    Ok(Box::new(Keytab { key, default_realm }))
}

pub(crate) fn initiator(
    settings: &SecuritySettings,
    module: &LoginModule,
) -> Result<Arc<dyn Authenticator>, SettingError> {
    const NAME: &str = "sasl.kerberos.service.name";
    let service = settings.get(NAME).or(module.option("serviceName"));
    let service = service.ok_or_else(|| {
        SettingError::new(
            NAME,
            "required for GSSAPI, which is the default sasl.mechanism",
        )
    })?;
    Ok(Arc::new(Initiator {
        service: service.to_owned(),
        module: module.clone(),
    }))
}

fn credential(principal: Option<&str>, usage: CredUsage) -> Result<Cred, Error> {
    let name = principal
        .map(|name| Name::new(name.as_bytes(), Some(GSS_NT_KRB5_PRINCIPAL)))
        .transpose()?;
    Cred::acquire(
        name.as_ref(),
        None,
        usage,
        Some(&OidSet::singleton(GSS_MECH_KRB5)?),
    )
}

fn one_line(error: Error) -> String {
    error
        .to_string()
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

struct Keytab {
    key: Cred,
    default_realm: String,
}

impl Service for Keytab {
    fn default_realm(&self) -> &str {
        &self.default_realm
    }

    fn accept(&self) -> Box<dyn Acceptor> {
        Box::new(AcceptorContext {
            context: ServerCtx::new(Some(self.key.clone())),
            has_offered: false,
        })
    }
}

#[derive(Debug)]
struct AcceptorContext {
    context: ServerCtx,
    has_offered: bool,
}

impl Acceptor for AcceptorContext {
    fn respond(&mut self, message: &[u8]) -> Result<Step, Refusal> {
        // The client learns only that its credentials are invalid. The texts of `Logged` and `Untold` are for the log.
        let refused = |error| Refusal::Logged(one_line(error));

        // The first message has the ticket. If the client asks for no proof, the offer follows at once.
        if !self.context.is_complete()
            && let Some(proof) = self
                .context
                .step(message, /* channel_bindings */ None)
                .map_err(refused)?
        {
            return Ok(Step::Challenge(proof.to_vec()));
        }

        if !std::mem::replace(&mut self.has_offered, true) {
            return Ok(Step::Challenge(
                self.context
                    .wrap(/* encrypt */ false, &NO_LAYER)
                    .map_err(refused)?
                    .to_vec(),
            ));
        }

        let choice = self.context.unwrap(message).map_err(refused)?;
        let name = self
            .context
            .source_name()
            .and_then(|name| name.display_name())
            .map_err(refused)?;
        let user =
            str::from_utf8(&name).map_err(|_| Refusal::Untold("the principal is not UTF-8"))?;
        // The choice has the layer's bit as in `NO_LAYER`, three bytes of a message size, and the name to act as.
        let [1, _, _, _, authorization_id @ ..] = &choice[..] else {
            return Err(Refusal::Untold(
                "the client chose a security layer that was not offered",
            ));
        };
        if !authorization_id.is_empty() && authorization_id != user.as_bytes() {
            return Err(Refusal::Untold(
                "the authorization id differs from the ticket's principal",
            ));
        }
        Ok(Step::Done(Vec::new(), Identity::user(&user)))
    }
}

#[derive(Clone)]
struct Initiator {
    service: String,
    module: LoginModule,
}

impl Initiator {
    /// Returns the client's side of an exchange, and its first message. Waits for the KDC.
    fn ticket(&self, host: &str) -> Result<StartedExchange, LoginError> {
        let own =
            credential(self.module.option("principal"), CredUsage::Initiate).map_err(|error| {
                let error = one_line(error);
                let keytab = self.module.option("keyTab").unwrap_or("FILE");
                LoginError::Refused(format!(
                    "no Kerberos ticket: {error}; run kinit, or set KRB5_CLIENT_KTNAME={keytab}"
                ))
            })?;

        let target = format!("{}@{host}", self.service);
        let failed = |error| {
            LoginError::Unavailable(format!(
                "no Kerberos ticket for {target}: {}",
                one_line(error)
            ))
        };
        let name = Name::new(target.as_bytes(), Some(GSS_NT_HOSTBASED_SERVICE)).map_err(failed)?;
        // The server has to prove itself, and the choice of the layer needs signed messages.
        let flags = CtxFlags::GSS_C_MUTUAL_FLAG | CtxFlags::GSS_C_INTEG_FLAG;
        let mut context = ClientCtx::new(Some(own), name, flags, Some(GSS_MECH_KRB5));
        let first = context
            .step(/* token */ None, /* channel_bindings */ None)
            .map_err(failed)?
            .map(|token| token.to_vec())
            .unwrap_or_default();

        Ok((
            Box::new(InitiatorContext {
                context,
                has_chosen: false,
            }),
            first,
        ))
    }
}

impl Authenticator for Initiator {
    fn mechanism(&self) -> &'static str {
        Mechanism::Gssapi.name()
    }

    fn begin<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Result<StartedExchange, LoginError>> {
        let initiator = self.clone();
        let host = host.to_owned();
        Box::pin(async {
            let fetched = tokio::task::spawn_blocking(move || initiator.ticket(&host)).await;
            fetched.map_err(|error| LoginError::Unavailable(error.to_string()))?
        })
    }
}

struct InitiatorContext {
    context: ClientCtx,
    has_chosen: bool,
}

impl Exchange for InitiatorContext {
    fn respond(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, LoginError> {
        let refused = |error| {
            LoginError::Refused(format!(
                "this client could not authenticate the server: {}",
                one_line(error)
            ))
        };
        if !self.context.is_complete() {
            let next = self.context.step(Some(challenge), None).map_err(refused)?;
            return Ok(Some(next.map(|token| token.to_vec()).unwrap_or_default()));
        }

        if std::mem::replace(&mut self.has_chosen, true) {
            return Ok(None);
        }
        let offer = self.context.unwrap(challenge).map_err(refused)?;
        if offer.first().is_none_or(|layers| layers & NO_LAYER[0] == 0) {
            return Err(LoginError::Refused(
                "the server requires a GSSAPI security layer".to_owned(),
            ));
        }
        Ok(Some(
            self.context
                .wrap(false, &NO_LAYER)
                .map_err(refused)?
                .to_vec(),
        ))
    }
}
