//! PLAIN and SCRAM: a user and a password from the login module, or from librdkafka's `sasl.username` and
//! `sasl.password`.

use klamm_net::peer::{Authenticator, LoginError, StartedExchange};
use klamm_net::{BoxFuture, SecuritySettings, SettingError};
use klamm_security::jaas::LoginModule;
use klamm_security::sasl::scram::{Hash, KeyCache};
use klamm_security::sasl::{Client, Login};
use ring::rand::{SystemRandom, generate};

use crate::{JAAS, RunningClient};

pub(crate) struct Password {
    login: Login,
    /// Shared by all connections that authenticate with this password.
    keys: KeyCache,
}

impl Password {
    /// Without a hash the mechanism is PLAIN.
    pub(crate) fn new(
        hash: Option<Hash>,
        settings: &SecuritySettings,
        module: &LoginModule,
    ) -> Result<Self, SettingError> {
        let required = |option: &str| {
            let value = module
                .option(option)
                .or(settings.get(&format!("sasl.{option}")))
                .map(str::to_owned);
            value.ok_or_else(|| {
                SettingError::new(JAAS, format!("the login module needs {option}=\"...\""))
            })
        };
        let user = required("username")?;
        let password = required("password")?;
        let is_token = module
            .option("tokenauth")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"));

        let login = match hash {
            Some(hash) => Login::Scram {
                hash,
                user,
                password,
                is_token,
            },
            None => Login::Plain { user, password },
        };
        Ok(Self {
            login,
            keys: KeyCache::default(),
        })
    }
}

impl Authenticator for Password {
    fn mechanism(&self) -> &'static str {
        self.login.mechanism().name()
    }

    fn begin<'a>(&'a self, _host: &'a str) -> BoxFuture<'a, Result<StartedExchange, LoginError>> {
        Box::pin(async {
            let random = generate::<[u8; 16]>(&SystemRandom::new());
            let random = random.map_err(|_| {
                LoginError::Unavailable("the system's random number generator failed".to_owned())
            })?;
            let nonce = format!("{:032x}", u128::from_ne_bytes(random.expose()));

            let (mut client, first) = self.login.start(&nonce);
            if let Client::Scram(scram) = &mut client {
                scram.share_keys(&self.keys);
            }
            let begun: StartedExchange = (Box::new(RunningClient(client)), first);
            Ok(begun)
        })
    }
}
