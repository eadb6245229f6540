//! Decodes with the schema in a file, for records that have no registry.
//!
//! The file stands behind a client that answers like a registry, so its records take the same way
//! through the deserializer as all others.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use klamm_serdes::unstable::{
    LocalAnswer, LocalRequest, Parsed, decode_message, decoded_bytes_max, take_message,
};
use klamm_serdes::{
    Client, Deserializer, Error, Payload, Reference, Schema, SchemaId, SchemaType, Serializer,
};
use prost_reflect::{DynamicMessage, FileDescriptor, ReflectMessage, Value};
use serde_json::json;

use crate::Content;
use crate::limits::IMPORTED_FILES_MAX;

/// The byte 0 and a schema's id.
const ID_BYTES: usize = 5;

/// The schema of all keys or of all values.
pub struct SchemaFile {
    name: String,
    deserializer: Deserializer,
    /// Stands for the schema's id, which bare records lack. For Protobuf it also names the message.
    prefix: Vec<u8>,
    /// A `.proto` file's messages, until a record has had a field that they lack.
    watched: Option<FileDescriptor>,
    omission: Option<String>,
}

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SchemaFileError {
    /// An imported file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Import {
        /// The imported file.
        path: PathBuf,
        /// The reason.
        source: io::Error,
    },
    /// The schema is not valid, or lacks the message.
    #[error(transparent)]
    Schema(#[from] Error),
}

impl SchemaFile {
    /// Prepares the schema that was read from `path`. Its imports are looked for in that folder and
    /// in those above. `message` chooses another Protobuf message than the first.
    ///
    /// # Errors
    /// The schema or one of its imports cannot be used.
    pub async fn new(
        path: &Path,
        schema: Schema,
        message: Option<&str>,
    ) -> Result<Self, SchemaFileError> {
        let schemas = with_imports(path, schema)?;
        let client = Client::local(Arc::new(move |request| {
            Box::pin(std::future::ready(answer(&schemas, &request)))
        }))?;

        let version = client.version("0", 1).await?;
        let imports = client.imports("0", &version.schema).await?;
        let watched = match Parsed::new(&version.schema, &imports).map_err(Error::Schema)? {
            Parsed::Protobuf(protobuf) => Some(protobuf.link().map_err(Error::Schema)?),
            Parsed::Avro(_) | Parsed::Json(_) => None,
        };

        let mut serializer = Serializer::new(&client, &version).await?;
        if let Some(message) = message {
            serializer = serializer.with_message(message)?;
        }
        Ok(Self {
            name: path.display().to_string(),
            prefix: serializer.id_prefix(),
            deserializer: Deserializer::new(client),
            watched,
            omission: None,
        })
    }

    /// Returns a sentence, once, after a record has had a field that the file lacks. Protobuf skips
    /// such fields, so a wrong message decodes to its defaults.
    pub fn take_omission(&mut self) -> Option<String> {
        self.omission.take()
    }

    /// Decodes a key or value, whether it is bare or names a schema of a registry.
    pub async fn decode<'r>(&mut self, payload: Option<Payload<'r>>) -> Content<'r> {
        let Some(payload) = payload else {
            return Content::Null;
        };
        // With a header that names the schema, the deserializer takes all bytes for data. Every id leads to the file.
        let bare = Payload {
            bytes: payload.bytes,
            header: Some(payload.header.unwrap_or(&self.prefix)),
        };
        let as_bare = self.deserializer.to_json_text(bare).await;

        // Avro's values can begin with zero bytes, as an id does. So both readings are tried.
        // The bytes may have an id if the magic byte 0 is followed by a number from 1 to 2^24 - 1.
        let has_id = payload.header.is_none()
            && matches!(payload.bytes, [0, 0, id @ ..] if id.get(..3).is_some_and(|id| id != [0; 3]));
        let decoded = if has_id {
            // The record's id is replaced with the file's, since the deserializer would parse the file again for each
            // further id.
            let renumbered = [&self.prefix[..ID_BYTES], &payload.bytes[ID_BYTES..]].concat();
            let behind_id = self.deserializer.to_json_text(Payload::new(&renumbered));
            match (as_bare, behind_id.await) {
                // Either reading could be the wrong one, so the bytes are shown with the reason.
                (Ok(_), Ok(_)) => {
                    let reason = "both with and without a schema id in its first bytes";
                    let reason = format!("it fits {} {reason}", self.name);
                    return Content::Bytes(payload.bytes, Some(reason));
                }
                (Ok(json), Err(_)) => Ok(json),
                (Err(_), behind_id) => behind_id,
            }
        } else {
            as_bare
        };

        let reason = match decoded {
            Ok(json) => {
                // Only the first Protobuf field that the file lacks is reported.
                if let Some(omission) = self.omission_in(if has_id { payload } else { bare }) {
                    self.omission = Some(omission);
                    self.watched = None;
                }
                return Content::Decoded(json);
            }
            Err(Error::Value(_, problem)) => format!("it does not fit {}: {problem}", self.name),
            Err(other) => other.to_string(),
        };
        Content::Bytes(payload.bytes, Some(reason))
    }

    fn omission_in(&self, mut payload: Payload<'_>) -> Option<String> {
        let file = self.watched.as_ref()?;
        let prefix = payload.header.as_mut().unwrap_or(&mut payload.bytes);
        SchemaId::take(prefix)?;
        let descriptor = take_message(file, prefix)?;

        let bytes_max = decoded_bytes_max(payload.bytes.len());
        unknown_field(&decode_message(descriptor, payload.bytes, bytes_max).ok()?)
    }
}

/// Names a field that has no definition, in this message or in one within it.
fn unknown_field(message: &DynamicMessage) -> Option<String> {
    fn within(value: &Value) -> Option<String> {
        match value {
            Value::Message(message) => unknown_field(message),
            Value::List(items) => items.iter().find_map(within),
            Value::Map(entries) => entries.values().find_map(within),
            _ => None,
        }
    }

    match message.unknown_fields().next() {
        Some(field) => Some(format!(
            "the message {} has no field {}",
            message.descriptor().full_name(),
            field.number()
        )),
        None => message.fields().find_map(|(_, value)| within(value)),
    }
}

/// Returns the schema, and behind it the files that it imports. A reference's subject is the index of
/// its file. An import without a file may be a well-known one, which the parser has.
fn with_imports(path: &Path, schema: Schema) -> Result<Vec<Schema>, SchemaFileError> {
    // An import may be relative to any folder above the file, and only an absolute path names them all.
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    // The name under which each of `schemas` is imported. The first has none.
    let mut names = vec![String::new()];
    let mut schemas = vec![schema];

    let mut next = 0;
    while next < schemas.len().min(IMPORTED_FILES_MAX) {
        for name in imported_names(&schemas[next]) {
            let mut places = path.ancestors().skip(1).map(|folder| folder.join(&name));
            let Some(file) = places.find(|file| file.is_file()) else {
                continue;
            };

            let index = match names.iter().position(|known| *known == name) {
                Some(index) => index,
                None => {
                    let text = klamm_text::encoding::read_file(&file)
                        .map_err(|source| SchemaFileError::Import { path: file, source })?;
                    names.push(name.clone());
                    schemas.push(Schema::new(SchemaType::Protobuf, text));
                    schemas.len() - 1
                }
            };
            schemas[next].references.push(Reference {
                name,
                subject: index.to_string(),
                // `answer` gives each file this one version.
                version: 1,
            });
        }
        next += 1;
    }
    Ok(schemas)
}

/// Returns the quoted name after each `import`. One that is only in a comment does no harm.
fn imported_names(schema: &Schema) -> Vec<String> {
    if schema.schema_type != SchemaType::Protobuf {
        return Vec::new();
    }

    let name = |after: &str| {
        let (modifier, quoted) = after.split_once(['"', '\''])?;
        let (name, _) = quoted.split_once(['"', '\''])?;
        matches!(modifier.trim(), "" | "public" | "weak").then(|| name.to_owned())
    };
    schema
        .text
        .split("import")
        .skip(1)
        .filter_map(name)
        .collect()
}

/// Answers a request for a subject with the file of that index, and one for any id with the first.
fn answer(schemas: &[Schema], request: &LocalRequest) -> LocalAnswer {
    let subject = request.target.strip_prefix("/subjects/");
    let index = subject.and_then(|rest| rest.split('/').next()?.parse::<usize>().ok());
    let index = index.filter(|index| *index < schemas.len()).unwrap_or(0);

    let mut body = json!(schemas[index]);
    body["subject"] = index.to_string().into();
    body["version"] = 1.into();
    body["id"] = 1.into();
    LocalAnswer {
        status: 200,
        body: body.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn decoded(file: &mut SchemaFile, bytes: &[u8]) -> String {
        match file.decode(Some(Payload::new(bytes))).await {
            Content::Decoded(json) => json,
            Content::Bytes(_, Some(reason)) => reason,
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn avro_is_read_bare_and_behind_an_id() {
        let text = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"},
            {"name":"b","type":"int"},{"name":"c","type":"string"}]}"#;
        let schema = Schema::new(SchemaType::Avro, text);
        let mut file = SchemaFile::new(Path::new("r.avsc"), schema, None)
            .await
            .unwrap();

        let expected = r#"{"a":0,"b":0,"c":"xy"}"#;
        assert_eq!(decoded(&mut file, b"\0\0\x04xy").await, expected);
        assert_eq!(
            decoded(&mut file, b"\0\0\0\0\x07\0\0\x04xy").await,
            expected
        );
        let refusal = decoded(&mut file, b"plain").await;
        assert!(refusal.starts_with("it does not fit r.avsc"), "{refusal}");
    }

    #[tokio::test]
    async fn a_proto_file_finds_its_imports_and_its_message() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("shop");
        fs::create_dir(&folder).unwrap();
        let money = "syntax = 'proto3'; package shop; message Money { int64 cents = 1; }";
        fs::write(folder.join("money.proto"), money).unwrap();
        let text = "syntax = 'proto3'; package shop; import \"shop/money.proto\";
            import 'google/protobuf/timestamp.proto';
            message Empty {} message Order { Money sum = 1; google.protobuf.Timestamp at = 2; }";
        let path = folder.join("order.proto");
        let open =
            |message| SchemaFile::new(&path, Schema::new(SchemaType::Protobuf, text), message);

        let mut file = open(Some("Order")).await.unwrap();
        let expected = r#"{"sum":{"cents":5}}"#;
        assert_eq!(decoded(&mut file, b"\x0a\x02\x08\x05").await, expected);
        // Behind an id, the record names its message itself.
        let mut file = open(None).await.unwrap();
        let framed = b"\0\0\0\0\x09\x02\x02\x0a\x02\x08\x05";
        assert_eq!(decoded(&mut file, framed).await, expected);

        assert!(open(Some("Absent")).await.is_err());
    }
}
