//! Assumes a role of AWS: the token service exchanges the first credentials for the role's, which expire.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use object_store::CredentialProvider;
use object_store::aws::{AwsAuthorizer, AwsCredential, AwsCredentialProvider};
use object_store::client::{HttpClient, HttpRequest};
use reqwest::{StatusCode, Url};
use tokio::sync::Mutex;

use crate::{OpenError, failed};

/// Every role allows sessions of this length.
const SESSION: Duration = Duration::from_secs(3600);
/// A session is replaced long before its end, so that no request begins with credentials that expire under it.
const RENEW_AFTER: Duration = Duration::from_secs(1800);

/// A role to assume.
#[derive(Clone, Debug)]
pub struct Role {
    /// The role's Amazon Resource Name.
    pub arn: String,
    /// The name under which AWS logs the session.
    pub session_name: String,
    /// The id that the role's owner may ask for.
    pub external_id: Option<String>,
    /// The URL of the token service.
    pub endpoint: String,
}

#[derive(Debug)]
pub(crate) struct AssumedRole {
    /// The whole request, which has its parameters in the query.
    url: Url,
    region: String,
    /// The credentials that may assume the role. They sign the request to the token service.
    first: AwsCredentialProvider,
    client: HttpClient,
    /// The lock lets only one caller ask the service.
    session: Mutex<Option<(Instant, Arc<AwsCredential>)>>,
}

/// The token service's refusal to give the role's credentials.
#[derive(Debug, thiserror::Error)]
#[error("cannot assume the role: the token service returned {status}: {reason:.500}")]
pub(crate) struct RoleRefused {
    pub(crate) status: StatusCode,
    reason: String,
}

type Failure = Box<dyn std::error::Error + Send + Sync>;

impl AssumedRole {
    pub(crate) fn new(
        role: &Role,
        region: &str,
        first: AwsCredentialProvider,
        client: HttpClient,
    ) -> Result<Self, OpenError> {
        let url = Url::parse(&role.endpoint)
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"));
        let mut url =
            url.ok_or_else(|| failed("the token service", "expected an http:// or https:// URL"))?;

        url.query_pairs_mut()
            .extend_pairs([("Action", "AssumeRole"), ("Version", "2011-06-15")])
            .extend_pairs([
                ("RoleArn", &role.arn),
                ("RoleSessionName", &role.session_name),
            ])
            .append_pair("DurationSeconds", &SESSION.as_secs().to_string())
            .extend_pairs(role.external_id.iter().map(|id| ("ExternalId", id)));
        Ok(Self {
            url,
            region: region.to_owned(),
            first,
            client,
            session: Mutex::default(),
        })
    }

    async fn current(&self) -> Result<Arc<AwsCredential>, Failure> {
        let mut session = self.session.lock().await;
        if let Some((_, credential)) = session
            .as_ref()
            .filter(|(began, _)| began.elapsed() < RENEW_AFTER)
        {
            return Ok(Arc::clone(credential));
        }

        let began = Instant::now();
        let credential = Arc::new(self.assume().await?);
        *session = Some((began, Arc::clone(&credential)));
        Ok(credential)
    }

    async fn assume(&self) -> Result<AwsCredential, Failure> {
        let mut request = HttpRequest::new(Vec::<u8>::new().into());
        *request.uri_mut() = self.url.as_str().parse()?;
        let first = self.first.get_credential().await?;
        AwsAuthorizer::new(&first, "sts", &self.region)
            .try_authorize(&mut request, /* pre_calculated_digest */ None)?;

        let response = self.client.execute(request).await?;
        let status = response.status();
        let body = response.into_body().bytes().await?;
        let body = String::from_utf8_lossy(&body);
        if !status.is_success() {
            let reason = element(&body, "Message").unwrap_or("it gave no reason");
            let reason = reason.to_owned();
            return Err(RoleRefused { status, reason }.into());
        }

        // The values go into headers, and none of them has a character that XML escapes.
        let value = |name| {
            let value = element(&body, name)
                .filter(|text| text.bytes().all(|byte| byte.is_ascii_graphic()));
            value
                .map(str::to_owned)
                .ok_or_else(|| format!("the token service's response has no valid {name}"))
        };
        let token = Some(value("SessionToken")?);
        Ok(AwsCredential {
            key_id: value("AccessKeyId")?,
            secret_key: value("SecretAccessKey")?,
            token,
        })
    }
}

impl CredentialProvider for AssumedRole {
    type Credential = AwsCredential;

    fn get_credential<'s: 'f, 'f>(
        &'s self,
    ) -> BoxFuture<'f, object_store::Result<Arc<AwsCredential>>> {
        Box::pin(async {
            self.current()
                .await
                .map_err(|source| object_store::Error::Generic {
                    store: "S3",
                    source,
                })
        })
    }
}

/// Returns the text of the first XML element of this name.
fn element<'x>(xml: &'x str, name: &str) -> Option<&'x str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    rest.split_once(&format!("</{name}>"))
        .map(|(text, _)| text.trim())
}
