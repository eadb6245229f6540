//! Calls on behalf of a user, for the console and other servers. They may change in any release.
//!
//! A caller's password goes to a registry only after that registry has asked for a login. It never
//! does if the client has credentials of its own: the operator of such a registry may not be
//! trusted with it.

use klamm_http::requester::header::{AUTHORIZATION, HeaderValue};
use klamm_http::requester::{Method, Request};
use serde_json::Value;

use super::{Client, Error, Failure};

impl Client {
    /// Returns a client that answers a request for a login with this `Authorization`, such as `Bearer TOKEN`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_authorization(&self, header: &str) -> Self {
        let has_credentials =
            self.login.is_some() || self.nodes.iter().any(|url| !url.username().is_empty());
        let mut caller = if has_credentials {
            None
        } else {
            HeaderValue::try_from(header).ok()
        };
        if let Some(header) = &mut caller {
            header.set_sensitive(true);
        }

        Self {
            caller,
            ..self.clone()
        }
    }

    /// Returns whether the registry learns who the caller is, so that it can check the caller's rights.
    #[doc(hidden)]
    pub async fn identifies_caller(&self) -> Result<bool, Error> {
        if self.caller.is_none() {
            return Ok(false);
        }

        let anonymous = Self {
            caller: None,
            ..self.clone()
        };
        match anonymous
            .call(Method::GET, &["config"], "", Value::Null)
            .await
        {
            Err(error) if asks_for_login(&error) => Ok(true),
            Ok(_) | Err(Error::Refused { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn send_for_caller(&self, mut request: Request) -> Result<Value, Failure> {
        let Some(caller) = &self.caller else {
            return self.send(request).await;
        };
        match self.send(request.clone()).await {
            Err(Failure::Other(error)) if asks_for_login(&error) => {
                request.headers.insert(AUTHORIZATION, caller.clone());
                self.send(request).await
            }
            answer => answer,
        }
    }
}

fn asks_for_login(error: &Error) -> bool {
    matches!(
        error,
        Error::Refused {
            code: 401 | 40100..40200,
            ..
        }
    )
}
