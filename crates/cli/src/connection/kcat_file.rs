//! Recognises and reads the configuration files of kcat and other librdkafka programs.
//!
//! They look like Java's properties files, but are UTF-8 and have no escapes: a backslash in a password is a backslash.
//! A file is read this way only if it shows that it is not for Java.

use std::path::Path;

use klamm_text::properties::Property;

use super::with_ports;

/// Settings that only librdkafka has.
const LIBRDKAFKA_NAMES: [&str; 11] = [
    "metadata.broker.list",
    "sasl.mechanisms",
    "sasl.oauthbearer.client.secret",
    "sasl.password",
    "sasl.username",
    "ssl.ca.location",
    "ssl.ca.pem",
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.key.location",
    "ssl.key.pem",
];
/// The beginnings of settings that librdkafka rejects.
const FOREIGN_PREFIXES: [&str; 4] = [
    "sasl.jaas.",
    "ssl.truststore.",
    "config.providers",
    "klamm.",
];
const FILE_NAMES: [&str; 2] = ["kcat.conf", "kafkacat.conf"];

/// Returns the settings of kcat's file; `None` if the file is to be read by Java's rules.
pub(super) fn parse(path: &Path, bytes: &[u8]) -> Option<Vec<Property>> {
    let text = str::from_utf8(bytes).ok()?;
    let mut properties = lines(text.trim_start_matches('\u{feff}'))?;

    let names = || properties.iter().map(|property| property.key.as_str());
    let has_kcat_name = path
        .file_name()
        .is_some_and(|name| FILE_NAMES.iter().any(|own| name == *own));
    let is_for_librdkafka = has_kcat_name || names().any(|name| LIBRDKAFKA_NAMES.contains(&name));
    let is_for_others = names().any(|name| {
        FOREIGN_PREFIXES
            .iter()
            .any(|prefix| name.starts_with(prefix))
    });
    // Klamm's own profiles and clients accept librdkafka's names in a file with Java's escapes.
    let is_escaped = path.extension().is_none_or(|extension| extension != "conf")
        && has_java_escapes(&properties);
    if !is_for_librdkafka || is_for_others || is_escaped {
        return None;
    }

    for property in &mut properties {
        if matches!(&*property.key, "metadata.broker.list" | "bootstrap.servers") {
            property.key = "bootstrap.servers".to_owned();
            property.value = with_ports(&property.value);
        }
    }
    Some(properties)
}

/// `None` if a line is not `NAME=VALUE`, a comment or blank.
fn lines(text: &str) -> Option<Vec<Property>> {
    let mut properties = Vec::new();
    for (line, text) in (1..).zip(text.lines()) {
        let text = text.trim_ascii();
        if text.is_empty() || text.starts_with('#') {
            continue;
        }

        let (key, value) = text.split_once('=')?;
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        let key = key.trim_ascii_end();
        if key.is_empty() || !key.bytes().all(is_name) {
            return None;
        }
        properties.push(Property {
            key: key.to_owned(),
            value: value.trim_ascii_start().to_owned(),
            line,
        });
    }
    Some(properties)
}

/// Whether the values have backslashes, and each is in an escape that a writer of Java's files produces.
fn has_java_escapes(properties: &[Property]) -> bool {
    let mut has_escape = false;
    for property in properties {
        let mut rest = property.value.as_bytes();
        while let Some(at) = rest.iter().position(|byte| *byte == b'\\') {
            rest = match &rest[at + 1..] {
                [b'\\' | b':' | b'=' | b' ' | b'#' | b'!', after @ ..] => after,
                [b'u', after @ ..]
                    if after
                        .get(..4)
                        .is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)) =>
                {
                    after
                }
                // A key or a certificate is written on one line.
                [b'n', after @ ..] if property.key.ends_with(".pem") => after,
                _ => return false,
            };
            has_escape = true;
        }
    }
    has_escape
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last_value(name: &str, text: &str) -> Option<String> {
        Some(parse(Path::new(name), text.as_bytes())?.pop()?.value)
    }

    #[test]
    fn values_are_taken_as_kcat_takes_them() {
        let cases = [
            ("app.conf", "sasl.password=k9\\tZ\\x2\n", "k9\\tZ\\x2"),
            (
                "client.properties",
                "# login\r\n  sasl.password= grün #1\\ \r\n",
                "grün #1\\",
            ),
            ("app.conf", "\u{feff}sasl.password=a\\\\b=c", "a\\\\b=c"),
            ("kcat.conf", "ssl.key.password=a\\b", "a\\b"),
            ("any", "metadata.broker.list=one,two:1", "one:9092,two:1"),
        ];
        for (name, text, value) in cases {
            assert_eq!(last_value(name, text).as_deref(), Some(value), "{text}");
        }
    }

    #[test]
    fn files_for_java_are_left_to_its_rules() {
        let cases = [
            "ssl.key.password=a\\b",
            "sasl.password=a\\b\nssl.truststore.location=ca.jks",
            "sasl.password=a\\\\b\\u00fc",
            "sasl.password: secret",
            "sasl.username=a\nbootstrap.servers=one:1,\\\n  two:2",
            "! comment\nsasl.username=a",
        ];
        for text in cases {
            assert_eq!(last_value("client.properties", text), None, "{text}");
        }
    }

    #[test]
    fn any_damage_gives_settings_or_none() {
        let file = "sasl.password=ü\\u00fc\\\\\n#\nssl.ca.pem=\\n\n".as_bytes();
        for at in 0..file.len() {
            drop(parse(Path::new("a"), &file[..at]));
            for byte in 0..=u8::MAX {
                let mut damaged = file.to_vec();
                damaged[at] = byte;
                let properties = parse(Path::new("a"), &damaged).unwrap_or_default();
                assert!(properties.iter().all(|property| !property.key.is_empty()));
            }
        }
    }
}
