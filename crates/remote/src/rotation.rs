//! Credentials that follow the credentials file, and keys that come from a config provider.

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use klamm_config::RemoteConfig;
use klamm_net::{CredentialCache, Secrets, SecuritySettings, SettingError};
use object_store::CredentialProvider;

use crate::OpenError;

const KEY_ID: &str = "klamm.remote.access.key.id";
const SECRET_KEY: &str = "klamm.remote.secret.access.key";
const FILE: &str = "klamm.remote.credentials.file";

type Provider<C> = Arc<dyn CredentialProvider<Credential = C>>;
/// Returns a cloud's credentials for these settings and further options. Waits for the disk.
type Load<C> = fn(&RemoteConfig, &[(&str, &str)]) -> Result<Provider<C>, OpenError>;

struct RotatingCredentials<C> {
    keys: SecuritySettings,
    recipe: Arc<Recipe<C>>,
    cache: CredentialCache<Provider<C>>,
}

/// All that loading needs besides the current keys.
struct Recipe<C> {
    config: RemoteConfig,
    further: Vec<(String, String)>,
    load: Load<C>,
}

/// Returns credentials that start as `first`, and are loaded again when their inputs change. `None` if they cannot.
pub(crate) fn follow<C: Send + Sync + 'static>(
    config: &RemoteConfig,
    further: &[(&str, &str)],
    sources: &[Secrets],
    first: &Provider<C>,
    load: Load<C>,
) -> Option<Provider<C>> {
    let given = [
        (KEY_ID, &config.access_key_id),
        (SECRET_KEY, &config.secret_access_key),
        (FILE, &config.credentials_file),
    ];
    let given = given
        .into_iter()
        .filter_map(|(name, value)| Some((name, value.as_ref()?)));
    let mut keys = SecuritySettings::from_iter(given);
    for secrets in sources {
        keys.follow(secrets, "");
    }
    if !keys.can_rotate() && config.credentials_file.is_none() {
        return None;
    }

    let owned = |&(name, value): &(&str, &str)| (name.to_owned(), value.to_owned());
    let recipe = Recipe {
        config: config.clone(),
        further: further.iter().map(owned).collect(),
        load,
    };
    Some(Arc::new(RotatingCredentials {
        keys,
        recipe: Arc::new(recipe),
        cache: CredentialCache::starting_with(first.clone()),
    }))
}

impl<C> Recipe<C> {
    fn load(&self, keys: &SecuritySettings) -> Result<Provider<C>, SettingError> {
        // A file that is being rewritten is empty for a moment, which must not switch to the machine's identity.
        let current = |name: &'static str| match keys.get_even_empty(name) {
            Some("") => Err(SettingError::new(name, "its value is empty")),
            value => Ok(value.map(str::to_owned)),
        };
        let mut config = self.config.clone();
        config.access_key_id = current(KEY_ID)?;
        config.secret_access_key = current(SECRET_KEY)?;
        config.credentials_file = current(FILE)?;
        if let Some(path) = &config.credentials_file
            && std::fs::metadata(path).is_ok_and(|file| file.len() == 0)
        {
            return Err(SettingError::new(FILE, format!("{path} is empty")));
        }

        let further = Vec::from_iter(self.further.iter().map(|(name, value)| (&**name, &**value)));
        (self.load)(&config, &further)
            .map_err(|error| SettingError::new("klamm.remote.*", error.reason()))
    }
}

impl<C: Send + Sync + 'static> CredentialProvider for RotatingCredentials<C> {
    type Credential = C;

    fn get_credential<'s: 'f, 'f>(&'s self) -> BoxFuture<'f, object_store::Result<Arc<C>>> {
        Box::pin(async {
            let recipe = self.recipe.clone();
            let current = self.cache.get(&self.keys, move |keys| recipe.load(keys));
            let provider = current
                .await
                .map_err(|error| object_store::Error::Generic {
                    store: "credentials",
                    source: error.into(),
                })?;
            provider.get_credential().await
        })
    }
}

/// The settings hold keys.
impl<C> fmt::Debug for RotatingCredentials<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RotatingCredentials")
            .finish_non_exhaustive()
    }
}
