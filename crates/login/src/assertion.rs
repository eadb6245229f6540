//! The signed tokens by which a client shows an identity provider who it is (KIP-1139, KIP-1258).
//!
//! All files are read for each assertion, so they can be replaced at any time. No error quotes them.

use std::fmt::Display;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use klamm_net::tls::jws::Algorithm;
use klamm_net::{SecuritySettings, SettingError};
use ring::rand::{SecureRandom, SystemRandom};
use serde_json::{Map, Value};

use crate::clock::now_ms;
use crate::endpoint::{BODY_BYTES_MAX, read_bounded};

pub(crate) const FILE: &str = "sasl.oauthbearer.assertion.file";
pub(crate) const ISSUER: &str = "sasl.oauthbearer.assertion.claim.iss";
pub(crate) const KEY_FILE: &str = "sasl.oauthbearer.assertion.private.key.file";
const ALGORITHM: &str = "sasl.oauthbearer.assertion.algorithm";
const AUDIENCE: &str = "sasl.oauthbearer.assertion.claim.aud";
const HAS_ID: &str = "sasl.oauthbearer.assertion.claim.jti.include";
const PASSPHRASE: &str = "sasl.oauthbearer.assertion.private.key.passphrase";
const SUBJECT: &str = "sasl.oauthbearer.assertion.claim.sub";
const TEMPLATE_FILE: &str = "sasl.oauthbearer.assertion.template.file";
const VALID_AFTER: &str = "sasl.oauthbearer.assertion.claim.exp.seconds";
const VALID_BEFORE: &str = "sasl.oauthbearer.assertion.claim.nbf.seconds";

/// The source of a client's assertions.
pub(crate) enum Assertions {
    /// Another program signs and renews them.
    ReadyMade(NamedFile),
    Signed(Box<Signer>),
}

pub(crate) struct Signer {
    algorithm: Algorithm,
    key: NamedFile,
    passphrase: Option<String>,
    template: Option<NamedFile>,
    /// The claims that the settings give.
    claims: Map<String, Value>,
    valid_before_seconds: i64,
    valid_after_seconds: i64,
    has_id: bool,
}

/// A file, and the setting that names it.
pub(crate) struct NamedFile {
    setting: &'static str,
    path: String,
}

impl Assertions {
    /// Reads the settings, and tries the files. Waits for the disk.
    pub(crate) fn new(settings: &SecuritySettings) -> Result<Self, SettingError> {
        let assertions = match NamedFile::of(settings, FILE) {
            Some(file) => Self::ReadyMade(file),
            None => Self::Signed(Box::new(Signer::new(settings)?)),
        };
        assertions.create()?;
        Ok(assertions)
    }

    /// Returns an assertion for one request. Waits for the disk.
    pub(crate) fn create(&self) -> Result<String, SettingError> {
        match self {
            Self::Signed(signer) => signer.sign(now_ms() / 1000),
            // The check keeps a wrong path from sending a key or a password to the provider.
            Self::ReadyMade(file) => Some(file.text()?)
                .filter(|text| is_jwt(text))
                .ok_or_else(|| file.error("it contains no signed JSON Web Token")),
        }
    }
}

impl Signer {
    fn new(settings: &SecuritySettings) -> Result<Self, SettingError> {
        let key = NamedFile::of(settings, KEY_FILE).ok_or_else(|| {
            SettingError::new(
                KEY_FILE,
                format!("an OAuth JWT assertion requires either this setting or {FILE}"),
            )
        })?;
        let name = settings.get(ALGORITHM).unwrap_or("RS256");
        let algorithm = [Algorithm::Rs256, Algorithm::Es256]
            .into_iter()
            .find(|algorithm| algorithm.name().eq_ignore_ascii_case(name))
            .ok_or_else(|| SettingError::new(ALGORITHM, "must be RS256 or ES256"))?;

        let has_id = settings
            .get(HAS_ID)
            .unwrap_or("false")
            .to_ascii_lowercase()
            .parse::<bool>();
        let claims = [("aud", AUDIENCE), ("iss", ISSUER), ("sub", SUBJECT)]
            .into_iter()
            .filter_map(|(claim, name)| Some((claim.to_owned(), Value::from(settings.get(name)?))));
        let seconds = |name: &'static str, default: i64, max: i64| {
            Some(settings.number(name, default)?)
                .filter(|seconds| (0..=max).contains(seconds))
                .ok_or_else(|| SettingError::new(name, format!("must be a number from 0 to {max}")))
        };

        Ok(Self {
            algorithm,
            key,
            passphrase: settings.get(PASSPHRASE).map(str::to_owned),
            template: NamedFile::of(settings, TEMPLATE_FILE),
            claims: claims.collect(),
            valid_before_seconds: seconds(VALID_BEFORE, 60, 3600)?,
            valid_after_seconds: seconds(VALID_AFTER, 300, 86_400)?,
            has_id: has_id.map_err(|_| SettingError::new(HAS_ID, "must be true or false"))?,
        })
    }

    /// As in Kafka, the template overrides the settings' claims, but not the algorithm or the times.
    fn sign(&self, now_seconds: i64) -> Result<String, SettingError> {
        let mut header = Map::new();
        let mut claims = self.claims.clone();
        if let Some(file) = &self.template {
            let mut template = file.json_object()?;
            for (name, part) in [("header", &mut header), ("payload", &mut claims)] {
                match template.remove(name) {
                    Some(Value::Object(entries)) => part.extend(entries),
                    None | Some(Value::Null) => {}
                    Some(_) => return Err(file.error(format!("its {name} is not a JSON object"))),
                }
            }
        }

        header.insert("alg".to_owned(), self.algorithm.name().into());
        header.insert("typ".to_owned(), "JWT".into());
        claims.insert("iat".to_owned(), now_seconds.into());
        claims.insert(
            "nbf".to_owned(),
            (now_seconds - self.valid_before_seconds).into(),
        );
        claims.insert(
            "exp".to_owned(),
            (now_seconds + self.valid_after_seconds).into(),
        );
        if self.has_id {
            claims.insert("jti".to_owned(), random_uuid()?.into());
        }

        let content = [header, claims]
            .map(|part| URL_SAFE_NO_PAD.encode(Value::Object(part).to_string()))
            .join(".");
        let signature = self
            .algorithm
            .sign(
                &self.key.bytes()?,
                self.passphrase.as_deref(),
                content.as_bytes(),
            )
            .map_err(|error| self.key.error(error))?;
        Ok(format!("{content}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}

impl NamedFile {
    fn of(settings: &SecuritySettings, setting: &'static str) -> Option<Self> {
        let path = settings.get(setting)?.to_owned();
        Some(Self { setting, path })
    }

    fn bytes(&self) -> Result<Vec<u8>, SettingError> {
        let bytes = read_bounded(&self.path).map_err(|error| self.error(error))?;
        if bytes.len() > BODY_BYTES_MAX {
            return Err(self.error(format!("it has more than {BODY_BYTES_MAX} bytes")));
        }
        Ok(bytes)
    }

    fn text(&self) -> Result<String, SettingError> {
        // UTF-16 without a byte order mark is valid UTF-8 with many zeros.
        let text = String::from_utf8(self.bytes()?)
            .ok()
            .filter(|text| !text.contains('\0'));
        let text = text.ok_or_else(|| self.error("it is not UTF-8; save it in that encoding"))?;
        Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
    }

    fn json_object(&self) -> Result<Map<String, Value>, SettingError> {
        match serde_json::from_str(&self.text()?) {
            Ok(Value::Object(object)) => Ok(object),
            Ok(_) => Err(self.error("it is not a JSON object")),
            Err(error) => Err(self.error(format!("it is not JSON: {error}"))),
        }
    }

    fn error(&self, reason: impl Display) -> SettingError {
        SettingError::new(self.setting, format!("{}: {reason}", self.path))
    }
}

fn is_jwt(text: &str) -> bool {
    let decode = |part: &str| URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')).ok();
    let parts: Option<Vec<_>> = text.split('.').map(decode).collect();
    let Some([header, _, signature]) = parts.as_deref() else {
        return false;
    };
    !signature.is_empty() && serde_json::from_slice::<Map<String, Value>>(header).is_ok()
}

/// Returns a UUID of version 4, since some providers take no other id.
fn random_uuid() -> Result<String, SettingError> {
    let mut bytes = [0_u8; 16];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| SettingError::new(HAS_ID, "the system's random number generator failed"))?;

    // The version and the variant (RFC 9562).
    bytes[6] = 0x40 | (bytes[6] & 0x0f);
    bytes[8] = 0x80 | (bytes[8] & 0x3f);
    let digits = format!("{:032x}", u128::from_be_bytes(bytes));
    Ok([0..8, 8..12, 12..16, 16..20, 20..32]
        .map(|group| &digits[group])
        .join("-"))
}
