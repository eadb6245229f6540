//! The registry of plug-ins: connectors, converters, transforms and predicates by their class names.
//!
//! Configurations name plug-ins as Java classes do. Each one is found by its whole name, by the name after
//! the last dot, and by that without `Connector` at its end, as in Kafka Connect; aliases stand for the names
//! of products that it replaces.

pub mod definitions;
mod instances;
pub(crate) mod roles;
pub(crate) mod sink;
pub(crate) mod source;
pub mod versions;

use std::sync::Arc;

use self::sink::SinkFactory;
use self::source::SourceFactory;
use crate::config::{Config, ConfigDef, NameRule, Remark, Settings, review};
use crate::source::verification::VerifyFn;
use crate::{
    Converter, ConverterPlugin, Error, Predicate, PredicatePlugin, Reader, ReaderConnector,
    SinkConnector, SourceConnector, Transform, TransformPlugin, Writer, WriterConnector,
};

/// The version of Kafka Connect that the worker and the plug-ins with Kafka's class names report.
pub const KAFKA_VERSION: &str = "4.4.0";

/// A plug-in with its names.
#[derive(Clone)]
pub struct Plugin {
    class: String,
    aliases: Vec<String>,
    version: String,
    config: Arc<dyn Fn() -> ConfigDef + Send + Sync>,
    kind: PluginKind,
    /// `None` for a plug-in that may read any name.
    rules: Option<&'static [NameRule]>,
}

type ConverterFactory = dyn Fn(&Config, bool) -> Result<Arc<dyn Converter>, Error> + Send + Sync;
type TransformFactory = dyn Fn(&Config) -> Result<Arc<dyn Transform>, Error> + Send + Sync;
type PredicateFactory = dyn Fn(&Config) -> Result<Arc<dyn Predicate>, Error> + Send + Sync;

/// The kind of a plug-in, with its factory.
#[derive(Clone)]
#[allow(missing_docs)]
pub enum PluginKind {
    Source(Arc<dyn SourceFactory>),
    Sink(Arc<dyn SinkFactory>),
    Converter(Arc<ConverterFactory>),
    Transform(Arc<TransformFactory>),
    Predicate(Arc<PredicateFactory>),
}

impl Plugin {
    /// Returns a source connector of this class.
    pub fn source<C: SourceConnector>(class: &str) -> Self {
        Self::new(class, C::config, PluginKind::Source(source::factory::<C>()))
    }

    /// Returns a sink connector of this class.
    pub fn sink<C: SinkConnector>(class: &str) -> Self {
        Self::new(class, C::config, PluginKind::Sink(sink::factory::<C>()))
    }

    /// Returns a source connector of this class that runs a [`Reader`].
    pub fn reader<R: Reader>(class: &str) -> Self {
        Self::source::<ReaderConnector<R>>(class)
    }

    /// Returns a sink connector of this class that runs a [`Writer`].
    pub fn writer<W: Writer>(class: &str) -> Self {
        Self::sink::<WriterConnector<W>>(class)
    }

    /// Returns a converter of this class.
    pub fn converter<C: ConverterPlugin>(class: &str) -> Self {
        let new =
            |config: &Config, is_key| Ok(Arc::new(C::new(config, is_key)?) as Arc<dyn Converter>);
        Self::new(class, C::config, PluginKind::Converter(Arc::new(new)))
    }

    /// Returns a transform of this class.
    pub fn transform<T: TransformPlugin>(class: &str) -> Self {
        let new = |config: &Config| Ok(Arc::new(T::new(config)?) as Arc<dyn Transform>);
        Self::new(class, T::config, PluginKind::Transform(Arc::new(new)))
    }

    /// Returns a predicate of this class.
    pub fn predicate<P: PredicatePlugin>(class: &str) -> Self {
        let new = |config: &Config| Ok(Arc::new(P::new(config)?) as Arc<dyn Predicate>);
        Self::new(class, P::config, PluginKind::Predicate(Arc::new(new)))
    }

    fn new(
        class: &str,
        config: impl Fn() -> ConfigDef + Send + Sync + 'static,
        kind: PluginKind,
    ) -> Self {
        let version = if class.starts_with("org.apache.kafka.") {
            KAFKA_VERSION
        } else {
            env!("CARGO_PKG_VERSION")
        }
        .to_owned();
        Self {
            class: class.to_owned(),
            aliases: Vec::new(),
            version,
            config: Arc::new(config),
            kind,
            rules: None,
        }
    }

    /// Adds a name under which configurations may ask for the plug-in.
    #[must_use]
    pub fn alias(mut self, name: &str) -> Self {
        self.aliases.push(name.to_owned());
        self
    }

    /// Sets the plug-in's own version.
    #[must_use]
    pub fn version(self, version: &str) -> Self {
        Self {
            version: version.to_owned(),
            ..self
        }
    }

    /// Declares that a connector reads only the settings that it defines or that these rules
    /// accept. The worker then reports every other name, and refuses near misses. A strict
    /// transform refuses all names that it does not define, and validation creates it.
    #[must_use]
    pub fn strict(self, rules: &'static [NameRule]) -> Self {
        Self {
            rules: Some(rules),
            ..self
        }
    }

    /// Returns the settings that a [strict](Self::strict) connector would ignore.
    pub fn review(&self, settings: &Settings) -> Vec<Remark> {
        let Some(rules) = self.rules else {
            return Vec::new();
        };
        review::review(
            &definitions::for_connector(self).and(self.config()),
            rules,
            settings,
        )
    }

    /// Returns the class name that tools are shown.
    pub fn class(&self) -> &str {
        &self.class
    }

    /// Returns the version that tools are shown.
    pub fn plugin_version(&self) -> &str {
        &self.version
    }

    /// Returns the kind in Kafka's words, such as `source` or `transformation`.
    pub fn type_name(&self) -> &'static str {
        match self.kind {
            PluginKind::Source(_) => "source",
            PluginKind::Sink(_) => "sink",
            PluginKind::Converter(_) => "converter",
            PluginKind::Transform(_) => "transformation",
            PluginKind::Predicate(_) => "predicate",
        }
    }

    /// Whether it is a connector.
    pub fn is_connector(&self) -> bool {
        matches!(self.kind, PluginKind::Source(_) | PluginKind::Sink(_))
    }

    /// Returns the settings that it accepts.
    pub fn config(&self) -> ConfigDef {
        (self.config)()
    }

    #[doc(hidden)]
    pub fn kind(&self) -> &PluginKind {
        &self.kind
    }

    #[doc(hidden)]
    pub fn is_strict(&self) -> bool {
        self.rules.is_some()
    }

    fn is_named(&self, name: &str) -> bool {
        if self.class == name || self.aliases.iter().any(|alias| alias == name) {
            return true;
        }

        let simple = self.class.rsplit('.').next().unwrap_or(&self.class);
        let is_short = self.is_connector() && simple.strip_suffix("Connector") == Some(name);
        // Transforms need their whole name, as in Kafka.
        is_short
            || (simple == name
                && !matches!(
                    self.kind,
                    PluginKind::Transform(_) | PluginKind::Predicate(_)
                ))
    }
}

/// All plug-ins that a worker offers.
///
/// ```
/// # use klamm_connect_api::{Plugin, Plugins, SourceConnector};
/// # fn example<Ticker: SourceConnector>() {
/// let plugins = Plugins::built_in().with(Plugin::source::<Ticker>("example.TickerConnector").alias("ticker"));
/// assert!(plugins.connector("ticker").is_some());
/// # }
/// ```
#[derive(Clone, Default)]
pub struct Plugins {
    plugins: Vec<Plugin>,
    build_advice: Option<&'static str>,
    copy_verifier: Option<VerifyFn>,
}

impl Plugins {
    /// Returns an empty set of plug-ins.
    pub fn none() -> Self {
        Self::default()
    }

    /// Adds a plug-in. An earlier one of the same class is replaced.
    #[must_use]
    pub fn with(mut self, plugin: Plugin) -> Self {
        self.plugins.retain(|known| known.class != plugin.class);
        self.plugins.push(plugin);
        self
    }

    /// Adds all of these plug-ins.
    #[must_use]
    pub fn with_all(self, plugins: impl IntoIterator<Item = Plugin>) -> Self {
        plugins.into_iter().fold(self, Self::with)
    }

    /// Sets the text that tells users how to get the connectors that this build leaves out. The worker
    /// adds it to its error for an unknown class.
    #[doc(hidden)]
    #[must_use]
    pub fn with_build_advice(mut self, advice: Option<&'static str>) -> Self {
        self.build_advice = advice;
        self
    }

    /// `None` if this build leaves out no connector.
    #[doc(hidden)]
    pub fn build_advice(&self) -> Option<&'static str> {
        self.build_advice
    }

    /// Sets the function with which the worker verifies database copies in the background.
    #[doc(hidden)]
    #[must_use]
    pub fn with_copy_verifier(mut self, verify: VerifyFn) -> Self {
        self.copy_verifier = Some(verify);
        self
    }

    #[doc(hidden)]
    pub fn copy_verifier(&self) -> Option<VerifyFn> {
        self.copy_verifier
    }

    /// Returns all plug-ins, sorted by class name.
    pub fn iter(&self) -> impl Iterator<Item = &Plugin> {
        let mut sorted: Vec<_> = self.plugins.iter().collect();
        sorted.sort_by(|a, b| a.class.cmp(&b.class));
        sorted.into_iter()
    }

    /// Returns the connector of this name.
    pub fn connector(&self, name: &str) -> Option<&Plugin> {
        self.plugins
            .iter()
            .find(|plugin| plugin.is_connector() && plugin.is_named(name))
    }

    /// Returns the plug-in of this name, of any kind.
    pub fn any(&self, name: &str) -> Option<&Plugin> {
        self.plugins.iter().find(|plugin| plugin.is_named(name))
    }
}
