//! The console as a client of an OpenID provider: the code flow with PKCE, refresh, and logout.
//!
//! A login that is under way costs the console no memory. Its nonce and its PKCE verifier are derived from
//! its `state` and from a secret that only the visitor's cookie holds. So an answer of the provider works only in
//! the browser that asked for it, and at any of several consoles behind one address.

mod endpoints;
mod grant;
mod id_token;
mod refusal;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use klamm_client::ConnectError;
use klamm_net::Password;
use klamm_net::tls::{TlsConnector, verify_es512};
use klamm_security::sasl::oauthbearer::Jwks;
use reqwest::{RequestBuilder, StatusCode, Url};
use ring::{digest, hmac};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use self::endpoints::{Endpoints, is_protected};
pub(crate) use self::grant::Grant;
use self::id_token::Parties;
use crate::limits::{
    CALL_TIMEOUT, DISCOVERY_LIFE, PROVIDER_ANSWER_BYTES_MAX, PROVIDER_TEXT_BYTES_MAX,
};
use crate::problem::{Problem, Result};
use crate::text::cut;
use crate::{BrokerToken, OpenId, ServerError};

/// The parameters of the authorization request that the console sets itself.
const OWN_PARAMETERS: [&str; 9] = [
    "client_id",
    "code_challenge",
    "code_challenge_method",
    "nonce",
    "redirect_uri",
    "response_mode",
    "response_type",
    "scope",
    "state",
];

pub(crate) struct Provider {
    settings: OpenId,
    client_secret: Option<Password>,
    /// The console's public address, without a `/` at its end.
    home: String,
    http: reqwest::Client,
    discovered: Mutex<Option<(Endpoints, Instant)>>,
}

/// A login between its two redirects.
pub(crate) struct Attempt<'a> {
    pub(crate) state: &'a str,
    pub(crate) secret: &'a str,
}

impl Attempt<'_> {
    fn derive(&self, purpose: &str) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.secret.as_bytes());
        URL_SAFE_NO_PAD.encode(hmac::sign(
            &key,
            format!("{purpose} {}", self.state).as_bytes(),
        ))
    }
}

impl Provider {
    pub(crate) fn new(settings: &OpenId, home: Option<&str>) -> Result<Self, ServerError> {
        let wrong = |reason: &str| ServerError::OpenId(reason.to_owned());
        let home =
            home.ok_or_else(|| wrong("--public-url or klamm.console.public.url is required"))?;
        if !Url::parse(&settings.issuer).is_ok_and(|url| is_protected(&url)) {
            return Err(wrong(
                "the issuer's URL must begin with https://, unless its host is this machine",
            ));
        }
        if !settings
            .scope
            .split_whitespace()
            .any(|scope| scope == "openid")
        {
            return Err(wrong("the scope must include openid"));
        }
        if let Some((name, _)) = settings
            .parameters()
            .find(|(name, _)| OWN_PARAMETERS.contains(&&**name))
        {
            return Err(wrong(&format!(
                "the authorization parameter {name} cannot be configured, because the console sets it itself"
            )));
        }

        let http = match &settings.trust {
            Some(trust) => klamm_http::client_builder_with(
                &TlsConnector::reloading(trust).map_err(|error| wrong(&error.to_string()))?,
            ),
            None => klamm_http::client_builder(),
        };
        // A redirect could carry the client's secret or a token to an address that was not checked.
        let http = http
            .redirect(reqwest::redirect::Policy::none())
            .timeout(CALL_TIMEOUT)
            .build();
        Ok(Self {
            settings: settings.clone(),
            client_secret: settings.client_password(),
            home: home.trim_end_matches('/').to_owned(),
            http: http.map_err(|error| wrong(&error.to_string()))?,
            discovered: Mutex::default(),
        })
    }

    /// Returns the provider's page at which the visitor logs in.
    pub(crate) async fn login_address(&self, attempt: &Attempt<'_>) -> Result<Url> {
        let challenge = digest::digest(&digest::SHA256, attempt.derive("verifier").as_bytes());
        let mut url = self.endpoints().await?.authorization;
        url.query_pairs_mut()
            .extend_pairs(self.settings.parameters())
            .extend_pairs([
                ("response_type", "code"),
                ("client_id", &self.settings.client_id),
                ("redirect_uri", &self.callback()),
                ("scope", &self.settings.scope),
                ("state", attempt.state),
                ("nonce", &attempt.derive("nonce")),
                ("code_challenge", &URL_SAFE_NO_PAD.encode(challenge)),
                ("code_challenge_method", "S256"),
            ]);
        Ok(url)
    }

    /// Trades the code for tokens, and checks the ID token. `issuer` is the parameter `iss` beside the code.
    pub(crate) async fn redeem(
        &self,
        attempt: &Attempt<'_>,
        code: &str,
        issuer: &str,
    ) -> Result<Grant> {
        let endpoints = self.endpoints().await?;
        // RFC 9207: a code of another provider must not be sent to this one.
        if (endpoints.names_issuer || !issuer.is_empty()) && issuer != endpoints.issuer {
            return Err(refused(
                "The login response is from a different issuer than the configured OpenID provider.",
            ));
        }

        let callback = self.callback();
        let verifier = attempt.derive("verifier");
        let form = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &callback),
            ("code_verifier", &verifier),
        ];
        // The token's life counts from before the request, so that it is never overestimated.
        let asked = Instant::now();
        let answer = self.post(&endpoints, &endpoints.token, &form).await?;
        let id_token = answer["id_token"]
            .as_str()
            .ok_or_else(|| refused("The provider sent no ID token."))?;

        // Logins are rare, so each fetches the keys, and a new key works at once. `verify_es512` supplies the one
        // signature algorithm that `Jwks` does not have itself.
        let keys = Jwks::parse(
            &send(self.http.get(endpoints.keys.clone()))
                .await?
                .to_string(),
            verify_es512,
        );
        let keys =
            keys.map_err(|error| refused(format!("The provider's keys cannot be used: {error}.")))?;
        // This checks the ID token's signature, expiry, issuer, audience and nonce.
        let subject =
            self.parties(&endpoints)
                .check_first(id_token, &keys, &attempt.derive("nonce"))?;

        let mut grant = Grant::new(subject, self.settings.token == BrokerToken::Id);
        // A new grant is empty. It takes the answer's tokens, and then the user's name from their claims.
        grant.renew(&answer, asked)?;
        grant.take_name(&self.settings.name_claim).map(|()| grant)
    }

    /// Changes a grant whose access token the brokers have refused to its ID token. Returns whether that is worth
    /// a try, and allowed.
    pub(crate) fn fall_back(&self, grant: &mut Grant) -> Result<bool> {
        if self.settings.token != BrokerToken::Auto || !refusal::is_opaque(&grant.token.get()) {
            return Ok(false);
        }
        grant.use_id_token()?;
        grant.take_name(&self.settings.name_claim).map(|()| true)
    }

    /// Says why the brokers may have refused a grant's token. `reason` is the error of the login.
    pub(crate) fn explain(&self, grant: &Grant, reason: &ConnectError) -> String {
        refusal::explain(grant, self.settings.token, reason)
    }

    /// Replaces the tokens. A refusal has the status 401. Any other failure may be temporary.
    pub(crate) async fn refresh(&self, grant: &mut Grant) -> Result<()> {
        let token = grant
            .refresh_token
            .as_deref()
            .ok_or_else(|| refused("The provider sent no refresh token."))?;
        let endpoints = self.endpoints().await?;
        let asked = Instant::now();
        let form = [("grant_type", "refresh_token"), ("refresh_token", token)];
        let answer = self.post(&endpoints, &endpoints.token, &form).await?;

        // The refresh token may be spent by now, so the answer is not lost over a second call for the keys.
        if let Some(id_token) = answer["id_token"]
            .as_str()
            .filter(|token| !token.is_empty())
        {
            self.parties(&endpoints)
                .check_renewed(id_token, &grant.subject)?;
        }
        grant.renew(&answer, asked)
    }

    /// Revokes the refresh token, and returns the page that ends the visitor's session at the provider.
    pub(crate) async fn log_out(&self, grant: &Grant) -> Result<Option<Url>> {
        let endpoints = self.endpoints().await?;
        // A failed revocation must not keep the visitor from the provider's logout page.
        if let Some((url, token)) = endpoints
            .revocation
            .as_ref()
            .zip(grant.refresh_token.as_deref())
            && let Err(problem) = self
                .post(
                    &endpoints,
                    url,
                    &[("token", token), ("token_type_hint", "refresh_token")],
                )
                .await
        {
            tracing::warn!(
                "the console could not revoke a refresh token: {}",
                problem.text
            );
        }

        Ok(endpoints.end_session.map(|mut url| {
            // A sealed cookie may have had no room for the ID token.
            let hint =
                Some(("id_token_hint", &grant.id_token)).filter(|(_, token)| !token.is_empty());
            url.query_pairs_mut().extend_pairs(hint).extend_pairs([
                ("client_id", &self.settings.client_id),
                ("post_logout_redirect_uri", &format!("{}/", self.home)),
            ]);
            url
        }))
    }

    fn callback(&self) -> String {
        format!("{}/login/callback", self.home)
    }

    async fn endpoints(&self) -> Result<Endpoints> {
        let mut known = self.discovered.lock().await;
        if let Some((endpoints, _)) = known
            .as_ref()
            .filter(|(_, read)| read.elapsed() < DISCOVERY_LIFE)
        {
            return Ok(endpoints.clone());
        }

        let issuer = self.settings.issuer.trim_end_matches('/');
        let address = format!("{issuer}/.well-known/openid-configuration");
        let failed = |problem: Problem| {
            Problem::unavailable(format!("{address} cannot be read. {}", problem.text))
        };
        let document = send(self.http.get(&address)).await.map_err(failed)?;
        let endpoints = Endpoints::read(&document, issuer)?;
        *known = Some((endpoints.clone(), Instant::now()));
        Ok(endpoints)
    }

    fn parties<'a>(&'a self, endpoints: &'a Endpoints) -> Parties<'a> {
        Parties {
            issuer: &endpoints.issuer,
            client_id: &self.settings.client_id,
        }
    }

    /// Posts a form as this client.
    async fn post(&self, endpoints: &Endpoints, url: &Url, form: &[(&str, &str)]) -> Result<Value> {
        let id = self.settings.client_id.as_str();
        let secret = match &self.client_secret {
            Some(secret) => Some(secret.current().await),
            None => None,
        };

        let mut form = form.to_vec();
        let mut request = self
            .http
            .post(url.clone())
            .header("content-type", "application/x-www-form-urlencoded");
        match secret.as_deref() {
            Some(secret) if endpoints.takes_basic => {
                let [id, secret] = [id, secret].map(|part| {
                    String::from_iter(form_urlencoded::byte_serialize(part.as_bytes()))
                });
                request = request.header(
                    "authorization",
                    format!("Basic {}", STANDARD.encode(format!("{id}:{secret}"))),
                );
            }
            Some(secret) => form.extend([("client_id", id), ("client_secret", secret)]),
            None => form.push(("client_id", id)),
        }

        let body = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(form)
            .finish();
        send(request.body(body)).await
    }
}

/// Returns the provider's JSON. A refusal becomes a problem with the status 401, and any other failure one of an
/// unavailable service.
async fn send(request: RequestBuilder) -> Result<Value> {
    let silent = |error: reqwest::Error| {
        let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |cause| {
            cause.source()
        });
        tracing::warn!(
            "the OpenID provider is not responding: {}",
            causes.last().unwrap_or(&error)
        );
        Problem::unavailable(
            "The OpenID provider is not responding. The console's log has the reason.",
        )
    };

    let mut response = request
        .header("accept", "application/json")
        .send()
        .await
        .map_err(silent)?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(silent)? {
        body.extend_from_slice(&chunk);
        if body.len() > PROVIDER_ANSWER_BYTES_MAX {
            return Err(Problem::unavailable(
                "The OpenID provider's response is too large.",
            ));
        }
    }

    // A revocation or an error page may have no JSON. That counts as null, and the status decides.
    let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
    let text = |name: &str| answer[name].as_str().unwrap_or_default();
    match response.status() {
        status if status.is_success() => Ok(answer),
        StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            Err(of_provider(text("error"), text("error_description")))
        }
        status => Err(Problem::unavailable(format!(
            "The OpenID provider returned {status}.{}",
            quote(text("error_description"))
        ))),
    }
}

/// Returns a provider's refusal in its own words. Words from an address must be passed only after its `state` has
/// been checked, or a link could put any text on the page.
pub(crate) fn of_provider(error: &str, description: &str) -> Problem {
    let code = if error.is_empty() {
        "no reason given".into()
    } else {
        cut(error, 60)
    };
    refused(format!(
        "The OpenID provider rejected the request: {}.{}",
        code.escape_debug(),
        quote(description)
    ))
}

/// Entra ID's descriptions have several lines, and a line break must not reach the log.
fn quote(description: &str) -> String {
    let words: Vec<_> = description
        .split(|c: char| c.is_whitespace() || c.is_control())
        .filter(|word| !word.is_empty())
        .collect();
    if words.is_empty() {
        String::new()
    } else {
        format!(
            " Its message: “{}”",
            cut(&words.join(" "), PROVIDER_TEXT_BYTES_MAX)
        )
    }
}

pub(crate) fn refused(text: impl ToString) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, text)
}
