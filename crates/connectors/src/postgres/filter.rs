//! A pair of settings such as `table.include.list` and `table.exclude.list`.

use klamm_connect_api::config::{Config, ConfigDef, Pattern, Setting};
use klamm_connect_api::{Context, Error};

pub(super) struct Filter {
    included: Vec<Pattern>,
    excluded: Vec<Pattern>,
}

impl Filter {
    /// `form` is what the patterns are matched against.
    pub(super) fn config(noun: &str, form: &str) -> ConfigDef {
        let list = |verb| Setting::list(format!("{noun}.{verb}.list")).default("");
        ConfigDef::new()
            .define(list("include").doc(format!("Patterns for {form}; all {noun}s if empty.")))
            .define(list("exclude").doc(format!("Patterns for {form} to leave out.")))
    }

    pub(super) fn new(config: &Config, noun: &str) -> Result<Self, Error> {
        let patterns = |verb| {
            let name = format!("{noun}.{verb}.list");
            // Case and `\w` go by Unicode, so that a name with an accent is not left out, or left in, unnoticed.
            let compile = |pattern: &String| Pattern::new(&format!("(?iU){pattern}"));
            let compiled: Result<Vec<_>, _> = config.get::<Vec<String>>(&name)?.iter().map(compile).collect();
            compiled.context(format!("{name} has an invalid regular expression"))
        };
        Ok(Self { included: patterns("include")?, excluded: patterns("exclude")? })
    }

    pub(super) fn includes(&self, name: &str) -> Result<bool, Error> {
        let is_included = self.includes_all() || Pattern::any_matches(&self.included, name)?;
        Ok(is_included && !Pattern::any_matches(&self.excluded, name)?)
    }

    /// Whether the include list is empty.
    pub(super) fn includes_all(&self) -> bool {
        self.included.is_empty()
    }
}
