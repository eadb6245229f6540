//! Certificates and signed bearer tokens for a check, made without the software under test.

use std::error::Error;
use std::fs;
use std::path::Path;
use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use serde_json::json;

type Made<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Writes `ca.pem`, and key and certificate as `node.pem`, `alice.pem`, `expired.pem` and `forged.pem`.
pub(super) fn write_certificates(folder: &Path) -> Made<()> {
    let mut authority = params("authority", 2099)?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let (trusted, forged) = (new_key()?, new_key()?);
    fs::write(
        folder.join("ca.pem"),
        authority.self_signed(&trusted)?.pem(),
    )?;
    for (file, name, end_year, signer) in [
        ("node.pem", "node", 2098, &trusted),
        ("alice.pem", "alice", 2098, &trusted),
        ("expired.pem", "alice", 2020, &trusted),
        ("forged.pem", "alice", 2098, &forged),
    ] {
        let key = new_key()?;
        let certificate =
            params(name, end_year)?.signed_by(&key, &Issuer::from_params(&authority, signer))?;
        fs::write(folder.join(file), key.serialize_pem() + &certificate.pem())?;
    }
    Ok(())
}

fn new_key() -> Made<KeyPair> {
    Ok(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)
}

fn params(name: &str, end_year: i32) -> Made<CertificateParams> {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned(), "localhost".to_owned()])?;
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = date_time_ymd(end_year, 1, 1);
    Ok(params)
}

/// Writes a key set to `jwks`, and tokens of alice as `alice.jwt`, `misdirected.jwt` and `forged.jwt`.
pub(super) fn write_tokens(folder: &Path, jwks: &Path) -> Made<()> {
    let (trusted, forged) = (new_key()?, new_key()?);
    let (x, y) = trusted.public_key_raw()[1..].split_at(32);
    let [x, y] = [x, y].map(|coordinate| URL_SAFE_NO_PAD.encode(coordinate));
    let key = json!({"kty": "EC", "crv": "P-256", "kid": "k", "x": x, "y": y});
    fs::write(jwks, json!({ "keys": [key] }).to_string())?;
    fs::write(folder.join("alice.jwt"), token(&trusted, "kafka")?)?;
    fs::write(folder.join("misdirected.jwt"), token(&trusted, "other")?)?;
    Ok(fs::write(
        folder.join("forged.jwt"),
        token(&forged, "kafka")?,
    )?)
}

fn token(key: &KeyPair, audience: &str) -> Made<String> {
    let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
    let claims =
        json!({"sub": "alice", "iss": "issuer", "aud": audience, "iat": now, "exp": now + 3600});
    let signed = [json!({"alg": "ES256", "kid": "k"}), claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let random = SystemRandom::new();
    let signer = EcdsaKeyPair::from_pkcs8(
        &ECDSA_P256_SHA256_FIXED_SIGNING,
        &key.serialize_der(),
        &random,
    );
    let signature = signer
        .ok()
        .and_then(|it| it.sign(&random, signed.as_bytes()).ok())
        .ok_or("cannot sign a token")?;
    Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
}
