//! Connectors for local files of text lines, JSON lines or CSV.

mod cursor;
mod encoding;
mod sink;
mod source;
mod syntax;

use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, ConfigDef, Setting};

pub(crate) use self::sink::FileSink;
pub(crate) use self::source::FileSource;
use crate::text_format::TextFormat;

#[derive(Clone, Copy, PartialEq)]
enum Format {
    Lines(TextFormat),
    Csv { delimiter: Option<u8> },
}

impl Format {
    fn config() -> ConfigDef {
        ConfigDef::new()
            .define(
                Setting::string("format")
                    .default("text")
                    .one_of(&["text", "json", "csv"])
                    .doc("The line format: text, json or csv."),
            )
            .define(
                Setting::string("csv.delimiter")
                    .optional()
                    .doc("One character, or tab."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        if config.get::<String>("format")? != "csv" {
            return TextFormat::new(config).map(Self::Lines);
        }
        // `get` would trim a tab away.
        let delimiter = match config.settings().get("csv.delimiter").map(String::as_bytes) {
            None => None,
            Some(b"tab" | b"\\t") => Some(b'\t'),
            Some(&[byte]) => Some(byte),
            Some(_) => {
                return Err(Error::config(
                    "csv.delimiter must be one ASCII character, or tab",
                ));
            }
        };
        Ok(Self::Csv { delimiter })
    }
}
