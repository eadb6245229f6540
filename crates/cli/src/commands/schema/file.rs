//! A schema in a user's file.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use klamm_registry::{Reference, Schema, SchemaType};
use klamm_text::encoding;
use serde_json::Value;

use crate::terminal::failure::{Context, Failure};

#[derive(Args, Debug)]
pub(super) struct SchemaFile {
    /// The schema: an .avsc, .proto or .json file
    #[arg(value_name = "FILE")]
    pub(super) path: PathBuf,

    /// The schema type [default: from the file extension; .json is JSON Schema, unless it contains an Avro record]
    #[arg(long = "type", value_name = "TYPE")]
    language: Option<Language>,

    /// A reference to a type, import or $ref in another subject, such as money.proto=money:1; may be repeated
    #[arg(long, value_name = "NAME=SUBJECT:VERSION", value_parser = reference)]
    reference: Vec<Reference>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Language {
    Avro,
    Protobuf,
    Json,
}

impl SchemaFile {
    pub(super) fn read(&self) -> Result<Schema, Failure> {
        let mut schema = match self.language {
            Some(Language::Avro) => read_as(&self.path, SchemaType::Avro)?,
            Some(Language::Protobuf) => read_as(&self.path, SchemaType::Protobuf)?,
            Some(Language::Json) => read_as(&self.path, SchemaType::Json)?,
            None => read_file(&self.path)?,
        };
        schema.references.clone_from(&self.reference);
        Ok(schema)
    }
}

/// Reads a schema in the language that the file's ending names.
pub(crate) fn read_file(path: &Path) -> Result<Schema, Failure> {
    let ending = path.extension().unwrap_or_default().to_ascii_lowercase();
    let language = match ending.to_str() {
        Some("avsc") => SchemaType::Avro,
        Some("json") => SchemaType::Json,
        Some("proto") => SchemaType::Protobuf,
        _ => {
            return Err(Failure::usage(format!(
                "{}: a schema file must end in .avsc, .json or .proto",
                path.display()
            )));
        }
    };

    // People also keep Avro in .json files. JSON Schema has no such type.
    let mut schema = read_as(path, language)?;
    if schema
        .text
        .parse::<Value>()
        .is_ok_and(|json| json["type"] == "record")
    {
        schema.schema_type = SchemaType::Avro;
    }
    Ok(schema)
}

fn read_as(path: &Path, language: SchemaType) -> Result<Schema, Failure> {
    let text = encoding::read_file(path).context(|| format!("cannot read {}", path.display()))?;
    // A registry takes an empty text for a request to change only the latest version's metadata.
    if text.trim().is_empty() {
        return Err(Failure::new(format!("{} is empty", path.display())));
    }
    Ok(Schema::new(language, text))
}

fn reference(text: &str) -> Result<Reference, &'static str> {
    let parsed = || {
        let (name, target) = text.split_once('=')?;
        let (subject, version) = target.rsplit_once(':')?;
        Some(Reference {
            name: name.to_owned(),
            subject: subject.to_owned(),
            version: version.parse().ok().filter(|version| *version > 0)?,
        })
    };
    parsed().ok_or("expected NAME=SUBJECT:VERSION, such as money.proto=money:1")
}
