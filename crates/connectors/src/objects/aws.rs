//! The credentials, the role and the proxy of Confluent's S3 sink.
//!
//! Without keys in the settings it follows AWS's default chain: the worker's variables, a web identity, the file of
//! profiles, a container's role, and the machine's. A source that is named and cannot be used is an error, since the
//! next one may be another identity.

use std::path::PathBuf;

use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::unstable::given;
use klamm_remote::{Proxy, Role, S3Access};

use super::store::{Login, login, no_login};
use crate::confluent::ASSUME_ROLE;

const PROVIDER: &str = "s3.credentials.provider.class";
const ROLE: &str = "s3.credentials.provider.sts.role.arn";
const SESSION: &str = "s3.credentials.provider.sts.role.session.name";
const EXTERNAL_ID: &str = "s3.credentials.provider.sts.role.external.id";
const STS_ENDPOINT: &str = "s3.credentials.provider.sts.endpoint";

pub(super) fn config() -> ConfigDef {
    let text = |name, doc| Setting::string(name).optional().doc(doc);
    ConfigDef::new()
        .define(text(
            PROVIDER,
            "The credentials provider class: AWS's default chain, or Confluent's AwsAssumeRoleCredentialsProvider.",
        ))
        .define(text(ROLE, "The role to assume."))
        .define(
            Setting::string(SESSION)
                .default("klamm")
                .doc("The session name used when assuming the role."),
        )
        .define(text(EXTERNAL_ID, "The external id that the role asks for."))
        .define(text(
            STS_ENDPOINT,
            "URL of the STS endpoint; the default is AWS's endpoint in s3.region.",
        ))
        .define(text(
            "s3.proxy.url",
            "URL of an HTTP proxy for the requests to S3.",
        ))
        .define(text("s3.proxy.user", "The user name for the proxy in s3.proxy.url."))
        .define(
            Setting::password("s3.proxy.password")
                .optional()
                .doc("The user's password."),
        )
}

/// `sts_endpoint` is that of AWS in the bucket's region.
pub(super) fn access(config: &Config, sts_endpoint: String) -> Result<S3Access, Error> {
    let mut access = S3Access::default();
    if given(config, PROVIDER)?.as_deref() == Some(ASSUME_ROLE) {
        access.role = Some(Role {
            arn: given(config, ROLE)?.ok_or_else(|| Error::config(format!("{ROLE} is needed")))?,
            session_name: config.get(SESSION)?,
            external_id: given(config, EXTERNAL_ID)?,
            endpoint: given(config, STS_ENDPOINT)?.unwrap_or(sts_endpoint),
        });
    }

    if let Some(url) = given(config, "s3.proxy.url")? {
        let password = given(config, "s3.proxy.password")?.unwrap_or_default();
        access.proxy = Some(Proxy {
            url,
            login: given(config, "s3.proxy.user")?.map(|user| (user, password)),
        });
    }
    Ok(access)
}

/// Returns the keys of the settings, or else the first credentials of the chain.
pub(super) fn credentials(config: &Config) -> Result<Login, Error> {
    if let Some(login) = login(config)? {
        return Ok(login);
    }
    let login = chain(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))?;
    let needs_keys = given(config, PROVIDER)?
        .is_some_and(|class| class.ends_with("EnvironmentVariableCredentialsProvider"));
    if needs_keys && !matches!(login, Login::Keys { .. }) {
        Err(no_login())
    } else {
        Ok(login)
    }
}

/// Returns the first source of credentials that the environment names. With `Login::Instance`, the S3 client reads
/// the variables itself, and uses the web identity, the container's role or the machine's.
fn chain(variable: impl Fn(&str) -> Option<String>) -> Result<Login, Error> {
    let has = |name| variable(name).is_some();
    let refuse = |reason: &str| {
        Err(Error::config(format!(
            "aws.access.key.id is not set, and {reason}"
        )))
    };

    if let Some((id, secret)) = variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY"))
    {
        return Ok(Login::Keys {
            id,
            secret,
            session_token: variable("AWS_SESSION_TOKEN"),
        });
    }
    if has("AWS_WEB_IDENTITY_TOKEN_FILE") && has("AWS_ROLE_ARN") {
        return Ok(Login::Instance {
            metadata_endpoint: None,
        });
    }

    if variable("AWS_PROFILE").is_some_and(|profile| profile != "default") {
        return refuse("the worker has AWS_PROFILE, but only the profile `default` is read");
    }
    let usual_file = variable("HOME").map(|home| PathBuf::from(home).join(".aws/credentials"));
    let usual_file = usual_file
        .filter(|file| file.exists())
        .map(|file| file.display().to_string());
    if let Some(file) = variable("AWS_SHARED_CREDENTIALS_FILE").or(usual_file) {
        return Ok(Login::File(file));
    }

    let is_container =
        has("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") || has("AWS_CONTAINER_CREDENTIALS_FULL_URI");
    // The S3 client ignores a full URI without a token file, and would use the machine's role instead.
    if is_container
        && !has("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
        && !has("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
    {
        return refuse(
            "AWS_CONTAINER_CREDENTIALS_FULL_URI needs AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        );
    }
    if !is_container
        && variable("AWS_EC2_METADATA_DISABLED")
            .is_some_and(|flag| flag.eq_ignore_ascii_case("true"))
    {
        return refuse(
            "the worker has no AWS credentials, since AWS_EC2_METADATA_DISABLED is true",
        );
    }

    Ok(Login::Instance {
        metadata_endpoint: variable("AWS_EC2_METADATA_SERVICE_ENDPOINT"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chain_takes_its_first_source_and_passes_over_none() {
        for (variables, expected) in [
            (
                "AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SHARED_CREDENTIALS_FILE",
                "keys",
            ),
            (
                "AWS_WEB_IDENTITY_TOKEN_FILE AWS_ROLE_ARN AWS_SHARED_CREDENTIALS_FILE",
                "instance",
            ),
            (
                "AWS_SHARED_CREDENTIALS_FILE AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
                "file",
            ),
            (
                "AWS_SHARED_CREDENTIALS_FILE AWS_PROFILE",
                "only the profile",
            ),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "TOKEN_FILE"),
            (
                "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI AWS_EC2_METADATA_DISABLED",
                "instance",
            ),
            ("AWS_EC2_METADATA_DISABLED", "has no AWS credentials"),
        ] {
            let found = match chain(|name| {
                variables
                    .split(' ')
                    .any(|set| set == name)
                    .then(|| "true".to_owned())
            }) {
                Ok(Login::Keys { .. }) => "keys".to_owned(),
                Ok(Login::File(_)) => "file".to_owned(),
                Ok(Login::Instance { .. }) => "instance".to_owned(),
                Err(error) => error.to_string(),
            };
            assert!(found.contains(expected), "{variables}: {found}");
        }
    }
}
