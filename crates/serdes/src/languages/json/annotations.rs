//! Checks the keywords that depend on the way that validation took: `unevaluatedProperties`,
//! `unevaluatedItems`, `$dynamicRef` and `$recursiveRef`. The crate `boon` does that, and only for schemas
//! that have them.

use std::sync::OnceLock;

use boon::{Compiler, SchemaIndex, Schemas, SchemeUrlLoader};
use serde_json::Value;
use url::Url;

use crate::languages::Import;

const KEYWORDS: [&str; 4] = [
    "\"unevaluatedProperties\"",
    "\"unevaluatedItems\"",
    "\"$dynamicRef\"",
    "\"$recursiveRef\"",
];
const ORIGIN: &str = "registry:///schema";

pub(super) struct Annotations {
    /// The names and texts of the references.
    imports: Vec<(String, String)>,
    /// `None` if `boon` refuses the schema, which it does for patterns with lookaround.
    compiled: OnceLock<Option<(Schemas, SchemaIndex)>>,
}

impl Annotations {
    /// `None` if neither the schema nor a reference has such a keyword.
    pub(super) fn of(text: &str, imports: &[Import]) -> Option<Self> {
        let mut texts = imports
            .iter()
            .map(|import| import.text.as_str())
            .chain([text]);
        texts
            .any(|text| KEYWORDS.iter().any(|keyword| text.contains(keyword)))
            .then(|| Self {
                imports: imports
                    .iter()
                    .map(|import| (import.name.clone(), import.text.clone()))
                    .collect(),
                compiled: OnceLock::new(),
            })
    }

    pub(super) fn check(&self, document: &Value, value: &Value) -> Result<(), String> {
        let Some((schemas, root)) = self.compiled.get_or_init(|| self.compile(document)) else {
            return Ok(());
        };
        schemas.validate(value, *root).map_err(|error| {
            let innermost =
                std::iter::successors(Some(&error), |error| error.causes.first()).last();
            innermost.unwrap_or(&error).to_string()
        })
    }

    fn compile(&self, document: &Value) -> Option<(Schemas, SchemaIndex)> {
        let mut compiler = Compiler::new();
        let mut schemas = Schemas::new();
        // The default loader would open the files that a `$ref` names.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        compiler.add_resource(ORIGIN, document.clone()).ok()?;

        let base = Url::parse(ORIGIN)
            .ok()?
            .join(document["$id"].as_str().unwrap_or_default())
            .ok()?;
        for (name, text) in &self.imports {
            compiler
                .add_resource(base.join(name).ok()?.as_str(), text.parse().ok()?)
                .ok()?;
        }

        let root = compiler.compile(ORIGIN, &mut schemas).ok()?;
        Some((schemas, root))
    }
}
