//! A client of Iceberg's REST catalog. It never repeats a commit whose outcome it does not know.

use std::sync::OnceLock;

use klamm_config::RemoteConfig;
use klamm_connect_api::{Context, Error};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Certificate, Client, Method, Request, Url};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::login::Login;
use super::{Catalog, DropOutcome, LoadedTable, TableName};
use crate::files::{Access, Credential, overlay};
use crate::format::metadata::{Metadata, NewTable, Properties, Requirement, Update};
use crate::limits::{METADATA_BYTES_MAX, REPORTED_ERROR_BYTES, REQUEST_TIMEOUT};
use crate::waiter::Waiter;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');

/// The routes of `Rest::url`, each as its number of segments.
const NAMESPACES: usize = 1;
const NAMESPACE: usize = 2;
const TABLES: usize = 3;
const TABLE: usize = 4;

pub(super) struct Rest {
    uri: String,
    client: Client,
    headers: HeaderMap,
    login: Login,
    waiter: Waiter,
    given: Properties,
    /// The given properties, between the catalog's defaults and its overrides.
    configured: OnceLock<Properties>,
}

pub(super) struct Answer {
    origin: String,
    pub(super) status: u16,
    pub(super) body: Vec<u8>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct TableAnswer<'a> {
    #[serde(borrow)]
    metadata: &'a RawValue,
    config: Option<Properties>,
    storage_credentials: Option<Vec<Credential>>,
}

impl Rest {
    pub(super) fn new(
        uri: &str,
        given: &Properties,
        remote: &RemoteConfig,
        waiter: &Waiter,
    ) -> Result<Self, Error> {
        let uri = parse_url("uri", uri)?
            .as_str()
            .trim_end_matches('/')
            .to_owned();

        let mut headers = HeaderMap::new();
        // This asks the catalog to send credentials for the store with each table.
        headers.insert(
            "x-iceberg-access-delegation",
            HeaderValue::from_static("vended-credentials"),
        );
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        for (name, value) in given
            .iter()
            .filter_map(|(name, value)| Some((name.strip_prefix("header.")?, value)))
        {
            let header = HeaderName::try_from(name)
                .ok()
                .zip(HeaderValue::try_from(value).ok());
            let (name, value) = header.ok_or_else(|| {
                Error::config(format!(
                    "iceberg.catalog.header.{name} is not a valid header"
                ))
            })?;
            headers.insert(name, value);
        }

        // A redirect would carry the body of a login to another host.
        let mut builder =
            klamm_http::client_builder_for_own_trust().redirect(reqwest::redirect::Policy::none());
        if let Some(file) = &remote.ca_file {
            let unreadable = format!("klamm.remote.ca.file {file} cannot be read");
            let pem = klamm_text::encoding::read_file(file.as_ref()).context(&unreadable)?;
            builder = builder
                .tls_certs_merge(Certificate::from_pem_bundle(pem.as_bytes()).context(unreadable)?);
        }

        Ok(Self {
            client: builder
                .timeout(REQUEST_TIMEOUT)
                .build()
                .context("could not create an HTTP client")?,
            login: Login::new(&uri, given, remote)?,
            uri,
            headers,
            waiter: waiter.clone(),
            given: given.clone(),
            configured: OnceLock::new(),
        })
    }

    fn configured(&self) -> Result<&Properties, Error> {
        #[derive(Deserialize)]
        struct Config {
            defaults: Properties,
            overrides: Properties,
        }

        if let Some(known) = self.configured.get() {
            return Ok(known);
        }

        let query = self
            .given
            .get("warehouse")
            .map(|warehouse| format!("?warehouse={}", escaped(warehouse)))
            .unwrap_or_default();
        let answer = self.send(Method::GET, &format!("{}/v1/config{query}", self.uri), None)?;
        let Config {
            mut defaults,
            overrides,
        } = answer.parsed("return its configuration")?;
        defaults.extend(self.given.clone().into_iter().chain(overrides));
        Ok(self.configured.get_or_init(|| defaults))
    }

    /// Returns the URL of a route.
    fn route(&self, path: &str) -> Result<String, Error> {
        let prefix = self
            .configured()?
            .get("prefix")
            .filter(|prefix| !prefix.is_empty());
        Ok(format!(
            "{}/v1/{}{path}",
            self.uri,
            prefix
                .map(|prefix| format!("{prefix}/"))
                .unwrap_or_default()
        ))
    }

    /// Returns the URL with the first `steps` segments of `namespaces/NAMESPACE/tables/TABLE`.
    fn url(&self, name: &TableName, steps: usize) -> Result<String, Error> {
        let separator = self
            .configured()?
            .get("namespace-separator")
            .map_or("%1F", String::as_str);
        let namespace = name
            .namespace
            .iter()
            .map(|level| escaped(level))
            .collect::<Vec<_>>()
            .join(separator);
        let all = ["namespaces", &namespace, "tables", &escaped(&name.name)];
        self.route(&all[..steps].join("/"))
    }

    /// Returns false if there is no table `from`.
    fn rename(&self, from: &TableName, to: &TableName) -> Result<bool, Error> {
        let body = json!({ "source": identifier(from), "destination": identifier(to) });
        match self.send(Method::POST, &self.route("tables/rename")?, Some(&body))? {
            answer if answer.is_done() => Ok(true),
            // A catalog without this route answers 404 as well.
            answer if answer.is_missing() && self.load(from)?.is_none() => Ok(false),
            answer => Err(answer.refusal(&format!("rename {from} to {to}"))),
        }
    }

    /// Sends a request. If its token is refused, it fetches a new one and sends the request once
    /// more.
    fn send(&self, method: Method, url: &str, body: Option<&Value>) -> Result<Answer, Error> {
        let once = || async {
            let mut request = self
                .client
                .request(method.clone(), url)
                .headers(self.headers.clone());
            if let Some(body) = body {
                request = request.body(body.to_string());
            }
            let mut request = request
                .build()
                .context("could not make a request to the catalog")?;
            self.login.authorize(&self.client, &mut request).await?;
            exchange(&self.client, request).await
        };

        match self.waiter.wait(once())? {
            answer if matches!(answer.status, 401 | 419) && self.login.renew() => {
                self.waiter.wait(once())
            }
            answer => Ok(answer),
        }
    }
}

impl Catalog for Rest {
    fn load(&self, name: &TableName) -> Result<Option<LoadedTable>, Error> {
        let answer = self.send(Method::GET, &self.url(name, TABLE)?, None)?;
        if answer.is_missing() {
            return Ok(None);
        }

        let table: TableAnswer<'_> = answer.parsed(&format!("load {name}"))?;
        let mut properties = self.configured()?.clone();
        overlay(&mut properties, table.config.unwrap_or_default());
        let access = Access {
            properties,
            credentials: table.storage_credentials.unwrap_or_default(),
        };
        Ok(Some(LoadedTable {
            metadata: Metadata::parse(table.metadata.get())?,
            access,
        }))
    }

    fn create(&self, name: &TableName, table: &NewTable) -> Result<(), Error> {
        let mut body = json!(table);
        body["name"] = json!(name.name);
        // The specification has a default for it, but Nessie demands it.
        body["stage-create"] = json!(false);

        // A missing namespace is created first, after its parents. Some catalogs would create the table without it,
        // and not list the namespace afterwards.
        let namespace = self.send(Method::GET, &self.url(name, NAMESPACE)?, None)?;
        if namespace.status == 404 {
            for levels in 1..=name.namespace.len() {
                let namespace = json!({ "namespace": name.namespace[..levels], "properties": {} });
                // The creation of the table reports a namespace that is still missing.
                self.send(Method::POST, &self.url(name, NAMESPACES)?, Some(&namespace))?;
            }
        }

        let mut answer = self.send(Method::POST, &self.url(name, TABLES)?, Some(&body))?;
        // Glue demands a location. Other catalogs have rules of their own for it, so they are not given one.
        if answer.status == 400
            && table.location.is_none()
            && let Ok(namespace) = serde_json::from_slice::<Value>(&namespace.body)
            && let Some(folder) = namespace["properties"]["location"].as_str()
        {
            body["location"] = json!(format!("{}/{}", folder.trim_end_matches('/'), name.name));
            answer = self.send(Method::POST, &self.url(name, TABLES)?, Some(&body))?;
        }

        // With 409 the table exists already, as when another task has come first.
        if matches!(answer.status, 200 | 409) {
            return Ok(());
        }
        Err(answer.refusal_to_create(name))
    }

    fn remove(&self, name: &TableName, purges: bool) -> Result<DropOutcome, Error> {
        let url = self.url(name, TABLE)?;
        let request = |purges: bool| {
            self.send(
                Method::DELETE,
                &format!("{url}?purgeRequested={purges}"),
                None,
            )
        };
        let (answer, dropped) = match request(purges)? {
            // S3 Tables drops a table only with its files. Glue does not, and Polaris only if it is set up for that.
            answer if purges && matches!(answer.status, 400 | 403) => {
                (request(false)?, DropOutcome::WithoutFiles)
            }
            answer if purges => (answer, DropOutcome::WithFiles),
            answer => (answer, DropOutcome::WithoutFiles),
        };

        if answer.is_done() {
            Ok(dropped)
        } else {
            Err(answer.refusal(&format!("drop {name}")))
        }
    }

    /// Readers find no table between the two requests.
    fn replace(
        &self,
        name: &TableName,
        successor: &TableName,
        kept: &TableName,
    ) -> Result<(), Error> {
        let has_moved = self.rename(name, kept)?;
        let missing = || Error::new(format!("there is no table {successor}"));
        let renamed = self
            .rename(successor, name)
            .and_then(|exists| exists.then_some(()).ok_or_else(missing));

        if renamed.is_err() && has_moved {
            self.rename(kept, name).context(format!(
                "the table {name} was renamed to {kept}, and could not be renamed back"
            ))?;
        }
        renamed
    }

    fn commit(
        &self,
        name: &TableName,
        requirements: &[Requirement],
        updates: &[Update],
    ) -> Result<Option<Metadata>, Error> {
        let body = json!({ "identifier": identifier(name), "requirements": requirements, "updates": updates });
        let answer = self.send(Method::POST, &self.url(name, TABLE)?, Some(&body))?;
        if answer.status == 409 || answer.is_missing() {
            return Ok(None);
        }
        let table: TableAnswer<'_> = answer.parsed(&format!("commit to {name}"))?;
        Metadata::parse(table.metadata.get()).map(Some)
    }
}

impl Answer {
    fn is_done(&self) -> bool {
        matches!(self.status, 200 | 204)
    }

    /// A proxy whose catalog is down may answer 404 too, but not with Iceberg's error.
    fn is_missing(&self) -> bool {
        self.status == 404
            && serde_json::from_slice::<Value>(&self.body)
                .is_ok_and(|body| body["error"].is_object())
    }

    fn parsed<'a, T: Deserialize<'a>>(&'a self, action: &str) -> Result<T, Error> {
        if self.status != 200 {
            return Err(self.refusal(action));
        }
        // The parser's own message could quote credentials.
        serde_json::from_slice(&self.body).map_err(|error| {
            Error::retriable(format!(
                "{} did not {action}: its response is invalid at column {}",
                self.origin,
                error.column()
            ))
        })
    }

    /// Returns the catalog's own words.
    fn reason(&self) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let reasons = [
            &body["error"]["message"],
            &body["error_description"],
            &body["error"],
            &body["message"],
        ];
        let reason = reasons
            .into_iter()
            .find_map(Value::as_str)
            .unwrap_or("no reason");
        reason[..reason.floor_char_boundary(REPORTED_ERROR_BYTES)].to_owned()
    }

    /// Catalogs have no error code for a missing location, so the message decides.
    fn refusal_to_create(&self, name: &TableName) -> Error {
        let refusal = self.refusal(&format!("create {name}"));
        if self.status == 400 && self.reason().to_lowercase().contains("location") {
            return Error::new(format!(
                "{refusal}; set table.location to a directory for new tables"
            ));
        }
        refusal
    }

    pub(super) fn refusal(&self, action: &str) -> Error {
        let message = format!(
            "{} did not {action}: status {}, {}",
            self.origin,
            self.status,
            self.reason()
        );
        if matches!(self.status, 404 | 408 | 429 | 500..) {
            Error::retriable(message)
        } else {
            Error::new(message)
        }
    }
}

pub(super) async fn exchange(client: &Client, request: Request) -> Result<Answer, Error> {
    let origin = request.url().origin().ascii_serialization();
    let away = format!("{origin} is not responding");
    let mut response = client
        .execute(request)
        .await
        .map_err(reqwest::Error::without_url)
        .retriable(&away)?;

    let mut body = Vec::new();
    while let Some(chunk) = response
        .chunk()
        .await
        .map_err(reqwest::Error::without_url)
        .retriable(&away)?
    {
        body.extend_from_slice(&chunk);
        if body.len() > METADATA_BYTES_MAX {
            return Err(Error::new(format!(
                "a response from {origin} is larger than {METADATA_BYTES_MAX} bytes"
            )));
        }
    }

    Ok(Answer {
        origin,
        status: response.status().as_u16(),
        body,
    })
}

pub(super) fn parse_url(property: &str, text: &str) -> Result<Url, Error> {
    let url = Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https") && url.password().is_none());
    url.ok_or_else(|| {
        Error::config(format!(
            "iceberg.catalog.{property} must be an http:// or https:// URL without a password"
        ))
    })
}

fn identifier(name: &TableName) -> Value {
    json!({ "namespace": name.namespace, "name": name.name })
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_advised_only_if_the_catalog_asks_for_one() {
        let is_advised = |table: &str, status, reason: &str| {
            let answer = Answer {
                origin: "http://catalog".to_owned(),
                status,
                body: json!({ "error": { "message": reason } }).to_string().into(),
            };
            let name = TableName {
                namespace: vec!["shop".to_owned()],
                name: table.to_owned(),
            };
            answer
                .refusal_to_create(&name)
                .to_string()
                .contains("set table.location")
        };

        assert!(is_advised("orders", 400, "Location is required"));
        assert!(!is_advised("orders", 403, "no access to this location"));
        assert!(!is_advised("locations", 400, "invalid partition field"));
    }
}
