//! A client of the REST API, for Klamm's registry and for Confluent's.

mod caller;
mod failure;
pub(crate) mod local;
mod nodes;
mod settings;
mod unstable;

use std::collections::HashSet;
use std::time::Duration;

use klamm_http::requester::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use klamm_http::requester::{Method, Options, Request, Requester, StatusCode};
use klamm_net::BoxFuture;
use klamm_net::tls::TlsConnector;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use url::Url;

use self::failure::Failure;
use self::nodes::Preference;
use self::settings::Login;
use crate::error::Error;
use crate::languages::{Import, Parsed};
use crate::limits::{ANSWER_BYTES_MAX, IMPORTS_MAX};
use crate::schema::{Guid, Schema};
use crate::subject;
use crate::wire::SchemaId;

/// The media type of the REST API.
pub const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A client of a schema registry. Clones share connections.
#[derive(Clone)]
pub struct Client {
    requester: Requester,
    nodes: Vec<Url>,
    preference: Preference,
    /// The credentials in the settings. The login in a node's URL overrides them.
    login: Option<Login>,
    /// A function that answers the requests in this process, in place of HTTP.
    local: Option<local::LocalHandler>,
    /// The `Authorization` of the user for whom a server calls.
    caller: Option<HeaderValue>,
}

/// A version of a subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registered {
    /// The subject.
    pub subject: String,
    /// The version.
    pub version: i32,
    /// The schema's id.
    pub id: i32,
    /// The schema's guid.
    pub guid: Guid,
    /// The schema as the registry keeps it.
    pub schema: Schema,
}

impl Client {
    /// Takes one URL, or several with commas, which are tried in order from the one that answered last. A URL may
    /// hold `user:password@` and `/contexts/NAME`.
    pub fn new(urls: &str) -> Result<Self, Error> {
        Self::with_tls(urls, None)
    }

    fn with_tls(urls: &str, tls: Option<&TlsConnector>) -> Result<Self, Error> {
        let node = |url: &str| {
            Url::parse(url.trim())
                .ok()
                .filter(|url| matches!(url.scheme(), "http" | "https"))
        };
        let nodes: Vec<_> = urls
            .split(',')
            .map(node)
            .collect::<Option<_>>()
            .ok_or(Error::Address)?;

        let requester = Requester::new(&Options {
            tls,
            connect_timeout: CONNECT_TIMEOUT,
            timeout: REQUEST_TIMEOUT,
            answer_bytes_max: ANSWER_BYTES_MAX,
            obeys_proxies: true,
            keeps_connections: true,
        });
        Ok(Self {
            requester,
            nodes,
            preference: Preference::default(),
            login: None,
            caller: None,
            local: None,
        })
    }

    /// Registers a schema, unless the subject has it already.
    pub async fn register(&self, subject: &str, schema: &Schema) -> Result<Registered, Error> {
        self.submit(
            subject, schema, /* registers */ true, /* normalizes */ false,
        )
        .await
    }

    /// Returns the version of a subject that has this schema.
    pub async fn look_up(&self, subject: &str, schema: &Schema) -> Result<Registered, Error> {
        self.submit(
            subject, schema, /* registers */ false, /* normalizes */ false,
        )
        .await
    }

    /// Returns the latest version of a subject.
    pub async fn latest(&self, subject: &str) -> Result<Registered, Error> {
        registered(
            &self
                .get(&["subjects", subject, "versions", "latest"], "")
                .await?,
        )
    }

    /// Returns a version of a subject, also a soft-deleted one.
    pub async fn version(&self, subject: &str, version: i32) -> Result<Registered, Error> {
        registered(
            &self
                .get(
                    &["subjects", subject, "versions", &version.to_string()],
                    "deleted=true",
                )
                .await?,
        )
    }

    /// Returns the schema with an id or guid.
    pub async fn schema(&self, id: SchemaId) -> Result<Schema, Error> {
        let kind = if matches!(id, SchemaId::Id(_)) {
            "ids"
        } else {
            "guids"
        };
        read(
            &self
                .get(
                    &["schemas", kind, &id.to_string()],
                    "referenceFormat=qualified",
                )
                .await?,
        )
    }

    /// Returns the names of all subjects.
    pub async fn subjects(&self) -> Result<Vec<String>, Error> {
        read(&self.get(&["subjects"], "").await?)
    }

    /// Returns why no instance of the registry serves a trivial request. A refused login shows that one is running.
    pub async fn outage(&self) -> Option<String> {
        match tokio::time::timeout(OUTAGE_TIMEOUT, self.get(&["schemas", "types"], "")).await {
            Ok(Err(error @ Error::Unreachable(_))) => Some(error.to_string()),
            // Confluent's error codes are an HTTP status, alone or with two more digits.
            Ok(Err(
                error @ Error::Refused {
                    code: 500..600 | 50_000..60_000,
                    ..
                },
            )) => Some(error.to_string()),
            Ok(_) => None,
            Err(_) => Some(format!("no response within {} s", OUTAGE_TIMEOUT.as_secs())),
        }
    }

    /// Returns the version numbers of a subject.
    pub async fn versions(&self, subject: &str) -> Result<Vec<i32>, Error> {
        read(&self.get(&["subjects", subject, "versions"], "").await?)
    }

    /// Returns the reasons why a subject would refuse a schema; none if it is compatible.
    pub async fn incompatibilities(
        &self,
        subject: &str,
        schema: &Schema,
    ) -> Result<Vec<String>, Error> {
        let path = ["compatibility", "subjects", subject, "versions"];
        let answer = self
            .call(Method::POST, &path, "verbose=true", json!(schema))
            .await?;
        if answer["is_compatible"] == true {
            Ok(Vec::new())
        } else {
            read(&answer["messages"])
        }
    }

    /// Sets a subject's compatibility level, such as `FULL_TRANSITIVE`.
    pub async fn set_compatibility(&self, subject: &str, level: &str) -> Result<(), Error> {
        self.call(
            Method::PUT,
            &["config", subject],
            "",
            json!({"compatibility": level}),
        )
        .await
        .map(drop)
    }

    /// Soft-deletes a subject and returns its versions. Their ids stay readable.
    pub async fn delete_subject(&self, subject: &str) -> Result<Vec<i32>, Error> {
        read(
            &self
                .call(Method::DELETE, &["subjects", subject], "", Value::Null)
                .await?,
        )
    }

    pub(crate) async fn parse(&self, subject: &str, schema: &Schema) -> Result<Parsed, Error> {
        Parsed::new(schema, &self.imports(subject, schema).await?).map_err(Error::Schema)
    }

    /// Fetches all that a schema refers to, depth first.
    #[doc(hidden)]
    pub async fn imports(&self, subject: &str, schema: &Schema) -> Result<Vec<Import>, Error> {
        let mut imports = Vec::new();
        let mut seen = HashSet::new();
        // A stack of the schemas whose references are being fetched. Each becomes an import after
        // all that it refers to. An entry has the subject, the remaining references and the import, which the root
        // lacks.
        let mut open = vec![(
            subject.to_owned(),
            schema.references.clone().into_iter(),
            None,
        )];
        while let Some((parent, references, _)) = open.last_mut() {
            let Some(reference) = references.next() else {
                imports.extend(open.pop().and_then(|(_, _, import)| import));
                continue;
            };
            if !seen.insert(reference.name.clone()) {
                continue;
            }

            if seen.len() > IMPORTS_MAX {
                return Err(Error::Schema(format!(
                    "it has more than {IMPORTS_MAX} references"
                )));
            }

            // A subject that names no context is in that of its parent.
            let Registered {
                subject, schema, ..
            } = self
                .version(
                    &subject::beside(parent, &reference.subject),
                    reference.version,
                )
                .await?;

            open.push((
                subject,
                schema.references.into_iter(),
                Some(Import {
                    name: reference.name,
                    text: schema.text,
                }),
            ));
        }
        Ok(imports)
    }

    async fn get(&self, path: &[&str], query: &str) -> Result<Value, Error> {
        self.call(Method::GET, path, query, Value::Null).await
    }

    async fn call(
        &self,
        method: Method,
        path: &[&str],
        query: &str,
        body: Value,
    ) -> Result<Value, Error> {
        Ok(self.call_nodes(method, path, query, body).await?)
    }

    // The future is erased, so that other crates do not compile the request again.
    #[inline(never)]
    fn call_nodes<'a>(
        &'a self,
        method: Method,
        path: &'a [&'a str],
        query: &'a str,
        body: Value,
    ) -> BoxFuture<'a, Result<Value, Failure>> {
        Box::pin(async move {
            // Registering and looking up may happen twice. A repeated deletion would be refused.
            let may_overlap = method == Method::GET
                || (method == Method::POST && matches!(path, ["subjects" | "compatibility", ..]));
            let ask = |node| self.call_node(node, &method, path, query, &body);
            self.preference
                .first_answer(self.nodes.len(), may_overlap, ask)
                .await
        })
    }

    async fn call_node(
        &self,
        node: usize,
        method: &Method,
        path: &[&str],
        query: &str,
        body: &Value,
    ) -> Result<Value, Failure> {
        let mut url = self.nodes[node].clone();
        url.path_segments_mut()
            .map_err(|()| Error::Address)?
            .pop_if_empty()
            .extend(path);
        url.set_query(Some(query).filter(|query| !query.is_empty()));
        if let Some(local) = &self.local {
            return local::call(local, method, &url, body).await;
        }

        let login = if url.username().is_empty() {
            self.login.as_ref()
        } else {
            None
        };
        let mut request = Request::new(method.clone(), url);
        request
            .headers
            .insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
        if let Some(login) = login {
            request.headers.insert(AUTHORIZATION, login.header().await?);
        }
        if !body.is_null() {
            request.body = body.to_string().into_bytes();
        }
        // If the registry asks for a login, this repeats the request with that of `caller`.
        self.send_for_caller(request).await
    }

    async fn send(&self, request: Request) -> Result<Value, Failure> {
        let node = request.url.origin().ascii_serialization();
        let answer = self.requester.follow(request).await;
        let answer = answer.map_err(|error| Error::Unreachable(format!("{node}: {error}")))?;
        interpret(answer.status, &answer.url, &answer.body)
    }
}

fn interpret(status: StatusCode, url: &Url, body: &[u8]) -> Result<Value, Failure> {
    match serde_json::from_slice::<Value>(body) {
        Ok(json) if status.is_success() => Ok(json),
        Ok(json) => Err(Failure::Other(Error::Refused {
            code: read(&json["error_code"]).unwrap_or(status.as_u16().into()),
            message: read(&json["message"]).unwrap_or_default(),
        })),
        Err(_) => Err(Failure::NotJson {
            url: url.to_string(),
            status,
        }),
    }
}

fn read<T: DeserializeOwned>(json: &Value) -> Result<T, Error> {
    T::deserialize(json).map_err(|error| {
        Error::Unreachable(format!("its response has an unexpected format: {error}"))
    })
}

fn registered(json: &Value) -> Result<Registered, Error> {
    let schema: Schema = read(json)?;
    let guid = json["guid"]
        .as_str()
        .and_then(Guid::parse)
        .unwrap_or_else(|| schema.guid());
    Ok(Registered {
        subject: read(&json["subject"])?,
        version: read(&json["version"])?,
        id: read(&json["id"])?,
        guid,
        schema,
    })
}
