//! Proves the sink's identity to a REST catalog: with a token, OAuth2's client credentials, or AWS's signature.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use klamm_config::RemoteConfig;
use klamm_connect_api::{Context, Error};
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::HttpRequest;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use reqwest::{Client, Request};
use serde::Deserialize;

use super::rest::{exchange, parse_url};
use crate::files::with_only;
use crate::format::metadata::Properties;

/// The lifetime that is assumed if the OAuth2 server names none.
const TOKEN_LIFETIME_S: u32 = 3600;

pub(super) enum Login {
    None,
    Token(HeaderValue),
    OAuth {
        url: reqwest::Url,
        form: String,
        token: Mutex<Option<(HeaderValue, Instant)>>,
    },
    Signature {
        credentials: AwsCredentialProvider,
        service: String,
        region: String,
    },
}

impl Login {
    pub(super) fn new(
        uri: &str,
        properties: &Properties,
        remote: &RemoteConfig,
    ) -> Result<Self, Error> {
        let get = |name: &str| properties.get(name).map(String::as_str);
        let signs =
            get("rest.sigv4-enabled").is_some_and(|enabled| enabled.eq_ignore_ascii_case("true"));
        match (signs, get("credential"), get("token")) {
            (false, None, None) => Ok(Self::None),
            (false, None, Some(token)) => bearer(token).map(Self::Token),
            (false, Some(credential), None) => {
                // A credential is `ID:SECRET`, or a secret alone.
                let (id, secret) = credential
                    .split_once(':')
                    .map_or((None, credential), |(id, secret)| (Some(id), secret));
                let pairs = [
                    ("grant_type", Some("client_credentials")),
                    ("client_id", id),
                    ("client_secret", Some(secret)),
                    ("scope", get("scope").or(Some("catalog"))),
                    ("audience", get("audience")),
                    ("resource", get("resource")),
                ];
                let pairs = pairs
                    .into_iter()
                    .filter_map(|(name, value)| Some((name, value?)));
                let form = form_urlencoded::Serializer::new(String::new())
                    .extend_pairs(pairs)
                    .finish();

                let url = get("oauth2-server-uri")
                    .map_or(format!("{uri}/v1/oauth/tokens"), str::to_owned);
                Ok(Self::OAuth {
                    url: parse_url("oauth2-server-uri", &url)?,
                    form,
                    token: Mutex::default(),
                })
            }
            (true, None, None) => Self::signature(properties, remote),
            _ => Err(Error::config(
                "iceberg.catalog.credential, iceberg.catalog.token and iceberg.catalog.rest.sigv4-enabled are \
                 mutually exclusive",
            )),
        }
    }

    fn signature(properties: &Properties, remote: &RemoteConfig) -> Result<Self, Error> {
        let get = |name: &str| properties.get(name).map(String::as_str);
        // Requests are signed with the catalog's own keys (`rest.*`), or else with those of the store (`s3.*`).
        let prefix = if get("rest.access-key-id").is_some() {
            "rest"
        } else {
            "s3"
        };
        // Each pair is Iceberg's name of a setting, and that of `object_store`.
        let names = [
            ("access-key-id", "aws_access_key_id"),
            ("secret-access-key", "aws_secret_access_key"),
            ("session-token", "aws_session_token"),
        ];
        let options: Vec<_> = names
            .iter()
            .filter_map(|(name, option)| Some((*option, get(&format!("{prefix}.{name}"))?)))
            .collect();

        let region = get("rest.signing-region")
            .or(get("client.region"))
            .or(remote.region.as_deref());
        let region = region
            .ok_or_else(|| Error::config("iceberg.catalog.rest.signing-region must be set"))?;

        // If keys are given, `with_only` leaves out those of `klamm.remote.*` and of the environment.
        let credentials = klamm_remote::aws_credentials(&with_only(remote, &options), &options);
        Ok(Self::Signature {
            credentials: credentials.map_err(|error| {
                Error::config(format!("requests cannot be signed: {}", error.reason()))
            })?,
            // The default is the service name of AWS's API Gateway.
            service: get("rest.signing-name").unwrap_or("execute-api").to_owned(),
            region: region.to_owned(),
        })
    }

    pub(super) async fn authorize(
        &self,
        client: &Client,
        request: &mut Request,
    ) -> Result<(), Error> {
        let header = match self {
            Self::None => return Ok(()),
            Self::Token(header) => header.clone(),
            Self::OAuth { url, form, token } => {
                // The lock is not held during the fetch, so two requests may each fetch a token.
                let held = token.lock().unwrap_or_else(PoisonError::into_inner).clone();
                let valid = match held.filter(|(_, until)| Instant::now() < *until) {
                    Some(held) => held,
                    None => fetch_token(client, url, form).await?,
                };
                let mut cached = token.lock().unwrap_or_else(PoisonError::into_inner);
                let (header, _) = cached.insert(valid);
                header.clone()
            }
            Self::Signature {
                credentials,
                service,
                region,
            } => {
                let credential = credentials
                    .get_credential()
                    .await
                    .map_err(|error| klamm_remote::describe(&error));
                let credential = credential.retriable("could not get AWS credentials")?;

                // The signer takes only `object_store`'s own request. So it signs a copy, which borrows the headers
                // and gives them back with the signature.
                let body = request
                    .body()
                    .and_then(reqwest::Body::as_bytes)
                    .unwrap_or_default();
                let mut signed = HttpRequest::new(body.to_vec().into());
                *signed.method_mut() = request.method().clone();
                *signed.uri_mut() = request
                    .url()
                    .as_str()
                    .parse()
                    .context("the catalog's URL cannot be signed")?;

                std::mem::swap(signed.headers_mut(), request.headers_mut());
                let known_body_digest = None;
                AwsAuthorizer::new(&credential, service, region)
                    .try_authorize(&mut signed, known_body_digest)
                    .context("could not sign the request")?;
                std::mem::swap(signed.headers_mut(), request.headers_mut());
                return Ok(());
            }
        };

        request.headers_mut().insert(AUTHORIZATION, header);
        Ok(())
    }

    /// Forgets a token that was refused. Returns whether another can be fetched.
    pub(super) fn renew(&self) -> bool {
        let Self::OAuth { token, .. } = self else {
            return false;
        };
        let forgotten = token.lock().unwrap_or_else(PoisonError::into_inner).take();
        forgotten.is_some()
    }
}

/// Returns the header, and the time at which half of the token's lifetime is over.
async fn fetch_token(
    client: &Client,
    url: &reqwest::Url,
    form: &str,
) -> Result<(HeaderValue, Instant), Error> {
    #[derive(Deserialize)]
    struct Token {
        access_token: String,
        expires_in: Option<u32>,
    }

    let request = client
        .post(url.clone())
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    let answer = exchange(
        client,
        request
            .body(form.to_owned())
            .build()
            .context("could not request a token")?,
    )
    .await?;
    if answer.status != 200 {
        return Err(answer.refusal("issue a token for iceberg.catalog.credential"));
    }

    // The parser's error could quote the token.
    let token: Token = serde_json::from_slice(&answer.body)
        .map_err(|_| Error::new("the OAuth2 server sent no token"))?;
    let life = Duration::from_secs(token.expires_in.unwrap_or(TOKEN_LIFETIME_S).into());
    Ok((bearer(&token.access_token)?, Instant::now() + life / 2))
}

fn bearer(token: &str) -> Result<HeaderValue, Error> {
    let mut header = HeaderValue::try_from(format!("Bearer {token}"))
        .context("the catalog's token is not a valid header")?;
    header.set_sensitive(true);
    Ok(header)
}
