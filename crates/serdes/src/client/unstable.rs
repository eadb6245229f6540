//! Calls that only Klamm's own programs need. They may change in any release.

use klamm_http::requester::{Method, StatusCode};
use serde_json::{Value, json};
use url::form_urlencoded::Serializer as Query;

use super::{Client, Error, Failure, Registered, read, registered};
use crate::{Schema, SchemaId};

impl Client {
    /// Sends any request of the REST API. A body of `null` is left out.
    #[doc(hidden)]
    pub async fn request(
        &self,
        method: &str,
        path: &[&str],
        query: &str,
        body: Value,
    ) -> Result<Value, Error> {
        self.call(
            method.parse().map_err(|_| Error::Address)?,
            path,
            query,
            body,
        )
        .await
    }

    /// Returns the version of a subject that has this schema, after registering it if `registers`.
    #[doc(hidden)]
    pub async fn submit(
        &self,
        subject: &str,
        schema: &Schema,
        registers: bool,
        normalizes: bool,
    ) -> Result<Registered, Error> {
        // Without the parameter, the subject's own setting decides.
        let query = if normalizes { "normalize=true" } else { "" };
        if registers {
            let mut answer = self
                .call(
                    Method::POST,
                    &["subjects", subject, "versions"],
                    query,
                    json!(schema),
                )
                .await?;
            // Older registries answer with the id alone, so the look-up below has to find the version.
            if !answer["version"].is_null() {
                answer["subject"] = subject.into();
                return registered(&answer);
            }
        }

        registered(
            &self
                .call(Method::POST, &["subjects", subject], query, json!(schema))
                .await?,
        )
    }

    /// Returns the schema with an id, which is looked for in the context of the subject first.
    #[doc(hidden)]
    pub async fn schema_for(&self, subject: Option<&str>, id: SchemaId) -> Result<Schema, Error> {
        let (SchemaId::Id(id), Some(subject)) =
            (id, subject.filter(|subject| subject.starts_with(":.")))
        else {
            return self.schema(id).await;
        };
        let pairs = [("subject", subject), ("referenceFormat", "qualified")];
        let query = Query::new(String::new()).extend_pairs(pairs).finish();
        read(
            &self
                .get(&["schemas", "ids", &id.to_string()], &query)
                .await?,
        )
    }

    /// Returns the full name of a schema's record, for the strategies that name a subject after it.
    #[doc(hidden)]
    pub async fn record_name(&self, schema: &Schema) -> Result<Option<String>, Error> {
        Ok(self.parse("", schema).await?.record_name())
    }

    /// Returns the subjects that are associated with the `key` or `value` of a topic.
    #[doc(hidden)]
    pub async fn associated(
        &self,
        cluster: &str,
        topic: &str,
        part: &str,
    ) -> Result<Vec<String>, Error> {
        let path = ["associations", "resources", cluster, topic];
        let query = format!("resourceType=topic&associationType={part}");

        match self
            .call_nodes(Method::GET, &path, &query, Value::Null)
            .await
        {
            Ok(answer) => answer
                .as_array()
                .into_iter()
                .flatten()
                .map(|association| read(&association["subject"]))
                .collect(),
            // A registry without associations answers 404 or 405. Its error code may have two more digits.
            Err(
                Failure::Other(Error::Refused {
                    code: 404 | 405 | 40400..40600,
                    ..
                })
                | Failure::NotJson {
                    status: StatusCode::NOT_FOUND,
                    ..
                },
            ) => Ok(Vec::new()),
            Err(failure) => Err(failure.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::client::local::LocalAnswer;

    async fn associated(status: u16, body: &'static str) -> Result<Vec<String>, Error> {
        let client = Client::local(Arc::new(move |_| {
            let body = body.to_owned();
            Box::pin(async move { LocalAnswer { status, body } })
        }));
        client?.associated("cluster", "orders", "value").await
    }

    #[tokio::test]
    async fn only_the_status_says_that_a_registry_has_no_associations() {
        assert!(associated(404, "<html>").await.unwrap().is_empty());
        assert!(associated(404, "{}").await.unwrap().is_empty());

        let outage = associated(502, "<html>").await.unwrap_err();
        assert!(matches!(outage, Error::Unreachable(_)), "{outage}");
        assert!(
            outage
                .to_string()
                .ends_with("returned 502 Bad Gateway without a JSON body")
        );
    }
}
