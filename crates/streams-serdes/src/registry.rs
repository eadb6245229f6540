//! The handle of a registry, from which serdes are made.

use std::sync::Arc;

use klamm_serdes::{Client, Error, Schema, SchemaType};
use klamm_streams::SharedSerde;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::access::Access;
use crate::format::{Format, GeneratedFormat, ReflectedFormat};
use crate::serde::RegistrySerde;

/// A schema registry for the serdes of a topology. Clones share connections and fetched schemas.
///
/// A serde reads each record with the schema that the record names, in its first bytes or in a header, and
/// [resolves](klamm_serdes::Deserializer::deserialize_with) it against its own schema. It writes with its own
/// schema, which it registers as `TOPIC-key` or `TOPIC-value` when it first writes to a topic.
///
/// In stores and repartition topics, a key keeps the schema id with which the application first stored it.
/// The handle and its clones remember that id, so give each application its own `Registry`.
///
/// The registry is asked only for schemas that are new to the process. While it does not answer, the stream thread
/// waits and warns. If it refuses a login or a schema, the thread fails. No error handler is asked in either case.
#[derive(Clone)]
pub struct Registry(Access);

impl Registry {
    /// Takes one URL, or several with commas. No connection is made yet. For TLS settings or a token, convert
    /// a [`Client`].
    pub fn new(urls: &str) -> Result<Self, Error> {
        Client::new(urls).map(Self::from)
    }

    /// Returns a handle whose serdes use this subject for all topics and stores.
    #[must_use]
    pub fn with_subject(&self, subject: &str) -> Self {
        Self(Access {
            subject: Some(subject.to_owned()),
            ..self.0.clone()
        })
    }

    /// Returns a handle whose serdes only look their schemas up, like `auto.register.schemas=false`. Types that go
    /// through stores or repartition topics then need [`Registry::with_subject`].
    #[must_use]
    pub fn without_registering(&self) -> Self {
        Self(Access {
            registers: false,
            ..self.0.clone()
        })
    }

    /// Returns a handle whose Protobuf serdes read a record by its field numbers, whichever message it names. That is
    /// needed after a message was renamed.
    #[must_use]
    pub fn with_any_message(&self) -> Self {
        Self(Access {
            reads_any_message: true,
            ..self.0.clone()
        })
    }

    /// Returns a handle whose serdes give Avro's decimals, dates, times and UUIDs as strings to types that take
    /// anything, such as `serde_json::Value`. Other types always get the form that they ask for.
    #[must_use]
    pub fn with_logical_types(&self) -> Self {
        Self(Access {
            has_logical_types: true,
            idle_readers: Arc::default(),
            ..self.0.clone()
        })
    }

    /// Returns the serde of a type that has this Avro schema.
    pub fn avro<T: Serialize + DeserializeOwned + 'static>(&self, schema: &str) -> SharedSerde<T> {
        self.serde(Schema::new(SchemaType::Avro, schema))
    }

    /// Returns the serde of a type that has this JSON Schema. It refuses to write values that violate the schema.
    pub fn json_schema<T: Serialize + DeserializeOwned + 'static>(
        &self,
        schema: &str,
    ) -> SharedSerde<T> {
        self.serde(Schema::new(SchemaType::Json, schema))
    }

    /// Returns the serde of a type that prost has generated for a message of this `.proto` text. A record that names
    /// another message cannot be read. Its package is compared only if `message` has one.
    pub fn protobuf<M: prost::Message + Default + 'static>(
        &self,
        schema: &str,
        message: &str,
    ) -> SharedSerde<M> {
        self.protobuf_with(Schema::new(SchemaType::Protobuf, schema), message)
    }

    /// Like [`Registry::protobuf`], for a schema that refers to others.
    pub fn protobuf_with<M: prost::Message + Default + 'static>(
        &self,
        schema: Schema,
        message: &str,
    ) -> SharedSerde<M> {
        self.shared(
            schema,
            GeneratedFormat {
                message: message.to_owned(),
            },
        )
    }

    /// Returns the serde of a serde type for a schema of any language, which may refer to others.
    /// With a Protobuf schema it writes the first message.
    pub fn serde<T: Serialize + DeserializeOwned + 'static>(
        &self,
        schema: Schema,
    ) -> SharedSerde<T> {
        self.shared(schema, ReflectedFormat::default())
    }

    fn shared<T>(&self, schema: Schema, format: impl Format<T>) -> SharedSerde<T> {
        Arc::new(RegistrySerde::new(self.0.clone(), schema, format))
    }
}

impl From<Client> for Registry {
    fn from(client: Client) -> Self {
        Self(Access {
            client,
            idle_readers: Arc::default(),
            has_logical_types: false,
            kept_prefixes: Arc::default(),
            subject: None,
            registers: true,
            reads_any_message: false,
        })
    }
}

/// Leaves out the client, whose URLs may hold passwords.
impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registry")
            .field("subject", &self.0.subject)
            .finish_non_exhaustive()
    }
}
