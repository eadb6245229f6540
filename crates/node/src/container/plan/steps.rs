//! The settings file that Confluent's image writes in its step `configure`, and starts from in `launch`.
//!
//! Start scripts edit that file between the two, or format the data folder with it.

use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;

use super::{Plan, read_file};
use crate::error::{Context, Error};

const FILE: &str = "etc/kafka/kafka.properties";
/// The file can hold passwords.
const OWNER_ONLY: u32 = 0o600;

impl Plan {
    pub(in crate::container) fn write_settings_file(&self) -> Result<(), Error> {
        let mut settings: BTreeMap<_, _> = self.in_file.iter().collect();
        settings.extend(self.made.iter().map(|(name, made)| (name, &made.value)));
        let line = |(name, value): (&String, &String)| {
            format!(
                "{}={}\n",
                escaped(name, &['=', ':', ' ', '#', '!']),
                escaped(value, &[])
            )
        };

        let path = self.root.join(FILE);
        let text: String = settings.into_iter().map(line).collect();
        let file = std::fs::File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(OWNER_ONLY)
            .open(&path);
        file.and_then(|mut file| file.write_all(text.as_bytes()))
            .context(|| format!("cannot write the settings to {}", path.display()))
    }

    /// Takes the file in place of the variables. A setting that was not edited keeps its variable's
    /// name in messages.
    pub(in crate::container) fn take_settings_file(&mut self) -> Result<(), Error> {
        let path = self.root.join(FILE);
        self.in_file =
            read_file(&path).context(|| "run /etc/confluent/docker/configure first".to_owned())?;
        self.made
            .retain(|name, made| self.in_file.get(name) == Some(&made.value));
        self.options.file = Some(path);
        self.keeps_stored_id = true;
        self.refuse_zookeepers_data()
    }
}

/// A properties file is read as Latin-1, so all but printable ASCII is written as `\uXXXX`.
fn escaped(text: &str, special: &[char]) -> String {
    let mut written = String::new();
    for character in text.chars() {
        if character == '\\' || special.contains(&character) {
            written.extend(['\\', character]);
        } else if character.is_ascii_graphic() || character == ' ' {
            written.push(character);
        } else {
            written.extend(
                character
                    .encode_utf16(&mut [0; 2])
                    .iter()
                    .map(|unit| format!("\\u{unit:04x}")),
            );
        }
    }
    written
}
