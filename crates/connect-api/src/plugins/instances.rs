//! Creates converters, transforms and predicates from their settings.

use std::sync::Arc;

use klamm_text::spelling::nearest;

use super::{Plugin, PluginKind};
use crate::config::{Config, Rotation, Settings};
use crate::{Converter, Error, Predicate, Transform};

impl Plugin {
    /// Creates a converter for keys or for values. Fails if a setting is wrong or the plug-in is no
    /// converter.
    pub fn new_converter(
        &self,
        settings: Settings,
        is_key: bool,
    ) -> Result<Arc<dyn Converter>, Error> {
        self.new_converter_following(settings, is_key, Rotation::default())
    }

    /// Like [`Self::new_converter`], for a converter whose credentials can be rotated.
    #[doc(hidden)]
    pub fn new_converter_following(
        &self,
        mut settings: Settings,
        is_key: bool,
        rotation: Rotation,
    ) -> Result<Arc<dyn Converter>, Error> {
        let PluginKind::Converter(new) = self.kind() else {
            return Err(self.is_no("converter"));
        };
        settings
            .entry("converter.type".to_owned())
            .or_insert_with(|| if is_key { "key" } else { "value" }.to_owned());
        let config = Config::new(self.config(), settings)?;
        new(&config.with_rotation(rotation), is_key)
    }

    /// Creates a transform. Fails if a setting is wrong or the plug-in is no transform.
    pub fn new_transform(&self, settings: Settings) -> Result<Arc<dyn Transform>, Error> {
        let PluginKind::Transform(new) = self.kind() else {
            return Err(self.is_no("transformation"));
        };
        if self.is_strict() {
            self.refuse_unknown(&settings)?;
        }
        new(&Config::new(self.config(), settings)?)
    }

    /// Creates a predicate. Fails if a setting is wrong or the plug-in is no predicate.
    pub fn new_predicate(&self, settings: Settings) -> Result<Arc<dyn Predicate>, Error> {
        let PluginKind::Predicate(new) = self.kind() else {
            return Err(self.is_no("predicate"));
        };
        new(&Config::new(self.config(), settings)?)
    }

    fn refuse_unknown(&self, settings: &Settings) -> Result<(), Error> {
        let defined = self.config();
        let own = defined.settings().iter().map(|setting| setting.name());
        let known: Vec<_> = own
            .chain(["type", "plugin.version", "predicate", "negate"])
            .collect();
        let Some(name) = settings.keys().find(|name| !known.contains(&name.as_str())) else {
            return Ok(());
        };

        let advice = nearest(name, known, 3).map_or("remove it".to_owned(), |meant| {
            format!("did you mean {meant}?")
        });
        Err(Error::config(format!(
            "{name} is not a setting of {}; {advice}",
            self.class()
        )))
    }

    fn is_no(&self, wanted: &str) -> Error {
        Error::config(format!(
            "{} is a {}, not a {wanted}",
            self.class(),
            self.type_name()
        ))
    }
}
