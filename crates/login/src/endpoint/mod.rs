//! An identity provider's URL for tokens or for signing keys: `https:`, `http:` or `file:`.

use std::fs::File;
use std::io::{self, Read};

use klamm_net::peer::LoginError;
use klamm_net::{SecuritySettings, SettingError};

#[cfg(feature = "oauth")]
mod http;

/// The largest token or key set.
pub(crate) const BODY_BYTES_MAX: usize = 1024 * 1024;

/// A URL that tokens or signing keys are read from.
pub struct Endpoint {
    location: Location,
}

enum Location {
    File(String),
    #[cfg(feature = "oauth")]
    Http(Box<http::Server>),
}

/// A form to post, with the value of its `Authorization` header.
#[cfg_attr(not(feature = "oauth"), expect(dead_code))]
pub(crate) struct Form {
    pub(crate) authorization: Option<String>,
    pub(crate) body: String,
}

impl Endpoint {
    /// Reads the URL in `setting`; `None` if it is unset.
    ///
    /// # Errors
    /// When the URL, or the TLS options of the login module, cannot be used.
    pub fn new(
        settings: &SecuritySettings,
        setting: &'static str,
    ) -> Result<Option<Self>, SettingError> {
        let Some(url) = settings.get(setting) else {
            return Ok(None);
        };
        let location = match url.split_once(':') {
            Some(("file", path)) => {
                Location::File(path.strip_prefix("//").unwrap_or(path).to_owned())
            }
            #[cfg(feature = "oauth")]
            Some(("http" | "https", _)) => {
                Location::Http(Box::new(http::Server::new(settings, setting, url)?))
            }
            #[cfg(not(feature = "oauth"))]
            Some(("http" | "https", _)) => {
                return Err(SettingError::new(
                    setting,
                    "an http: or https: URL needs a build with the cargo feature `oauth`",
                ));
            }
            _ => {
                return Err(SettingError::new(
                    setting,
                    "must be a URL that begins with https:, http: or file:",
                ));
            }
        };
        Ok(Some(Self { location }))
    }

    /// Returns the text at the URL.
    ///
    /// # Errors
    /// When it cannot be read.
    pub async fn get(&self) -> Result<String, LoginError> {
        self.fetch(None).await
    }

    /// Returns whether the URL names a file.
    pub fn is_file(&self) -> bool {
        matches!(self.location, Location::File(_))
    }

    #[cfg_attr(not(feature = "oauth"), expect(unused_variables))]
    pub(crate) async fn fetch(&self, form: Option<&Form>) -> Result<String, LoginError> {
        let bytes = match &self.location {
            Location::File(path) => {
                let read = read_file(path.clone()).await;
                read.map_err(|error| LoginError::Refused(format!("cannot read {path}: {error}")))?
            }
            #[cfg(feature = "oauth")]
            Location::Http(server) => server.fetch(form).await?,
        };

        if bytes.len() > BODY_BYTES_MAX {
            return Err(LoginError::Refused(format!(
                "the token or key set has more than {BODY_BYTES_MAX} bytes"
            )));
        }
        let text = String::from_utf8(bytes)
            .map_err(|_| LoginError::Refused("the token or key set is not UTF-8".to_owned()))?;
        Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
    }
}

async fn read_file(path: String) -> io::Result<Vec<u8>> {
    tokio::task::spawn_blocking(move || read_bounded(&path)).await?
}

/// Reads a file, up to one byte beyond [`BODY_BYTES_MAX`]. Waits for the disk.
pub(crate) fn read_bounded(path: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(BODY_BYTES_MAX as u64 + 1)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}
