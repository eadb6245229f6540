//! Validates the converters, transforms and predicates that a connector's settings name.

use super::versions::VersionRange;
use super::{SubmittedSettings, Validation, definitions};
use crate::Plugin;
use crate::config::{ConfigDef, Importance, Setting, Settings, Width};
use crate::limits::ALIASES_MAX;
use crate::unstable::{INVALID_VALUE, PluginRole, items};

const CONVERTERS: [(&str, PluginRole); 3] = [
    ("header", PluginRole::HeaderConverter),
    ("key", PluginRole::Converter),
    ("value", PluginRole::Converter),
];

impl<'a> Validation<'a> {
    /// Makes the worker's converters the defaults.
    pub(super) fn with_worker_converters(&self, mut definition: ConfigDef) -> ConfigDef {
        for (part, role) in CONVERTERS {
            let name = format!("{part}.converter");
            let default: String = self.worker.config.get(&name).unwrap_or_default();
            let used = self.plugins.any(self.text(&name).unwrap_or(&default));
            let class = definition.setting(&name).map(|setting| {
                setting
                    .clone()
                    .default(default)
                    .recommended(self.classes(role))
            });
            let version = definition
                .setting(&format!("{name}.plugin.version"))
                .cloned()
                .zip(used);
            let version = version.map(|(setting, plugin)| definitions::version_of(setting, plugin));
            definition = class
                .into_iter()
                .chain(version)
                .fold(definition, ConfigDef::define);
        }
        definition
    }

    pub(super) fn converters(&mut self) {
        for (part, role) in CONVERTERS {
            let prefix = format!("{part}.converter.");
            let Some(plugin) = self.plugin(&format!("{part}.converter"), &prefix, role) else {
                continue;
            };
            let own = self.given.iter().filter_map(|(name, value)| {
                Some((name.strip_prefix(&prefix)?.to_owned(), value.clone()))
            });
            let mut settings: SubmittedSettings = own.collect();
            settings
                .entry("converter.type".to_owned())
                .or_insert(Some(part.to_owned()));
            self.findings.validate(&prefix, &plugin.config(), &settings);
        }
    }

    /// Validates each alias in `transforms` or `predicates`.
    /// `label` is that setting's name with a capital, as the groups of a form show it.
    pub(super) fn chain(&mut self, label: &str, role: PluginRole) {
        let list = label.to_lowercase();
        for (index, alias) in items(self.text(&list).unwrap_or_default()).enumerate() {
            if index == ALIASES_MAX {
                return self
                    .findings
                    .error(&list, format!("At most {ALIASES_MAX} {list} are allowed."));
            }

            let prefix = format!("{list}.{alias}.");
            let group = format!("{label}: {alias}");
            let class = format!("{prefix}type");
            // The definitions in this function have full names, so the findings get no further prefix.
            self.findings.validate(
                "",
                &self.class_and_version(&prefix, &group, alias, role),
                self.given,
            );
            // The findings already say why a class or a version is missing or unusable.
            let Some(plugin) = self.plugin(&class, &prefix, role) else {
                continue;
            };

            let mut own = plugin.config();
            if role == PluginRole::Transformation {
                own = own.and(definitions::for_any_transform());
                let negate = format!("{prefix}negate");
                let predicate = format!("{prefix}predicate");
                if self.given.contains_key(&negate) && !self.given.contains_key(&predicate) {
                    let problem = format!(
                        "there is no config '{predicate}' defining a predicate to be negated."
                    );
                    self.findings.error(
                        &class,
                        format!("Config '{negate}' was provided but {problem}"),
                    );
                }
                // A strict plug-in refuses settings that it does not know, which shows only when it is created.
                if plugin.is_strict() {
                    self.create_transform(plugin, &prefix);
                }
            }
            self.findings
                .validate("", &embedded(&own, &prefix, &group), self.given);
        }
    }

    /// Finds unknown names, and settings that are wrong only together.
    fn create_transform(&mut self, plugin: &Plugin, prefix: &str) {
        let own = self.given.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix(prefix)?.to_owned(), value.clone()?))
        });
        let settings: Settings = own.collect();
        // A setting that is wrong by itself is reported under its own name.
        if plugin.config().check(&settings).is_ok()
            && let Err(error) = plugin.new_transform(settings)
        {
            self.findings
                .error(&format!("{prefix}type"), error.to_string());
        }
    }

    /// Defines an alias's `type` and `plugin.version`, at the positions 0 and 1 of its group in a form.
    fn class_and_version(
        &self,
        prefix: &str,
        group: &str,
        alias: &str,
        role: PluginRole,
    ) -> ConfigDef {
        let shown = |setting: Setting, order, what| {
            setting.importance(Importance::High).shown(
                group,
                order,
                Width::Long,
                &format!("{role:?} {what} for {alias}"),
            )
        };

        let class = Setting::class(format!("{prefix}type"))
            .recommended(self.classes(role))
            .doc(format!("The class of {alias}."));
        let mut version = definitions::version(&format!("{prefix}plugin.version"));
        if let Some(plugin) = self
            .text(&class.name)
            .and_then(|class| self.plugins.any(class))
        {
            // The installed version becomes the default and the recommended value.
            version = definitions::version_of(version, plugin);
        }

        ConfigDef::new()
            .define(shown(class, 0, "type"))
            .define(shown(version, 1, "version"))
    }

    /// Returns the plug-in that a setting names, or notes why it cannot be used.
    fn plugin(&mut self, setting: &str, prefix: &str, role: PluginRole) -> Option<&'a Plugin> {
        let class = self.text(setting)?;
        let Some(plugin) = self
            .plugins
            .any(class)
            .filter(|plugin| plugin.roles().contains(&role))
        else {
            self.findings
                .error(setting, self.class_problem(setting, class, role));
            return None;
        };

        let version = format!("{prefix}plugin.version");
        if let Err(problem) = VersionRange::parse(self.text(&version)).ok()?.check(plugin) {
            self.findings.error(setting, &problem);
            self.findings.error(&version, problem);
            return None;
        }
        Some(plugin)
    }

    fn class_problem(&self, setting: &str, class: &str, role: PluginRole) -> String {
        let variants: Vec<_> = self
            .classes(role)
            .into_iter()
            .filter(|name| name.starts_with(&format!("{class}$")))
            .collect();
        if !variants.is_empty() {
            format!(
                "This class is abstract and cannot be created. Did you mean {}?",
                variants.join(", ")
            )
        } else if self.plugins.any(class).is_some() || class.starts_with("java.") {
            format!("Class class {class} does not implement the {role:?} interface")
        } else {
            let lack = super::missing::explanation(class);
            format!(
                "{INVALID_VALUE} {class} for configuration {setting}: Class {class} could not be found.{lack}"
            )
        }
    }

    fn classes(&self, role: PluginRole) -> Vec<&'a str> {
        self.plugins.listed(role).map(Plugin::class).collect()
    }
}

/// Returns a plug-in's settings under a prefix: required ones first, then by importance and name.
fn embedded(definition: &ConfigDef, prefix: &str, group: &str) -> ConfigDef {
    let mut settings = definition.settings().to_vec();
    settings.sort_by_key(|setting| {
        (
            setting.group.clone(),
            setting.order,
            !setting.is_required,
            setting.importance as u8,
            setting.name.clone(),
        )
    });

    let embed = |(mut setting, order): (Setting, i32)| {
        setting.name.insert_str(0, prefix);
        setting.group = Some(
            setting
                .group
                .map_or(group.to_owned(), |own| format!("{group}: {own}")),
        );
        setting.order = order;
        setting
    };
    settings
        .into_iter()
        .zip(2..)
        .map(embed)
        .fold(ConfigDef::new(), ConfigDef::define)
}
