//! Kafka's FileStream connectors: the lines of one file or of standard input, and values as lines of one
//! file.

mod lines;
mod sink;
mod source;

use crate::Plugin;
use crate::config::{Importance, Setting, Settings};

pub(crate) fn plugins() -> Vec<Plugin> {
    vec![
        Plugin::source::<source::FileStreamSource>(
            "org.apache.kafka.connect.file.FileStreamSourceConnector",
        ),
        Plugin::sink::<sink::FileStreamSink>(
            "org.apache.kafka.connect.file.FileStreamSinkConnector",
        ),
    ]
}

fn file_setting(doc: &str) -> Setting {
    Setting::string("file")
        .optional()
        .importance(Importance::High)
        .doc(doc)
}

/// `None` for standard input or output.
fn file_name(settings: &Settings) -> Option<&str> {
    settings
        .get("file")
        .map(|name| name.trim())
        .filter(|name| !name.is_empty())
}

/// Names the error as Java's file API does.
fn file_error(name: &str, error: &std::io::Error) -> crate::Error {
    match error.kind() {
        std::io::ErrorKind::NotFound => {
            crate::Error::of_class("java.nio.file.NoSuchFileException", name)
        }
        std::io::ErrorKind::PermissionDenied => {
            crate::Error::of_class("java.nio.file.AccessDeniedException", name)
        }
        _ => {
            let text = error.to_string();
            let reason = text.split(" (os error").next().unwrap_or_default();
            crate::Error::of_class(
                "java.nio.file.FileSystemException",
                format!("{name}: {reason}"),
            )
        }
    }
}
